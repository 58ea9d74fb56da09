package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// modeMutations break the rules by which a proof covers every server that accepts events.
func modeMutations() []mutation {
	return []mutation{
		{
			"endpoint-switch", "C0: a beat takes the way of a new publisher",
			[]edit{always("subscriber/endpoint.go", "role != roleMaster")},
			trial{"failover", onBus("endpoint")},
		},
		{
			"sentinel-named", "C0: only the master that the sentinels name gives proofs",
			[]edit{never("subscriber/sentinel.go", "!v.isMaster(l.addr)")},
			unitTest{"subscriber", "TestRedisSentinelsNameAnotherMaster"},
		},
		{
			"sentinel-masters", "C0: two masters give no proof",
			[]edit{never("subscriber/sentinel.go", "role == roleMaster")},
			trial{"failover", onBus("sentinel")},
		},
		{
			"cluster-servers", "C0: a beat goes through every server of a cluster",
			[]edit{swap("subscriber/cluster.go", "!m.isGone() && !c.isOutside(m)", "m == g.receiver")},
			trial{"link-loss", singleLosses("cluster")},
		},
		{
			"cluster-link", "C5: a new link between two servers is a doubt",
			[]edit{never("subscriber/clusterlink.go", "created != s.created")},
			trial{"link-loss", singleLosses("cluster")},
		},
		{
			"cluster-failed", "C0: a failed server counts while it answers",
			[]edit{{"subscriber/topology.go", "m.failed && m.view == nil",
				"m.failed && (BROKEN || m.view == nil)"}},
			unitTest{"subscriber", "TestPlanShards"},
		},
		{
			"sharded-replicas", "C0: a beat goes through the replicas of a shard",
			[]edit{never("subscriber/sharded.go", "m.replicates(g)")},
			unitTest{"subscriber", "TestPlanShards"},
		},
		{
			"sharded-masters", "C0: a slot with two masters gives no proof",
			[]edit{{"subscriber/sharded.go", "s.overlaps(r) && !m.isGone()",
				"OLD && !(BROKEN && m.failed)"}},
			unitTest{"subscriber", "TestPlanShards"},
		},
		{
			"sharded-slots", "C5: a moved slot is a doubt",
			[]edit{
				never("subscriber/pubsub.go", `m.Kind == "sunsubscribe"`),
				never("subscriber/receive.go", "!o.expected"),
				never("subscriber/clusterlink.go", "!slices.EqualFunc(p.groups, l.groups, group.equal)"),
			},
			unitTest{"subscriber", "TestMovedSlotNeedsNoHeartbeat"},
		},
	}
}

// singleLosses lets a link fail and return between two heartbeats. The next loss, whose doubt would
// repair the entries, comes after the bound.
func singleLosses(redis string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		onBus(redis)(s)
		s.Heartbeat, s.ProofTTL, s.Bound = 2*time.Second, 4*time.Second, 5*time.Second
		s.Hold, s.Quiet = time.Millisecond, 9*time.Second
		s.Tenants, s.Hot, s.Writes = 150, 150, 150
	}
}

// onBus chooses a bus of several servers. A loss fits between two heartbeats.
func onBus(redis string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		s.Redis, s.TTL, s.Writes, s.Reads = redis, time.Hour, 100, 400
		s.Heartbeat, s.ProofTTL, s.Bound = 500*time.Millisecond, time.Second, 2*time.Second
		s.Hold, s.Quiet = 4*time.Second, 3*time.Second
	}
}
