package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

const (
	refusedLine = "cannot reload the configuration"
	// withPlan ends a fleet's file. Tenant 1 has no plan.
	withPlan = "    plan: {items: {2: {permissions: ['*']}}}\n"
	// roleItems is a part of a fleet's file.
	roleItems = "      items:\n        member: {permissions: [docs.read]}\n"
)

func TestPrintedDefaultsFitEachPreset(t *testing.T) {
	t.Parallel()
	env := variables{
		"TENANTRY_ORIGIN_POSTGRES_URL=postgres://app@localhost/app",
		"TENANTRY_KINDS_OVERRIDES={role: {items: {}}, plan: {items: {}}}",
	}
	defaults := env.tenantry("", "config", "show", "--defaults").out
	for _, preset := range []string{"crm-events", "crm-live", "saas", "postgres"} {
		long := strings.Replace(defaults, "preset: crm\n", "preset: "+preset+"\n", 1)
		want := env.tenantry("", "config", "show", file(t, "short.yaml", "kinds: {preset: "+preset+"}"))
		want.expect(t, 0, "preset: "+preset, "")
		env.tenantry("", "config", "show", file(t, "long.yaml", long)).expect(t, 0, want.out, "")
	}
}

func TestCopyOfThePresetKeepsItsPlans(t *testing.T) {
	t.Parallel()
	const rules = "rules in force: status active, roles on, exceptions on, plan on, nobody pays\n"
	f := newFleet(t, 0)
	rewrite(t, f.draft, f.text()+withPlan)
	tenantry("", "config", "check", f.draft).expect(t, 0, rules, "")
	owner := f.database.URL("postgres", "postgres")
	tenantry("", "postgres", "apply", f.draft, "--database", owner).expect(t, 0, rules, "")

	shown := tenantry("", "kinds", "show", f.draft).out
	head, _, _ := strings.Cut(f.text(), "  overrides:")
	rewrite(t, f.draft, head+"  file: "+file(t, "kinds.yaml", shown)+"\n")
	tenantry("", "config", "check", f.draft).expect(t, 0, "plan on", "")

	advice := regexp.MustCompile(`decisions: {.*}\n`).FindString(shown)
	rewrite(t, f.draft, advice+f.text())
	n := f.start()
	n.AwaitReady()
	f.untilBob("docs.read", false)
	if d, err := n.Client.Authorize(t.Context(), "2", "docs.read", "bob"); err != nil || !d.Allowed {
		t.Errorf("a tenant with a plan: %+v, %v", d, err)
	}
}

func TestCutFileKeepsItsRestrictions(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	const costs = "    credit-config: {items: {docs.read: {creditCost: 1}}}\n"
	for end, removal := range map[string]string{
		withPlan: "    plan: {enabled: false}\n",
		costs:    "    credit-config: {enabled: false}\n",
	} {
		f.deploy(f.text()+end, "rules in force have changed")
		for _, cut := range []string{f.text(), "\n"} {
			f.deploy(cut, refusedLine)
			f.untilBob("docs.read", false)
		}
		f.nodes[0].AwaitOutput(strings.TrimSpace(removal))
		f.deploy(f.text()+removal, reloadedLine)
		f.untilBob("docs.read", true)
	}
}

