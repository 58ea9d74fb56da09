package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// flagged has 8,000 users in 80 teams. Three of them are staff.
const flagged = `create schema "App"; grant usage on schema "App" to node;
	create type "App".rank as enum ('user', 'staff');
	create table teams as select id from generate_series(1, 80) id;
	create table users as select id, id < 4 as is_staff, 'active' as status,
		(case when id < 4 then 'staff' else 'user' end)::varchar(9) as type,
		(case when id < 4 then 'staff' else 'user' end)::"App".rank as rank,
		'infinity'::timestamptz as ends_at from generate_series(1, 8000) id;
	create table seats as select id % 80 + 1 as team, id as user_id from users;
	create table "App"."User" as select id as "Id", is_staff as "isStaff", type as "user" from users;
	create table people (id int primary key, is_staff boolean) partition by hash (id);
	create table people_0 partition of people for values with (modulus 2, remainder 0);
	create table people_1 partition of people for values with (modulus 2, remainder 1);
	insert into people select id, id < 4 from generate_series(1, 20000) id;
	alter table teams add primary key (id);
	alter table users add primary key (id);
	alter table seats add primary key (team, user_id);
	create index on seats (user_id);
	grant select on all tables in schema public, "App" to node`

func TestCheckAdvisesAPartialIndex(t *testing.T) {
	t.Parallel()
	const (
		members = "select team as tenant, u.id as key from seats join users u on u.id = user_id "
		staff   = members + "union all select t.id, u.id from teams t, users u where "
		quoted  = members + `union select t.id, "Id" from teams t, "App"."User" "U" where `
	)
	h := hosttest.New(t, flagged, "autovacuum=off")
	for _, step := range []string{"select", "analyze"} {
		h.Exec(step)
		for _, tt := range []struct{ query, index string }{
			{staff + "is_staff", "users (id) where is_staff"},
			{staff + "is_staff = true", "users (id) where is_staff"},
			{staff + "is_staff is true", "users (id) where is_staff IS TRUE"},
			{staff + "type = 'staff'", "users (id) where (type)::text = 'staff'::text"},
			{staff + "rank = 'staff'", `users (id) where rank = 'staff'::"App".rank`},
			{staff + "lower(type) in ('staff', 'u.id) or $1')", "users …where lower(…u.id) or $1…"},
			{staff + "is_staff or type = 'staff'", "users (id) where is_staff OR (…"},
			{staff + "is_staff and status = 'active'", "users (id) where is_staff AND (status = …"},
			{staff + "is_staff and ends_at > now()", "users (id) where is_staff"},
			{
				staff + "is_staff and not exists (select from seats where team = t.id and user_id = u.id)",
				"users (id) where is_staff",
			},
			{quoted + `"isStaff"`, `"App"."User" ("isStaff") where "isStaff"`},
			{quoted + `"U".user = 'staff'`, `"App"."User" ("user") where ("user")::text = …`},
			{
				members + "union all select t.id, p.id from teams t join people p on is_staff",
				"people (id) where is_staff",
			},
		} {
			h.DB = &postgres.Database{Pool: h.DB.Pool, MaxBytes: 1024}
			got, _, _ := strings.Cut(h.ScanFindings(tt.query, ""), "\n")
			_, create, _ := strings.Cut(got, "run: ")
			if !strings.HasPrefix(got, "note: ") || !hosttest.Matches(create, "create index on "+tt.index) {
				t.Errorf("after %s: %s\n got %s\nwant %s", step, tt.query, got, tt.index)
				continue
			}
			h.Exec(strings.Replace(create, "index on", "index advised on", 1))
			h.DB = &postgres.Database{Pool: h.DB.Pool, MaxBytes: 1024} // it keeps plans for a minute
			if got := h.ScanFindings(tt.query, ""); got != "" {
				t.Errorf("after %s and %s: %s", step, create, got)
			}
			h.Exec(`drop index if exists advised, "App".advised`)
		}
	}

	const either = "select t.id as tenant, u.id as key from teams t, users u where is_staff or " +
		"exists (select from seats where team = t.id and user_id = u.id)"
	const union = "a read scans all of users…its own branch of a union"
	expect := func(query, want string) {
		t.Helper()
		if got := h.ScanFindings(query, ""); !hosttest.Matches(got, want) {
			t.Errorf("%s\n got %s\nwant %s", query, got, want)
		}
	}
	expect(staff+"rank::text = 'staff'", "note: …fits (rank)::text…rewrite that condition")
	expect(staff+"concat(type, '') = 'staff'", "note: …rewrite that condition")
	expect(staff+"status = 'active'", "note: …run analyze…")
	expect(staff+"true", "note: …run analyze…")
	expect(either, union+", and run: create index on users (id) where is_staff")
	h.Exec("create index on users (id) where is_staff")
	expect(either, union)
}

// The first branch reaches the users by an index, so the scan of the second is only a note.
func TestCheckAdvisesAUnionForAFlagBesideAJoin(t *testing.T) {
	t.Parallel()
	h := hosttest.New(t, flagged+"; analyze", "autovacuum=off")
	const (
		all = "select team as tenant, u.id as key from seats join users u on u.id = user_id " +
			"union all select t.id, u.id from teams t cross join users u " +
			"left join seats s on s.team = t.id and s.user_id = u.id where "
		want = "note: a read scans all of users…its own branch of a union, " +
			"and run: create index on users (id) where is_staff"
	)
	got := h.ScanFindings(all+"is_staff or s.team is not null", "")
	if !hosttest.Matches(got, want) {
		t.Errorf("got %s", got)
	}
}

// Most users are active, so their status is no flag.
func TestCheckAdvisesAnalyzeForOldStatistics(t *testing.T) {
	t.Parallel()
	h := hosttest.New(t, `
		create table teams as select id, id::text as slug from generate_series(1, 11) id;
		create table users as select id, 'active' as status from generate_series(1, 20000) id;
		create table seats as select 1 as team, id as user_id from users;
		alter table teams add primary key (id), add unique (slug);
		alter table users add primary key (id);
		alter table seats add primary key (team, user_id);
		create index on seats (user_id);
		analyze`, "autovacuum=off")
	got := h.ScanFindings("select slug as tenant, u.id as key from seats join users u on "+
		"u.id = user_id join teams t on t.id = team where status = 'active'", "")
	if !hosttest.Matches(got, "note: a read scans…run analyze…") {
		t.Errorf("got %s", got)
	}
}
