package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// The verdict must be the same for empty, small, and analyzed tables.
func TestCheckOfIndexes(t *testing.T) {
	h := hosttest.New(t, `
		create type rank as enum ('owner', 'guest');
		create table teams (id text primary key, slug varchar(30) unique, name text);
		create table users (id bigint primary key, email text unique);
		create index on users (lower(email));
		create table seats (id int primary key, team text, user_id bigint, rank rank, gone timestamp,
			unique (user_id, team));
		create index on seats (team) where gone is null;
		create table roles (id int primary key, team text, name varchar(30), unique (name, team));
		create index on roles (team);
		create table rights (id int primary key, holder_type text, holder int, pattern text);
		create index on rights (holder_type, holder);
		create table presets (name text, patterns text[])`)
	const (
		seats = "select slug as tenant, email as key from users u join seats s on user_id = u.id " +
			"join teams t on t.id = s.team"
		custom  = " select team, id::text from roles"
		rights  = "select team as tenant, r.id as key, count(*) from roles r join rights on holder = r.id"
		builtIn = "select t.id as tenant, b.name::text as key from teams t, "
	)
	for _, step := range []string{
		"select", `insert into teams values ('a', 'a'); insert into users values (1, 'x');
			insert into seats values (1, 'a', 1); insert into roles values (1, 'a', 'x'), (2, null, 'y');
			insert into rights values (1, 'Role', 1); insert into presets values ('z')`, "analyze",
	} {
		h.Exec(step)
		for query, want := range map[string]string{
			seats + " where gone is null":                                                           "",
			rights + " and holder_type = 'Role' group by r.id":                                      "",
			builtIn + "(values ('owner'), ('guest')) b(name) union" + custom:                        "",
			builtIn + "unnest(enum_range(null::rank)) b(name) union" + custom:                       "",
			builtIn + "presets b union all" + custom:                                                "",
			builtIn + "roles b where team is null union" + custom:                                   "",
			builtIn + "roles b where team is null or team = t.id":                                   "",
			"select team as tenant, rank::text as key from seats where gone is null union" + custom: "",

			seats:                     "create index on seats (team)",
			rights + " group by r.id": "create index on rights (holder)",
			"select name as tenant, id as key from teams":      "create index on teams (name)",
			"select id::text as tenant, id as key from users":  "scans all of users",
			"select lower(id) as tenant, id as key from teams": "scans all of teams",
		} {
			found, err := h.Check(query, "")
			hosttest.Must(t, err)
			got := ""
			for _, f := range found {
				if !f.IsNote {
					got += f.Text
				}
			}
			if !strings.Contains(got, want) || (want == "" && got != "") {
				t.Errorf("after %.7s: %s\n got %s\nwant %s", step, query, got, want)
			}
		}
	}
}
