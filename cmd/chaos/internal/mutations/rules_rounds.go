package mutations

import (
	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// onReplicas has two nodes without Redis.
func onReplicas(s *engine.Settings) {
	onTables(s)
	s.Redis = testbed.NoRedis
	s.Nodes = 2
}

func replayMutations() []mutation {
	return []mutation{
		{
			"own-round", "C14: a replica applies the rounds that it takes",
			[]edit{skip(outboxPackage+"/replay.go", "f.applyAll(r.Changes)")},
			trial{"", onReplicas},
		},
		{
			"other-rounds", "C14: a replica replays the rounds of the others",
			[]edit{always(outboxPackage+"/replay.go", "from.Round >= last.Round")},
			trial{"", onReplicas},
		},
		{
			"poll-replays", "C14: a replica replays at each poll",
			[]edit{never(outboxPackage+"/relay.go", "found.round > applied.Round")},
			unitTest{outboxPackage, "TestReplicasApplyEachRoundOnce"},
		},
		{
			"replay-epoch", "C14: a round counts only in its epoch",
			[]edit{never(outboxPackage+"/replay.go", "epoch != since.Epoch")},
			unitTest{outboxPackage, "TestReplayInAnotherEpoch"},
		},
		{
			"slow-replay", "C14: a replay that takes too long has changed everything",
			[]edit{skip(outboxPackage+"/replay.go", "apply([]change{{}}, false)")},
			unitTest{outboxPackage, "TestSlowReplayEnds"},
		},
		{
			"lost-keys", "C14: a round without keys has changed whole kinds",
			inMigration("replay.sql", "cardinality(with_keys) < up_to - applied", "false"),
			unitTest{outboxPackage, "TestKeptKeysHaveABound"},
		},
		{
			"kept-bound", "C14: the keys of rounds have a bound",
			inMigration("replay.sql", "total <= reached - room", "false"),
			unitTest{outboxPackage, "TestKeptKeysHaveABound"},
		},
		{
			"restored-keys", "C14: restored keys do not count",
			inMigration("replay.sql", "c.xmin = k.xmin", "true"),
			unitTest{outboxPackage, "TestRestoredKeysDoNotCount"},
		},
	}
}

func peekMutations() []mutation {
	return []mutation{
		{
			"peek-rows", "Decisions: a peek sees the rows that wait",
			inMigration("news.sql", "xid >= pg_snapshot_xmax(seen)::text::bigint", "false"),
			unitTest{outboxPackage, "TestNoPeekMissesACommit"},
		},
		{
			"peek-rounds", "Decisions: a peek sees the rounds since the last one",
			inMigration("news.sql", "when round > seen_round", "when false"),
			unitTest{outboxPackage, "TestNoPeekMissesACommit"},
		},
		{
			"peek-open", "Decisions: a cursor passes no open transaction",
			inMigration("news.sql", "xid = any(tenantry_outbox.late(seen))", "false"),
			unitTest{outboxPackage, "TestNoPeekMissesACommit"},
		},
		{
			"peek-unknown", "Decisions: a row of an unknown trigger may concern anybody",
			[]edit{never(outboxPackage+"/news.go", "!isKnown")},
			unitTest{outboxPackage, "TestPeekReadsOnlyWhatIsNew"},
		},
		{
			"peek-many", "Decisions: beyond its limit, a peek takes everything as changed",
			[]edit{never(outboxPackage+"/news.go", "len(rows) == maxNews")},
			unitTest{outboxPackage, "TestPeek"},
		},
		{
			"peek-epoch", "Decisions: a cursor counts only in its epoch",
			inMigration("news.sql", "extract(epoch from pg_postmaster_start_time())", "null"),
			unitTest{outboxPackage, "TestPeekAfterACopy"},
		},
		{
			"peek-isolation", "Decisions: a peek conflicts with no serializable transaction",
			[]edit{never(postgresPackage+"/ask.go", "!p.hasRules")},
			unitTest{outboxPackage, "TestPeekFailsNoWriter"},
		},
		{
			"peek-covered", "Decisions: only a later proof covers the changes of a peek",
			[]edit{always(outboxPackage+"/peek.go", "at.Before(start)")},
			unitTest{outboxPackage, "TestOnlyALaterProofCoversAPeek"},
		},
	}
}

func surveyMutations() []mutation {
	return []mutation{
		{
			"moment-commit", "C14: a proof skips the status only if no transaction has ended",
			inMigration("status.sql", "pg_current_snapshot(), caller", "caller"),
			unitTest{outboxPackage, "TestSurveyOfAQuietServer"},
		},
		{
			"idle-poll", "C14: a poll skips the rows only if no transaction has ended",
			inMigration("replay.sql", "snapshot is distinct from idle", "idle is null"),
			unitTest{outboxPackage, "TestSurveyOfAQuietServer"},
		},
		{
			"moment-epoch", "C14: a crash can repeat a snapshot",
			inMigration("status.sql", "tenantry_outbox.epoch() ||", ""),
			unitTest{outboxPackage, "TestSurveyOfAQuietServer"},
		},
		{
			"moment-path", "C14: a search path can change without a commit",
			inMigration("status.sql", "current_schemas(false)", "null"),
			unitTest{outboxPackage, "TestSurveyOfAQuietServer"},
		},
		{
			"catalog-schemas", "C14: the hash of all kinds covers the names of schemas",
			inMigration("status.sql", "nspname = any(names)", "false"),
			unitTest{outboxPackage, "TestSwappedSchemas"},
		},
		{
			"catalog-outdated", "C14: a footprint stays outdated until an inspection",
			[]edit{always(outboxPackage+"/survey.go", "!now.IsOutdated")},
			unitTest{outboxPackage, "TestOutdatedFootprintOutlastsAFailedProof"},
		},
		{
			"calm-written", "C14: a written time ends a calm",
			[]edit{never(outboxPackage+"/times.go", "to.Calm != l.Calm")},
			unitTest{outboxPackage, "TestCalmHidesNoTime"},
		},
		{
			"calm-due", "C14: a time that is due soon allows no calm",
			inMigration("times.sql", "coming.high <= l.high", "true"),
			unitTest{outboxPackage, "TestCalmHidesNoTime"},
		},
		{
			"calm-period", "C14: no period begins in a calm",
			inMigration("times.sql", "period, this_look, calm_until", "period, this_look, this_look"),
			unitTest{outboxPackage, "TestCalmEnds"},
		},
		{
			"calm-end", "C14: a calm ends by the database's clock",
			[]edit{never(outboxPackage+"/times.go", "to.At.After(l.CalmUntil)")},
			unitTest{outboxPackage, "TestCalmEnds"},
		},
		{
			"calm-clock", "C14: a clock that steps back ends a calm",
			[]edit{never(outboxPackage+"/times.go", "!to.continues(l)")},
			unitTest{outboxPackage, "TestCalmEnds"},
		},
	}
}
