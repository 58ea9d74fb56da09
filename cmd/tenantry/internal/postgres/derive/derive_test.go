package derive_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// The tests with a real server are in package depend.

// anyTable is a catalog in which each name is a table, except for a view of itself. Each function
// returns a text.
func anyTable() derive.Catalog {
	known := map[string]*derive.Relation{"loop": {View: "table loop"}}
	relation := func(_, name string) (*derive.Relation, error) {
		if known[name] == nil {
			r := &derive.Relation{Name: name, SQL: sqltext.Quote(name), IsTable: true}
			for _, c := range []string{"tenant", "key", "id"} {
				typ := derive.Type{Family: "int", IsExact: true}
				column := derive.Column{Name: c, SQL: c, Type: typ, IsIndexed: true, IsKey: c == "id"}
				r.Columns = append(r.Columns, column)
			}
			known[name] = r
		}
		return known[name], nil
	}
	results := func(_, _ string) ([]string, error) { return []string{"text"}, nil }
	return derive.Catalog{Relation: relation, Results: results}
}

//nolint:unqueryvet // stars multiply the columns
func TestHugeQueriesAreUnclear(t *testing.T) {
	var uses, columns strings.Builder
	for i := range 50 {
		fmt.Fprintf(&uses, ", c%d as (select a.* from c%d a, c%[2]d b)", i+1, i)
		fmt.Fprintf(&columns, ", c%d as (select *, * from c%d)", i+1, i)
	}
	for _, sql := range []string{
		"table loop", "with c0 as (table t)" + uses.String() + " table c50",
		"with c0 as (table t)" + columns.String() + " table c50",
		"select " + strings.Repeat("(", 10000) + "1" + strings.Repeat(")", 10000),
	} {
		if _, err := derive.Query(anyTable(), sql); !errors.Is(err, derive.ErrUnclear) {
			t.Errorf("%.60s: %v", sql, err)
		}
	}
}

func TestChainOfUnionsHasOneSource(t *testing.T) {
	var sql strings.Builder
	sql.WriteString("select u60.id as tenant from t u0")
	for i := range 60 {
		fmt.Fprintf(&sql, ", lateral (select u%d.id union select u%[1]d.id) u%d", i, i+1)
	}
	result, err := derive.Query(anyTable(), sql.String())
	if err != nil {
		t.Fatal(err)
	}
	if got := result.Tenants(); len(got) != 1 {
		t.Errorf("got %v, want only t.id", got)
	}
}

//nolint:unqueryvet // a seed has each clause
func FuzzQuery(f *testing.F) {
	f.Add("select distinct on (1) a.*, rank() over (partition by key) from a left join b using (id) " +
		"where (a.id, 1) in (values (1, 2)) or exists (table c) union all " +
		"(select * from f() x(y)) limit 1")
	f.Add("with recursive r(a) as not materialized (select 1 union table r) cycle a set b using c " +
		"select 'a' || lower(x.id::text) tenant, cast(y.id as int) as key, " +
		"case when now() < y.id then 1 end " +
		"from (x natural join z), lateral (select 1) l join y on y.id = x.id and a between 1 and 2")
	f.Add("select a.tenant, rank() over w from a, b, c where (b.id = a.key or b.id is null) and " +
		"coalesce(c.key, b.key) = b.key and a.id in (select max(id) from a group by tenant) and " +
		"c.id = (select id from c limit 1) window w as (partition by a.id)")
	f.Add("select cast('a' as text) tenant from a union all select b.id from b, (table c) c " +
		"where c.key and c.id::text = 'x'::text and -1 = c.tenant except select (0)::int from b")
	f.Add("select concat('a', id)::varchar(9) tenant, trim(both '=' from " +
		"x.f(cast(key as text)::bytea || 'a', -1, (id -> 'b') ->> 0)) as key from (table t) t " +
		"union select 1, md5(id)::uuid from u")
	f.Fuzz(func(t *testing.T, sql string) {
		derive.ConstantTenants(sql)
		catalog := anyTable()
		changed, _ := catalog.Relation("", "t")
		namings := []derive.Naming{derive.Normalize(catalog, changed, sql)}
		if result, err := derive.Query(catalog, sql); err == nil {
			result.Keys()
			for _, table := range result.Tables {
				namings = append(namings, table.Tenant, table.Narrowed, table.Key)
			}
		}
		for _, n := range namings {
			if _, err := sqltext.Fragment(n.String()); len(n) > 0 && err != nil {
				t.Errorf("%s %v", n, err)
			}
		}
	})
}

func TestLookUpWithAFilterIsNotPlain(t *testing.T) {
	catalog := anyTable()
	changed, _ := catalog.Relation("", "t")
	for _, filter := range []string{"", "and u.key = '1'", "and '1' = u.key", "and u.id + 1 = u.key"} {
		lookUp := "select u.tenant from u where u.id = changed.id " + filter
		if got := derive.Normalize(catalog, changed, lookUp); (len(got) > 0) != (filter == "") {
			t.Errorf("%s: got %q", lookUp, got)
		}
	}
}
