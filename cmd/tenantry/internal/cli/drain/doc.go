// Package drain makes a node drain, and follows it until it has left the cluster. A [Drain] is not
// safe for concurrent use.
package drain
