package outbox

import (
	"strings"
	"testing"
)

// blindSchema has ways to read data without a trigger, and some that only look like one. No test
// reads a foreign table, so its server needs no address.
const blindSchema = `
	create extension postgres_fdw; create extension dblink; create extension tablefunc;
	create extension citext; create extension unaccent; create extension pg_trgm;
	create server elsewhere foreign data wrapper postgres_fdw;
	grant usage on foreign server elsewhere to app;
	create function run_xml(text, bool, bool, text) returns xml
		language internal stable as 'query_to_xml';
	create trusted language plother handler plpgsql_call_handler;
	set role app;
	create table bans (seat int);
	create table mails (seat int, mail citext);
	create foreign table far_bans (seat int) server elsewhere;
	create foreign table parent (seat int) server elsewhere; -- also a column of orgs
	create view far_view as select count(*) from far_bans;
	create materialized view far_copy as table far_bans with no data;
	create table split_bans (seat int) partition by list (seat);
	create foreign table far_part partition of split_bans default server elsewhere;
	create sequence last_banned;
	create function dynamic(int) returns bool language plpgsql stable
		as $$ declare b bool; begin execute 'select true from ba' || 'ns' into b; return b; end $$;
	create function spelled(int) returns bool language plpgsql stable
		as $$ declare b bool; begin execute 'select true from bans' into b; return b; end $$;
	create function liar(int) returns setof int language plpgsql immutable
		as $$ begin return query execute 'table ba' || 'ns'; end $$;
	create function nested(int) returns bool language sql stable as 'select dynamic($1)';
	create function atomic(int) returns bool language sql stable return nested($1);
	create function is_out(seats) returns bool language sql stable as 'select dynamic($1.id)';
	create operator @! (function = dynamic, rightarg = int);
	create type verdict as enum ('in', 'out');
	create function judge(int) returns verdict language sql stable
		as $$ select case when dynamic($1) then 'out' else 'in' end::verdict $$;
	create cast (int as verdict) with function judge;
	create function far(int) returns bigint language sql stable as 'table far_view';
	create function staff(int) returns bool language sql stable
		as 'select exists (select from pg_auth_members where member = $1)';
	create function other(int) returns bool language plother stable as 'begin return true; end';
	create function pure(int) returns bool language plother immutable as 'begin return true; end';
	create function static(int) returns bool language plpgsql stable as $$ begin
		-- execute nothing
		return exists (select 'execute' from bans where seat = $1); end $$`

func newBlindRig(t *testing.T) (r *rig, derive func(query string) string) {
	t.Helper()
	r, derive = newSeatsRig(t)
	if err := r.server.Exec(r.database, blindSchema); err != nil {
		t.Fatal(err)
	}
	r.migrateTo(derive("table seated"))
	return r, derive
}

func TestBlindSpotCostsTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newBlindRig(t)
	n := r.node()
	const isDynamic = "calls the function dynamic with dynamic SQL"
	for condition, spot := range map[string]string{
		"s.id not in (table far_bans)":                "reads the foreign table far_bans",
		"0 in (table far_view)":                       "reads the foreign table far_bans",
		"far(s.id) = 0":                               "reads the foreign table far_bans",
		"s.id > (select last_value from last_banned)": "reads the sequence last_banned",
		"exists (select from pg_roles)":               "reads the catalog pg_roles",
		"staff(s.id)":                                 "reads the catalog pg_auth_members",
		"pg_has_role(s.id::text, 'app', 'usage')":     "calls pg_has_role",
		"dynamic(s.id)":                               isDynamic,
		"nested(s.id)":                                isDynamic,
		"atomic(s.id)":                                isDynamic,
		"@! s.id":                                     isDynamic,
		"s.id::verdict = 'in'":                        isDynamic,
		"s.id in (select liar(1))":                    "calls the function liar with dynamic SQL",
		"other(s.id)":                                 "calls the function other in the language plother",
		"lo_get(s.id) is null":                        "calls lo_get",
		"pg_read_file('bans') = ''":                   "calls pg_read_file",
		"query_to_xml('table bans', true, true, '') is null":       "calls query_to_xml",
		"table_to_xml('bans', true, true, '') is null":             "calls table_to_xml",
		"run_xml('table bans', true, true, '') is null":            "the compiled function run_xml",
		"exists (select from dblink('x', 'table bans') b(id int))": "the compiled function dblink",
		"exists (select from crosstab2('table bans'))":             "the compiled function crosstab2",
	} {
		r.exec(seatsView + ownSeats + " and " + condition) // under the running node
		if err := n.try(); err == nil {
			t.Errorf("%s: the node has a proof", condition)
		}
		r.migrateTo(derive("table seated"))
		n.SetKinds(r.set)
		n.expectNoProof(spot)
	}

	r.exec(seatsView + ownSeats)
	r.migrateTo(derive("table seated"))
	n.SetKinds(r.set)
	n.take()
	n.expect("*/*", "*/k")
}

