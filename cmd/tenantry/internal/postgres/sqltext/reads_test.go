package sqltext

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// The tests of package outbox compare many more queries with PostgreSQL.
//
//nolint:unqueryvet // the star is a case
func TestReads(t *testing.T) {
	got := Reads(`select lower(m.name), (select o.* from app."Orgs" o where id = org) from members m`)
	want := Reading{
		Tables: []*TableRead{
			{Relation: `"app"."Orgs"`, Alias: "o", Names: []string{"id", "org"}, IsWhole: true},
			{Relation: `"members"`, Alias: "m", Names: []string{"id", "org"}, Columns: []string{"name"}},
		},
		Calls:  []string{"lower"},
		Fields: []string{"name"},
	}
	if diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(TableRead{})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// FuzzReads checks that each text ends, and that brackets around a query hide no table.
func FuzzReads(f *testing.F) {
	for _, text := range []string{
		"select a.b.* from (only t * as x(y) join u) j, lateral f(j)", "table", "(a).", "] as", "a::",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		query, err := Fragment(text)
		if err != nil {
			return
		}
		plain, nested := Reads(query), Reads("("+query+")")
		if !plain.IsUnclear && len(nested.Tables) < len(plain.Tables) {
			t.Errorf("%s has %d tables, and %d in brackets", query, len(plain.Tables), len(nested.Tables))
		}
	})
}
