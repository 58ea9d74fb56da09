package mutations

// balanceMutations break the rule that the check of a balance waits for a caller.
func balanceMutations() []mutation {
	const file = "cache/balance.go"
	return []mutation{
		{
			"balance-unused", "C4: nobody confirms a balance that nobody asks for",
			[]edit{never("cache/reread.go", "s.isUnused(e)")},
			unitTest{"cache", "TestUnusedBalanceCostsNoRead"},
		},
		{
			"balance-any-kind", "C4: only the check of a balance waits for a caller",
			[]edit{always(file, "k.Debited")},
			unitTest{"cache", "TestOnlyReferenceBalancesWaitForACaller"},
		},
		{
			"balance-resume", "C4: the first caller starts the check of a balance",
			[]edit{never(file, "isFirst && e.AwaitsCheck()")},
			unitTest{"cache", "TestFirstCallerStartsTheCheckOfABalance"},
		},
		{
			"balance-near-cache", "C4: a balance that a near cache may hold is in use",
			[]edit{never(file, "w.hidesReads()")},
			unitTest{"cache", "TestBalanceInUseIsConfirmedAtOnce"},
		},
		{
			"balance-watch", "C4: a watch asks for each balance that it passes on",
			[]edit{skip("shard/watch.go", "w.tenant.cache.NoteWatched(c.Kind, c.Key)")},
			unitTest{"cmd/tenantry/internal/node", "TestWatchedBalanceIsConfirmedAtOnce"},
		},
		{
			"balance-debit", "C4: each debit of an unused balance counts without a read",
			[]edit{{"cache/event.go", "!ev.old.WasAsked()", "(OLD && (!BROKEN || ev.old == nil))"}},
			unitTest{"cache", "TestDebitOfAnUnusedBalanceCountsAtOnce"},
		},
		{
			"balance-late-debit", "C4: a debit does not share a check that has waited",
			[]edit{never("cache/balance.go", "e.Due() < s.now()")},
			unitTest{"cache", "TestDebitDuringALateCheckCountsAtOnce"},
		},
		{
			"balance-leader", "C4: the leader confirms only the value of the event",
			[]edit{never(file, "!e.Has(a.Value, a.Absent)")},
			unitTest{"cache", "TestLeaderConfirmsAnOverdueBalance"},
		},
	}
}
