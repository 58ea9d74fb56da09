// Package clustertest is internal to Tenantry. It provides an in-memory network for
// cluster.Config.Transport. Whole clusters run in one testing/synctest bubble. Tests can cut links,
// stall nodes, and crash them.
//
//	net := clustertest.NewNetwork() // inside the bubble
//	c, err := cluster.New(cluster.Config{Name: "a", Transport: net.NewTransport("10.0.0.1:7946"), …})
//
// # Invariants
//
//   - Nothing blocks forever. Packets that are not received are dropped, streams have a limited
//     buffer and respect deadlines, and dials end with their time-out. memberlist's own MockNetwork
//     blocks, which a bubble reports as a deadlock.
//   - Data arrives at once and in order, unless the link is cut or a node is stalled.
//   - A cut link loses packets and delays streams, as with TCP. A stalled node loses nothing: all
//     data from and to it waits until it resumes, as if its process had been paused.
//   - A crashed node sends nothing. Its address can be used again; cut links stay cut.
//
// The package starts no goroutines. All methods are safe for concurrent use.
package clustertest
