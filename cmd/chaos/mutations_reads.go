package main

// readMutations break the reads of PostgreSQL.
func readMutations() []mutation {
	return []mutation{
		{
			"read-isolation", "a read sets its own isolation level",
			[]edit{swap(transactionFile, `"begin isolation level read committed, read only"`, `"begin"`)},
			unitTest{postgresPackage, "TestReadsBesideMigrations"},
		},
		{
			"read-deadlock", "a read gives way to a migration",
			[]edit{{transactionFile, "+ lockWait +", `+ mutant(BROKEN, "'0'", lockWait) +`}},
			unitTest{postgresPackage, "TestReadsBesideMigrations"},
		},
		{
			"rewritten-table", "a read through a function fails if a table was rewritten meanwhile",
			[]edit{before(footprintFile, "return f.HasOpenPolicies ||", "return f.HasOpenPolicies")},
			unitTest{postgresPackage, "TestReadsBesideMigrations"},
		},
		{
			"narrowed-policy", "a read under row security fails if a policy has changed",
			[]edit{before(footprintFile, "return f.HasOpenPolicies ||", "return f.IsIndirect")},
			unitTest{postgresPackage, "TestRowSecurity"},
		},
		{
			"restrictive-policy", "a restrictive policy is an error",
			inFootprint("inspect", "bool_and(polpermissive) and", ""),
			unitTest{postgresPackage, "TestRowSecurity"},
		},
		{
			"read-only-server", "target_session_attrs counts for open connections",
			[]edit{before(transactionFile, "return unfit(row)\n\t\t}\n\t\thasRows", "return nil")},
			unitTest{postgresPackage, "TestServerTurnsReadOnly"},
		},
		{
			"locale", "an item's read does not rely on the locale beyond ASCII",
			[]edit{never(postgresPackage+"/spelling.go", "!isASCII")},
			unitTest{postgresPackage, "TestItemIsWhereTheListHasIt"},
		},
	}
}
