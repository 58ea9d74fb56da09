package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	sharedRoles = hosttest.SharedRoles
	withRights  = hosttest.WithRights
	rolesBySlug = hosttest.RolesBySlug
	rolesByName = hosttest.RolesByName
	ofSubs      = hosttest.OfSubs
	newestSub   = hosttest.NewestSub
	sharedEntry = hosttest.SharedEntry
	wideEntry   = hosttest.WideEntry
	rightsKey   = hosttest.RightsKey
	rightsEntry = hosttest.RightsEntry
	slugEntry   = hosttest.SlugEntry
	subsEntry   = hosttest.SubsEntry
)

func TestCheckOfGroupsOfAllTenants(t *testing.T) {
	h := hosttest.New(t, hosttest.ShapesSchema+`; create index on subs (team, id);
		insert into subs select n, n / 2 from generate_series(1, 600) n; analyze subs`)
	advised := ofSubs + "where (team, id) in (select team, max(id) from subs group by team)"
	for query, want := range map[string]string{newestSub: "compare the tenant too", advised: ""} {
		found, err := h.Check(query, subsEntry)
		hosttest.Must(t, err)
		got := ""
		for _, f := range found {
			if !f.IsNote {
				got += f.Text
			}
		}
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s\n got %s\nwant %s", query, got, want)
		}
	}
}

func TestCheckOfNullTenants(t *testing.T) {
	const (
		teams = "teams: {tenant: changed.id}, "

		misses, differs, unsure = "misses that item", "does not follow", "cannot confirm"
	)
	lacking := func(entry string) string { return strings.Replace(entry, ", null_tenant: all", "", 1) }
	cases := []struct{ query, entries, right, empty, filled string }{
		{sharedRoles, sharedEntry, "", "", ""},
		{sharedRoles, wideEntry, "", "", ""},
		{sharedRoles, lacking(sharedEntry), sharedEntry, differs, misses},
		{"table items", lacking(sharedEntry), sharedEntry, differs, differs},
		{sharedRoles, "roles: {tenant: changed.id, null_tenant: all}", sharedEntry, differs, misses},
		{
			sharedRoles,
			teams + "roles: {tenant: (select id from teams where id = changed.team or changed.team isnull)}",
			sharedEntry, unsure, unsure,
		},
		{withRights, sharedEntry + ", " + rightsEntry, "", "", ""},
		{withRights, wideEntry + ", rights: {" + rightsKey + "}", "", "", ""},
		{withRights, sharedEntry + ", " + lacking(rightsEntry), rightsEntry, differs, misses},
		{rolesBySlug, slugEntry, "", "", ""},
		{
			rolesBySlug, "teams: {}, roles: {tenant: (select slug from teams where id = changed.team), " +
				"null_tenant: all}", slugEntry, differs, misses,
		},
		{
			rolesByName, "seats: {}, roles: {tenant: (select team from seats where role = changed.name)}",
			"", "", "",
		},
		{newestSub, subsEntry, "", "", ""},
		{newestSub, "subs: {}", "", "", ""},
		{newestSub, "subs: {tenant: changed.id}", subsEntry, differs, misses},
	}
	h := hosttest.New(t, hosttest.ShapesSchema)
	h.Exec("create view items as " + sharedRoles + "; grant select on items to node")
	for _, isFilled := range []bool{false, true} {
		if isFilled {
			h.Exec(`insert into teams values (1, 'one'), (2, 'two');
				insert into seats values (1, 1, 'ann', 'owner'), (2, 2, 'bob', 'b');
				insert into roles (id, team, name) values (5, 1, 'a'), (6, 2, 'b'), (7, null, 'owner');
				insert into rights values (5, 'a'), (7, '*');
				insert into subs values (10, 1, 'free'), (11, 1, 'pro'), (12, 2, 'free')`)
		}
		for _, c := range cases {
			found, err := h.Check(c.query, c.entries)
			hosttest.Must(t, err)
			got, want := "", c.empty
			if isFilled {
				want = c.filled
			}
			for _, f := range found {
				if strings.Contains(f.Text, "mapping") || strings.Contains(f.Text, "fails") {
					got += f.Text
				}
			}
			isRight := strings.Contains(got, want) && strings.HasSuffix(got, c.right)
			if !isRight || (want == "" && got != "") {
				t.Errorf("%s, %s, rows %t\n got %s\nwant %s %s",
					c.query, c.entries, isFilled, got, want, c.right)
			}
		}
	}
}
