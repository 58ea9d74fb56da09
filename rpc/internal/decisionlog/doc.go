// Package decisionlog defines the record of a decision, and its JSON. It imports only the standard
// library, so that the client library can use it. It has no state and starts no goroutines.
package decisionlog
