package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

const (
	reloadedLine = "configuration reloaded"
	keptLine     = "cannot reload the kinds"
	// brokenPlan is a new kind. Under the preset, it also turns decisions.plan on.
	brokenPlan = `  overrides:
    plan:
      postgres:
        query: select org as tenant, features as permissions from subscriptions
        tables: {subscriptions: {tenant: changed.org}}
`
)

// changeQuery follows the order in docs/postgres.md.
func (f *fleet) changeQuery(edits ...string) {
	f.Helper()
	f.edit(edits...)
	f.exec(f.command("migration"))
	f.command("check")
	f.deploy(f.text(), reloadedLine)
	f.untilClean()
}

func TestSafeOrderFailsNoDecision(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.keepDeciding()

	// The query needs another column and another table.
	f.exec("create table bans (org int, name text, primary key (org, name))")
	f.changeQuery("'active' as", "state as", "from members\n", "from members m\n          "+
		"where not exists (select from bans b where b.org = m.org and b.name = m.user_id)\n")
	f.untilBob("docs.read", true)
	f.exec("insert into bans values (1, 'bob')")
	f.untilBob("docs.read", false)

	// A column of the document and the column of the key get new names.
	f.exec("create view old_members as select org, user_id, role, state from members")
	f.changeQuery("from members m", "from old_members m")
	f.exec("alter table members rename role to rank; alter table members rename user_id to login")
	f.exec("delete from bans")
	f.untilBob("docs.read", true)
	f.exec("update members set rank = 'guest' where login = 'bob'")
	f.untilBob("docs.read", false)
	f.changeQuery("old_members", "members", "[role]", "[rank]", "user_id as", "login as",
		"= m.user_id", "= m.login")
	f.exec("drop view old_members")
	f.exec("update members set rank = 'member'")
	f.untilBob("docs.read", true)
	f.untilClean()
}

func TestReloadKeepsKindsThatWork(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	f.keepDeciding()
	for cause, text := range map[string]string{
		"rolle":               f.text("[role]", "[rolle]"),
		"no item of a sample": f.text("'active' as", "true as"),
		"has no effect":       f.text("as roles", "as rolse"),
		"kind plan":           f.text("  overrides:\n", brokenPlan),
		"permission denied": f.text("'active' as", "state as",
			"  overrides:", "  active_statuses: [other]\n  overrides:"),
	} {
		f.deploy(text, keptLine)
		f.nodes[0].AwaitOutput(cause)
		f.untilPageHas(f.nodes[0], "/readyz", cause)
		f.untilPageHas(f.nodes[0], "/metrics", "\ntenantry_config_last_reload_successful 0")
		f.nodes[0].AwaitReady()
		f.untilBob("docs.read", true)
	}
	f.deploy(f.text("as key", "as kye"), "cannot reload the configuration")
	f.untilPageHas(f.nodes[0], "/readyz", "has no column key")
	f.deploy(f.text(), reloadedLine)
	if page := f.nodes[0].Get("/readyz"); strings.Contains(page, "reload") {
		t.Errorf("with the old file: %s", page)
	}

	// The file comes before its migration. The grant alone puts it in force, without a proof.
	f.exec("update members set state = 'gone' where user_id = 'bob'")
	f.edit("'active' as", "state as")
	f.deploy(f.text(), keptLine)
	f.untilBob("docs.read", true)
	f.exec("grant select (state) on members to tenantry")
	f.untilBob("docs.read", false)
	f.untilPageHas(f.nodes[0], "/readyz", "no proof")
	f.exec(f.command("migration"))
	f.untilClean()
}

func TestReloadWithoutDatabase(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 0)
	f.protection = nil // a reload turns the tokens on
	n := f.start()
	f.untilClean()
	role := func(args ...string) result {
		return tenantry("", append([]string{"get", "--server", n.URL, "1", "role", "member"},
			args...)...)
	}
	f.database.Stop()
	f.deploy(f.text("docs.read", "docs.list", ", key: changed.user_id", "",
		"      postgres:", "      ttl: 7m\n      postgres:"), reloadedLine)
	role().expect(t, 0, "docs.list", "")

	created := tenantry("", "token", "new", "--name", "app", "--tenants", "1")
	secret, entry, _ := strings.Cut(created.out, "\n")
	token := "--token=" + secret
	tokens := file(t, "tokens.yaml", "tokens:\n"+entry)
	auth := "auth: {mode: tokens, tokens_file: " + tokens + "}\n"
	f.deploy(auth+f.text("[role]", "[lower(role)]"), keptLine)
	role(token).expect(t, 0, "docs.list", "")
	if got := role(); got.status == 0 {
		t.Errorf("without a token: %+v", got)
	}

	logged := len(n.Output())
	if err := f.database.Restart(); err != nil {
		t.Fatal(err)
	}
	f.untilLogged(n, logged, reloadedLine)
	role(token).expect(t, 0, "docs.read", "")
}

// The only row is bad for each query and each node.
func TestBadRowsBlockNoReloadAndNoStart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	f.changeQuery("'active' as", "state as")
	f.exec("truncate members; insert into members values (1, 'ann', 'member', null)")
	f.edit("[role]", "[lower(role)]")
	f.deploy(f.text(), reloadedLine)
	f.start().AwaitReady()
	if d, err := f.nodes[0].Client.Authorize(t.Context(), "1", "docs.read", "ann"); err == nil {
		t.Errorf("the row is usable: %+v", d)
	}
}

func TestStartWaitsWhileAMemberCanRead(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	f.keepDeciding()
	for cause, n := range map[string]*fleetNode{
		"its password":        f.start("//tenantry:", "//tenantri:"),
		"rolle":               f.start("[role]", "[rolle]"),
		"no item of a sample": f.start("'active' as", "true as"),
		"statsu":              f.start("as status", "as statsu"),
	} {
		f.untilPageHas(n, "/readyz", "cannot read kind user-status, but node n1 can")
		f.untilPageHas(n, "/readyz", cause)
		n.AwaitOutput("not ready until")
		if n.IsReady() {
			t.Errorf("ready despite %q", cause)
		}
	}
	if strings.Contains(f.nodes[0].Output(), "state=ready") {
		t.Error("another node has entered the ring")
	}

	f.exec("create role tenantri login in role tenantry password '" + postgrestest.Password + "'")
	f.deploy(f.text(), reloadedLine)
	for _, n := range f.nodes {
		n.AwaitReady()
	}
}

func TestNodeStartsIfNobodyCanRead(t *testing.T) {
	t.Parallel()
	t.Run("a kind that no member has", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 1)
		f.start("  overrides:\n", brokenPlan).AwaitReady()
	})
	t.Run("a query that fails for all", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 1)
		f.exec("alter table members rename role to rank")
		f.start().AwaitReady()
	})
	t.Run("a cold start without the database", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 0)
		f.database.Stop()
		f.start().AwaitReady()
		f.start().AwaitReady()
	})
	t.Run("the last able member leaves", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 1)
		n := f.start("//tenantry:", "//tenantri:")
		f.untilPageHas(n, "/readyz", "but node n1 can")
		f.nodes[0].Send(syscall.SIGTERM)
		n.AwaitReady()
	})
	t.Run("an able member comes later", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 0)
		first := f.start("//tenantry:", "//tenantri:")
		first.AwaitReady()
		f.start().AwaitReady()
		first.AwaitOutput("node=n2 state=ready") // the next node learns that from the first
		f.untilPageHas(f.start("//tenantry:", "//tenantri:"), "/readyz", "but node n2 can")
		if !first.IsReady() {
			t.Error("the first node is no longer ready")
		}
	})
}
