// Package overload offers nodes more decisions than they can serve, and counts the outcomes.
//
// A [Bed] is a running cluster. A [Pool] holds the connections of callers to its nodes, over one
// [Way]. [Pool.Offer] sends an open load: requests leave at fixed times, whether or not earlier
// ones have an answer. [Pool.Capacity] sends a closed one, which cannot overload a node.
//
// The package judges no answer against the promise, so that a request costs it little. All its
// goroutines end with the call that started them, or with [Pool.Close].
package overload
