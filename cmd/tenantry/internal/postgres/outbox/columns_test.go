package outbox

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

const (
	orgSchema = `
		create table orgs (id int primary key, status text, credits numeric);
		create table members (id int, org int, status text, rank int, seen timestamptz);
		insert into orgs values (1, 'active', 100);
		insert into members values (7, 1, 'active', 1);`
	memberEntry = "members: {tenant: changed.org, key: changed.id}"
	orgEntry    = "orgs: {tenant: changed.id}"
	memberQuery = "select org as tenant, id as key, status from members"
)

// kindOf returns an element of the list of kinds.
func kindOf(name, query string, entries ...string) string {
	const form = "\n- {name: %s, class: reference, ttl: 1h, postgres: {query: %q, tables: {%s}}}"
	return fmt.Sprintf(form, name, query, strings.Join(entries, ", "))
}

// memberKinds returns a file with one kind over the table members.
func memberKinds(query string) string { return "kinds:" + kindOf("member", query, memberEntry) }

func TestNeededColumns(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, orgSchema+`
		create extension citext;
		create table bans (member int);
		create table guarded (id int, owner text);
		alter table guarded enable row level security;
		create policy own on guarded using (owner = current_user);
		create table parent (id int);
		create table child (more int) inherits (parent);
		create view inner_view as select id, status from members where rank > 0;
		create view outer_view as select id from inner_view;
		create view joined as select credits from members natural join orgs;
		create view whole as select to_jsonb(m) from members m;
		create view versioned as select xmin as version from members;
		create function peek(int) returns int language sql stable as 'select rank from members';
		create view calling as select peek(id) from members;
		create view dumping as select table_to_xml('members', true, true, '') from members;
		create operator @@@ (rightarg = int, function = peek);
		create type grade as enum ('a');
		create function to_grade(bool) returns grade language sql as 'select null::grade';
		create cast (bool as grade) with function to_grade`, memberKinds(memberQuery))
	node := r.connect("tenantry")
	const both = "members: {}, orgs: {}"
	for _, test := range []struct{ query, entries, want string }{
		{"select status from members where rank > 0 order by seen", "", "{rank,seen,status}"},
		{`select "status", PUBLIC.Members.RANK from only public.members`, "", "{rank,status}"},
		{"select count(*), 1.*sum(rank * 2), 'seen' as status, 1. from members", "", "{rank}"},
		{"select extract(day from seen), id is distinct from org from members", "", "{id,org,seen}"},
		{"select max(replace(status, 'a', 'b')) from members", "", "{status}"},
		{"((select id from members)) order by rank limit 1", "", "{id,rank}"},
		{"with m as (select id from members) select * from m", "", "{id}"},
		{"select m.id, b.* from members m, (values (1), (2)) b", "", "{id}"},
		{"select 1 from members, lateral (values (id), (rank)) b", "", "{id,rank}"},
		{"select 1 from members, rows from (abs(id), abs(rank)) b", "", "{id,rank}"},
		{"select m.status from members m join orgs o on o.id = org", both, "{org,status} {id}"},
		{"select status, (select credits from orgs) from members", both, "{status} {credits}"},
		{"select status from members union select id::text from orgs", both, "{status} {id}"},
		{"select 1 from (members join orgs using (status))", both, "{status} {status}"},
		{"select 1 from orgs o join members on o.id = any(array[org, rank])", both, "{org,rank} {id}"},
		{"select 1 from members m join members n on m.id = n.org, orgs", both, "{id,org} {}"},
		{"select * from outer_view", "", "{id,rank,status}"},
		{"select 1 from joined", both, "{id,status} {credits,id,status}"},
		{"select 1 from members", "members: {key: changed.id, times: [seen]}", "{id,seen}"},
		{
			"select 1 from members, orgs",
			"members: {}, orgs: {key: (select rank from members where org = changed.credits)}",
			"{org,rank} {credits}",
		},

		{"select * from members", "", "all"},
		{"select *, 1 from members", "", "all"},
		{"table members", "", "all"},
		{"select m.*, o.id from members m, orgs o", both, "all {id}"},
		{"select to_jsonb(m) from members m", "", "all"},
		{"select id, members from members", "", "all"},
		{"select (select m::text) from members * as m", "", "all"},
		{"select m.to_jsonb from members m", "", "all"},
		{"select (m).rank, seen(m) from members m", "", "all"},
		{"select null is not distinct from members from members", "", "all"},
		{"select 1 from members group by id, members", "", "all"},
		{"select 1 select, rank from members", "", "all"},
		{"select b from members m(a, b)", "", "all"},
		{"select 1 from members natural join orgs", both, "all all"},
		{"select j.rank from (members cross join orgs) as j", both, "all all"},
		{"select xmin from members", "", "all"},
		{"select m.ctid from members m", "", "all"},
		{"select id from members m tablesample system (5) repeatable (1)", "", "all"},
		{`select U&"r\0061nk" from members`, "", "all"},
		{"select 1 from whole", "", "all"},
		{"select 1 from versioned", "", "all"},
		{"select peek(id) from members", "", "all"},
		{"select (id).peek from members", "", "all"},
		{"select @@@ id from members", "", "all"},
		{"select true::grade from members", "", "all"},
		{"select 1 from calling", "", "all"},
		{"select 1 from dumping", "", "all"},
		{"select query_to_xml('table members', true, true, '') from members", "", "all"},
		{"select 1 from members", "members: {key: peek(changed.id)}", "all"},
		{"select 1 from members, guarded", "members: {}, guarded: {}", "all all"},
		{"select id from members, bans", "", "all"},
		{"select id from members", both, "{id} all"},
		{"select id from parent", "parent: {}", "{id}"},
		{"select more from child", "parent: {}", "all"},
		{"select more from child, parent", "parent: {}, child: {}", "all all"},
	} {
		query := "select 1 as tenant, 1 as key from (" + test.query + ") q"
		r.exec("explain " + query)
		set := parseKinds(t, "kinds:"+kindOf("k", query, cmp.Or(test.entries, "members: {}")))
		got := node.exec(`select string_agg(coalesce(columns::text, 'all'), ' ' order by relation)
			from tenantry_outbox.needs(` + sqltext.Literal(usageOf(set.Kind("k"), true)) + ")")
		if got != test.want {
			t.Errorf("%s needs %s, want %s", test.query, got, test.want)
		}
	}
}

