package depend_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	ofRoles     = hosttest.OfRoles
	ownOrShared = hosttest.OwnOrShared
	sharedRoles = hosttest.SharedRoles
	withRights  = hosttest.WithRights
	rolesBySlug = hosttest.RolesBySlug
	rolesByName = hosttest.RolesByName
	ofSubs      = hosttest.OfSubs
	ofTeams     = hosttest.OfTeams
	newestSub   = hosttest.NewestSub
	sharedEntry = hosttest.SharedEntry
	wideEntry   = hosttest.WideEntry
	rightsKey   = hosttest.RightsKey
	rightsEntry = hosttest.RightsEntry
	slugEntry   = hosttest.SlugEntry
	subsEntry   = hosttest.SubsEntry
)

// wantEntries derives each query, also as a view, whose text PostgreSQL rewrites.
func wantEntries(t *testing.T, queriesByEntry map[string][]string) {
	t.Helper()
	h := hosttest.New(t, hosttest.ShapesSchema)
	for want, queries := range queriesByEntry {
		for _, query := range queries {
			h.Exec("drop view if exists items; create view items as " + query)
			for _, sql := range []string{query, "table items"} {
				d, err := h.Derive(sql)
				hosttest.Must(t, err)
				var got []string
				for _, e := range d.Entries {
					got = append(got, e.String())
					explainsNull := strings.Contains(strings.Join(e.Notes, " "), "NULL concerns all")
					if explainsNull != e.NullIsAll || namesRelease(e.Notes) {
						t.Errorf("%s has the notes %q", &e, e.Notes)
					}
				}
				if !slices.Contains(got, want) {
					t.Errorf("%s, as a view: %t\n got %q\nwant %s", query, sql != query, got, want)
				}
			}
		}
	}
}

func TestRowsForAllTenants(t *testing.T) {
	wantEntries(t, map[string][]string{
		sharedEntry: {
			sharedRoles,
			ofRoles + "left join roles r on team is null or t.id = team",
			ofRoles + ", roles r where name > '' and ((team isnull) or (team::text = t.id::text))",
			ofRoles + ", roles r where team = t.id and r.id > 9 or team is null and name > ''",
			ofRoles + ", roles r where team is null and r.id = 1 or (team is null or team = t.id)",
			ofRoles + ", roles r where coalesce(team, t.id) = t.id",
			ofRoles + ", roles r where t.id = coalesce(team, t.id)",
			ofRoles + ", roles r where team is null or team in (select id from teams where id = t.id)",
			ofRoles + "join all_roles r on " + ownOrShared,
			ofRoles + ", lateral (select name from roles r where " + ownOrShared + ") r",
			"select distinct on (t.id, name) t.id as tenant, name as key from teams t join roles r on " +
				ownOrShared + " order by t.id, name, team",
			sharedRoles + " where team is not null or not exists " +
				"(select from roles where team = t.id and name = r.name)",
		},
		"roles: {tenant: changed.slug, null_tenant: all}": {
			"select t.slug as tenant, 1 as key from teams t, roles r " +
				"where coalesce(r.slug, t.slug) = t.slug",
			"select slug as tenant, 1 as key, " +
				"array(select name from roles where slug = t.slug or slug is null) from teams t",
		},
		"roles: {tenant: changed.team, null_tenant: all}": {rolesByName},
		rightsEntry: {withRights},
		slugEntry:   {rolesBySlug},
		"rights: {tenant: (select slug::text from teams where id in (select team from roles where " +
			"id = changed.role) union select null::text from roles where id = changed.role and " +
			"team is null), " + rightsKey + ", null_tenant: all}": {rolesBySlug},
		"roles: {tenant: changed.team, key: changed.member}": {
			"select m.team as tenant, m.id as key from seats m join roles r " +
				"on r.team = m.team and (member = m.id or member is null)",
		},
		"roles: {tenant: (select team from seats where id = changed.member), key: changed.member}": {
			"select m.team as tenant, m.id as key from seats m join roles r " +
				"on member = m.id and (r.team = m.team or r.team is null)",
		},
		wideEntry: {
			ofRoles + "join roles r on team = t.id or member is null",
			ofRoles + "join roles r on team = t.id or team is not null",
			ofRoles + "join roles r on team = t.id or not team is null",
			ofRoles + "join roles r on team = t.id or team is null or r.id = 1",
			ofRoles + "join roles r on not " + ownOrShared,
			ofRoles + "join roles r on coalesce(t.id, team) = t.id",
			ofRoles + ", rights left join roles r on role = r.id where " + ownOrShared,
			ofRoles + ", roles r right join rights on role = r.id where " + ownOrShared,
			ofRoles + "join (select team, name from rights left join roles on role = id) r on " +
				ownOrShared,
			ofRoles + "join (select team, name from roles group by name, rollup (team)) r on " +
				ownOrShared,
		},
	})
}

