package duty

import "time"

// An owner has no deadline for its leader. It asks again while the leader answers that it loads.
// The wait ends if the leader refuses, or if the call fails: package rpc/peers gives up on a node
// that misses a ping of 300 ms, or is silent for 2 s.
const (
	// BusPatience is how long a node counts on its own bus while that reconnects or subscribes. After
	// that, a leader refuses. It begins again with each confirmed tenant, because a reconnect with
	// many takes far longer.
	BusPatience = 2 * time.Second
	// GossipDelay is the time that gossip needs to report that other nodes have lost their bus too,
	// and that a bus needs to return after the first one has.
	GossipDelay = 5 * time.Second
	// maxRenewalSkew is how much earlier than the leader another owner may find a list due.
	maxRenewalSkew = 2 * time.Second
)