func TestUpdateConcernsItsKinds(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, orgSchema, "kinds:"+
		kindOf("member", "select org as tenant, m.id as key, o.status from members m "+
			"join orgs o on o.id = org", memberEntry, orgEntry)+
		kindOf("member-credits", "select id as tenant, id as key, credits from orgs", orgEntry))
	n := r.node()
	r.exec("update members set seen = now(), status = 'x'; update orgs set credits = credits")
	r.expectEmptyOutbox()
	for _, step := range []struct{ sql, want string }{
		{"update orgs set credits = 99", "1/member-credits"},
		{"update orgs set status = null", "1/member"},
		{"update orgs set status = 'x', credits = 98", "1/member 1/member-credits"},
		{"update members set org = 2", "1/member/7 2/member/7"},
		{"delete from orgs", "1/member 1/member-credits"},
		{"alter table members add credits int", "*/member"},
		{"update members set credits = 1", ""},
	} {
		t.Log(step.sql)
		r.exec(step.sql)
		n.expect(strings.Fields(step.want)...)
	}
}

// TestEachDifferenceCounts has types with a loose equality or none, and columns that the statement
// does not name.
func TestEachDifferenceCounts(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, orgSchema+`create extension citext;
		alter table members add doc json default '{}', add mail citext default 'a',
			add cost numeric default 1.0, add loop int, add "A""%s'$$" int,
			add is_high bool generated always as (rank > 5) stored;
		create function wake() returns trigger language plpgsql
			as 'begin new.status := ''awake''; return new; end';
		create trigger wake before update of seen on members for each row execute function wake()`,
		memberKinds(`select org as tenant, id as key, status, doc, mail, cost, loop, "A""%s'$$",
			is_high from members`))
	n := r.node()
	for _, assignment := range []string{
		"doc = '{ }'", "mail = 'A'", "cost = 1.00", "loop = 1", `"A""%s'$$" = 1`, "rank = 9",
		"seen = now()", "doc = (select json_agg(md5(i::text)) from generate_series(1, 999) i)",
	} {
		t.Log(assignment)
		r.exec("update members set " + assignment)
		n.expect("1/member/7")
		r.exec("update members set " + assignment)
		n.expect()
	}
}

