// Package endpoint finds the server that a user means: it completes an address, and leads calls
// from the admin port of a node to its rpc port. It starts no goroutines.
package endpoint
