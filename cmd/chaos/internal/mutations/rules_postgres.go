package mutations

import (
	"fmt"
	"slices"
)

const (
	outboxPackage   = "cmd/tenantry/internal/postgres/outbox"
	outboxProof     = outboxPackage + "/proof.go"
	postgresPackage = "cmd/tenantry/internal/postgres"
	dependPackage   = postgresPackage + "/depend"
	checkPackage    = postgresPackage + "/check"
	footprintFile   = postgresPackage + "/footprint.go"
	transactionFile = postgresPackage + "/transaction.go"
)

// inMigration edits a file of the migration's SQL.
func inMigration(file, old, other string) []edit {
	change := fmt.Sprintf("mutantText(BROKEN, OLD, %q, %q)", old, other)
	return []edit{
		requires(outboxPackage+"/sql/"+file, old),
		{outboxPackage + "/fill.go", "string(text)", change},
	}
}

// inFootprint edits inspect.sql or version.sql, before the first use of its variable.
func inFootprint(name, old, other string) []edit {
	change := fmt.Sprintf("OLD; func init() { %[1]sSQL = mutantText(BROKEN, %[1]sSQL, %q, %q) }",
		name, old, other)
	return []edit{
		requires(postgresPackage+"/"+name+".sql", old),
		{footprintFile, "var " + name + "SQL string", change},
	}
}

// postgresMutations break the proof up to the COMMIT. Most of their tests need PostgreSQL.
func postgresMutations() []mutation {
	return slices.Concat(roundMutations(), positionMutations(), catalogMutations(), noteMutations(),
		readMutations())
}

func roundMutations() []mutation {
	return []mutation{
		{
			"commit-proof", "C14: a heartbeat proves nothing about a kind with tables",
			[]edit{skip("cache/store.go", "s.bus = t.cache.commits")},
			unitTest{"shard", "TestRelayedKindNeedsProofOfCommits"},
		},
		{
			"commit-copies", "C14: copies in libraries end with the proof of the commits",
			[]edit{never("cache/changes.go", "t.cache.kinds.Load().anyRelayed")},
			unitTest{"shard", "TestRelayedKindNeedsProofOfCommits"},
		},
		{
			"reread-all", "C14: a lost connection is no doubt for a kind with tables",
			[]edit{always("cache/tenant.go", "!exceptRelayed")},
			unitTest{"shard", "TestReconnectReadsOnlyChangedTenants"},
		},
		{
			"commit-fence", "C14: an export needs a proof that began after the request",
			[]edit{never("shard/rows.go", "slices.ContainsFunc(kinds, isRelayed)")},
			unitTest{"shard", "TestExportFencesCommits"},
		},
		{
			"earlier-proof", "C14: no earlier proof ends a fence",
			[]edit{before(outboxPackage+"/fence.go", "select {\n\tcase <-end(t):",
				"return nil")},
			unitTest{outboxPackage, "TestRunAndFence"},
		},
		{
			"slow-poll", "C14: no proof waits for a slow poll",
			[]edit{never(outboxProof, "p.cfg.Poll > p.interval()/2")},
			unitTest{outboxPackage, "TestProofTakesThePlaceOfAPoll"},
		},
		{
			"rare-proofs", "C14: without a reliable bus, proofs keep their pace",
			[]edit{{outboxProof, "case p.since.reliable", "OLD || BROKEN"}},
			unitTest{outboxPackage, "TestRegularProofs"},
		},
		{
			"rows-left", "C14: a proof waits until no earlier row is left in the outbox",
			[]edit{before(outboxProof, "if now = r.progress;", "return r.position, nil")},
			unitTest{outboxPackage, "TestProofWaitsForAllRounds"},
		},
		{
			"missing-round", "C14: each round must end on the node's own bus",
			[]edit{never(outboxProof, "!hasEnded"), never(outboxProof, "spelling != p.spelling()")},
			unitTest{outboxPackage, "TestSecondCluster"},
		},
		{
			"round-spelling", "C14: a round counts only in the node's own spelling of tenants",
			[]edit{never(outboxProof, "spelling != p.spelling()")},
			unitTest{outboxPackage, "TestRoundWithAnotherSpelling"},
		},
		{
			"round-fence", "C14: a fence follows the end of the rounds",
			[]edit{before(outboxProof, "return p.fence(ctx) == nil", "return true")},
			unitTest{outboxPackage, "TestLateCommit"},
		},
		{
			"round-in-doubt", "C14: a round counts only on a bus that was intact since the last proof",
			[]edit{always(outboxProof, "p.since.reliable && p.since == p.busState()")},
			unitTest{outboxPackage, "TestEndOfRoundIsNotEnough"},
		},
		{
			"no-recovery", "C14: a node replays each missing round",
			[]edit{skip(outboxPackage+"/replay.go", "f.applyAll(changes)")},
			unitTest{outboxPackage, "TestNoCommitIsMissed"},
		},
		{
			"shared-round", "C14: a proof waits for the changes of all tenants",
			[]edit{skip(outboxProof, "p.shared.apply(p.cfg.Node)")},
			unitTest{outboxPackage, "TestDeadRelay"},
		},
	}
}

