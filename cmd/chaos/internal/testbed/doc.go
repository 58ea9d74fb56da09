// Package testbed runs a cluster for a test: nodes and Redis servers as separate processes, and
// the origin in this process. Each node reaches Redis and the origin through a proxy. Nodes also
// reach the gossip and rpc ports of other nodes through proxies. Clients connect directly.
// The processes, ports, and secrets come from package nodetest.
//
// By default, nodes are protected as in docs/security.md. The proxies pass TLS on unread, and learn
// from the kernel which node calls.
//
// The processes of a [Cluster] end with [Cluster.Close], or with this process. Call the methods
// of a [Cluster] and of a [Node] from one goroutine at a time. Exceptions are [Cluster.Nodes],
// [Cluster.Running], [Node.Metrics], [Node.PID], and [Node.Ready].
package testbed
