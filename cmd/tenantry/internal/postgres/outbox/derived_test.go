package outbox

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

var seedsFlag = flag.Uint64("derived.seeds", 0,
	"number of queries in TestDerivedTables; 0: the usual number")

// derivedSeeds scales all tests that draw queries.
func derivedSeeds() uint64 { return cmp.Or(*seedsFlag, testsize.Choose[uint64](20, 150)) }

// drawer draws SQL over the tables t0 to t5. They, and all subqueries, have the columns a, b, and
// c.
type drawer struct {
	*rand.Rand
	aliases int
	tables  []string // that the query uses
	views   []string // statements
	ctes    []string // names in scope
	// hasLiterals adds flags and constant columns.
	hasLiterals bool
}

const drawnTables = 6

func (d *drawer) one(of ...string) string { return of[d.IntN(len(of))] }

func (d *drawer) column(aliases []string) string {
	return d.one(aliases...) + "." + d.one("a", "b", "c")
}

func (d *drawer) name() string { d.aliases++; return fmt.Sprint("x", d.aliases) }

// source draws a table, a view, a CTE, or a subquery.
func (d *drawer) source(depth int, visible []string) string {
	switch n := d.IntN(12); {
	case depth > 0 && n == 0:
		ctes, name := d.ctes, d.name()
		d.ctes = nil
		view := "create view " + name + " as " + d.query(depth-1, nil)
		d.views, d.ctes = append(d.views, view), ctes
		return name
	case depth > 0 && n < 3:
		return "lateral (" + d.query(depth-1, visible) + ")"
	case len(d.ctes) > 0 && n < 7:
		return d.one(d.ctes...)
	}
	// A table that occurs twice names more, and would hide a mistake. So most occur once.
	table := fmt.Sprint("t", (len(d.tables)+d.IntN(8)/7*5)%drawnTables)
	d.tables = append(d.tables, table)
	return table
}

func (d *drawer) from(depth int, outer []string) (sql string, own []string) {
	own = []string{d.name()}
	sql = d.source(depth, outer) + " " + own[0]
	for i := range d.IntN(depth+2) % 3 {
		join, alias := d.one("", "", "left", "left", "right", "full"), []string{d.name()}
		visible := outer
		if join == "" || join == "left" {
			visible = slices.Concat(outer, own)
		}
		sql += " " + join + " join " + d.source(depth, visible) + " " + alias[0]
		switch {
		case i == 0 && d.IntN(5) == 0:
			sql += " using (" + d.one("a", "b", "a, c") + ")"
		case join == "full":
			sql += " on " + d.column(alias) + " = " + d.column(own)
		default:
			sql += " on " + d.condition(depth-1, alias, slices.Concat(own, outer))
			sql += d.one("", "", " and "+d.column(own)+" = "+d.column(slices.Concat(alias, own, outer)))
		}
		own = append(own, alias...)
	}
	return sql, own
}

func (d *drawer) condition(depth int, own, others []string) string {
	x, y, all := d.column(own), d.column(others), slices.Concat(own, others)
	switch n := d.IntN(20); {
	case d.hasLiterals && n >= 13:
		return d.one(x+" = 2", "1 = "+x, x+"::text = '3'", y+" = 2", x+" >= 2", x+" = 1 or "+x+" = "+y)
	case n < 4:
		return fmt.Sprintf(d.one("%s and %s", "%s and %s", "%s or %s", "(%s or %s)", "not (%s and %s)",
			"case when true and %s and true then %s else true end"),
			d.condition(depth-1, own, others), d.condition(depth-1, own, others))
	case n < 6:
		return fmt.Sprintf(d.one("%s <= %s", "%s is not distinct from %s", "%s = %s is not true",
			"%s::text = %s::text", "not %s = %s", "%s = %s + 1", "2 between 1 and %s = (%s > 1)",
			"(%s, 1) = (%s, 1)", "'x' || %s = 'x' || %s"), x, y)
	case n < 10 && depth > 0:
		return d.one("exists ", "not exists ") + d.scalar(depth-1, all, d.one("%s", "%s", "max(%s)"))
	case n < 13 && depth > 0:
		return x + d.one(" in ", " = any ", " not in ", " = all ") + d.scalar(depth-1, all, "%s")
	}
	return x + " = " + y
}

// scalar draws a subquery with one column.
func (d *drawer) scalar(depth int, outer []string, form string) string {
	from, own := d.from(depth, outer)
	if d.IntN(5) > 0 {
		from += " where " + d.condition(depth, own, outer)
	}
	limit := d.one("", "", "", " order by 1 limit 1")
	return "(select " + fmt.Sprintf(form, d.column(own)) + " from " + from + limit + ")"
}

