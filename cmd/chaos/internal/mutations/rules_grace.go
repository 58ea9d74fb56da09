package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// graceMutations break the limits of coherence.grace, and of max_stale around it.
func graceMutations() []mutation {
	const graceFile = "cache/grace.go"
	const oldFile = "cache/old.go"
	return []mutation{
		{
			"grace-exceeded", "C9: the grace ends on time, and not a bound later",
			[]edit{before(graceFile, "return now.Sub(rightAt) <= grace", "grace += s.bound()")},
			trial{"blackout", withGrace(checker.RuleGrace)},
		},
		{
			"grace-known-old", "C9: no grace covers a value that an event has declared old",
			[]edit{never(oldFile, "!e.IsValid() || e.State == table.Disputed")},
			trial{"origin-500", withGrace(checker.RuleKnownOld)},
		},
		{
			"grace-current", "C9: no grace covers a current read",
			[]edit{before("cache/fallback.go", "proof, e, now :=",
				"if s.isInGrace(m.grace(), s.lookup(m.key), s.now()) { m.options.Current = time.Time{} }")},
			trial{"blackout", withGrace(checker.RuleCurrent)},
		},
		{
			"grace-changed-kind", "C9: no grace covers a kind that has changed as a whole",
			[]edit{never(oldFile, "start <= change.at")},
			unitTest{"cache", "TestGrace"},
		},
		{
			"stale-deleted-row", "C9: no class serves a value that the outbox has declared old",
			[]edit{never("cache/freshness.go", "s.isVoid(e)")},
			unitTest{"cache", "TestValueThatTheOutboxDeclaredOldIsNeverServed"},
		},
		{
			"second-break", "C9: max_stale counts from the first doubt, and a second one revives nothing",
			[]edit{{"cache/past.go", "p.generation == g", "OLD && !(BROKEN && p.until == 0)"}},
			unitTest{"cache", "TestSecondBreakRevivesNoValue"},
		},
	}
}

// withGrace sets a grace that outlasts the default bound, and ends long before max_stale. Only the
// given rule catches the mutation.
func withGrace(rule checker.Rule) func(*engine.Settings) {
	return func(s *engine.Settings) {
		s.Until = []checker.Rule{rule}
		s.Heartbeat, s.ProofTTL, s.Bound = time.Second, 3*time.Second, 4*time.Second
		s.Grace = 7 * time.Second
		s.MaxStale = time.Minute
		s.Hold = 12 * time.Second
		s.Quiet = 6 * time.Second
		s.Reads = 100
		s.Current = 30
	}
}
