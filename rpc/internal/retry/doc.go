// Package retry says which of two outcomes is better, after a node has failed or has only a value
// that stands in for its origin's (C18). [Outcome.YieldsTo] is that rule, for nodes and for the Go
// library. It has no clock, so callers give it their own times. The Node.js library has the same
// rule in retry.ts, and the Python library in _retry.py. All three libraries run the cases in
// testdata/libraries.txt.
//
// All is safe for concurrent use, and there are no goroutines.
package retry
