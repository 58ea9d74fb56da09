package main

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// modeMutations break the rules by which a proof covers every server that accepts events.
func modeMutations() []mutation {
	return []mutation{
		{
			"endpoint-switch", "C0: a beat takes the way of a new publisher",
			[]edit{{"subscriber/endpoint.go", "role != roleMaster", "true"}},
			[]string{"failover"}, onBus("endpoint"),
		},
		{
			"sentinel-named", "C0: only the master that the sentinels name gives proofs",
			[]edit{
				{"subscriber/sentinel.go", "!v.isMaster(l.addr)", "false"},
				{"subscriber/sentinel.go", "role == roleMaster", "role == roleMaster && a.addr != l.addr"},
			},
			[]string{"master-split"}, onBus("sentinel"),
		},
		{
			"sentinel-masters", "C0: two masters give no proof",
			[]edit{{"subscriber/sentinel.go", "role == roleMaster", `role == ""`}},
			[]string{"failover"}, onBus("sentinel"),
		},
		{
			"cluster-servers", "C0: a beat goes through every server of a cluster",
			[]edit{{"subscriber/cluster.go", "!m.isGone() && !c.isOutside(m)", "m == g.receiver"}},
			[]string{"link-loss"}, singleLosses("cluster"),
		},
		{
			"cluster-link", "C5: a new link between two servers is a doubt",
			[]edit{{"subscriber/clusterlink.go", "created != s.created", "created < 0"}},
			[]string{"link-loss"}, singleLosses("cluster"),
		},
		{
			"cluster-failed", "C0: a failed server counts while it answers",
			[]edit{{"subscriber/topology.go", "m.failed && m.view == nil", "m.failed"}},
			[]string{"master-split"}, longSplits("cluster"),
		},
		{
			"sharded-replicas", "C0: a beat goes through the replicas of a shard",
			[]edit{{"subscriber/sharded.go", "m.replicates(g)", "false"}},
			[]string{"link-loss"}, singleLosses("sharded"),
		},
		{
			"sharded-masters", "C0: a slot with two masters gives no proof",
			[]edit{{"subscriber/sharded.go", "s.overlaps(r) && !m.isGone()", "s.overlaps(r) && !m.failed"}},
			[]string{"master-split"}, longSplits("sharded"),
		},
		{
			"sharded-slots", "C5: a moved slot is a doubt",
			[]edit{
				{"subscriber/pubsub.go", `m.Kind == "sunsubscribe"`, "false"},
				{"subscriber/receive.go", "!o.expected", "false"},
				{"subscriber/clusterlink.go", "!slices.EqualFunc(p.groups, l.groups, group.equal)", "false"},
			},
			[]string{"slot-move"}, onBus("sharded"),
		},
	}
}

// singleLosses lets a link fail and return between two heartbeats. The next loss, whose doubt would
// repair the entries, comes after the bound.
func singleLosses(redis string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		onBus(redis)(s)
		s.Heartbeat, s.ProofTTL, s.Bound = 2*time.Second, 4*time.Second, 5*time.Second
		s.Hold, s.Quiet, s.For = time.Millisecond, 9*time.Second, 3*long
		s.Tenants, s.Hot, s.Writes = 150, 150, 150
	}
}

// longSplits gives a node the time to reconnect while the old master still accepts events.
func longSplits(redis string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		onBus(redis)(s)
		s.ProofTTL, s.Bound = 1500*time.Millisecond, 2500*time.Millisecond
		s.Hold, s.For = 8*time.Second, 2*long
	}
}
