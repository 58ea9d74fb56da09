package postgres_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// batches has both readers of a kind.
type batches struct {
	*testing.T
	query string
	batch origin.Batch
	rows  origin.Rows
}

func newBatches(t *testing.T, d *postgres.Database, query, more string) batches {
	t.Helper()
	k := hosttest.Kind(t, query, "", more).Kinds()[0]
	return batches{t, query, d.Batch(k), d.Rows(k)}
}

func collectInto(rows *[]string) func(string, []byte) error {
	return func(key string, doc []byte) error {
		*rows = append(*rows, key+" "+string(doc))
		return nil
	}
}

// compare reads names such as "tenant/key" in one batch, and those that it has done again alone. It
// returns their number, and the first difference.
func (b batches) compare(names ...string) (done int, difference string, err error) {
	got := make([][]string, len(names))
	reads := make([]origin.BatchRead, len(names))
	for i, name := range names {
		tenant, key, _ := strings.Cut(name, "/")
		reads[i] = origin.BatchRead{Tenant: tenant, Key: key, Row: collectInto(&got[i])}
	}
	if err := b.batch(b.Context(), time.Minute, reads); err != nil {
		return 0, "", err
	}
	for i, r := range reads {
		if !r.Done {
			continue
		}
		done++
		var want []string
		err := b.rows(b.Context(), r.Tenant, r.Key, collectInto(&want))
		slices.Sort(got[i])
		slices.Sort(want)
		if err != nil || !slices.Equal(got[i], want) {
			return done, fmt.Sprintf("%s is %q, but alone %q, %v", names[i], got[i], want, err), nil
		}
	}
	return done, "", nil
}

func (b batches) expectDone(want int, names ...string) {
	b.Helper()
	if done, difference, err := b.compare(names...); done != want || difference != "" || err != nil {
		b.Errorf("%s: %d reads are done, want %d; %s %v", b.query, done, want, difference, err)
	}
}

// untilGeneric is a number of runs after which the server keeps a plan.
const untilGeneric = 7

const typedSchema = `create extension citext;
	create type label as enum ('1', '2', 'Ann', 'ann');
	create domain positive as int check (value > 0);
	create collation turkish (provider = icu, locale = 'tr');
	create table typed (i int, small smallint, n numeric, d positive, u uuid, e label, day date,
		t text, v varchar(20), padded char(20), ci citext, tr text collate turkish);
	insert into typed select i, i, i / 2.0::float, i, '` + uuid + `', (enum_range(null::label))[i],
		'2020-01-01', t, t, t, t, t
	from unnest(array['1', 'Ann', 'ann', 'IRIS', 'NULL', 'a"b\', '{a, b}', 'Ärzte', null])
		with ordinality as names(t, i)`

