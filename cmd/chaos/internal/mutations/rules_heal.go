package mutations

// healMutations leave each answer right, and the cluster broken.
func healMutations() []mutation {
	return []mutation{{
		"one-dial", "Peers: a node connects again after its connection has ended",
		[]edit{before("rpc/peers/pool.go", "return !l.isDialing",
			"defer func() { l.isDialing = true }()")},
		healing{"node-kill", hotCaches},
	}}
}
