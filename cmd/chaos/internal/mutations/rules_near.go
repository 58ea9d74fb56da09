package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// nearMutations break the rules for watches and near caches.
func nearMutations() []mutation {
	return append([]mutation{
		{
			"lost-invalidation", "Near caches: an event is a change, whatever it does to the entry",
			[]edit{skip("cache/event.go", "s.noteChange(c.Key)")},
			trial{"", nearCaches},
		},
		{
			"overtaking", "Near caches: an invalidation follows the replies that may be older",
			[]edit{before("rpc/resp/output.go", "if o.phase != idle {",
				"if _, err := o.to.Write(message); err == nil { return }")},
			unitTest{"rpc/resp", "TestPushesNeverOvertakeReplies"},
		},
		{
			"brief-copy", "Near caches: an invalidation precedes an answer that no client may keep",
			[]edit{skip("rpc/resp/tracking.go", "n.w.pushAhead(invalidation(string(name)))")},
			unitTest{"rpc/resp", "TestInvalidationsAroundAnswerThatIsNotFresh"},
		},
		{
			"lying-proof", "Near caches: a proof is as old as the newest heartbeat",
			[]edit{swap("cache/changes.go", "t.cache.clock.Now().Sub(proof)", "0")},
			trial{"bus-cut", func(s *engine.Settings) {
				nearCaches(s)
				s.Hold = 5 * time.Second
			}},
		},
		{
			"foreign-position", "Near caches: a node goes on only at a position that it understands",
			[]edit{before("shard/watch.go", "if w.from.History == end.History {",
				"if w.from.History != end.History { return end.Position, true }")},
			trial{"node-stop", func(s *engine.Settings) {
				nearCaches(s)
				s.Nodes, s.Hold, s.Quiet = 2, 2*time.Second, 4*time.Second
			}},
		},
		{
			"lost-drop", "Libraries: a session gets a drop for each change",
			[]edit{before("rpc/internal/session/follower.go", "if f.muted || f.session.out.isFull() {",
				"if time.Now().UnixMilli()%4 == 0 { return }")},
			trial{"", libraries},
		},
		{
			"long-lease", "Libraries: a lease ends before the proofs behind it are as old as the bound",
			[]edit{swap("rpc/internal/session/service.go", "min(s.cfg.Feeds.Lease(), maxLease)",
				"3 * s.cfg.Feeds.Lease()")},
			trial{"node-stop", func(s *engine.Settings) {
				libraries(s)
				s.Hold, s.Quiet = 2*time.Second, 3*time.Second
			}},
		},
		{
			"blind-renewal", "Libraries: a renewal holds only for the same value",
			[]edit{swap("rpc/internal/dispatch/followcopies.go", "append(text, value...)", "text")},
			unitTest{"rpc/internal/dispatch", "TestDigestsDiffer"},
		},
		{
			"long-renewal", "C13: a renewal ends when a check is overdue",
			[]edit{swap("cache/offers.go", "s.copyTTL(e, proof, now)", "e.Expires.Sub(now)")},
			unitTest{"cache", "TestCopiesAreThoseOfReads"},
		},
		{
			"overtaken-debit", "Libraries: no event overtakes a gathered change",
			[]edit{before("rpc/internal/session/follower.go", "m.Tenant = f.tenant",
				`if m.Kind == decision.KindCreditBalance && m.Tenant == "" {
					m.Tenant = f.tenant
					time.AfterFunc(gatherTime/2, func() { f.drop(m); f.session.out.flush() })
					return
				}`)},
			unitTest{"rpc/internal/session", "TestNothingOvertakesADebit"},
		},
	}, valueMutations()...)
}