func TestNewestRowKeepsItsTenant(t *testing.T) {
	const (
		grouped = "(select team, max(id) as id from subs group by 1) n "
		newest  = " from subs where team = t.id order by serial desc limit 1)"
		ofPlans = "select t.id as tenant, 1 as key, features from teams t "
	)
	wantEntries(t, map[string][]string{
		subsEntry: {
			newestSub,
			ofSubs + "where id = (select max(id) from subs where team = s.team)",
			ofSubs + "where id = any (select min(id) filter (where is_paid) from subs group by plan, team)",
			ofSubs + "where id in (select max(id) from paid group by team)",
			ofSubs + "where id in (select max(x.id) from subs x, teams t where team = t.id group by t.id)",
			ofSubs + "where id in (select distinct on (team) id from subs order by team, serial desc)",
			ofSubs + "where (team, serial) in (select team, max(serial) from subs group by team)",
			ofSubs + "where not exists (select from subs where team = s.team and id > s.id)",
			ofSubs + "left join subs n on n.team = s.team and n.id > s.id where n.id is null",
			ofSubs + "join " + grouped + "using (id)",
			ofSubs + "join " + grouped + "using (id, team)",
			ofSubs + "join (select max(id) from subs group by team) n on n.max = s.id",
			ofSubs + "join (select id, row_number() over (partition by team order by id desc) as place " +
				"from subs) n on n.id = s.id and place = 1",
			"with n as (select max(id) as id from paid group by team) " +
				"select team as tenant, 1 as key from paid where id in (select id from n)",
			ofTeams + "left join " + grouped + "on n.team = t.id left join subs s on s.id = n.id",
			ofTeams + "join subs s on s.id = (select max(id) from subs where team = t.id)",
			ofTeams + "left join subs s on (select id" + newest + " = s.id",
			ofTeams + ", lateral (select plan" + newest + " s",
			ofTeams + "join (select team, plan, rank() over w as place from subs " +
				"window w as (partition by team order by id desc)) s on team = t.id and place = 1",
			"select distinct on (team) team as tenant, 1 as key, plan from subs order by team, id desc",
			"select distinct on (team) t.id as tenant, 1 as key, plan from teams t " +
				"join subs s on team = t.id order by team, s.id desc",
		},
		"subs: {tenant: (select slug from teams where id = changed.team)}": {
			"select distinct on (team) slug as tenant, 1 as key, plan from teams t " +
				"join subs s on team = t.id order by team, s.id desc",
			"select slug as tenant, 1 as key, plan from teams t join subs s on team = t.id " +
				"where s.id in (select max(id) from subs group by team)",
		},
		"plans: {tenant: (select team from subs where plan = changed.id)}": {
			ofPlans + "join plans p on p.id = (select plan" + newest,
			ofPlans + "join " + grouped + "on n.team = t.id join subs s on s.id = n.id " +
				"join plans p on p.id = plan",
		},
		"subs: {}": {
			ofSubs + "where id = (select max(id) from subs)",
			ofSubs + "where id in (select max(id) from subs group by plan)",
			ofSubs + "where id in (select max(id) from subs group by team / 2)",
			ofSubs + "where id in (select max(id) from subs group by rollup (team))",
			ofSubs + "where id in (select max(id) from subs group by team order by 1 limit 3)",
			ofSubs + "where id in (select max(id) - 1 from subs group by team)",
			ofSubs + "where id in (select max(serial) from subs group by team)",
			ofSubs + "where serial in (select max(serial) from subs group by team)",
			ofSubs + "where id in (select distinct on (plan) id from subs order by plan, id desc)",
			ofSubs + "join (select max(id) as id, max(team) as team from subs group by plan) n using (id)",
			"select team as tenant, 1 as key from seats " +
				"where id in (select max(id) from subs group by team)",
			"select distinct on (plan) team as tenant, 1 as key from subs order by plan, id desc",
			"select distinct on (team) t.id as tenant, 1 as key from teams t " +
				"left join subs s on team = t.id order by team, t.id",
		},
		"legacy: {}": {strings.ReplaceAll(newestSub, "subs", "legacy")},
	})
}

// namesRelease reports whether a note would tell a new user about an older release.
func namesRelease(notes []string) bool {
	return slices.ContainsFunc(notes, regexp.MustCompile(`\d\.\d+\.\d`).MatchString)
}
