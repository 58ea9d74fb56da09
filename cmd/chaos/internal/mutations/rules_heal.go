package mutations

// healMutations leave each answer right, and the cluster broken.
func healMutations() []mutation {
	return []mutation{{
		"shared-tls", "Peers: calls and streams have TLS settings of their own",
		[]edit{swap("rpc/peers/transport.go", "cfg.TLS.Clone()", "cfg.TLS")},
		healing{"node-kill", hotCaches},
	}}
}
