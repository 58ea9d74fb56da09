package depend_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// TestViewOfAnyTypesDerivesTheSame joins columns for which PostgreSQL adds casts and brackets to a
// view. Package outbox has the same property for the shapes of queries, and for times.
func TestViewOfAnyTypesDerivesTheSame(t *testing.T) {
	h := hosttest.New(t, `create extension citext; create type rank as enum ('a');
		create domain number as int; create domain word as varchar(9); create domain uid as uuid;
		create table a (id int primary key, small smallint unique, big bigint unique, num number,
			txt text unique, vc varchar(9) unique, word word, ch char(3), ci citext unique, u uuid unique,
			uid uid, dec numeric(9), rank rank, meta jsonb, tags text[]);
		create table b (like a including all); create table c (like a including all)`)
	families := [][]string{
		{"#id", "#small", "#big", "#num", "#id::bigint", "cast(#big as int)", "#dec"},
		{"#u", "#uid", "#txt::uuid"},
		{"#rank"},
		{"#ch"}, // beside a text, only the view shows whether trailing spaces count
		{
			"#txt", "#vc", "#word", "#ci", "#id::text", "#u::varchar", "(#rank)::text",
			"lower(#txt)", "lower(#vc)", "lower(#ci)", "'x' || #id", "#vc || '-' || #id::text",
			"#meta->>'k'", "md5(lower(#meta ->> 'k') || #word)", "'x' || cast(#u as text)",
			"'x' || (#meta->>'k')", "upper(#ch)", "#id || (#id || 'x')",
		},
	}
	joins := []string{
		"join T on X = Y", "left join T on Y = X and true", "join T on X in (Y)",
		"join T on X = Y or X is null", "join T on coalesce(X, Y) = Y", "join T on (X, 1) = (Y, 1)",
		"join T on row(X, 1) = row(Y, 1)", "join T on X in (Y, Y)",
		"join T on exists (select from unnest(T.tags) where X = Y)",
		"join T on X in (select Y)", "join T on X = some (select Y)", "join T on X = (select Y)",
		"join (select T.*, count(*) over (partition by X) from T) T on X = Y",
	}
	rapid.Check(t, func(t *rapid.T) {
		term := func(of []string, table string) string {
			return strings.ReplaceAll(rapid.SampledFrom(of).Draw(t, "term"), "#", table+".")
		}
		tables := []string{"a", "b", "c"}
		query := fmt.Sprintf("select %s as tenant, %s as key from a",
			term(slices.Concat(families...), "a"), term(slices.Concat(families...), "b"))
		for i, table := range tables[1:] {
			family := rapid.SampledFrom(families).Draw(t, "family")
			fill := strings.NewReplacer("T", table, "X", term(family, table), "Y", term(family, tables[i]))
			query += " " + fill.Replace(rapid.SampledFrom(joins).Draw(t, "join"))
		}
		var got [2][]string
		for i, d := range deriveTwice(h, query) {
			for _, e := range d.Entries {
				got[i] = append(got[i], e.String())
			}
		}
		if !slices.Equal(got[0], got[1]) {
			t.Fatalf("%s\nquery: %q\n view: %q", query, got[0], got[1])
		}
	})
}
