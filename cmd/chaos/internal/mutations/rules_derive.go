package mutations

// deriveMutations break the derivation of tables from a query, and the check of its entries.
func deriveMutations() []mutation {
	const (
		alternatives = "cmd/tenantry/internal/postgres/derive/alternatives.go"
		pathless     = "cmd/tenantry/internal/postgres/derive/pathless.go"
		projection   = "cmd/tenantry/internal/postgres/derive/projection.go"
		search       = "cmd/tenantry/internal/postgres/derive/search.go"
	)
	random := unitTest{outboxPackage, "TestDerivedShapes"}
	shared := unitTest{dependPackage, "TestRowsForAllTenants"}
	newest := unitTest{dependPackage, "TestNewestRowKeepsItsTenant"}
	check := unitTest{checkPackage, "TestCheckOfNullTenants"}
	return []mutation{
		{
			"or-null", "a row with NULL counts if any alternative allows it",
			[]edit{never(alternatives, "offer[i].relates == equalOrNull")},
			random,
		},
		{
			"or-other-column", "each alternative must restrict the same column",
			[]edit{always(alternatives, "o.to == l.to")},
			random,
		},
		{
			"null-of-join", "the NULL of an outer join gives no path",
			[]edit{always(alternatives, "!l.to.rows.isOptional")},
			shared,
		},
		{
			"null-of-subquery", "the NULL that a subquery adds gives no path",
			[]edit{never(search, "l.relates == padded")},
			shared,
		},
		{
			"null-in-look-up", "a look-up passes on a NULL that stands for all tenants",
			[]edit{skip(search, "nulls = append(nulls, e.onlyNull())")},
			shared,
		},
		{
			"null-group", "no look-up finds the group of NULL",
			[]edit{never(search, "l.relates == identical")},
			newest,
		},
		{
			"max-of-other-group", "a maximum keeps only the columns of its group apart",
			[]edit{never(projection, "lacksInput(p.grouped)")},
			random,
		},
		{
			"max-of-no-key", "only a key identifies a row",
			[]edit{never(projection, "!c.IsKey")},
			newest,
		},
		{
			"distinct-outer-join", "an outer join does not make its columns equal",
			[]edit{always(projection, "l.isMutual")},
			newest,
		},
		{
			"flag-in-or", "a flag in one alternative narrows no entry",
			[]edit{never(alternatives, "slices.Contains(needy, f.column.rows)")},
			unitTest{outboxPackage, "TestDerivedTables"},
		},
		{
			"stray-null", "beside a flag, the NULL of a path names no tenant",
			[]edit{skip(pathless, "e = e.notNull()")},
			unitTest{dependPackage, "TestFlags"},
		},
		{
			"check-null-tenant", "the check finds an entry that lacks null_tenant",
			[]edit{always(dependPackage+"/comparison.go", "entry.NullIsAll")},
			check,
		},
		{
			"trial-null-tenant", "in a trial, NULL names all tenants only with null_tenant",
			[]edit{always(checkPackage+"/trial.go", "t.Given.NullIsAll")},
			check,
		},
	}
}