func TestBatchEqualsSingleReads(t *testing.T) {
	t.Parallel()
	h := newHost(t, typedSchema, "default_transaction_isolation=serializable")
	column := rapid.SampledFrom(strings.Fields("i small n d u e day t v padded ci tr"))
	spelling := rapid.SampledFrom([]kinds.Case{"exact", "lower", "upper"})
	name := rapid.SampledFrom([]string{
		"1", "2", "ann", "Ann", uuid, "IRIS", "NULL", `a"b\`, "{a, b}", "Ärzte", "01", "+1", "-1", " 1",
		"1.5", "70000", "2020-01-01",
	})
	const pairs = "select a.%[1]s as tenant, b.%[2]s as key, b.i from typed a, typed b"
	form := rapid.SampledFrom([]string{
		pairs, pairs + " union all " + pairs + " where b.i = 2", pairs + " order by a.i, b.i limit 20",
		"select tenant, key, sum(i) from (" + pairs + "%[3]s) p group by 1, 2",
		"select distinct on (tenant, key) * from (" + pairs + "%[3]s) p order by 1, 2, 3",
	})
	rapid.Check(t, func(r *rapid.T) {
		h.DB.TenantCase = spelling.Draw(r, "tenants")
		keyCase := spelling.Draw(r, "keys")
		format := form.Draw(r, "form")
		tenantColumn := column.Draw(r, "tenant")
		keyColumn := column.Draw(r, "key")
		// A group of equal citext values may get any of their spellings, depending on the plan. If
		// the spelling counts, such a query has one right result only without the row of Ann.
		var filter string
		if (tenantColumn == "ci" && h.DB.TenantCase == "exact") ||
			(keyColumn == "ci" && keyCase == "exact") {
			filter = " where a.i <> 2 and b.i <> 2"
		}
		query := fmt.Sprintf(format, tenantColumn, keyColumn, filter)
		b := newBatches(t, h.DB, query, "key_case: "+string(keyCase))
		var items, lists []string
		for _, tenant := range rapid.SliceOfN(name, 4, 20).Draw(r, "names") {
			tenant = h.DB.TenantCase.Fold(tenant)
			lists = append(lists, tenant)
			items = append(items, tenant+"/"+keyCase.Fold(name.Draw(r, "name")))
		}
		for _, names := range [][]string{items, lists} {
			if _, difference, err := b.compare(names...); difference != "" || err != nil {
				r.Fatal(query, difference, err)
			}
		}
	})
}

func TestBatchLeavesOutUnusualReads(t *testing.T) {
	t.Parallel()
	h := newHost(t, typedSchema+`; create table wide (org int) partition by list (org);
		do $$ begin for i in 1..65 loop
			execute format('create table wide_%s partition of wide for values in (%1$s)', i);
		end loop; end $$`)
	for column, want := range map[string]int{
		"i": 2, "small": 1, "n": 2, "d": 2, "u": 1, "e": 2, "day": 0,
		"t": 4, "v": 4, "padded": 4, "ci": 4,
	} {
		b := newBatches(t, h.DB, "select i as tenant, "+column+" as key from typed", "")
		b.expectDone(want, "1/1", "1/70000", "2/Ann", "3/"+uuid, "acme/1")
	}
	const long = "select t as tenant, generate_series(1, t) as key from generate_series(499, 502) t"
	newBatches(t, h.DB, long, "").expectDone(2, "499", "502", "500")
	newBatches(t, h.DB, "select org as tenant, 1 as key from wide", "").expectDone(0, "1", "2")
}

func TestBatchUsesIndexes(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create extension citext; create type label as enum ('a', 'b');
		create domain positive as int check (value > 0);
		create table big as select greatest(1, (i - 100000) / 20) as org, i as id, i::positive as d,
			md5(i::text)::uuid as u, 'U' || i as name, ('U' || i)::citext as ci, 'a'::label as e
		from generate_series(1, 104000) as i;
		create index on big (org, id); create index on big (d, e); create index on big (u);
		create index on big (org, name); create index on big (org, lower(name));
		create index on big (org, ci); analyze big;
		create view grouped as select org as tenant, id as key, count(*) from big group by 1, 2`,
		"session_preload_libraries=auto_explain", "auto_explain.log_min_duration=0")
	const plain = "select org as tenant, id as key from big"
	for _, tt := range []struct{ query, more, name string }{
		{plain, "", "1/7"},
		{plain, "", "7"},
		{"select * from grouped", "", "1/7"},
		{"select * from grouped", "", "7"},
		{plain + " union " + plain + " where e = 'b'", "", "1/7"},
		{plain + " union all select tenant, key from grouped", "", "1/7"},
		{"select distinct on (1, 2) org as tenant, id as key, u from big order by 1, 2, 3", "", "1/7"},
		{"select d as tenant, e as key from big", "", "7/a"},
		{"select org as tenant, u as key from big", "key_case: lower", "1/" + uuid},
		{"select org as tenant, name as key from big", "", "1/U7"},
		{"select org as tenant, name as key from big", "key_case: lower", "1/u7"},
		{"select org as tenant, ci as key from big", "key_case: lower", "1/u7"},
		{"select org as tenant, count(*) from big group by 1", "per_tenant: true", "7/7"},
	} {
		b := newBatches(t, h.DB, tt.query, tt.more)
		before := len(h.Server.Log())
		for range untilGeneric {
			b.expectDone(2, tt.name, tt.name)
		}
		plans := h.Server.Log()[before:]
		narrowest := "tenantry_batch.tenantry_name_1"
		if strings.Contains(tt.name, "/") && !strings.Contains(tt.more, "per_tenant") {
			narrowest = "tenantry_batch.tenantry_name_2"
		}
		lookups := 0
		for line := range strings.Lines(plans) {
			if strings.Contains(line, "Index Cond") && strings.Contains(line, narrowest) {
				lookups++
			}
		}
		if lookups < untilGeneric || strings.Contains(plans, "Seq Scan on big") {
			_, plan, _ := strings.Cut(plans, "tenantry_number")
			t.Errorf("%s for %s has the plan:\n%.2000s", tt.query, tt.name, plan)
		}
	}
}

// A batch may fail after a change, since its reads then go alone. The next one must work.
func TestBatchAfterSchemaChanges(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create extension citext; create schema node authorization node;
		create type state as enum ('on', 'off'); alter table members add state state default 'on';
		create function price() returns numeric immutable language plpgsql
			as 'begin return (select cost from costs); end'`)
	with := func(column string) string {
		return "select org as tenant, name as key, " + column + " as value from members"
	}
	for _, tt := range []struct{ query, change string }{
		{byName, "alter table members alter org type bigint"},
		{byName, "alter table members alter org type text"},
		{byName, "alter table members alter name type citext"},
		{byName, "alter table members alter name type varchar"},
		{"select org as tenant, name as key, * from members", "alter table members add more int"},
		{with("price()"), "update costs set cost = 2"},
		{
			with("state = 'on'"),
			"alter type state rename value 'on' to 'old'; alter type state rename value 'off' to 'on'",
		},
		{with("length(name)"), "create function length(varchar) returns int return 0"},
		{
			with("state::text"), `create function spell(state) returns text return 'x';
			create cast (state as text) with function spell`,
		},
		{byName, "create table node.members as select * from members where id <> 3"},
	} {
		d := &postgres.Database{Pool: h.DB.Pool, MaxBytes: 1024}
		b := newBatches(t, d, tt.query, "key_case: lower")
		for range untilGeneric {
			b.expectDone(2, "1/ann", "2/bob")
		}
		h.Exec(tt.change)
		if _, difference, _ := b.compare("1/ann", "2/bob"); difference != "" {
			t.Errorf("%s: %s", tt.change, difference)
		}
		b.expectDone(2, "1/ann", "2/bob")
	}
}

func TestBatchFailsIfPolicyHidesRows(t *testing.T) {
	t.Parallel()
	h := newHost(t, "create policy nodes on guarded using (true)")
	for table, change := range map[string]string{
		"guarded": "alter policy nodes on guarded using (false)",
		"members": "alter table members enable row level security",
	} {
		b := newBatches(t, h.DB, "select org as tenant, id as key from "+table, "")
		for range untilGeneric {
			b.expectDone(1, "1")
		}
		h.Exec(change)
		if _, _, err := b.compare("1"); err == nil {
			t.Errorf("%s: the batch has no error", change)
		}
	}
}

func TestBatchKeepsItsPlan(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	for query, want := range map[string]int{withRoles: 1, byID + " where now() > 'yesterday'": 0} {
		h.DB.Pool.Reset()
		b := newBatches(t, h.DB, query, "")
		for range untilGeneric {
			b.expectDone(1, "1/3")
		}
		var got int
		hosttest.Must(t, h.DB.Pool.QueryRow(t.Context(), `select count(*) from pg_prepared_statements
			where statement ~ 'tenantry_batch' and generic_plans > 0`).Scan(&got))
		if got != want {
			t.Errorf("%s: the server keeps %d plans, want %d", query, got, want)
		}
	}
}

func TestBatchesBehindPooler(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	url := h.Server.Pooler(t, "node")
	for range 3 { // nodes
		d := &postgres.Database{Pool: hosttest.Open(t, url), MaxBytes: 1024}
		newBatches(t, d, withRoles, "").expectDone(2, "1/3", "2/5")
		var left int
		const sql = "select count(*) from pg_prepared_statements"
		hosttest.Must(t, d.Pool.QueryRow(t.Context(), sql).Scan(&left))
		if left > 0 {
			t.Errorf("%d statements stay on a connection of the pooler", left)
		}
	}
}

func TestProbeIsOneStatement(t *testing.T) {
	t.Parallel()
	h := newHost(t, "create view people as table members", "log_statement=all")
	set := hosttest.Kind(t, "select org as tenant, id as key from people join orgs using (id)", "", "")
	h.DB.Warm(t.Context(), set)
	before := len(h.Server.Log())
	failures := h.DB.Probe(t.Context(), set, time.Minute)
	const withRules = 4
	if log := h.Server.Log()[before:]; strings.Count(log, "execute") != withRules || failures != nil {
		t.Errorf("the probe returns %q after:\n%s", failures, log)
	}
	for _, step := range []struct {
		sql      string
		failures int
	}{
		{"revoke select on people from node", 1},
		{"grant select on people to node", 0},
		{"alter table orgs enable row level security", 1},
		{"create policy nodes on orgs using (true)", 0},
		{"alter policy nodes on orgs using (false)", 1},
	} {
		h.Exec(step.sql)
		if got := h.DB.Probe(t.Context(), set, time.Minute); len(got) != step.failures {
			t.Errorf("%s: the probe returns %q", step.sql, got)
		}
	}
}
