package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// seatSchema has a large table without an index on team or ends_at.
	seatSchema = `set role app;
		create table teams (id int primary key, role text);
		create table seats (org int, member int, team int, ends_at timestamptz, unique (org, member));
		insert into seats select 1, n, n from generate_series(1, 8000) n;`
	plainSeats   = "select s.org as tenant, s.member as key from seats s"
	seatsOfTeams = plainSeats + " join teams t on t.id = s.team"
	runningSeats = plainSeats + " where s.ends_at > now()"
	refused      = "refused a new mapping or time, so nothing changed in the database"
)

// scanningQueries returns queries over seatSchema, and the index that each one lacks.
func scanningQueries() map[string]string {
	return map[string]string{
		seatsOfTeams: "create index on seats (team)",
		runningSeats: "create index on seats (ends_at)",
	}
}

// expectRefusal expects that apply names a missing index, and leaves the schema alone.
func (p ownedProject) expectRefusal(flags, index string) {
	p.Helper()
	before := p.dump()
	got := p.apply(flags)
	got.expect(p.T, exitNegative, refused, "")
	got.expect(p.T, exitNegative, index, "")
	if p.dump() != before {
		p.Error("a refused run has changed the schema")
	}
}

func TestApplyRefusesScans(t *testing.T) {
	t.Parallel()
	for query, index := range scanningQueries() {
		t.Run(index, func(t *testing.T) {
			t.Parallel()
			p := newOwnedProject(t, query)
			p.exec(seatSchema)
			p.expectRefusal("--write", index) // the first install

			p.edit(query, plainSeats)
			p.apply("--write").expect(t, 0, "fits", "")
			p.edit(plainSeats, query)
			p.expectRefusal("--write --prune", index)

			p.exec(index)
			p.apply("").expect(t, 0, "fits", "")
		})
	}
}

func TestApplyRefusesScansThatOwnerCannotPlan(t *testing.T) {
	t.Parallel()
	const (
		policies = `alter table seats enable row level security, force row level security;
			create policy own on seats to app using (org = current_setting('app.org')::int);
			create policy open on seats for select to node using (true)`
		ofAnother = `reset role; alter table seats owner to postgres; grant trigger on seats to app;
			grant select on seats, teams to node`
	)
	for name, sql := range map[string]string{"row security": policies, "no right": ofAnother} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newOwnedProject(t, seatsOfTeams)
			p.exec(seatSchema + sql)
			p.expectRefusal("--write", "create index on seats (team)")
			p.exec("create index on seats (team)")
			if got := p.apply(""); strings.Contains(got.out, refused) {
				t.Errorf("with the index, got %+v", got)
			}
		})
	}
}

// The printed migration cannot check indexes.
func TestApplyWithInstalledScans(t *testing.T) {
	t.Parallel()
	for query, index := range scanningQueries() {
		t.Run(index, func(t *testing.T) {
			t.Parallel()
			p := newOwnedProject(t, query)
			p.exec(seatSchema)
			p.apply("--write").expect(t, exitNegative, refused, "")
			asOwner := "postgres check --database " + p.server.URL("app", "postgres")
			p.run(asOwner).expect(t, exitNegative, index, "")
			p.exec("set role app; " + p.run("postgres migration").out)

			p.exec("alter table seats disable trigger user")
			got := p.apply("")
			got.expect(t, exitNegative, "installed the trigger of table", "")
			got.expect(t, exitNegative, index, "")

			p.edit(query, plainSeats) // a rollback
			p.apply("--write").expect(t, exitNegative, "wrong: an earlier file (--prune removes", "")
			p.apply("--prune").expect(t, 0, "fits", "")
		})
	}
}

func TestApplyNotesConnectionLimit(t *testing.T) {
	t.Parallel()
	const busy = "busy nodes can fill it"
	p := newOwnedProject(t, staffMembers)
	p.apply("--write").expect(t, 0, "fits", "")

	p.exec("alter role node connection limit 30")
	if got := p.apply(""); got.status != 0 || strings.Contains(got.out, busy) {
		t.Errorf("the default follows the limit, but got %+v", got)
	}
	p.edit("postgres: {", "postgres: {connections: 8, ")
	p.apply("").expect(t, 0, "note: the CONNECTION LIMIT of role node is 30, and "+busy, "")
	p.exec("alter database postgres connection limit 20")
	p.apply("").expect(t, 0, "note: the CONNECTION LIMIT of database postgres is 20", "")
	p.edit("connections: 8", "connections: 4")
	if got := p.apply(""); got.status != 0 || strings.Contains(got.out, busy) {
		t.Errorf("three nodes with 6 connections fit, but got %+v", got)
	}

	for range 3 * 4 { // three idle nodes
		url := p.server.URL("node", "postgres") + "&application_name=tenantry"
		conn, err := pgconn.Connect(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
	}
	p.apply("").expect(t, 0, "up to 6 connections, so 4 take 24", "")

	p.exec("alter database postgres connection limit -1; alter role node connection limit -1")
	p.edit("connections: 4", "connections: 40")
	p.apply("").expect(t, 0, fmt.Sprintf("the reserved ones is %d, and %s", 100-3, busy), "")
}