func TestBlindSpotInTheQueryItself(t *testing.T) {
	t.Parallel()
	r, derive := newBlindRig(t)
	n := r.node()
	for condition, spot := range map[string]string{
		"id not in (table far_bans)": "the foreign table far_bans",
		"spelled(id)":                "the function spelled",
		"id::verdict = 'in'":         "the function dynamic",
		"s.is_out":                   "the function dynamic",
		"exists (select from information_schema.enabled_roles)": "information_schema.enabled_roles",
	} {
		query := "select org as tenant, id as key from seats s where " + condition
		byHand := "kinds:" + kindOf("k", query, "seats: {}")
		files := []string{byHand}
		if condition != "s.is_out" { // the command cannot follow that
			files = append(files, derive(query))
		}
		for _, file := range files {
			r.migrateTo(file)
			n.SetKinds(r.set)
			if err := n.try(); err == nil || len(n.catalog.blind) == 0 {
				t.Fatalf("got %v for\n%s", err, file)
			}
			if got := n.catalog.blind[0].Text; !strings.Contains(got, spot) {
				t.Errorf("%s: got %q", condition, got)
			}
		}
	}
}

func TestChangedDatabaseGetsABlindSpot(t *testing.T) {
	t.Parallel()
	r, derive := newBlindRig(t)
	r.exec("create table parts (seat int) partition by list (seat)")
	r.migrateTo(derive("select org as tenant, id as key, static(id), id in (table parts) from seats"))
	n := r.node()

	// The partition gets the trigger of its parent, which sees no write at the other server.
	r.exec("create foreign table far_rest partition of parts default server elsewhere")
	if err := n.try(); err == nil || !n.catalog.isBlind("k") {
		t.Errorf("with a foreign partition, the proof ends with %v", err)
	}
	r.exec("drop foreign table far_rest")
	n.expect("*/k")

	r.exec(`create or replace function static(int) returns bool language sql stable
		as 'select dynamic($1)'`)
	n.expectNoProof("dynamic SQL")
}

func TestLookalikesKeepTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newBlindRig(t)
	n := r.node()
	for _, value := range []string{
		"static(id)", "pure(id)", "unaccent(id::text)", "id::text % '1'", "id in (table far_copy)",
		"(select min(parent) from orgs)", "(select max(mail) from mails where mail = 'a')",
		"'query_to_xml(', id as pg_customer",
	} {
		r.migrateTo(derive("select org as tenant, id as key, " + value + " from seats"))
		n.SetKinds(r.set)
		if err := n.try(); err != nil {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestMappingsByHandCoverBlindSpots(t *testing.T) {
	t.Parallel()
	r, _ := newBlindRig(t)
	n := r.node()
	for _, c := range []struct {
		value, mappings string
		isProven        bool
	}{
		{"dynamic(id), spelled(id)", "bans: {}", true},
		{"query_to_xml('table bans', true, true, '')", "bans: {}", true},
		{"dynamic(id), id in (table perks)", "perks: {}", false},
		{"dynamic(id), id in (table far_bans)", "bans: {}", false},
		{"id in (table far_bans)", "bans: {}", true},
	} {
		query := "select org as tenant, id as key, " + c.value + " from seats"
		r.migrateTo("kinds:" + kindOf("k", query, "seats: {}", c.mappings))
		n.SetKinds(r.set)
		if err := n.try(); (err == nil) != c.isProven {
			t.Errorf("%s with %s: the proof ends with %v", c.value, c.mappings, err)
		}
	}
	n.take()
	r.exec("insert into bans values (1)")
	n.expect("*/k")
}