func (d *drawer) query(depth int, outer []string) string {
	switch n := d.IntN(12); {
	case depth > 0 && n < 2:
		operator := d.one("union", "union all", "except", "intersect")
		return "(" + d.query(depth-1, outer) + ") " + operator + " (" + d.query(depth-1, outer) + ")"
	case depth > 0 && n == 2:
		name, body := d.name(), d.query(depth-1, outer)
		d.ctes = append(d.ctes, name)
		defer func() { d.ctes = d.ctes[:len(d.ctes)-1] }()
		return "with " + name + d.one("", "(b, c, a)") + " as (" + body + ") " +
			d.selection(depth-1, outer)
	}
	return d.selection(depth, outer)
}

func (d *drawer) selection(depth int, outer []string) string {
	from, own := d.from(depth, outer)
	all := slices.Concat(own, outer)
	if d.IntN(2) == 0 {
		from += " where " + d.condition(depth, own, all)
	}
	a, b, c := d.column(own), d.column(all), d.column(own)
	if len(own) == 1 && d.IntN(2) == 0 {
		_, c, _ = strings.Cut(c, ".")
	}
	if d.hasLiterals {
		a = d.one(a, a, a, "1::int", "'2'::int")
	}
	head, tail := "select ", ""
	switch n := d.IntN(16); {
	case n < 3:
		c, tail = "sum("+c+")::int", " group by 1, 2"+d.one("", " having count(*) > 1")
	case n == 3:
		head, tail = "select distinct "+d.one("", "on (1) ", "on (a, b) "), " order by 1, 2, 3"
	case n == 4:
		c = "(count(*) over (" + d.one("", "partition by "+a, "partition by "+c) + "))::int"
	case n == 5:
		tail = " order by 1, 2, 3 " + d.one("limit 3", "offset 1")
	case n == 6:
		b = "coalesce(" + b + ", 1)"
	case n < 12 && depth > 0:
		c = d.scalar(depth-1, all, "sum(%s)::int")
	}
	return head + a + " as a, " + b + " b, " + c + " as c from " + from + tail
}

func (d *drawer) value() string { return d.one("1", "2", "3", "4", "1", "2", "3", "4", "null") }

func (d *drawer) insert(table string) string {
	return fmt.Sprintf("insert into %s values (%s, %s, %s)", table, d.value(), d.value(), d.value())
}

// change draws a statement that also notes its old and new rows, as a trigger would.
func (d *drawer) change() string {
	table := d.one(d.tables...)
	where := fmt.Sprintf(" where %s.ctid = (select ctid from %[1]s offset %d limit 1)",
		table, d.IntN(5))
	rows := "json_build_array(" + table + ".a, " + table + ".b, " + table + ".c)"
	statement := d.one(d.insert(table)+" returning array["+rows,
		"delete from "+table+where+" returning array["+rows,
		fmt.Sprintf("update %s set %s = %s from %[1]s o%[4]s and o.ctid = %[1]s.ctid returning "+
			"array[json_build_array(o.a, o.b, o.c), %[5]s",
			table, d.one("a", "b", "c"), d.value(), where, rows))
	return fmt.Sprintf("with c(rows) as (%s]) insert into notes select '%s', unnest(rows) from c;",
		statement, table)
}

func createDrawnTables(app session) {
	app.exec("set jit = off; create table notes (source text, row json)")
	for i := range drawnTables {
		app.exec(fmt.Sprintf("create table t%d (a int, b int, c int); create index on t%[1]d (a); "+
			"create index on t%[1]d (b)", i))
	}
}

// setUp returns the statements that create the views and fill the tables.
func (d *drawer) setUp() string {
	all := slices.Clone(d.views)
	for i := range drawnTables {
		all = append(all, fmt.Sprint("truncate t", i))
		for range 6 {
			all = append(all, d.insert(fmt.Sprint("t", i)))
		}
	}
	return strings.Join(all, ";")
}

