package mutations

// healMutations leave each answer right, and the cluster broken.
func healMutations() []mutation {
	return []mutation{{
		"one-dial", "Peers: a node connects again after its connection has ended",
		[]edit{swap("rpc/peers/pool.go", "insists || len(l.waiters) > 0", "true")},
		healing{"node-kill", hotCaches},
	}}
}
