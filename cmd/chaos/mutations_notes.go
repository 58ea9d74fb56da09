package main

// noteMutations break the way from a changed row to its items.
func noteMutations() []mutation {
	return []mutation{
		{
			"invalid-key", "C14: no key can stop the relay",
			inMigration("items.sql", "$4 is null or", "true or $4 is null or"),
			unitTest{outboxPackage, "TestNoRowStopsTheRelay"},
		},
	}
}
