package mutations

// disputeMutations break the rule that a yes needs both sides of a dispute.
func disputeMutations() []mutation {
	return []mutation{
		{
			"both-sides", "C3: in a dispute, a yes needs the origin's side too",
			[]edit{skip("rpc/internal/entitlement/rules.go", "in.noteSided(place)")},
			unitTest{"rpc", "TestYesNeedsBothSides"},
		},
		{
			"missing-version", "C3: a version that the origin never showed stays in dispute",
			[]edit{never(lateRule, "at < c.expires")},
			unitTest{"cache", "TestVersionThatTheOriginNeverShowed"},
		},
		{
			"rollback", "C4: an event that grants access gets one read",
			[]edit{always("cache/rollback.go", "!s.kind.CheckEvents")},
			unitTest{"cache", "TestRolledBackEventIsFound"},
		},
		{
			"endless-burst", "C4: later events put off no check",
			[]edit{never("cache/rollback.go", "d.Next == due.Rollback")},
			unitTest{"cache", "TestEventsNeverPutOffACheck"},
		},
		{
			"revoked-check", "C4: a revoked check can begin a dispute",
			[]edit{never("cache/revoked.go", "r.failsCheck(s, c)")},
			unitTest{"cache", "TestEventsNeverPutOffACheck"},
		},
		{
			"revoked-side", "C2: a revoked read shows the origin's side",
			[]edit{skip("cache/revoked.go", "s.claims.keepSide(r.key, r.side())")},
			unitTest{"cache", "TestRevokedReadsUpdateTheOriginsSide"},
		},
		{
			"older-side", "C2: a revoked read replaces no newer side",
			[]edit{never("cache/revoked.go", "r.start < c.readAt")},
			unitTest{"cache", "TestSlowRevokedReadReplacesNoNewerSide"},
		},
		{
			"leader-check", "C4: only an origin read of the leader replaces that read",
			[]edit{always("cache/rollback.go", "a.Source != SourceEvent")},
			unitTest{"cache", "TestOnlyAReadOfTheLeaderReplacesTheCheck"},
		},
		{
			"import-dispute", "C3: an import ends no dispute",
			[]edit{never("cache/import.go", "inDispute && (x.FromEvent || x.Provisional)")},
			unitTest{"cache", "TestImportEndsNoDispute"},
		},
		{
			"last-version", "C3: a deletion with the last version of its row is a dispute",
			[]edit{always(lateRule, "c.Says.Version > c.replaced.Version")},
			unitTest{"cache", "TestDeletionOfAPart"},
		},
	}
}

// shortcutMutations break the rule that no shortcut counts after an event.
func shortcutMutations() []mutation {
	return []mutation{
		{
			"validator", "C13: the reads after an event have no validator",
			[]edit{never("cache/validators.go", "!e.Is(table.Trusted) || e.AwaitsCheck()")},
			unitTest{"cache", "TestNoValidatorAfterAnEvent"},
		},
		{
			"list-validator", "C13: the lists after an event have no validator",
			[]edit{never("cache/list.go", "r.verdict.RecheckAt != 0")},
			unitTest{"cache", "TestNoValidatorForTheListAfterAnEvent"},
		},
		{
			"weak-validator", "C13: a kind whose validators miss changes sends none",
			[]edit{never("cache/validators.go", "weak == k")},
			unitTest{"cache", "TestKindWhoseValidatorsMissChangesSendsNone"},
		},
		{
			"equal-version", "C13: only an event that repeats the known value is free",
			[]edit{always("cache/event.go", "ev.Effect == Set && old.Has(ev.Value, false)")},
			unitTest{"cache", "TestEqualVersionWithoutValueAsksTheOrigin"},
		},
		{
			"copy-settles", "C13: a copy ends when the second read of its entry is due",
			[]edit{skip("cache/read.go", "end = min(end, s.overdueAt(e), s.secondReadsAt())")},
			unitTest{"cache", "TestCopyEndsWhenTheSecondReadIsDue"},
		},
	}
}
