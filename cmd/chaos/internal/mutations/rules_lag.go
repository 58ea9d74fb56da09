package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

const lateRule = "cache/internal/late/rule.go"

// lagMutations break the rules for origins that are late, cached, or restored.
func lagMutations() []mutation {
	return []mutation{
		{
			"late-version", "C3: a version below the event's is not FRESH",
			[]edit{
				never(lateRule, "got.Version < l.FloorAt(c, at)"),
				never(lateRule, "c.AwaitsVersion(at) && c.isBelow(got)"),
			},
			trial{"origin-lag", lateOrigin},
		},
		{
			"late-value", "C3: another value does not confirm an event",
			[]edit{{lateRule, "case got.Value == c.Says.Value:",
				"case mutant(BROKEN, c.Says.Value != Unknown, got.Value == c.Says.Value):"}},
			trial{"early-events", lateOrigin},
		},
		{
			"blind", "C3: a read after an event without value and version is verified again soon",
			[]edit{never(lateRule, "r.At < l.CaughtUp(vagueAt)")},
			trial{"origin-lag", lateOrigin},
		},
		{
			"blind-long", "C3: that read is verified again at max_lag",
			[]edit{before(lateRule, "earliest := max(", "return v")},
			trial{"origin-lag-long", lateOrigin},
		},
		{
			"first-reads", "C3: the first reads of a generation are verified once more",
			[]edit{never("cache/walk.go", "s.lag().MaxLag > 0 && start < at")},
			unitTest{"cache", "TestFirstReadsAreVerifiedOnce"},
		},
		{
			"age", "C3: a cached response counts at its age",
			[]edit{always("cache/origin/request.go", "seconds == 0")},
			trial{"http-cache", lateOrigin},
		},
		{
			"lower", "C3: an event with a lower version makes the node ask the origin",
			[]edit{skip("cache/event.go", "ev.applyLower(&heard)")},
			trial{"origin-restore", lateOrigin},
		},
		{
			"second-page", "C10: a 304 for a full page does not prove the list",
			[]edit{
				never("cache/list.go", "int(tag.Size) >= max(pageSize, 1)"),
				{"cache/origin/list.go", "&& hasNextPage(p.header)", "&& !BROKEN OLD"},
			},
			trial{"bus-cut", func(s *engine.Settings) {
				s.Paged, s.Churn, s.TTL = true, true, time.Hour
				s.Tenants, s.Hot, s.Writes, s.Reads = 100, 100, 150, 400
				s.Hold, s.Quiet = time.Second, 2*time.Second
			}},
		},
	}
}

// lateOrigin turns the rules for late origins on. No TTL corrects a mistake. The proofs last long,
// because a busy node that loses its connection misses events, and then only has to heal.
func lateOrigin(s *engine.Settings) {
	s.Heartbeat, s.ProofTTL, s.Bound = time.Second, 2*time.Second, 3*time.Second
	s.MaxLag, s.TTL = 6*time.Second, time.Hour
	s.Hold, s.Quiet, s.Reads, s.SlowOrigin = 8*time.Second, 4*time.Second, 300, 0
}
