// Package demo runs a cluster, an embedded Redis, and a sample origin in one process, on loopback.
//
// [Listen] binds all ports. [Cluster.Run] then runs the nodes, the origin, and some traffic, and
// returns when all of them have ended.
package demo
