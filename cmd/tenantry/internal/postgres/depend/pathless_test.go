package depend_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const flagsSchema = `
	create extension citext;
	create collation loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
	create schema app;
	create type app."Rank" as enum ('STAFF', 'USER');
	create domain yes_no as bool;
	create table teams (id int primary key, slug text unique);
	create table users (id int primary key, team int, admin bool, "isStaff" yes_no, level smallint,
		type varchar(9), rank app."Rank", mail citext, nick text collate loose, born date);
	create table seats (team int, person int, primary key (team, person));
	create index on seats (person);
	create table keys (hash text primary key, team int);
	grant usage on schema app to node;
	grant select on all tables in schema public to node`

const (
	directory = "select 'dir' as tenant, hash as key from keys"
	everybody = "select t.id as tenant, u.id as key from teams t, users u"
	ofMembers = "select s.team as tenant, u.id as key from seats s join users u on u.id = person"
	staff     = everybody + " where u.admin"
)

func flagEntry(condition string) string {
	return "(select null::text where " + condition + ")"
}

// wantTenants derives each query, also as a view, and looks at the tenant of one table.
func wantTenants(t *testing.T, table string, queriesByTenant map[string][]string) {
	t.Helper()
	h := hosttest.New(t, flagsSchema)
	for want, queries := range queriesByTenant {
		for _, query := range queries {
			h.Exec("drop view if exists items; create view items as " + query)
			for _, sql := range []string{query, "table items"} {
				d, err := h.Derive(sql)
				hosttest.Must(t, err)
				var got []string
				for _, e := range d.Entries {
					written := hosttest.Kind(t, sql, e.String(), "").Kinds()[0].Tables()[0]
					if e.Name == table && written.NullIsAll == strings.Contains(want, "null::text") {
						got = append(got, written.Tenant)
					}
				}
				if !slices.Equal(got, []string{want}) {
					t.Errorf("%s, as a view: %t\n got %q\nwant %s", query, sql != query, d.Lines(), want)
				}
			}
		}
	}
}

func TestConstantTenant(t *testing.T) {
	const uuid = "'00000000-0000-0000-0000-00000000000a'"
	as := func(tenant string) string { return strings.Replace(directory, "'dir'", tenant, 1) }
	wantTenants(t, "keys", map[string][]string{
		"'dir'": {
			directory, as("'dir'::text"), as("cast('dir' as varchar)"), as("($$dir$$)"), as("E'dir'"),
			directory + " limit 5",
			directory + " group by hash",
			directory + " union select slug, slug from teams",
			directory + " union all select 'other', slug from teams",
			"select 'dir' as tenant, id as key, (select count(*) from keys) from teams",
			"with d as (select 'dir' as tenant) select tenant, hash as key from d, keys",
		},
		"'0'":  {as("0"), as("0::bigint"), "select id tenant, slug as key from teams union " + as("'0'")},
		"'-1'": {as("-1")},
		uuid:   {as(uuid + "::uuid")},
		"(select 'dir'::text union select changed.team::text)": {
			directory + " union all " + as("team::text"),
		},
		"": {
			as("'dir'::varchar(2)"), as("'dir' || 'x'"), as("'a b'"), as("1.0"), as("current_user"),
			directory + " union all select slug, slug from teams order by 2 limit 5",
			"select slug as tenant, key from teams, (" + directory + ") d",
			"select tenant, key, count(*) over () from (" + directory +
				" union all select slug, slug from teams) d",
		},
	})
}

func TestConstantThatAConversionChanges(t *testing.T) {
	h := hosttest.New(t, flagsSchema)
	for _, tenant := range []string{"'07'", "07", "'07'::int", "'-0'"} {
		query := "select " + tenant + " as tenant, hash as key from keys " +
			"union all select id, slug from teams"
		d, err := h.Derive(query)
		hosttest.Must(t, err)
		if d.IsNarrowed() {
			t.Errorf("%s: %q", tenant, d.Lines())
		}
	}
}

