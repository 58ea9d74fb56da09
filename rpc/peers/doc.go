// Package peers is internal to Tenantry. It calls the other nodes of the cluster.
//
//	[Peers.Get]       gets an entry or a decision from the owners of a tenant
//	[Peers.Add]       does the same for many, with one wait for their [Group]
//	[Peers.Peek]      reads an entry from a node that still has it in memory
//	[Peers.Export]    imports a tenant from a node that has it
//	[Peers.Activity]  reports to another owner which tenants had requests
//	[Peers.Cluster]   forwards an operator's call
//
// # Reads
//
// Concurrent reads for one node share calls. An idle node gets a call at once. Reads that
// arrive during a call wait for the next one. These calls are answered from memory. A read
// that needs the origin comes back as deferred and gets a call of its own, because it takes
// as long as the origin.
//
// Get asks the next owner at once if an owner is unreachable, is known to be down, or has no
// answer. It also asks the next owner if the current one is slower than nearly all of its
// earlier answers. These hedges cost a second call, so at most one in 20 reads may have one.
//
// If an owner's answer only stands in for the origin's, Get also asks the next owner: always for
// what it has in memory, and within a budget for an origin read. Package retry says which outcome
// is better.
//
// A node that owes answers and gives none for 300 ms is late, and reads prefer another owner. It is
// down after twice that time or a failed call, until it answers the reads that it left unanswered.
// Both times grow under load. A [Prober] tells operators about such nodes, also without reads.
//
// # Connections
//
// A node has up to three connections to another: HTTP/2 for calls, HTTP/2 for watches and feeds,
// and HTTP/1.1 for reads from memory. It opens one more for each 100 calls or streams that are open
// at once. No timeout of a caller opens or closes a connection.
//
// # Concurrency
//
// Everything but a [Group] is safe for concurrent use. Each call in flight has a goroutine, and
// so has each node that gets pings because it is down or because calls wait for it, and each dial.
// All of them end with [Peers.Run].
package peers
