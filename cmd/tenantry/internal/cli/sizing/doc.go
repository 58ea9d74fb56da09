// Package sizing computes the nodes that a load needs, and their load on the bus and the origin. It
// assumes that each master of a Redis Cluster has one replica. It starts no goroutines.
package sizing