func catalogMutations() []mutation {
	return []mutation{
		{
			"broken-trigger", "C14: a missing or disabled trigger gives no proof",
			[]edit{never(outboxProof, "len(problems) > 0")},
			unitTest{outboxPackage, "TestBrokenTriggerGivesNoProof"},
		},
		{
			"altered-table", "C14: a new version of a table or a trigger is a doubt",
			[]edit{always(outboxProof, "known[kind].Version == f.Version")},
			unitTest{outboxPackage, "TestTriggerOffForAMoment"},
		},
		{
			"altered-outbox", "C14: a new version of the outbox is a doubt",
			[]edit{never(outboxProof, "s.Version != p.version")},
			unitTest{outboxPackage, "TestTriggerOffForAMoment"},
		},
		{
			"late-migration", "C14: the triggers of a migration prove nothing about the time before it",
			[]edit{never(outboxProof, "after.Version != s.Version")},
			unitTest{outboxPackage, "TestMigrationDuringAnInspection"},
		},
		{
			"new-epoch", "C14: a restart, a promotion, or a restore is a doubt",
			[]edit{swap(outboxProof, "s.Epoch != applied.Epoch", `applied.Epoch == ""`)},
			unitTest{outboxPackage, "TestNewEpoch"},
		},
		{
			"replaced-view", "C14: a replaced view is a doubt",
			inFootprint("version", "where ev_class = any(ids)", "where false"),
			unitTest{outboxPackage, "TestCatalogChangeIsADoubt"},
		},
		{
			"function-body", "C14: a query depends on the functions that its functions call",
			inFootprint("inspect", "and f.prolang > 13 order by 1", "and false"),
			unitTest{outboxPackage, "TestCatalogChangeIsADoubt"},
		},
		{
			"renamed-enum", "C14: a renamed value of an enum is a doubt",
			inFootprint("version", "where enumtypid = any(ids)", "where false"),
			unitTest{outboxPackage, "TestCatalogChangeIsADoubt"},
		},
		{
			"detached-partition", "C14: a new state of a partition is a doubt",
			inFootprint("version", "where inhparent = any(ids)", "where false"),
			unitTest{outboxPackage, "TestCatalogChangeIsADoubt"},
		},
		{
			"changed-policy", "C14: a changed policy is a doubt",
			inFootprint("version", "where polrelid = any(ids)", "where false"),
			unitTest{outboxPackage, "TestCatalogChangeIsADoubt"},
		},
		{
			"hidden-table", "C14: a table without a trigger behind a view gives no proof",
			[]edit{never(outboxPackage+"/catalog.go", `table != ""`)},
			unitTest{outboxPackage, "TestNewTableBehindAView"},
		},
		{
			"blind-spot", "C14: a query that reads data without any trigger gives no proof",
			[]edit{never(outboxPackage+"/proof.go", "len(blind) > 0")},
			unitTest{outboxPackage, "TestChangedDatabaseGetsABlindSpot"},
		},
		{
			"mute-trigger", "C14: a trigger that may not write gives no proof",
			[]edit{never(outboxPackage+"/catalog.go", "s.Mute")},
			unitTest{outboxPackage, "TestOutboxWithAnotherOwner"},
		},
		{
			"hidden-look-up", "C14: a round fails if a policy of its look-ups has changed",
			[]edit{
				swap(outboxPackage+"/database.go", "d.outdated(o.open, o.format)", `"select where false"`),
			},
			unitTest{outboxPackage, "TestLookUpUnderRowSecurity"},
		},
	}
}

func positionMutations() []mutation {
	return []mutation{
		{
			"open-transaction", "C14: an open transaction is not done",
			inMigration("position.sql", "xip(snapshot) as x)", "xip(snapshot) as x where false)"),
			unitTest{outboxPackage, "TestLateCommit"},
		},
		{
			"partial-transaction", "C14: a large transaction waits until its last row is taken",
			inMigration("position.sql", "where partial > 0", "where false"),
			unitTest{outboxPackage, "TestProofWaitsForAllRounds"},
		},
		{
			"restored-position", "C14: a restored position does not count",
			inMigration("tables.sql", "where writer::", "where true or writer::"),
			unitTest{outboxPackage, "TestRestoredRows"},
		},
		{
			"forgotten-round", "C14: a forgotten round is a doubt of everything",
			inMigration("tables.sql", "outbox.latest;", "outbox.latest where false;"),
			unitTest{outboxPackage, "TestForgottenRounds"},
		},
		{
			"shed-row", "C14: no proof passes the row that replaces others",
			inMigration("overflow.sql", "select 1 from gone", "select txid_current() from gone"),
			unitTest{outboxPackage, "TestOutboxWithoutRelayIsBounded"},
		},
		{
			"skip-uncovered", "C14: a writer that leaves out its row changes everything",
			inMigration("position.sql", "perform tenantry_outbox.cover_skips();", ""),
			unitTest{outboxPackage, "TestSkipWithWrongStatistics"},
		},
		{
			"skip-open", "C14: so does one that commits after the outbox is empty",
			inMigration("overflow.sql", " and not suspects && tenantry_outbox.ended()", ""),
			unitTest{outboxPackage, "TestSkipsChangeEverything"},
		},
		{
			"prepared-transaction", "C14: a prepared transaction from before a crash ends in a doubt",
			inMigration("status.sql", "x.transaction = any(latest.prepared)", "false"),
			unitTest{outboxPackage, "TestPreparedTransaction"},
		},
	}
}