func TestFlags(t *testing.T) {
	const orStaff = " union select null::text where changed.admin)"
	where := func(conditions ...string) (all []string) {
		for _, condition := range conditions {
			all = append(all, everybody+" where "+condition)
		}
		return all
	}
	wantTenants(t, "users", map[string][]string{
		flagEntry("changed.admin"): append(
			where("u.admin", "(admin)", "admin = TRUE", "admin and (level = 1 or level = 2)"),
			"select t.id as tenant, u.id as key from teams t left join users u on admin",
			"select t.id as tenant, key from teams t, (select id as key from users where admin) u",
			"select t.id as tenant, key from teams t, (select id as key, admin a from users) u where a"),
		flagEntry(`changed."isStaff"`):                    where(`"isStaff"`),
		flagEntry("changed.admin = false"):                where("admin = false"),
		flagEntry("changed.level = -1"):                   where("level = -1", "-1 = level"),
		flagEntry("changed.type = 'it''s, #1'"):           where("type = 'it''s, #1'"),
		flagEntry("changed.rank = 'STAFF'"):               where("rank = 'STAFF'"),
		flagEntry("changed.rank::text = 'STAFF'"):         where("rank::text = 'STAFF'"),
		flagEntry("changed.mail = 'Root'"):                where("mail = 'Root'"),
		flagEntry("changed.type = 'a' and changed.admin"): where("type = 'a' and admin"),
		"(select team::text from seats where person = changed.id and team is not null" + orStaff: {
			ofMembers + " union all " + staff,
		},
		"(select changed.team::text where changed.team is not null" + orStaff: {
			"select team as tenant, id as key from users union " + staff,
		},
		"changed.team": where("admin and team = t.id"),
		"": append(
			where("admin or level = 1", "not admin", "not level = 1", "level >= 1", "level != 1",
				"level = 1 is not true", "level = 1 + 1", "level = 1.5", "level in (1, 2)", "nick = 'a'",
				"born = '2000-01-02'", "lower(type) = 'a'", "type = 'abc'::varchar(2)",
				"not exists (select where admin)", "exists (select count(*) where admin)"),
			staff+" union all "+everybody,
			"select t.id as tenant, u.id as key from teams t, users u left join keys on admin",
			"select t.id as tenant, u.id as key from teams t, (table users limit 3) u where admin",
			"select t.id as tenant, key from teams t, (select level, count(*) over () as key from users) u "+
				"where level = 1"),
	})
}

func TestCoverageOfConstantsAndFlags(t *testing.T) {
	users := func(tenant string) string {
		return "teams: {}, seats: {}, users: {null_tenant: all, tenant: " + tenant + "}"
	}
	const both = "(select team::text from seats where person = changed.id union " +
		"select null::text where changed.admin)"
	admins := users(flagEntry("changed.admin"))
	h := hosttest.New(t, flagsSchema)
	for _, c := range []struct {
		query, entries string
		isShort        bool
	}{
		{directory, "keys: {}", false},
		{directory, `keys: {tenant: "'dir'::text"}`, false},
		{directory, `keys: {tenant: "'Dir'"}`, true},
		{directory, `keys: {tenant: "(select 'dir' where false)"}`, true},
		{directory + " union all select 'other', hash from keys", `keys: {tenant: "'dir'"}`, true},
		{staff, "teams: {}, users: {key: changed.id}", false},
		{staff, admins, false},
		{staff + " and level = 1", admins, false},
		{staff, strings.Replace(admins, "null_tenant: all, ", "", 1), true},
		{staff, users(flagEntry("changed.admin and changed.level = 1")), true},
		{staff, users(flagEntry("changed.admin and false")), true},
		{staff + " or level = 1", admins, true},
		{everybody, admins, true},
		{ofMembers + " union all " + staff, admins, true},
		{ofMembers + " union all " + staff, users(both), false},
	} {
		got, err := depend.Cover(t.Context(), h.DB, hosttest.Kind(t, c.query, c.entries, "").Kinds()[0])
		if err != nil || (len(got.Lacks) > 0) != c.isShort {
			t.Errorf("%s with %s lacks %q, %v", c.query, c.entries, got.Lacks, err)
		}
	}
}