// valueMutations break the rules that spare libraries and the database their reads.
func valueMutations() []mutation {
	order := unitTest{"shard", "TestNothingOvertakesAHeldChange"}
	return []mutation{
		{
			"overtaken-hold", "Libraries: no proof overtakes a change that waits for its value",
			[]edit{before("shard/watch.go", "switch {\n\t\tcase loss == cache.LossClosed &&",
				"if w.holdsBack(changes, now) && w.proofDue <= now { return w.proof(age, proven), nil }")},
			order,
		},
		{
			"held-revocation", "Libraries: only a debit waits for its value",
			[]edit{swap("shard/watchhold.go", "c.Kind.Relayed && c.Kind.Debited", "c.Kind.Relayed")},
			order,
		},
		{
			"hidden-revocation", "Libraries: no revocation waits behind many debits",
			[]edit{swap("shard/watchhold.go", "len(changes) == watchBatch", "false")},
			order,
		},
		{
			"endless-hold", "Libraries: a debit waits only briefly for its value",
			[]edit{swap("shard/watchhold.go", "now < h.until", "true")},
			order,
		},
		{
			"older-value", "Libraries: the value that follows a drop yields to a later answer",
			[]edit{always("rpc/client/internal/near/vacancies.go", "v.seen == digest")},
			unitTest{"rpc/client", "TestLateValueYieldsToAnAnswer"},
		},
		{
			"fetched-input", "Libraries: only a balance may be an input without a copy",
			[]edit{never("rpc/client/fetch.go", "input.Kind != decision.KindCreditBalance")},
			unitTest{"rpc/client", "TestFetchedInputEndsWithItsDrop"},
		},
		{
			"one-moment", "Libraries: no event comes between two inputs of a decision",
			[]edit{
				before("rpc/client/internal/near/view.go", "return Moment{v.tenant, v.now}",
					"v.tenant.mu.RUnlock()"),
				skip("rpc/client/internal/near/view.go", "m.tenant.mu.RUnlock()"),
			},
			unitTest{"rpc/client/internal/near", "TestDropWaitsForAMoment"},
		},
		{
			"endless-pause", "Libraries: a pause of reads ends with its period",
			[]edit{swap("rpc/client/internal/near/pauses.go", "int64(now.monotonic/pausePeriod)", "0")},
			unitTest{"rpc/client", "TestReadsThatLeaveNoCopyPause"},
		},
		{
			"skipped-balance", "Decisions: only free operations go without the balance",
			[]edit{swap("rpc/internal/entitlement/rules.go", "optional && in.question.HidesBalance",
				"name.Kind == decision.KindCreditBalance")},
			unitTest{"rpc", "TestGatewayReadsOnlyANeededBalance"},
		},
		{
			"returned-balance", "Decisions: a call that returns the balance reads it",
			[]edit{always("rpc/client/decide.go", "q.HidesBalance")},
			unitTest{"rpc/client", "TestFreeOperationWaitsForNoBalance"},
		},
		{
			"late-scan", "Libraries: no lease rests on a proof that has ended",
			[]edit{skip("rpc/internal/feed/feed.go", "f.hub.scanBy(at.Add(f.hub.cfg.ProofTTL))")},
			unitTest{"rpc/internal/feed", "TestNoCheckPassesAnEndedProof"},
		},
		{
			"lapsed-for-good", "Lists: the next use of a tenant brings back its lapsed lists",
			[]edit{skip("cache/refresh.go", "renewer{t}.reviewBy(now)")},
			unitTest{"shard", "TestUnusedListsLapse"},
		},
		{
			"unfenced-background", "C14: an export in the background waits for a proof too",
			[]edit{before("shard/rows.go", "fence = h.awaitCommits", "return kinds")},
			unitTest{"shard", "TestOnlyUrgentImportsAskForAProof"},
		},
	}
}

// libraries is like nearCaches for the client libraries.
func libraries(s *engine.Settings) {
	nearCaches(s)
	s.Copies, s.Libraries, s.LiveBalances, s.Writes, s.Reads = 0, 1000, true, 20, 50
}

// nearCaches reads through near caches. The changes are so rare that the next one does not correct
// a copy in time.
func nearCaches(s *engine.Settings) {
	s.Tenants, s.Hot, s.Writes, s.Reads, s.Copies = 6, 6, 60, 200, 4000
}
