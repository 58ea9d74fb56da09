package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	ofSeats    = hosttest.OfSeats
	seatsEntry = hosttest.SeatsEntry
	linksEntry = hosttest.LinksEntry
	withLinks  = hosttest.WithLinks
)

const appRows = `
	insert into teams values (1, 'one'), (2, 'two');
	insert into auth.users select n, n || '@example.com' from generate_series(1, 300) n;
	insert into seats select 1000 + n, 1, n, 'guest', null, 'infinity' from generate_series(1, 300) n;
	insert into seats values (2000, 2, 250, 'owner', null, 'infinity');
	insert into roles values (5, 1, 'a'), (6, 2, 'b');
	insert into roles select n, 1, n from generate_series(10, 3000) n;
	insert into roles values (7, null, 'owner');
	insert into links values (1001, 5, 1), (2000, 6, 2);
	insert into "User" values (1, 1, null, 1)`

func TestCheckOfEntries(t *testing.T) {
	const (
		plain      = ofSeats + " from public.seats s"
		withUsers  = ofSeats + ", email from seats s join auth.users u on u.id = user_id"
		usersTeams = "(select team from seats where user_id = changed.id"
		usersEntry = "auth.users: {tenant: " + usersTeams + "), key: changed.id}"
		byID       = "seats: {tenant: changed.team, key: changed.id}"

		misses, differs, unsure = "misses that item", "does not follow", "cannot confirm"
	)
	cases := []struct{ query, entry, right, empty, filled string }{
		{plain, seatsEntry, "", "", ""},
		{plain, "seats: {tenant: changed.team::text}", "", "", ""},
		{plain, byID, seatsEntry, differs, misses},
		{plain, "seats: {tenant: changed.boss}", seatsEntry, differs, misses},
		{plain, "seats: {tenant: \"'1'\"}", seatsEntry, unsure, misses},
		{
			plain, "seats: {tenant: (select team from seats where id = changed.id)}",
			seatsEntry, differs, misses,
		},
		{ofSeats + ", random() from seats s", seatsEntry, "", "", ""},
		{plain + " group by id", byID, seatsEntry, differs, differs},
		{"select team as tenant, person as key from active", byID, seatsEntry, differs, differs},
		{withLinks, linksEntry, "", "", ""},
		{
			withLinks, "links: {tenant: (select x.team from seats x where changed.seat = x.id)}",
			"", "", "",
		},
		{withLinks, "links: {tenant: changed.team}", linksEntry, unsure, ""},
		{
			withLinks, "links: {tenant: (select team from roles where id = changed.role)}, roles: {}",
			linksEntry, differs, unsure,
		},
		{withLinks, "links: {tenant: changed.team, key: changed.seat}", linksEntry, differs, misses},
		{withLinks, "links: {key: changed.role}", linksEntry, differs, misses},
		{withUsers, usersEntry, "", "", ""},
		{withUsers, "auth.users: {tenant: " + usersTeams + " limit 1)}", usersEntry, differs, misses},
		{
			withUsers, "auth.users: {tenant: " + usersTeams + " and rank = 'guest')}", usersEntry,
			differs, misses,
		},
		{
			withLinks, "links: {tenant: (select team from seats where id = changed.seat limit 1)}",
			"", "", "",
		},
		{
			plain, "seats: {tenant: (select id from teams where id = changed.team)}", seatsEntry,
			differs, differs,
		},
		{
			"select team as tenant, email as key from seats join auth.users u on u.id = user_id",
			"seats: {key: (select email from auth.users where id = changed.user_id)}, " +
				"auth.users: {tenant: " + usersTeams + ")}",
			"seats: {tenant: changed.team}", differs, differs,
		},
		{
			plain + " where id not in (select seat from links)", "links: {tenant: changed.team}",
			"links: {}", unsure, unsure,
		},
		{
			ofSeats + ", (select count(*) from seats where team = s.team) from seats s", seatsEntry,
			"seats: {tenant: changed.team}", differs, misses,
		},
		{
			"select team as tenant, name as key from roles where team is not null union " +
				"select t.id, name from teams t, roles where team is null",
			"roles: {tenant: changed.team, key: changed.name}", "roles: {key: changed.name}",
			differs, misses,
		},
		{
			`select "teamId" as tenant, "order" as key from "User"`, `'"User"': {key: changed.id}`,
			`'"User"': {tenant: changed."teamId", key: changed."order"}`, differs, differs,
		},
	}
	h := hosttest.New(t, hosttest.AppSchema+"; grant usage on schema auth to node;"+
		"grant select on all tables in schema public, auth to node")
	for _, isFilled := range []bool{false, true} {
		if isFilled {
			h.Exec(appRows)
		}
		for _, c := range cases {
			found, err := h.Check(c.query, c.entry)
			hosttest.Must(t, err)
			got, want := "", c.empty
			if isFilled {
				want = c.filled
			}
			for _, f := range found {
				if strings.Contains(f.Text, "mapping") || strings.Contains(f.Text, "fails") {
					got += f.Text
					if f.IsNote != (want == unsure) {
						t.Errorf("%s: the note is %t", f.Text, f.IsNote)
					}
				}
			}
			isRight := strings.Contains(got, want) && (want == "" || strings.HasSuffix(got, c.right))
			if !isRight || (want == "" && got != "") {
				t.Errorf("%s, %s, rows %t\n got %s\nwant %s %s",
					c.query, c.entry, isFilled, got, want, c.right)
			}
		}
	}
}
