package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// decisionMutations break the rules for decisions. Reads of single entries stay right.
func decisionMutations() []mutation {
	return []mutation{
		{
			"spent-credits", "Decisions: no balance that an event has declared old",
			[]edit{always("cache/freshness.go", "k.Class == Critical || !o.Decision")},
			trial{"origin-500", func(s *engine.Settings) {
				decisions(s)
				s.LiveBalances, s.Hold, s.Quiet = false, 4*time.Second, 4*time.Second
			}},
		},
		{
			"replaced-version", "Decisions: no version that an event has replaced",
			[]edit{always("cache/dispute.go", "!isStrict || !f.verdict.KnownOld")},
			trial{"origin-lag-long", func(s *engine.Settings) {
				lateOrigin(s)
				decisions(s)
				s.Tenants, s.Hot, s.Churn, s.MaxLag = 30, 30, true, 6*time.Second
			}},
		},
		{
			"forwarded-state", "Decisions: a forwarded one keeps the owner's freshness",
			[]edit{swap("rpc/internal/dispatch/decisions.go",
				"cache.State(f.GetState() - 1)", "cache.Fresh")},
			trial{"origin-500", func(s *engine.Settings) {
				decisions(s)
				s.Nodes, s.Hold, s.Quiet = 3, 4*time.Second, 2*time.Second
			}},
		},
		{
			"inner-star", "Decisions: each star in an exception stands for any text",
			[]edit{never("rpc/internal/decision/except.go", `strings.Contains(stem(pattern), "*")`)},
			unitTest{"rpc/internal/decision", "TestExceptionsMatchLikeARegularExpression"},
		},
		{
			"exception-case", "Decisions: an exception ignores ASCII case",
			[]edit{swap("rpc/internal/decision/except.go", "c - 'A' + 'a'", "c")},
			unitTest{"rpc/internal/decision", "TestExceptionsMatchLikeARegularExpression"},
		},
		{
			"joined-exceptions", "Decisions: each of several exceptions in one text counts",
			[]edit{never("rpc/internal/decision/except.go", "part != exception")},
			unitTest{"rpc/internal/decision", "TestSlipsInAnExceptionNeverAllow"},
		},
		{
			"hidden-star", "Decisions: no permission hides a wildcard that covers it",
			[]edit{always("rpc/internal/decision/sorted.go", "!covers(kept[len(kept)-1], stem(pattern))")},
			unitTest{"rpc/internal/decision", "TestSortedFormAgreesWithAScan"},
		},
		{
			"old-parsed-form", "Decisions: a new value gets a new parsed form",
			[]edit{swap("cache/parsed.go", "old.Has(d.Value, d.Absent)", "old.HasItem()")},
			unitTest{"cache", "TestParsedFormFollowsItsValue"},
		},
		{
			"exception-copy", "Libraries: an older one decides from no exception",
			[]edit{always("rpc/internal/decision/rules.go", "rules >= 4")},
			unitTest{"rpc", "TestOlderLibraryDecidesFromNoException"},
		},
		{
			"omitted-exceptions", "Decisions: an event without exceptions removes none",
			[]edit{never("cache/event.go", "s.liftsRestriction(&c)")},
			unitTest{"cache", "TestOnlyTheOriginLiftsARestriction"},
		},
		{
			"unpublished-debit", "Decisions: a balance under crm lasts at most the bound",
			[]edit{never("cache/ttl.go", "k.OptionalEvents")},
			unitTest{"cache", "TestUnpublishedChangeShowsWithinTheBound"},
		},
		{
			"inexact-decimals", "Kinds: sums, differences, and products of decimals are exact",
			[]edit{always("cmd/tenantry/internal/kinds/arithmetic.go", "!ends")},
			unitTest{"cmd/tenantry/internal/kinds", "TestExactNumbers"},
		},
	}
}

// decisions replaces most reads with decisions under crm-live.
func decisions(s *engine.Settings) {
	s.Tenants, s.Hot, s.Reads, s.Decisions, s.LiveBalances = 10, 10, 50, 400, true
}
