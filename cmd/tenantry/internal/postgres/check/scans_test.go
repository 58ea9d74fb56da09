package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// derivedTables returns the entries of a query, and their notes.
func derivedTables(h *hosttest.Host, query string) (tables, notes string) {
	h.Helper()
	d, err := h.Derive(query)
	hosttest.Must(h.T, err)
	for _, e := range d.Entries {
		tables += e.String() + ", "
		notes += strings.Join(e.Notes, "\n")
	}
	return tables, notes
}

func TestCheckOfJoinedGroups(t *testing.T) {
	t.Parallel()
	const (
		grouped = "(select member, array_agg(role) roles from ranks group by member)"
		newest  = "(select distinct on (member) member, role from ranks order by member, id desc)"
		from    = "select m.org as tenant, m.id as key, g.* from members m "
		plain   = "select org as tenant, id as key from members m "
		on      = " g on member = m.id"

		allRoles = "left join lateral (select array_agg(role order by role) as roles from ranks " +
			"where member = m.id) g on true"
		newestRole = "left join lateral (select role from ranks where member = m.id " +
			"order by id desc limit 1) g on true"
		scans = "a read scans all of ranks, because PostgreSQL computes a subquery…"
	)
	h := hosttest.New(t, `create table ranks (id serial primary key, org int, member int, role text);
		create index on ranks (member); create index on ranks (org); create index on ranks (role);
		create view grouped as `+grouped)
	for _, advised := range []string{allRoles, newestRole} {
		if tables, notes := derivedTables(h, from+advised); notes != "" {
			t.Errorf("%s has the entries %s%s", advised, tables, notes)
		}
	}
	for _, step := range []struct{ sql, shared, whole string }{
		{"select", "note: ", ""},
		{"insert into ranks values (0, 1, 3, 'a'); analyze", "note: ", ""},
		{`insert into members select n / 10, n from generate_series(100, 1000) n;
			insert into ranks (org, member, role) select org, id, n from members, generate_series(1, 8) n;
			analyze`, "", "note: " + scans},
	} {
		h.Exec(step.sql)
		for _, tt := range []struct{ query, want string }{
			{"with c as " + grouped + from + "left join c" + on, scans + allRoles},
			{"with c as " + grouped + from + "join c" + on, scans + allRoles},
			{from + "join grouped" + on, scans + allRoles},
			{from + "left join " + newest + on, scans + newestRole},
			{from + "join " + newest + on, scans + newestRole},
			{from + "join (select distinct member from ranks where role = 'a')" + on, scans},
			{from + "join (select member from ranks where id > (select 1) group by 1)" + on, scans},
			{
				from + "join (select member, rank() over (partition by member order by id) from ranks)" + on +
					" and rank = 1", scans + newestRole,
			},
			{
				"with c as materialized (select member from ranks) " + from + "join c" + on,
				scans + "with c as not materialized (...)",
			},
			{
				from + "left join (select role, count(*) from ranks group by 1) g on role = name",
				step.shared + scans,
			},

			{from + allRoles, ""},
			{from + newestRole, ""},
			{from + "join (select distinct on (org, member) * from ranks)" + on + " and g.org = m.org", ""},
			{
				from + "left join (select org, member, count(*) from ranks group by 1, 2)" + on +
					" and g.org = m.org", "",
			},
			{from + ", lateral (select count(*) from unnest(array[m.id]) n, ranks where member = n) g", ""},
			{from + ", (select array_agg(operation) from costs) g", ""},
			{from + ", (select count(*) from ranks) g", step.whole},
			{plain + "where id in (select member from ranks)", ""},
			{plain + "where exists (select from ranks where member = m.id and role = 'a') group by id", ""},
		} {
			got := h.ScanFindings(tt.query, "")
			if !hosttest.Matches(got, tt.want) {
				t.Errorf("after %.20s: %s\n got %s\nwant %s", step.sql, tt.query, got, tt.want)
			}
		}
	}
	for _, query := range []string{ // only their size gives these away
		from + "join (select member from ranks union select id from ranks)" + on,
		"select distinct on (member) org as tenant, member as key from ranks order by member, id",
	} {
		got := h.ScanFindings(query, "")
		if !hosttest.Matches(got, scans) {
			t.Errorf("%s: got %s", query, got)
		}
	}
}

func TestCheckOfLookUps(t *testing.T) {
	t.Parallel()
	h := hosttest.New(t, `create type level as enum ('a');
		create table seats (id uuid primary key, org int, "No" int unique, name text, level level);
		create index on seats (org); create index on seats (level); create index on seats (lower(name));
		create table tags (seat text primary key, kind int unique);
		create table tag_kinds (id int primary key)`)
	const fill = `insert into seats select gen_random_uuid(), n, n, n from generate_series(1, 6000) n`
	for _, tt := range []struct{ on, remedy string }{
		{"s.id::text", "run: create index on seats ((id::text))"},
		{`"No"::text`, `run: create index on seats (("No"::text))`},
		{"name", "run: create index on seats (name)"},
		{"level::text", "no index of seats can have level::text"},
	} {
		query := "select org as tenant, s.id as key from seats s join tags on seat = " + tt.on +
			" join tag_kinds k on k.id = kind"
		tables, notes := derivedTables(h, query)
		if !strings.Contains(notes, tt.remedy) {
			t.Errorf("%s has the notes %s", tt.on, notes)
		}
		expect := func(want string) {
			t.Helper()
			got := h.ScanFindings(query, tables)
			if !hosttest.Matches(got, want) {
				t.Errorf("%s\n got %s\nwant %s", tables, got, want)
			}
		}
		scans := "a look-up scans all of seats…tag_kinds…" + tt.remedy + "…tags…" + tt.remedy
		h.Exec("truncate seats")
		if tt.on == "name" {
			expect("")
		} else {
			expect("note: " + scans)
		}
		h.Exec(fill)
		expect(scans)
		if create, ok := strings.CutPrefix(tt.remedy, "run: "); ok {
			h.Exec(create)
			expect("")
			if _, notes := derivedTables(h, query); strings.Contains(notes, "scans") {
				t.Errorf("with its index, %s has the notes %s", tt.on, notes)
			}
		}
	}

	for lookUp, want := range map[string]string{
		"select org from seats where upper(name) = changed.seat": "…create an index that fits (upper(…",
		"select org from seats where lower(name) = changed.seat": "",
		"select org from seats":                                  "",
	} {
		got := h.ScanFindings(byID, "members: {}, tags: {tenant: ("+lookUp+")}")
		if !hosttest.Matches(got, want) {
			t.Errorf("%s\n got %s\nwant %s", lookUp, got, want)
		}
	}
}
