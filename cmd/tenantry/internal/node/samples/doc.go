// Package samples keeps the last hour of a node's metrics for the console, in a fixed amount of
// memory.
//
// A [History] is safe for concurrent use. The package starts no goroutines.
package samples