// TestTouchAnnouncesAChange has a table without an entry, and a kind without a query.
func TestTouchAnnouncesAChange(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema+"; insert into prices values ('p')",
		strings.Replace(appKinds, "grants: {", "# {", 1))
	n := r.node()
	r.exec("update members set id = id where id = 1; update prices set cost = cost")
	n.expect("*/price/p", "a/member/1")
	r.exec("alter table prices add later int")
	n.expect("*/price")
	r.exec("update prices set later = 1")
	n.expect("*/price/p")
}

func TestColumnsOfAPartition(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, `
		create table members (id int, org int, status text, note text) partition by list (org);
		create table rest (note text, status text, org int, id int);
		alter table members attach partition rest default;
		insert into members values (7, 1)`, memberKinds(memberQuery))
	n := r.node()
	r.exec("update rest set note = 'x'")
	n.expect()
	r.exec("update rest set status = 'x'")
	n.expect("1/member/7")
	r.set = parseKinds(t, memberKinds(memberQuery+" where note > ''"))
	r.migrate()
	r.exec("update rest set note = 'y'")
	n.expect("*/*", "1/member/7")
}

// TestAlteredColumnsAreCompared has a writer that keeps its plans.
func TestAlteredColumnsAreCompared(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, orgSchema+"alter table members add other text", memberKinds(memberQuery))
	n, app := r.node(), r.connect("app")
	for i, sql := range []string{
		"alter table members alter rank type bigint",
		`alter table members rename status to spare; alter table members rename other to status;
			alter table members rename spare to other`,
		"alter table members drop status, add status text",
		"alter table members alter status type int using 0",
	} {
		t.Log(sql)
		r.exec(sql)
		n.expect("*/member")
		app.exec(fmt.Sprintf("update members set status = '%d'", i))
		n.expect("1/member/7")
	}
	app.exec("alter table members drop status; update members set rank = 2")
	n.expect("*/member", "1/member/7")
}

func TestUncomparedColumnGivesNoProof(t *testing.T) {
	t.Parallel()
	const (
		view  = "create or replace view people as select org, id, status from members m"
		query = "select org as tenant, id as key, status from people"
		rank  = `column "rank" of table "members"`
		all   = `all columns of table "members"`
	)
	for _, test := range []struct{ name, sql, query, reason string }{
		{"edited query", "", memberQuery + " where rank > 0", rank},
		{"whole row", "", memberQuery + " where members is not null", all},
		{"replaced view", view + " where rank > 0", query, rank},
		{"whole row in a view", view + " where m is not null", query, all},
		{
			"swap behind a view", `alter table members rename status to spare;
			alter table members rename rank to status; alter table members rename spare to rank`,
			query, rank,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRigWith(t, orgSchema+"grant select on members to tenantry;"+view, memberKinds(query))
			n := r.node()
			if test.sql != "" {
				r.exec(test.sql)
			} else {
				r.set = parseKinds(t, memberKinds(test.query))
				n.SetKinds(r.set)
			}
			n.expectNoProof(test.reason)
			if got := r.check(); !strings.Contains(got, test.reason) || !strings.Contains(got, migrate) {
				t.Errorf("the check finds %q", got)
			}
			n.take()
			r.migrate()
			r.exec("update members set rank = '0'")
			n.expect("*/*", "1/member/7")
		})
	}
}

func TestMigrationKeepsPreviousColumns(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, orgSchema, memberKinds(memberQuery+" where rank > 0"))
	first := r.node()
	r.set = parseKinds(t, memberKinds(memberQuery+" where seen is null"))
	for range 2 {
		r.migrate()
		r.exec("update members set rank = rank + 1")
		first.expect("*/*", "1/member/7")
	}
	second := r.node()
	r.set = parseKinds(t, memberKinds(memberQuery))
	r.migrate()
	first.expectNoProof(`column "rank"`)
	second.expect("*/*")
	r.exec("set tenantry.keep_columns = off;" + r.migration())
	second.expectNoProof(`column "seen"`)
}

