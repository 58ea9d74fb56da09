package mutations

// noteMutations break the way from a changed row to its items.
func noteMutations() []mutation {
	return append([]mutation{
		{
			"invalid-key", "C14: no key can stop the relay",
			inMigration("items.sql", "$4 is null or", "true or $4 is null or"),
			unitTest{outboxPackage, "TestNoRowStopsTheRelay"},
		},
		{
			"null-is-all", "C14: with null_tenant, a NULL tenant concerns all",
			inMigration("items.sql", "end, null_is_all)", "end, false)"),
			unitTest{outboxPackage, "TestNullTenant"},
		},
		{
			"null-not-migrated", "C14: a migration without null_tenant gives no proof for it",
			[]edit{never(outboxPackage+"/catalog.go", "!triggers[i].NullIsAll")},
			unitTest{outboxPackage, "TestNullTenantNeedsFormat3"},
		},
		{
			"plan-of-old-type", "C14: no kept plan outlasts the type of a column",
			inMigration("items.sql", "%L::regclass, tenant", "%L::text, tenant"),
			unitTest{outboxPackage, "TestKeptPlanFollowsTypes"},
		},
		{
			"frozen-constant", "C14: an expression with a constant keeps no plan",
			inMigration("plans.sql", "!~ '[''$]'", "is not null"),
			unitTest{outboxPackage, "TestExpressionFollowsTheCatalog"},
		},
		{
			"frozen-name", "C14: an expression with a view or a function keeps no plan",
			inMigration("plans.sql", "not words &&", "not '{}' &&"),
			unitTest{outboxPackage, "TestExpressionFollowsTheCatalog"},
		},
		{
			"spared-kind", "C14: an update spares only the kinds that its row names",
			inMigration("items.sql", "' ' || kind || ' ')", "' ' || kind)"),
			unitTest{outboxPackage, "TestUpdateConcernsItsKinds"},
		},
		{
			"loose-equality", "C14: a trigger compares bytes",
			inMigration("columns.sql", "record_image_eq", "record_eq"),
			unitTest{outboxPackage, "TestEachDifferenceCounts"},
		},
		{
			"failed-comparison", "C14: an update counts if its columns cannot be compared",
			inMigration("triggerbody.sql", "using old, new;\n        exception when others then",
				"using old, new; exception when others then return"),
			unitTest{outboxPackage, "TestAlteredColumnsAreCompared"},
		},
		{
			"uncompared-column", "C14: a column that the trigger ignores gives no proof",
			[]edit{always(outboxPackage+"/catalog.go", "s.Format < format3")},
			unitTest{outboxPackage, "TestUncomparedColumnGivesNoProof"},
		},
		{
			"previous-columns", "C14: a migration keeps the columns of the previous query",
			inMigration("comparisons.sql", "else earlier.needed", "else '{}'"),
			unitTest{outboxPackage, "TestMigrationKeepsPreviousColumns"},
		},
		{
			"open-writer", "C14: a migration with other columns waits for open writers",
			inMigration("columns.sql", "if body <>", "if false and body <>"),
			unitTest{outboxPackage, "TestMigrationWaitsForWriters"},
		},
	}, columnMutations()...)
}

// columnMutations overlook columns that a kind depends on.
func columnMutations() []mutation {
	return []mutation{
		{
			"view-columns", "C14: a kind depends on the columns of its views",
			inMigration("columns.sql", "array[refobjsubid]", "array[0]"),
			unitTest{outboxPackage, "TestDerivedColumns"},
		},
		{
			"entry-columns", "C14: a kind depends on the columns of its entries and times",
			inMigration("columns.sql", "attname = any(entry.columns)", "false"),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"star-columns", "C14: a star or a natural join takes all columns",
			[]edit{never("cmd/tenantry/internal/postgres/sqltext/reads.go", "t.scope.isWhole")},
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"whole-row", "C14: a whole row takes all columns",
			inMigration("columns.sql", "(name = alias", "(false"),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"whole-row-in-view", "C14: a whole row in a view takes all columns",
			inMigration("columns.sql", ":varattno (0|", ":varattno ("),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"system-column", "C14: a system column changes with each update",
			inMigration("columns.sql", "attnum > 0 and ", ""),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"function-columns", "C14: a function may read all columns",
			inMigration("columns.sql", "where case when p.oid", "where false and case when p.oid"),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"policy-columns", "C14: a policy may read all columns",
			inMigration("columns.sql", "where relrowsecurity", "where false"),
			unitTest{outboxPackage, "TestNeededColumns"},
		},
		{
			"touched-parent", "C14: each update counts if a table of the query has no entry",
			inMigration("columns.sql", "where relkind <> 'v'", "where false"),
			unitTest{outboxPackage, "TestTouchAnnouncesAChange"},
		},
		{
			"unread-table", "C14: each update counts in a table that no query reads",
			inMigration("columns.sql", "is_read and not is_whole", "is_whole is not true"),
			unitTest{outboxPackage, "TestTouchAnnouncesAChange"},
		},
	}
}