func TestMisspelledLabelIsRefusedEverywhere(t *testing.T) {
	t.Parallel()
	const cause = "has no effect, and"
	f := newFleet(t, 0)
	f.exec(`create table roles (org int, name text, permissions text[], deny text[], title text,
		primary key (org, name)); insert into roles values (1, 'member', '{docs.*}', '{docs.delete}')`)
	f.changeQuery(roleItems, "      postgres:\n        query: select org as tenant, name as key, "+
		"permissions, deny as except, title from roles\n")
	good := f.text()
	f.edit("as except", "as excpet")
	tenantry("", "postgres", "check", f.draft).expect(t, 1, cause, "")

	expectRefusal := func(n *fleetNode) {
		t.Helper()
		if d, err := n.Client.Authorize(t.Context(), "1", "docs.delete", "bob"); err == nil {
			t.Errorf("got %+v", d)
		}
		f.untilPageHas(n, "/readyz", cause)
		if n.IsReady() {
			t.Error("the node is ready")
		}
		f.deploy(good, "kind=role columns=[title]")
		n.AwaitReady()
		f.deploy(f.text(), cause)
		n.AwaitReady()
		f.untilBob("docs.read", true)
		f.untilBob("docs.delete", false)
	}
	expectRefusal(f.start())

	f.nodes = nil // the next node is alone too, and starts without its database
	f.database.Stop()
	n := f.start()
	n.AwaitReady()
	if err := f.database.Restart(); err != nil {
		t.Fatal(err)
	}
	expectRefusal(n)
}

func TestQueryThatFindsNobodyNeedsARestart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	good := f.text()
	f.edit("from members", "from members where role = 'Member'")
	f.deploy(f.text(), "restart the node to insist")
	f.untilBob("docs.read", true)

	f.nodes = nil
	f.start().AwaitReady()
	f.untilBob("docs.read", false)
	f.deploy(f.text("'Member'", "'MEMBER'"), reloadedLine) // nobody loses anything
	f.deploy(good, reloadedLine)
	f.untilBob("docs.read", true)
}

func TestExceptionsAndPlansCountWithoutASetting(t *testing.T) {
	t.Parallel()
	const (
		base = "/api/tenants/1/"
		user = `{"userId":"ann","status":"active","roles":["editor"]}`
		role = `{"roleId":"editor","permissions":["docs.*"],"except":["docs.write"]}`
	)
	origin := serveRoutes(t, map[string]string{
		base + "user-status/ann": user, base + "user-status": "[" + user + "]",
		base + "roles/editor": role, base + "roles": "[" + role + "]",
		base + "credit-configs/docs.write": `{"creditCost":0}`, "404": "{}",
	})
	for _, test := range []struct{ name, kinds, reason string }{
		{"crm", "preset: crm", "operation_not_permitted"},
		{"crm-live", "preset: crm-live", "operation_not_permitted"},
		{"whole documents", "file: " + file(t, "kinds.yaml", wholeRoles(t)), "operation_not_permitted"},
		{"saas", "preset: saas", "not_in_plan"},
	} {
		t.Run(test.name, func(t *testing.T) {
			text := fmt.Sprintf("origin: {url: %q}\nkinds:\n  %s\n", origin, test.kinds)
			d := startDev(t, file(t, "tenantry.yaml", text))
			d.authorize().expect(t, 1, test.reason, "")
			if page := readPage(d.admin + "/readyz"); strings.Contains(page, "except") {
				t.Errorf("/readyz warns: %s", page)
			}
		})
	}
}

// wholeRoles returns the kinds of crm, in which a role's value is its whole document.
func wholeRoles(t *testing.T) string {
	const overrides = "role: {document: {value: null}, event: {sets: null, value: null}}"
	return tenantry("", "kinds", "show", file(t, "c.yaml", "kinds: {overrides: {"+overrides+"}}")).out
}

func TestNullPermissionsOfAQueryPermitNothing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 0)
	f.exec(`create table roles (org int, name text, permissions text[], primary key (org, name));
		insert into roles values (1, 'member', null), (2, 'member', '{NULL}')`)
	f.changeQuery(roleItems, "      postgres:\n        query: select org as tenant, name as key, "+
		"permissions from roles\n")
	tenantry("", "postgres", "check", f.draft).expect(t, 0, "", "")

	n := f.start()
	n.AwaitReady()
	for _, tenant := range []string{"1", "2"} {
		d, err := n.Client.Authorize(t.Context(), tenant, "docs.read", "bob")
		if err != nil || d.Allowed || d.Denials()[0].Code != "operation_not_permitted" {
			t.Errorf("tenant %s: got %+v, %v", tenant, d, err)
		}
	}
}
