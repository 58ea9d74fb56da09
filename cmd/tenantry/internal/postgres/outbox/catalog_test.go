package outbox

import (
	"strings"
	"testing"
)

// The query of viewKinds names only a view, which hides a table of another schema.
const (
	viewSchema = `
		alter default privileges revoke execute on functions from public;
		create schema hidden;
		create type hidden.status as enum ('active', 'suspended');
		create table hidden.members (id int, org text, status hidden.status) partition by hash (org);
		create table hidden.members_a partition of hidden.members
			for values with (modulus 1, remainder 0);
		create table bans (member int);
		create table prices (code text);
		insert into hidden.members values (1, 'a', 'active');
		create function least_id() returns int language sql return 1;
		create function unused() returns int language sql return 1;
		grant execute on function unused to tenantry;
		create type level as enum ('low');
		create type account as (level level);
		alter table hidden.members add account account;
		create function counts(id int) returns bool language plpgsql stable
			as 'begin return id >= Least_ID(); end';
		create view inner_view as select id, org, status from hidden.members where counts(id);
		create view people as select id, org, status from inner_view`
	viewKinds = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    postgres:
      query: select org as tenant, id as key, status as prices from people
      tables: {hidden.members: {tenant: changed.org, key: changed.id}}
  - name: price
    class: reference
    ttl: 1h
    origin: {one: "/{tenant}/{key}"}
    postgres: {tables: {prices: {key: changed.code}}}
`
)

func TestCatalogChangeIsADoubt(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, viewSchema, viewKinds)
	if problems := r.check(); problems != "" {
		t.Fatal(problems)
	}
	r.connect("tenantry").exec(r.set.Kind("member").Query())
	n := r.node()
	for _, step := range []struct{ sql, want string }{
		{"update hidden.members set status = 'suspended'", "a/member/1"},
		{"analyze; create table other (id int); create view unused as table hidden.members", ""},
		{"alter table prices add cost int", "*/price"},
		{"create or replace view people as select id, org, status from inner_view limit 9", "*/member"},
		{
			`create or replace rule "_RETURN" as on select to people do instead table inner_view`,
			"*/member",
		},
		{"alter view inner_view set (security_barrier)", "*/member"},
		{"create or replace function least_id() returns int language sql return 2", "*/member"},
		{"create function least_id(int) returns int language sql return 3", "*/member"},
		{"alter type level rename value 'low' to 'high'", "*/member"},
		{"alter function counts(int) volatile", "*/member"},
		{"alter type hidden.status rename value 'active' to 'gone'", "*/member"},
		{"create policy some_rows on hidden.members using (id > 1)", "*/member"},
		{"alter policy some_rows on hidden.members using (id > 2)", "*/member"},
		{"create schema tenantry; grant usage on schema tenantry to tenantry", ""},
		{
			"create view tenantry.people as table people; grant select on tenantry.people to tenantry",
			"*/member",
		},
		{"drop view tenantry.people", "*/member"},
	} {
		t.Log(step.sql)
		r.exec(step.sql)
		n.expect(strings.Fields(step.want)...)
	}

	// The first half of a concurrent detach hides the partition, and the second one waits.
	r.connect("app").exec("begin; table hidden.members")
	app := r.connect("app")
	app.exec("set lock_timeout = 50")
	_, err := app.try("alter table hidden.members detach partition hidden.members_a concurrently")
	if pending := r.exec("select inhdetachpending from pg_inherits"); pending != "t" {
		t.Fatalf("the detach is not pending: %v", err)
	}
	n.expect("*/member")
}

func TestNewTableBehindAView(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, viewSchema, viewKinds)
	n := r.node()
	r.exec(`create table status (id int primary key);
		create function is_banned(id int) returns bool language plpgsql stable security definer
			as 'begin return exists (select from public.bans where member = id); end';
		grant execute on function is_banned to tenantry`)
	const view = "create or replace view people as select id, org, v.status from inner_view v "
	for _, step := range []struct{ rest, table string }{
		{"left join status using (id)", ""},  // no plan reads it
		{"join status using (id)", "status"}, // the query has this word
		{"where not is_banned(id)", "bans"},
		{"where id not in (select member from bans)", "bans"},
	} {
		r.exec(view + step.rest)
		if step.table != "" {
			n.expectNoProof("reads table " + step.table)
		} else {
			n.expect("*/member")
		}
	}
	r.migrate()
	n.expectNoProof("reads table bans")

	r.set = parseKinds(t, strings.Replace(viewKinds, "{hidden.", "{bans: {}, hidden.", 1))
	r.migrate()
	n.SetKinds(r.set)
	n.take()
	n.expect("*/*")
	r.exec("insert into bans values (1)")
	n.expect("*/member")
}

// TestUnlistedTableInTheQuery keeps the proof of a configuration that leaves a table out.
func TestUnlistedTableInTheQuery(t *testing.T) {
	t.Parallel()
	newRigWith(t, viewSchema, strings.Replace(viewKinds, "from people", "from people, bans", 1)).node()
}

func TestLookUpUnderRowSecurity(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema+`; alter table members enable row level security;
		create policy nodes on members for select to tenantry using (true);
		create policy tenants on members using (org = current_setting('app.org'))`, appKinds)
	if problems := r.check(); problems != "" {
		t.Error(problems)
	}
	n := r.node()
	r.exec("insert into grants values (2, 'viewer')")
	n.expect("b/member/2")

	// The relay has not heard of the new policy, under which the look-up finds no tenant.
	r.exec("drop policy tenants on members; alter policy nodes on members using (false)")
	r.exec("delete from grants")
	if _, err := n.takeRound(t.Context(), 1<<62); err == nil {
		t.Error("a round counts after its policy has changed")
	}
	n.expect("*/member")
	if faults := strings.Join(n.Degraded(), "\n"); !strings.Contains(faults, "row-level security") {
		t.Errorf("/readyz says %q", faults)
	}
}
