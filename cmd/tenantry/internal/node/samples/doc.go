// Package samples keeps the last hour of a node's metrics for the console, in a fixed amount of
// memory. It logs when a sample shows that most requests are refused, or get a stale yes.
//
// A [History] is safe for concurrent use. The package starts no goroutines.
package samples
