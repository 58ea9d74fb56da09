package depend_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	ofSeats    = hosttest.OfSeats
	seatsEntry = hosttest.SeatsEntry
	linksEntry = hosttest.LinksEntry
	withLinks  = hosttest.WithLinks
)

func TestDerivedEntries(t *testing.T) {
	h := hosttest.New(t, hosttest.AppSchema)
	const bySlug = "(select slug from teams where id = changed.team)"
	for query, want := range map[string][]string{
		ofSeats + " from public.seats s": {seatsEntry},
		withLinks:                        {seatsEntry, linksEntry},
		ofSeats + ", count(role) n from seats s left join links on seat = id group by id": {
			seatsEntry, linksEntry,
		},
		ofSeats + " from seats s where not exists (select from links where seat = id)": {
			seatsEntry, linksEntry,
		},
		ofSeats + " from seats s where boss = 1 or id in (select seat from links)": {
			seatsEntry, linksEntry,
		},
		"with l(id) as (select seat, count(*) from links group by 1) " + ofSeats +
			" from seats s join l using (id)": {seatsEntry, linksEntry},
		ofSeats + " from seats s, lateral (select from links where seat = s.id limit 1) l": {
			seatsEntry, linksEntry,
		},
		ofSeats + " from seats s where id not in (select seat from links)": {seatsEntry, "links: {}"},
		ofSeats + " from seats s join links on seat = id or role = 1":      {seatsEntry, "links: {}"},
		ofSeats + " from seats s join links on id > 0 and seat >= id":      {seatsEntry, "links: {}"},
		ofSeats + " from seats s limit 5":                                  {"seats: {}"},
		ofSeats + ", count(*) over () n from seats s":                      {"seats: {}"},
		ofSeats + ", rank() over (partition by team order by id) from seats s": {
			"seats: {tenant: changed.team}",
		},
		ofSeats + ", role_names(id) from seats s": {seatsEntry, "links: {}", "roles: {}"},
		ofSeats + " from seats s join seats b on b.team = s.team and b.id = s.boss": {
			"seats: {tenant: changed.team}",
		},
		ofSeats + ", (select count(*) from links left join roles on seat = s.id) from seats s": {
			seatsEntry, "links: {}", "roles: {}",
		},
		ofSeats + " from seats s, links where exists (select count(*) where seat = s.id)": {
			seatsEntry, "links: {}",
		},
		ofSeats + " from seats s, links where exists (select where seat = s.id)": {
			seatsEntry, linksEntry,
		},
		"select team tenant, person as key from active": {
			"seats: {tenant: changed.team, key: changed.user_id, times: [ends]}",
		},
		`select "teamId" as tenant, "order"::text as key from "User" where now() < "endsAt"`: {
			`'"User"': {tenant: changed."teamId", key: changed."order", times: ['"endsAt"']}`,
		},
		"select 't-' || team as tenant, lower(meta->>'name') as key from seats": {
			`seats: {tenant: '''t-'' || changed.team', key: 'lower(changed.meta ->> ''name'')'}`,
		},
		"select slug as tenant, user_id as key from teams t, seats where team = t.id": {
			"teams: {tenant: changed.slug}", "seats: {tenant: " + bySlug + ", key: changed.user_id}",
		},
		// A look-up of the key in users would close a cycle. And citext may be equal in another case.
		"select team as tenant, email as key from seats join auth.users u on u.id = user_id " +
			"join invites using (email)": {
			"seats: {tenant: changed.team}",
			"auth.users: {tenant: (select team from seats where user_id = changed.id), " +
				"key: changed.email, unowned: true}",
			"invites: {tenant: (select team from seats where user_id in (select id from auth.users " +
				"where email = changed.email)), key: (select email from auth.users where email = " +
				"changed.email)}",
		},
		"select id as tenant, b.name as key from teams, (values ('owner')) b(name) " +
			"union select team, id::text from roles": {
			"teams: {tenant: changed.id}", "roles: {tenant: changed.team, key: changed.id}",
		},
		"select id as tenant, 1 as key from teams union all select parent, id from teams": {
			"teams: {tenant: (select changed.id::text union select changed.parent::text)}",
		},
		"with recursive t as (select id, id as root from teams union all select teams.id, root " +
			"from teams join t on parent = t.id) select root as tenant, id as key from t": {"teams: {}"},
	} {
		d, err := h.Derive(query)
		if err != nil {
			t.Errorf("%s: %v", query, err)
			continue
		}
		var got []string
		for _, e := range d.Entries {
			got = append(got, e.String())
			again := hosttest.Kind(t, query, e.String(), "").Kinds()[0].Tables()
			e.Place, e.Columns = again[0].Place, again[0].Columns
			if !cmp.Equal(again[0], e.Table) {
				t.Errorf("%s reads as %+v", &e, again[0])
			}
		}
		if !cmp.Equal(got, want) {
			t.Errorf("%s\n got %q\nwant %q", query, got, want)
		}
	}
}

func TestDerivationSaysWhatItLacks(t *testing.T) {
	h := hosttest.New(t, hosttest.AppSchema)
	for rest, want := range map[string]string{
		", role_names(id) from seats s":                "The function role_names may read any row",
		" from seats s, roles":                         "all tenants read the whole kind",
		" from seats s join roles using (team)":        "its tenant read the whole kind",
		" from seats s, frozen":                        "each refresh makes all tenants read",
		" from frozen s":                               "no table that can have a trigger",
		" from seats s, roles where boss = roles.id":   "create index on seats (boss)",
		" from seats s where ends = now()":             "No times cover now()",
		` from seats s, "User" where "endsAt" > now()`: `create index on "User" ("endsAt")`,
		" from seats s tablesample system (1)":         "cannot follow the query near `tablesample",
		" from seets s":                                `"seets" does not exist`,
	} {
		var texts []string
		if d, err := h.Derive(ofSeats + rest); err != nil {
			texts = []string{err.Error()}
		} else {
			texts = d.Notes
			for _, e := range d.Entries {
				texts = append(texts, e.Notes...)
			}
		}
		if !strings.Contains(strings.Join(texts, "\n"), want) {
			t.Errorf("%s\n got %q\nwant %q", rest, texts, want)
		}
	}
}