// TestDerivedTables changes rows, also several in one commit. The derived entries, as a round
// evaluates them afterward, must name each item that has changed.
func TestDerivedTables(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	app := r.connect("app")
	createDrawnTables(app)
	database := &postgres.Database{Pool: r.pool()}
	var changed, precise, narrowed int
	for seed := range derivedSeeds() * 3 / 2 {
		d := &drawer{Rand: rand.New(rand.NewPCG(seed, 0)), hasLiterals: seed >= derivedSeeds()}
		query := "select a as tenant, b as key, c from (" + d.query(1+d.IntN(2), nil) + ") q"
		app.exec(d.setUp())
		set := parseKinds(t, fmt.Sprintf("kinds: [{name: k, class: reference, ttl: 1h, "+
			"postgres: {query: %q}}]", query))
		derived, err := depend.Derive(t.Context(), database, set.Kinds()[0])
		if err != nil {
			t.Fatalf("seed %d: %v\n%s\n%q", seed, err, query, d.views)
		}
		if derived.IsNarrowed() {
			narrowed++
		}
		expectColumnsOfView(app, derivedKinds(t, query, derived).Kind("k"))
		var namings []string
		for _, e := range derived.Entries {
			s := source{rule: rule{Relation: e.Name, Tenant: e.Tenant, Key: e.Key}}
			s.Columns = []string{"a", "b", "c"}
			namings = append(namings, "("+app.exec(fmt.Sprintf("select tenantry_outbox.naming(%s, "+
				"$$(select jsonb_agg(row) from notes where source = '%s')$$, %t)", s.naming(), e.Name,
				e.NullIsAll))+")")
		}
		const ofItems = `prepare %s as select coalesce(json_object_agg(name, value), '{}') from (
			select concat(tenant, '/', key) as name, array_agg(%s order by %[2]s)::text as value
			from (%s) q where %s group by 1) items;`
		app.exec(fmt.Sprintf(ofItems, "items", "c", query, "tenant + key is not null") +
			fmt.Sprintf(ofItems, "names", "key", strings.Join(namings, " union "), "true"))
		read := func(statement string) (all map[string]string) {
			if err := json.Unmarshal([]byte(app.exec(statement)), &all); err != nil {
				t.Fatal(err)
			}
			return all
		}
		for before, step := read("execute items"), 0; step < 30; step++ {
			commit := "delete from notes;"
			for range 1 + d.IntN(3) {
				commit += d.change()
			}
			after, names := read(commit+"execute items"), read("execute names")
			for _, item := range differing(before, after) {
				tenant, key, _ := strings.Cut(item, "/")
				isWide := names["/"]+names[tenant+"/"]+names["/"+key] != ""
				if !isWide && names[item] == "" {
					t.Fatalf("seed %d: %v lacks %s\n%s\n%q\n%v\n%s", seed, names, item, query, d.views,
						derived.Entries, commit)
				}
				if changed++; !isWide {
					precise++
				}
			}
			before = after
		}
		app.exec("deallocate all")
		for _, view := range slices.Backward(d.views) {
			app.exec("drop view " + strings.Fields(view)[2])
		}
	}
	t.Logf("%d items have changed, and %d had only their own name", changed, precise)
	t.Logf("%d queries have entries with constants or flags", narrowed)
	if precise <= changed/testsize.Choose(10, 5) || narrowed == 0 { // few queries vary more
		t.Error("the entries name too much to show anything")
	}
}

// derivedKinds returns the kind k with a query and its derived entries.
func derivedKinds(t *testing.T, query string, derived *depend.Derivation) *kinds.Set {
	t.Helper()
	var entries []string
	for _, e := range derived.Entries {
		var fields []string
		if e.Tenant != "" {
			fields = append(fields, fmt.Sprintf("tenant: %q", e.Tenant))
		}
		if e.Key != "" {
			fields = append(fields, fmt.Sprintf("key: %q", e.Key))
		}
		if e.NullIsAll {
			fields = append(fields, "null_tenant: all")
		}
		entries = append(entries, e.Name+": {"+strings.Join(fields, ", ")+"}")
	}
	return parseKinds(t, "kinds:"+kindOf("k", query, entries...))
}

// expectColumnsOfView expects that a kind needs each column that a view of its query and its
// derived look-ups depends on, even if only the query counts.
func expectColumnsOfView(app session, k *kinds.Kind) {
	app.Helper()
	parts := []string{"select 1 from (" + k.Query() + ") item"}
	for _, t := range k.Tables() {
		parts = append(parts, fmt.Sprintf("select 1 from %s changed where exists (%s) and exists (%s)",
			t.Identifier(), sqltext.Rows(cmp.Or(t.Tenant, "1")), sqltext.Rows(cmp.Or(t.Key, "1"))))
	}
	missing := app.exec(fmt.Sprintf(`begin; create view probe as %s;
		select concat(relation, '.', attname) from tenantry_outbox.needs(%s)
		join pg_attribute on attrelid = relation::regclass and attname <> all(columns)
		join pg_depend on (refobjid, refobjsubid) = (attrelid, attnum)
		join pg_rewrite as r on r.oid = objid and ev_class = 'probe'::regclass`,
		strings.Join(parts, " union all "), sqltext.Literal(usageOf(k, false))))
	app.exec("rollback")
	if missing != "" {
		app.Errorf("the kind does not need %s\n%s", missing, k.Query())
	}
}

