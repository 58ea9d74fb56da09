package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	boundsFile  = "rpc/internal/dispatch/bounds.go"
	confirmFile = "rpc/internal/entitlement/confirm.go"
	nodePackage = "cmd/tenantry/internal/node"
)

// currentMutations break the rules for current answers. Other answers stay right.
func currentMutations() []mutation {
	return append(proofTimeMutations(), []mutation{
		{
			"current-doubt", "C16: after a doubt, a read within the bound does not count",
			[]edit{always("cache/current.go", "e.Generation == f.generation()")},
			unitTest{"cache", "TestCurrentAfterADoubt"},
		},
		{
			"current-switch", "C16: the proof notices a switched address",
			[]edit{skip("shard/current.go", "events = t.conn.proofs")},
			trial{"failover", func(s *engine.Settings) {
				onBus("endpoint")(s)
				currentAnswers(s)
			}},
		},
		{
			"current-recreated", "C16: no proof covers an entry after an event with a lower version",
			[]edit{never("cache/current.go", "at >= e.Verified")},
			unitTest{"cache", "TestCurrentShowsARecreatedRow"},
		},
		{
			"current-overtaken", "C16: in a Redis Cluster, no proof covers an unconfirmed event",
			[]edit{never("cache/current.go", "o.Unordered && e.IsUnconfirmed()")},
			unitTest{"cache", "TestCurrentOnAnUnorderedBus"},
		},
		{
			"current-flood", "C16: the proofs a second have a bound",
			[]edit{swap(outboxPackage+"/fence.go", "max(2*took, spacing)", "0")},
			unitTest{outboxPackage, "TestPaceOfProofs"},
		},
		{
			"current-stale", "C16: a current answer is never STALE",
			[]edit{before("cache/fallback.go", "if e == nil || m.options.wantsCurrent()",
				"m.options.Current = ReadOptions{}.Current")},
			trial{"origin-500", currentAnswers},
		},
		{
			"current-outage", "C16: a current answer outlasts no outage",
			[]edit{{"cache/fallback.go", "m.options.wantsCurrent()",
				"(OLD && !(BROKEN && why == failing))"}},
			unitTest{"cache", "TestCurrentOutlastsNoOutage"},
		},
		{
			"current-flight", "C16: a current read joins no earlier flight",
			[]edit{always("cache/miss.go", "t.cache.isRecentEnough(f.start, &m.options)")},
			trial{"bus-cut", func(s *engine.Settings) {
				currentAnswers(s)
				s.Tenants, s.Hot, s.SlowOrigin, s.Hold = 1, 1, 1000, 4*time.Second
			}},
		},
		{
			"current-peek", "C16: a current read takes nothing from a previous owner",
			[]edit{{"rpc/internal/dispatch/miss.go", "b.IsCurrent() || f.node", "!BROKEN && OLD"}},
			trial{"node-join-late", func(s *engine.Settings) {
				onTables(s)
				s.Nodes = 2
			}},
		},
		{
			"current-forwarded", "C16: an owner gets the flag",
			[]edit{skip(boundsFile, "b.SetCurrent(read.GetCurrent() != nil)")},
			unitTest{"rpc", "TestCurrentInREST"}, // a trial only gets errors, by the next rule
		},
		{
			"current-owner-ignores", "C16: an owner's answer that is not current is an error",
			[]edit{never("rpc/internal/dispatch/owners.go", "b.IsCurrent() && !isCurrent")},
			unitTest{"rpc", "TestOwnersAnswerMustSayThatItIsCurrent"},
		},
		{
			"old-node", "Upgrades: no answer of a node that is too old counts",
			[]edit{never("rpc/peers/age.go", `isAnswer && res.Header.Get(ProcessHeader) == ""`)},
			unitTest{"rpc", "TestBetterAnswer"},
		},
		{
			"current-ignored", "Libraries: an answer that is not current is an error",
			[]edit{never("rpc/client/oldnode.go", "isAnswer && !f.GetCurrent()")},
			unitTest{"rpc/client", "TestAnswerThatIsNotCurrent"},
		},
		{
			"old-rules", "Libraries: a decision from rules that are too old is an error",
			[]edit{never("rpc/client/oldnode.go", "v.GetRules() < oldestRules")},
			unitTest{"rpc/client", "TestRetryCasesOfAllLibraries"},
		},
		{
			"current-copy", "Libraries: no copy answers a current call",
			[]edit{swap("rpc/client/client.go", "c.maxAge != nil || c.current", "c.maxAge != nil")},
			unitTest{"rpc/client", "TestCurrentUsesNoCopy"},
		},
	}...)
}

// proofTimeMutations let a current read take a proof that began too early.
func proofTimeMutations() []mutation {
	return []mutation{
		{
			"current-proof", "C16: the proof begins after the request",
			[]edit{swap(outboxPackage+"/fence.go", "f.proofs.newest().After(t)",
				"t.Sub(f.proofs.newest()) < time.Second")},
			trial{"", onTables},
		},
		{
			"current-joined-proof", "C16: a read joins no proof that began before its request",
			[]edit{swap(outboxPackage+"/fence.go", "p.began.After(t)", "!p.began.IsZero()")},
			unitTest{outboxPackage, "TestFenceJoinsOnlyAProofThatBeganAfterItsRequest"},
		},
		{
			"current-fence", "C16: the fence of the bus begins after the request",
			[]edit{swap("shard/current.go", "!l.start.Before(t)", "t.Sub(l.start) < time.Second")},
			unitTest{"shard", "TestReadJoinsOnlyAFenceThatBeganAfterItsRequest"},
		},
		{
			"current-joined-fence", "C16: a read joins no fence that began before its request",
			[]edit{swap("shard/current.go", "!f.presentSince.Before(t)", "!f.presentSince.IsZero()")},
			unitTest{"shard", "TestReadJoinsOnlyAFenceThatBeganAfterItsRequest"},
		},
	}
}

