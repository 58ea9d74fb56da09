package main

import (
	"strings"
	"testing"
)

func TestApplySaysWhatDynamicSQLCosts(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, plainMembers+" where not is_banned(id)")
	p.exec(`set role app; create table bans (member int);
		create function is_banned(int) returns bool language plpgsql stable security definer as $$
		declare b bool;
		begin execute 'select $1 in (table bans)' into b using $1; return b; end $$`)
	got := p.apply("--write")
	got.expect(t, 0, "nodes have no proof, so they read each item in use again", "")
	got.expect(t, 0, "calls the function is_banned with dynamic SQL", "")

	p.edit(membersEntry, membersEntry+"\n          bans: {key: changed.member}")
	got = p.apply("--write")
	got.expect(t, 0, "fits", "keeps its tables")
	if strings.Contains(got.out, "no proof") {
		t.Errorf("got %+v for\n%s", got, p.text())
	}
}

func TestApplyNamesTheCureForAComputedTime(t *testing.T) {
	t.Parallel()
	const computed = "to_timestamp(seconds) > now()"
	p := newOwnedProject(t, plainMembers+" where "+computed)
	p.exec("alter table members add seconds bigint")
	const column = "add ends_at timestamptz generated always as (to_timestamp(seconds)) stored"
	p.apply("--write").expect(t, exitNegative, column, "")

	p.exec("alter table members " + column + "; create index on members (ends_at)")
	p.edit("where "+computed+"\n", "where ends_at > now()\n")
	p.apply("--write").expect(t, 0, "fits", "derived again")
	p.expectText("times: [ends_at]")
}