var drawnColumn = regexp.MustCompile(`\.[abc]\b`)

// edit draws one column of a statement again.
func (d *drawer) edit(sql string) string {
	places := drawnColumn.FindAllStringIndex(sql, -1)
	end := places[d.IntN(len(places))][1]
	return sql[:end-1] + d.one("a", "b", "c") + sql[end:]
}

// TestDerivedColumns updates single columns under the real triggers, and edits queries and views.
// It migrates only if the node has lost its proof. Each proof must follow the name of each item
// that has changed.
func TestDerivedColumns(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n, app := r.node(), r.connect("app")
	createDrawnTables(app)
	app.exec(`set tenantry.keep_columns = off; grant select on all tables in schema public to tenantry;
		alter default privileges in schema public grant select on tables to tenantry`)
	database := &postgres.Database{Pool: r.pool()}
	var refused, spared int
	for seed := range derivedSeeds() / 5 {
		d := &drawer{Rand: rand.New(rand.NewPCG(seed, 1))}
		var inner string
		if seed%3 == 0 {
			inner = shaper{d}.shape(0)
		} else {
			inner = d.query(1, nil)
		}
		app.exec(d.setUp())
		for range 4 {
			query := "select a as tenant, b as key, c from (" + inner + ") q"
			if seed%2 == 0 {
				app.exec("create or replace view items as " + query)
				query = "table items"
			}
			draft := parseKinds(t, "kinds:"+kindOf("k", query))
			derived, err := depend.Derive(t.Context(), database, draft.Kind("k"))
			if err != nil {
				t.Fatalf("seed %d: %v\n%s", seed, err, inner)
			}
			r.set = derivedKinds(t, query, derived)
			n.SetKinds(r.set)
			if err := n.try(); err != nil {
				refused += strings.Count(err.Error(), "depends on column")
				app.exec(r.migration())
				n.take()
				n.expect("*/*")
			}
			n.take()
			spared += d.updateColumns(app, n, query)
			if t.Failed() {
				t.Fatalf("seed %d\n%s\n%q\n%v", seed, inner, d.views, derived.Entries)
			}
			edited := d.edit(inner)
			if _, err := app.try(edited); err == nil {
				inner = edited
			}
		}
		app.exec("drop view if exists items")
		for _, view := range slices.Backward(d.views) {
			app.exec("drop view " + strings.Fields(view)[2])
		}
	}
	t.Logf("%d edits have needed another column, and %d updates have left no row", refused, spared)
	if (refused == 0 && testsize.IsLarge()) || spared == 0 { // few edits need another column
		t.Error("the triggers compare too much to show anything")
	}
}

// updateColumns changes each column of each table of a query in some rows. It returns how many of
// these updates the triggers have spared.
func (d *drawer) updateColumns(app session, n *testNode, query string) (spared int) {
	read := func() (items map[string]string) {
		text := app.exec(`select coalesce(json_object_agg(name, value), '{}') from (
			select concat(tenant, '/k/', key) as name, array_agg(c order by c)::text as value
			from (` + query + `) q where tenant + key is not null group by 1) items`)
		if err := json.Unmarshal([]byte(text), &items); err != nil {
			app.Fatal(err)
		}
		return items
	}
	before := read()
	for _, table := range slices.Compact(slices.Sorted(slices.Values(d.tables))) {
		for _, column := range []string{"a", "b", "c"} {
			update := fmt.Sprintf("update %s set %s = nullif(coalesce(%[2]s, 0) + 1, 5) "+
				"where ctid in (select ctid from %[1]s limit %[3]d)", table, column, 1+d.IntN(3))
			if app.exec(update+"; select count(*) from tenantry_outbox.outbox") == "0" {
				spared++
			}
			if err := n.try(); err != nil {
				app.Error(err)
			}
			heard, after := n.take(), read()
			for _, item := range differing(before, after) {
				tenant, key, _ := strings.Cut(item, "/k/")
				names := []string{item, tenant + "/k", "*/k/" + key, "*/k"}
				if !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(heard, name) }) {
					app.Errorf("%s: %q lacks %s", update, heard, item)
				}
			}
			before = after
		}
	}
	return spared
}

func differing(before, after map[string]string) (names []string) {
	for name := range before {
		if before[name] != after[name] {
			names = append(names, name)
		}
	}
	for name := range after {
		if before[name] == "" {
			names = append(names, name)
		}
	}
	return names
}