// TestMigrationWaitsForWriters has an open update of a column that the trigger has ignored.
func TestMigrationWaitsForWriters(t *testing.T) {
	t.Parallel()
	wider := parseKinds(t, strings.Replace(appKinds, "status,", "status, secret,", 1))
	for name, sql := range map[string]string{
		"another column": Migration(wider, Options{Schema: DefaultSchema, Role: "tenantry"}),
		"format 2":       migrationOfFormat2,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			writer, owner := r.connect("app"), r.connect("app")
			writer.exec("begin; update members set secret = 'x'")
			r.migrate() // the same triggers need no lock
			migration, ctx := errgroup.WithContext(t.Context())
			migration.Go(func() error { _, err := owner.try(sql); return err })
			go migration.Wait() // ends ctx
			const waits = "select 1 from pg_locks where relation = 'members'::regclass and not granted"
			for writer.exec(waits) == "" {
				if wakeup.Sleep(ctx, 10*time.Millisecond) != nil {
					t.Fatalf("the migration has not waited: %v", migration.Wait())
				}
			}
			writer.exec("commit")
			if err := migration.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNullTenant(t *testing.T) {
	t.Parallel()
	const (
		option = ", null_tenant: all"
		plain  = "members: {tenant: changed.org, key: changed.id" + option + "}"
		lookUp = "orgs: {tenant: (select org from members where rank = changed.id)" + option + "}"
	)
	file := "kinds:" + kindOf("member", memberQuery, plain, lookUp)
	r := newRigWith(t, orgSchema, strings.ReplaceAll(file, option, ""))
	n := r.node()
	r.exec("insert into members (id, rank) values (8, 2); insert into orgs values (2)")
	n.expect()
	r.set = parseKinds(t, file)
	n.SetKinds(r.set)
	n.expectNoProof("lacks null_tenant: all")
	r.migrate()
	n.expect("*/*")
	for _, step := range []struct{ sql, want string }{
		{"update members set status = 'x' where id = 7", "1/member/7"},
		{"update members set status = 'x' where id = 8", "*/member/8"},
		{"delete from orgs where id = 1", "1/member"},
		{"delete from orgs where id = 2", "*/member"},
		{"insert into orgs values (3)", ""},
		{"update members set org = 5 where id = 8", "*/member/8 5/member/8"},
	} {
		t.Log(step.sql)
		r.exec(step.sql)
		n.expect(strings.Fields(step.want)...)
	}
}

// TestKeptPlanFollowsTypes has a relay that keeps its plans while a key changes its type.
func TestKeptPlanFollowsTypes(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, "create type code as enum ('a'); create table members (org int, id code)",
		memberKinds("select org as tenant, id as key from members"))
	n := r.node()
	r.exec("insert into members values (1, 'a')")
	n.expect("1/member/a")
	r.exec("alter type code rename to old_code; create type code as enum ('b')")
	for _, step := range []struct{ typ, value, key string }{
		{"code", "b", "b"}, {"char(4)", "ab", "ab"}, {"bool", "t", "true"}, {"inet", "::1", "::1/128"},
	} {
		r.exec("alter table members alter id type " + step.typ + " using null")
		n.expect("*/member")
		for range 2 {
			r.exec("insert into members values (1, '" + step.value + "')")
			n.expect("1/member/" + step.key)
			r.migrate()
			n.expect("*/*")
		}
	}
}

// TestExpressionFollowsTheCatalog changes the meaning of a key in ways that no kept plan notices.
func TestExpressionFollowsTheCatalog(t *testing.T) {
	t.Parallel()
	const schema = orgSchema + `create type side as enum ('a', 'b');
		create function code(bigint) returns int language sql return 1;
		create view codes as select 1 as n;
		create schema tenantry; grant usage on schema tenantry to tenantry`
	for key, sql := range map[string]string{
		"code(changed.id)": "create function code(int) returns int language sql return 2",
		"(select n from codes)": `create view tenantry.codes as select 2 as n;
			grant select on tenantry.codes to tenantry`,
		"cardinality(enum_range(null, side 'a'))": `alter type side rename value 'a' to 'c';
			alter type side rename value 'b' to 'a'`,
	} {
		entry := fmt.Sprintf("members: {tenant: changed.org, key: %q}", key)
		r := newRigWith(t, schema, "kinds:"+kindOf("member", memberQuery, entry))
		n := r.node()
		r.exec("update members set status = 'x'")
		n.expect("1/member/1")
		r.exec(sql + "; update members set status = 'y'")
		n.expect("*/member", "1/member/2")
	}
}

// TestRoundKeepsItsPlans expects that the migration has spelled out the queries of a round.
func TestRoundKeepsItsPlans(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(strings.Replace(r.migration(), "execute $5 into", "execute null into", 1))
	n := r.node()
	r.exec("delete from grants; delete from members where id = 2; insert into prices values ('p')")
	n.expect("*/price/p", "a/member/1", "b/member/2")
}
