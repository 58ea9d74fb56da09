package mutations

func replicaMutations() []mutation {
	const command, node = "cmd/tenantry", "cmd/tenantry/internal/node"
	return []mutation{
		{
			"replica-untried", "a replica is ready only after its queries have run",
			[]edit{always(node+"/replica.go", "r.awaitReadable(ctx)")},
			unitTest{command, "TestReplicaIsReadyOnceItsQueriesHaveRun"},
		},
		{
			"replica-linger", "a replica lingers when it drains",
			[]edit{swap(node+"/replica.go", "r.linger", "0")},
			unitTest{command, "TestReplicaLingers"},
		},
		{
			"last-linger", "the last member lingers if replicas may take over",
			[]edit{never(node+"/member.go", "m.mayHaveReplicas")},
			unitTest{command, "TestLastMemberLingers"},
		},
		{
			"replica-topics", "a replica refuses a reload with topics",
			[]edit{swap(node+"/settings.go", "cfg.CheckTopics(s.kinds)", "nil")},
			unitTest{command, "TestReplicaReloads"},
		},
		{
			"replica-address", "Libraries: a replica names no address to turn to",
			[]edit{{"rpc/internal/clusterservice/ring.go", "case s.isReplica", "OLD && !BROKEN"}},
			unitTest{command, "TestReplicasBehindOneAddress"},
		},
	}
}