// confirmMutations break the rules of decisions.confirm_no. An unconfirmed no keeps the promise, so
// no trial can catch them.
func confirmMutations() []mutation {
	return []mutation{
		{
			"unconfirmed-no", "Decisions: a node decides each no again",
			[]edit{never(confirmFile, "s.settings().ConfirmNo")},
			unitTest{nodePackage, "TestPaymentWorksAtOnce"},
		},
		{
			"disputed-no", "Decisions: a no from a dispute is not tried again",
			[]edit{never(confirmFile, "first.isDisputed")},
			unitTest{nodePackage, "TestNoFromADisputeIsNotTriedAgain"},
		},
		{
			"unproven-no", "Decisions: a no is not tried again without a proof",
			[]edit{never("shard/current.go", "o.NeedsProof && !o.Fenced")},
			unitTest{nodePackage, "TestFirstNoStandsWithoutAProof"},
		},
		{
			"peek-cause", "Decisions: a no needs a proof after a change of its cause",
			[]edit{never(confirmFile, "decision.IsAboutCredits(reason)")},
			unitTest{"rpc", "TestNoNeedsAProofOnlyAfterAChangeOfItsCause"},
		},
		{
			"peek-again", "Decisions: a no is decided again after a peek",
			[]edit{always(confirmFile, "slices.Equal(again.Reasons, no.Reasons)")},
			unitTest{"rpc", "TestNoIsDecidedAgainAfterAPeek"},
		},
		{
			"peek-failed", "Decisions: a failed peek confirms nothing",
			[]edit{always(outboxPackage+"/peek.go", "p.err == nil")},
			unitTest{outboxPackage, "TestFailedPeekShowsNothing"},
		},
		{
			"library-no", "Libraries: a node confirms each no",
			[]edit{never("rpc/client/decide.go", "in.view.Lease.GetConfirmNo()")},
			unitTest{"rpc/client", "TestNodeConfirmsEachNo"},
		},
	}
}

// timeMutations break the rules for rows that end at a time.
func timeMutations() []mutation {
	return []mutation{
		{
			"times-ignored", "C14: a row whose time passes has changed",
			[]edit{always(outboxPackage+"/times.go", "len(timed) == 0")},
			trial{"", onTables},
		},
		{
			"times-read-zone", "C14: a read takes a timestamp without a zone as UTC",
			[]edit{always(postgresPackage+"/zone.go", "len(columns) == 0")},
			trial{"", onTables},
		},
		{
			"times-look-zone", "C14: a proof takes a timestamp without a zone as UTC",
			inMigration("times.sql", "set timezone = 'UTC' set datestyle", "set datestyle"),
			unitTest{outboxPackage, "TestTimePasses"},
		},
		{
			"times-other-type", "C14: a look reports a column that no longer holds times",
			inMigration("times.sql", "if pg_typeof(", "if true or pg_typeof("),
			unitTest{outboxPackage, "TestUnreadableTimes"},
		},
		{
			"times-new-zone", "C14: reads take the zone of the proof, and a new zone is a doubt",
			[]edit{never(outboxPackage+"/times.go", "l.Zone != p.zone")},
			unitTest{outboxPackage, "TestPeriodBegins"},
		},
		{
			"times-jump", "C14: a look covers the jump of a shifted clock at daylight saving time",
			inMigration("zones.sql", "since + min(length)", "since + max(length)"),
			unitTest{outboxPackage, "TestTimesAcrossDaylightSaving"},
		},
		{
			"times-written", "C14: a time that was written just before a lock passes during it",
			inMigration("times.sql", "when is_written then", "when false then"),
			unitTest{outboxPackage, "TestTimePassesDuringALock"},
		},
		{
			"times-old-lull", "C14: a table that changes without a trigger may have new times",
			[]edit{always(outboxPackage+"/times.go", "p.lastLook == nil")},
			unitTest{outboxPackage, "TestLockAfterUnknownTimes"},
		},
		{
			"times-left-out", "C14: rows that a look leaves out are a doubt",
			[]edit{never(outboxPackage+"/times.go", "slices.Contains(l.Doubted, kind)")},
			unitTest{outboxPackage, "TestManyRowsEndTogether"},
		},
	}
}

// currentAnswers asks for current answers after each change.
func currentAnswers(s *engine.Settings) {
	fewTenants(s)
	s.Current, s.LiveBalances, s.Writes, s.Reads = 100, true, 20, 50
}

// onTables is like currentAnswers with PostgreSQL, whose proofs need more time.
func onTables(s *engine.Settings) {
	currentAnswers(s)
	s.OriginType, s.Ends, s.Writes = testbed.Postgres, true, 10
	s.ProofTTL, s.Bound = 3*time.Second, 4*time.Second
}
