// Package kindstry reads a real origin, applies an event, and makes a decision as a node does. It
// reports each mistake with its place in the kinds file.
//
// A [Trial] is not safe for concurrent use.
package kindstry
