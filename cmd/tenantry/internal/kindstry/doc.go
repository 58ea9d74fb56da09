// Package kindstry reads a real origin and applies an event as a node does, and reports each
// mistake with its place in the kinds file.
//
// A [Trial] is not safe for concurrent use.
package kindstry
