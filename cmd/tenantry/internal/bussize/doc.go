// Package bussize computes the load that a cluster of nodes puts on the servers of its bus. It
// assumes that each master of a Redis Cluster has one replica. It has no state and does no I/O.
package bussize
