package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
)

// shaper draws queries with shared rows and newest rows. The column c is the key of each table.
type shaper struct{ *drawer }

// fill replaces each X and Y with a random column of these aliases, and each G with the same column
// of X.
func (d shaper) fill(form, x string, others ...string) string {
	form = strings.ReplaceAll(form, "G", x+d.one(".a", ".a", ".b"))
	for strings.ContainsAny(form, "XY") {
		form = strings.Replace(form, "X", d.column([]string{x}), 1)
		form = strings.Replace(form, "Y", d.one(others...)+d.one(".a", ".a", ".a", ".b", ".c"), 1)
	}
	return form
}

// shared draws a condition that joins x.
func (d shaper) shared(x string, others []string) string {
	return d.fill(d.one("X = Y", "G = Y", "(G = Y or G is null)", "(G is null or Y = G)",
		"(G = Y or X is null)", "(G = Y or G = Y)", "(G = Y and X > 1 or G is null and X = Y)",
		"coalesce(G, Y) = Y", "(G = Y or G is null) and (X = Y or X is null)"), x, others...)
}

// newest draws a condition that picks some rows of x from a table.
func (d shaper) newest(x, table string, others []string) string {
	sql := d.fill(d.one("in (select max(K) from T group by G)",
		"in (select min(K) from T group by G, X)", "in (select max(K) from T group by rollup (G))",
		"in (select distinct on (G) K from T order by G, X, 1)",
		"in (select m from (select G, max(K) as m from T group by 1) g)",
		"in (select max(K) from T group by G order by 1 limit 2)",
		"= (select max(K) from T where G = Y)",
		"= (select K from T where G = Y or G is null order by X, 1 limit 1)"), "n", others...)
	key := d.one(".c", ".c", ".c", ".b")
	return x + key + " " + strings.NewReplacer("K", "n"+key, "T", table+" n").Replace(sql)
}

func (d shaper) shape(depth int) string {
	var from string
	var own []string
	where := "true"
	for i := range 1 + d.IntN(2+depth) {
		x := d.name()
		table := fmt.Sprint("t", len(d.tables)%drawnTables)
		source := table
		if depth > 0 && d.IntN(3) == 0 {
			source = "(" + d.shape(depth-1) + ")"
		} else {
			d.tables = append(d.tables, table)
		}
		join := d.one("", "", "", " left", " left", " right") + " join " + source + " " + x + " on "
		switch shape := d.IntN(6); {
		case i == 0:
			from = source + " " + x
		case shape == 0:
			from += join + d.newest(x, table, own)
		case shape == 1:
			from += join + d.fill("X > Y", x, own...)
			where += " and " + d.shared(x, own)
		default:
			from += join + d.shared(x, own)
		}
		own = append(own, x)
		if d.IntN(5) == 0 {
			where += " and " + d.newest(x, d.one(table, source), own)
		}
	}
	form := d.one("select A a, B b, C c F", "select A a, B b, C c F", "select A a, B b, C c F",
		"select A a, B b, max(C) c F group by 1, 2", "select A a, min(B) b, max(C) c F group by 1",
		"select A a, B b, sum(C)::int c F group by rollup (1, 2)",
		"select distinct on (P) A a, B b, C c F order by P, 3, 2, 1",
		"select A a, B b, (count(*) over w)::int c F window w as (partition by P)")
	return strings.NewReplacer("A", d.one(own[0], d.one(own...))+".a", "B", d.column(own),
		"C", d.one(own...)+".c", "P", d.column(own), "F", "from "+from+" where "+where).Replace(form)
}

// write draws a statement that inserts, updates, or deletes a row.
func (d shaper) write(table string) string {
	key := 1 + d.IntN(6)
	if d.IntN(5) == 0 {
		return fmt.Sprintf("delete from %s where c = %d;", table, key)
	}
	values := []string{"1", "2", "3", "null"}
	return fmt.Sprintf("insert into %s values (%s, %s, %d) on conflict (c) do update set %s;", table,
		d.one(values...), d.one(values...), key, d.one("a = excluded.a", "b = excluded.b"))
}

// TestDerivedShapes is like TestDerivedTables for the links that rest on NULL or on a key.
//
//nolint:unqueryvet // the judge takes the columns of each drawn query
func TestDerivedShapes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	app := r.connect("app")
	app.exec(`set jit = off;
		create table notes (source text, row json);
		create table seen (tenant text, key text, c int);
		create function note() returns trigger language plpgsql as $$ begin
			insert into notes select tg_table_name, json_build_array(a, b, c)
			from (select old.a, old.b, old.c union select new.a, new.b, new.c) as sides
			where c is not null;
			return null;
		end $$`)
	for i := range drawnTables {
		app.exec(fmt.Sprintf(`create table t%d (a int, b int, c int primary key);
			create index on t%[1]d (a);
			create trigger note after insert or update or delete on t%[1]d
			for each row execute function note()`, i))
	}
	database := &postgres.Database{Pool: r.pool()}
	var changed, narrow int
	for seed := range derivedSeeds() / 2 {
		d := shaper{&drawer{Rand: rand.New(rand.NewPCG(seed, 1))}}
		query := "select a as tenant, b as key, c from (" + d.shape(1) + ") q"
		set := parseKinds(t, fmt.Sprintf("kinds: [{name: k, class: reference, ttl: 1h, "+
			"postgres: {query: %q}}]", query))
		derived, err := depend.Derive(t.Context(), database, set.Kinds()[0])
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, query)
		}
		var namings, rows []string
		for _, e := range derived.Entries {
			s := source{rule: rule{Relation: e.Name, Tenant: e.Tenant, Key: e.Key}}
			s.Columns = []string{"a", "b", "c"}
			namings = append(namings, "("+app.exec(fmt.Sprintf("select tenantry_outbox.naming(%s, "+
				"$$(select jsonb_agg(row) from notes where source = '%s')$$, %t)",
				s.naming(), e.Name, e.NullIsAll))+")")
		}
		for _, table := range slices.Repeat(d.tables, 6) {
			rows = append(rows, d.write(table))
		}
		// Each changed item gets a word: it was named with its tenant, for all tenants, or not at all.
		app.exec(strings.Join(rows, "") + fmt.Sprintf(`deallocate all; truncate notes, seen;
			prepare judge as with before as (delete from seen returning *),
				after as (insert into seen select * from (%s) q where tenant + key > 0 returning *),
				names as materialized (%s)
			select concat(string_agg((
				select case bool_or(n.tenant = '') when true then 'wide' when false then 'narrow'
					else 'missed' || i::text end
				from names n where n.tenant in ('', i.tenant) and (n.key = i.key or n.key is null)), ' '))
			from ((table before except all table after) union (table after except all table before)) i;
			execute judge`, query, strings.Join(namings, " union ")))
		for range 40 {
			commit := d.write(d.one(d.tables...)) + d.one("", d.write(d.one(d.tables...)))
			words := app.exec("delete from notes;" + commit + "execute judge")
			if strings.Contains(words, "missed") {
				t.Fatalf("seed %d: %s\n%s\n%v\n%s", seed, words, query, derived.Entries, commit)
			}
			changed += len(strings.Fields(words))
			narrow += strings.Count(words, "narrow")
		}
	}
	t.Logf("%d items have changed, and %d were named only with their tenant", changed, narrow)
	if narrow <= changed/5 {
		t.Error("the entries name too much to show anything")
	}
}
