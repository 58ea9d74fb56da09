// Package retry has the rule by which nodes and the Go library ask a second node, after one has
// failed or has only a value that stands in for its origin's (C18). The Node.js library has the
// same rule in retry.ts.
//
// All is safe for concurrent use, and there are no goroutines.
package retry
