// Package cluster is internal to Tenantry. It tracks which nodes are alive and ready. It wraps
// memberlist and knows nothing about tenants, rings, or RPC. Of a ring, it carries only the
// algorithm.
//
//	c, err := cluster.New(cluster.Config{Name: "a", Address: "10.0.0.1:7070", Join: seeds, …})
//	go c.Run(ctx)
//	for range c.Changes() {
//		rebuild(c.Members())
//	}
//
// # Invariants
//
//   - [Cluster.Members] returns the current state. Readers recompute from it after each change
//     signal. They can miss only changes that were undone in between.
//   - Each start of a node creates a new ID, which the metadata and the answers to probes contain.
//     If another ID answers the probes of a member, the member counts as dead.
//   - A peer with invalid metadata or another Algorithm never becomes a member. When it joins, its
//     view of other members is ignored. Peers with another label or key cannot be understood at
//     all. Each rejection is counted, and logged at most once in ten minutes.
//   - A peer with other addresses of both origin and bus becomes a member only after its greeting
//     has arrived over the bus ([Config.Greet]). That lasts until either node restarts.
//   - Metadata of an unknown format is rejected, but unknown fields are skipped. So later versions
//     add fields and never change them.
//   - If two live nodes have the same name, the other members keep the first one. The second one
//     notices ([Cluster.NameConflict]) and keeps trying; it gets the name once the first one is
//     gone. If it stops before that, it does not announce that it leaves, because the others would
//     apply that to the first node. A restarted node may conflict with its own previous start. At
//     the same address it gets the name at once. At another address it must wait until the previous
//     start is declared dead, unless that one left. Only the other members remember who was first:
//     if two nodes with the same name were separated from the start, each believes that it owns the
//     name.
//   - A partition heals within RejoinInterval. The node keeps contacting seeds that are not
//     members, and members that died within the last day.
//   - A seed may be a load balancer, which connects a node to any node, even to itself. So a node
//     that starts contacts it about once a second, until separate groups have most likely met.
//   - [Cluster.Troubles] reports faults that show only after a restart, because probes need only
//     UDP, and joins need TCP and a seed. The other members report a closed TCP port, not its own
//     node. The seeds are no trouble for a member that is a seed itself, for a node whose seeds
//     lead only to itself, and for the last node after the others have left.
//   - Left means that a member announced the state Leaving before it disappeared. memberlist does
//     not tell its users whether a member left or died, nor whom it suspects. Suspicions are parsed
//     from its log, and concern only probes of this node.
//
// # Goroutines
//
// [Cluster.Run] starts memberlist's goroutines and its own, and waits for all of them. They accept
// streams, join other members, check ports, log, and detect that the cluster has formed. Only a
// suspicion timer of memberlist may fire later. It changes what Members returns, and starts
// nothing.
//
// memberlist calls the delegate with its lock held. The delegate changes the member table or
// signals another goroutine, also through Greet. It never calls memberlist, logs, or waits.
//
// All methods are safe for concurrent use.
package cluster
