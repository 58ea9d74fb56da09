package mutations

import (
	"slices"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

const (
	hotTenant = "rpc/internal/hot/tenant.go"
	hotReader = "rpc/internal/hot/reader.go"
	hotFill   = "rpc/internal/hot/fill.go"
	hotSlot   = "rpc/internal/hot/slot.go"
	hotPool   = "rpc/internal/hot/pool.go"
	hotCopies = "rpc/internal/entitlement/hotcache.go"
)

func inNodes(test string) unitTest { return unitTest{"cmd/tenantry/internal/node", test} }
func inStore(test string) unitTest { return unitTest{"rpc/internal/hot", test} }

// hotMutations break the rules of the hot cache.
func hotMutations() []mutation {
	return append([]mutation{
		{
			"hot-lost-change", "C17: a change ends a copy",
			[]edit{before(hotTenant, "t.changes.count.Add(1)", "return")},
			trial{"", hotCaches},
		},
		{
			"sleeping-cache", "C12: values age while the machine sleeps",
			[]edit{swap("cache/internal/clock/clock.go", "max(0, step)", "0")},
			unitTest{"cache", "TestSleepEndsFreshness"},
		},
		{
			"sleeping-feed", "C12: a sleep of the machine ends all copies",
			[]edit{never("rpc/internal/feed/hub.go", "realtime.Slept(*h.checked.Load(), now) > 0")},
			unitTest{"rpc/internal/feed", "TestSleepEndsAllCopies"},
		},
		{
			"hot-lost-reset", "C17: a doubt ends all copies of the tenant",
			[]edit{before(hotTenant, "for r := range ranks {\n\t\tfor _, s", "return")},
			inNodes("TestChangeEndsACopy"),
		},
		{
			"hot-old-proof", "C17: each decision checks the proof",
			[]edit{always(hotReader, "t.feed.IsProven(now)")},
			inStore("TestEachDecisionChecksTheProof"),
		},
		{
			"hot-no-ttl", "C17: a copy ends with its TTL",
			[]edit{never(hotSlot, "now.Sub(e.at) >= e.TTL")},
			inNodes("TestCopyEndsWithItsTTL"),
		},
		{
			"hot-late-start", "C17: a copy's age and TTL count from before its read",
			[]edit{swap(hotFill, "&entry{res.ToCopy(), start, isInput}",
				"&entry{res.ToCopy(), now, isInput}")},
			inStore("TestCopyCountsFromBeforeItsRead"),
		},
		{
			"hot-uncovered", "C17: only a FRESH answer that the feed covers becomes a copy",
			[]edit{always(hotFill, "t.feed.Covers(s.name, res, start, time.Now())")},
			inStore("TestOnlyAFreshAnswerBecomesACopy"),
		},
		{
			"hot-strict", "C17: a question that limits the age goes to an owner",
			[]edit{before(hotCopies, "if q.Bounds.LimitsAge() {\n\t\treturn nil",
				"return s.copies.Reader(q.Tenant, time.Now())")},
			inNodes("TestStrictQuestionsGoToAnOwner"),
		},
		{
			"hot-unconfirmed-no", "C17: under confirm_no, a no goes to an owner",
			[]edit{never(hotCopies, "s.needsSecondTry(q, &d.Verdict)")},
			inNodes("TestStrictQuestionsGoToAnOwner"),
		},
		{
			"hot-overtaken", "C17: an owner's other verdict drops the copies",
			[]edit{always(hotCopies, "agreeButForBalance(&own, &theirs)")},
			inNodes("TestOwnersVerdictOvertakesTheFeed"),
		},
		{
			"hot-pending-fill", "C17: no owner that is behind brings them back",
			[]edit{always(hotFill, "res.Remote.Node == t.feed.Node()")},
			inStore("TestOtherOwnerUndoesNoDrop"),
		},
		{
			"hot-older-change", "C17: a change replaces no value that may be newer",
			[]edit{always(hotTenant, "s.floor.admits(res.OwnerState(), c.At)")},
			inNodes("TestOwnersVerdictOvertakesTheFeed"),
		},
		{
			"hot-reload", "C17: no decision mixes copies with the settings after a reload",
			[]edit{swap(hotCopies, "err != nil || !r.IsValid()", "err != nil")},
			unitTest{"rpc", "TestReloadInTheMiddleOfADecisionFromCopies"},
		},
		{
			"hot-held-revocation", "C17: only debits wait for each other",
			[]edit{always("cache/changes.go", "id.kind.Debited")},
			inNodes("TestChangeEndsACopy"),
		},
	}, slices.Concat(hotDropMutations(), hotCostMutations(), hotReadMutations())...)
}

// hotDropMutations let copies outlast a drop of their tenant, or end them with its move.
func hotDropMutations() []mutation {
	return []mutation{
		{
			"hot-drop-as-move", "C17: a drop at the owner ends all copies of the tenant",
			[]edit{always("shard/watch.go", "w.tenant.hasMoved.Load()")},
			inNodes("TestDropEndsAllCopies"),
		},
		{
			"hot-no-taker", "C17: copies end if no owner takes their feed",
			[]edit{before("rpc/internal/feed/link.go", "f.retryAt(now)\n", "f.retryAt(now); return")},
			unitTest{"rpc/internal/feed", "TestNoNodeTakesAMovedFeed"},
		},
		{
			"hot-drop-undone", "C7: a dropped tenant imports nothing from before its drop",
			[]edit{never("shard/tenantset.go", "age > unknownTTL-left")},
			inNodes("TestDroppedEntriesDoNotReturn"),
		},
		{
			"hot-move-as-drop", "Hot cache: copies outlast a move",
			[]edit{skip("shard/tenantset.go", "t.hasMoved.Store(true)")},
			inNodes("TestMoveKeepsAllCopies"),
		},
	}
}

// hotCostMutations break the rules that bound its costs.
func hotCostMutations() []mutation {
	return []mutation{
		{
			"hot-no-replacement", "Hot cache: a FRESH debit replaces the copy",
			[]edit{never(hotTenant, "c.Fresh != nil")},
			inNodes("TestDebitReplacesACopy"),
		},
		{
			"hot-strangers", "Hot cache: only a yes heats a tenant",
			[]edit{swap(hotCopies, "isYes && wasInMemory", "wasInMemory")},
			inNodes("TestStrangersHeatNoTenant"),
		},
		{
			"hot-waste", "Hot cache: hits pay for the fills that come to nothing",
			[]edit{always(hotTenant, "t.decisions.allowsFill()")},
			inNodes("TestUselessCopiesCostLittle"),
		},
		{
			"hot-flood", "Hot cache: hits pay for the changes",
			[]edit{always("rpc/internal/hot/store.go", "t.changes.isPaidBy(t.hits())")},
			inNodes("TestFloodOfChangesEndsTheFeed"),
		},
		{
			"hot-unfair", "Hot cache: the largest tenant loses copies first",
			[]edit{swap(hotPool, "b.bytes > a.bytes",
				"b.bytes > 0 && (a.bytes == 0 || b.bytes < a.bytes)")},
			inNodes("TestLargeTenantKeepsNoOtherOut"),
		},
		{
			"hot-unreported", "Hot cache: owners learn of the reads of copies",
			[]edit{skip(hotTenant, "t.feed.ReportReads(reads)")},
			inNodes("TestOwnerShowsAHotTenantAsBusy"),
		},
	}
}

// hotCaches lets three nodes decide for a few tenants with rare changes.
func hotCaches(s *engine.Settings) {
	s.Nodes = 3
	s.Tenants = 6
	s.Hot = 6
	s.Writes = 20
	s.Reads = 50
	s.HotDecisions = 600
	s.LiveBalances = true
}
