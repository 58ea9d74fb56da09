// Package node assembles a node from its configuration and runs it: origin reader, cache, shard,
// bus, cluster membership, and servers.
//
// An [Environment] gives a node its ports, its connections, and its random numbers. So whole
// clusters also run in a testing/synctest bubble.
//
// [Node.Run] holds the order of the shutdown. The node stops being ready and leaves the ring, hands
// its tenants over, and finishes the requests in flight. Only then does it stop everything else.
//
// A [Reloader] keeps the kinds until each changed one has passed a trial. A starting node stays
// out of the ring while it cannot read a kind that a ready member can.
//
// [Node.Readiness] collects the troubles of all parts, for /readyz, the console, and the log.
//
// With redis.mode none, a node is a replica. It has no gossip, no ring, and a bus within the
// process. It learns of changes only from the outbox, and is ready once all its queries have run.
//
// Under "tenantry dev", a node has a bus without connections, so it activates no tenant. Like a
// node that is over its limit of tenants, it reads the origin for each answer, and keeps nothing.
// The rules and the protocols are the same.
//
// All methods of a [Node] are safe for concurrent use. Run may be called once. It returns when
// every goroutine of the node has ended.
package node
