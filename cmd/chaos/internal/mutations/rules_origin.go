package mutations

// originMutations break the rules for misleading responses and events.
func originMutations() []mutation {
	const kinds = "cmd/tenantry/internal/kinds"
	return []mutation{
		{
			"page-filters", "each page of a list is read with the list's filters",
			[]edit{skip("cache/origin/list.go", "to.RawQuery = query")},
			unitTest{"cache/origin", "TestNextPageKeepsFilters"},
		},
		{
			"error-with-200", "C10: an error with status 200 proves no absence",
			[]edit{swap(kinds+"/reply.go", "k.errorField(m)", "[]byte(nil)")},
			unitTest{kinds, "TestErrorProvesNoAbsence"},
		},
		{
			"part-of-item", "a part of an item is no item",
			[]edit{always(kinds+"/paging.go", "spec.Origin.Whole")},
			unitTest{kinds, "TestPartOfItemIsNoItem"},
		},
		{
			"rounded-key", "C5: an event with an unknown key that looks rounded is a doubt",
			[]edit{never("shard/rounded.go", "!isHeld")},
			inNodes("TestRoundedIDSuspendsItsUser"),
		},
	}
}
