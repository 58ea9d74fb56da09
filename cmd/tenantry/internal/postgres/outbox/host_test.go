package outbox

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// These tests have databases that differ from a new one with a superuser.

func (r *rig) admin(sql string) { r.Helper(); r.connect("postgres").exec(sql) }

func (r *rig) expectEmptyOutbox() {
	r.Helper()
	if rows := r.exec("select count(*) from tenantry_outbox.outbox"); rows != "0" {
		r.Errorf("the outbox has %s rows", rows)
	}
}

func TestSchemaOfAnAdministrator(t *testing.T) {
	t.Parallel()
	for _, prepare := range []string{
		"create schema tenantry_outbox authorization app",
		"create schema tenantry_outbox; grant all on schema tenantry_outbox to app with grant option",
	} {
		r := newRig(t)
		down := Down(Options{Schema: DefaultSchema})
		r.exec(down)
		r.admin(fmt.Sprintf("revoke create on database %s from app; %s", r.database, prepare))
		for range 2 {
			r.migrate()
			n := r.node()
			r.exec("update members set status = status || 'x' where id = 1")
			n.expect("a/member/1")
			r.exec(down)
		}
		left := r.exec(`select count(*)::text ||
			has_schema_privilege('tenantry', 'tenantry_outbox', 'usage')
			from pg_depend where refobjid = 'tenantry_outbox'::regnamespace`)
		if left != "0false" {
			t.Errorf("objects and rights that are left: %s", left)
		}
	}
}

func TestDownRevokesFunctions(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, viewSchema, viewKinds)
	r.migrate()
	r.exec(Down(Options{Schema: DefaultSchema}))
	rights := r.exec(`select concat(has_function_privilege('tenantry', 'counts(int)', 'execute'),
		has_function_privilege('tenantry', 'least_id()', 'execute'),
		has_function_privilege('tenantry', 'unused()', 'execute'),
		has_schema_privilege('tenantry', 'hidden', 'usage'))`)
	if rights != "fftf" {
		t.Errorf("rights: %s; want only the one that the role had before", rights)
	}
}

func TestUnownedTable(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(Down(Options{Schema: DefaultSchema}))
	r.admin("alter table prices owner to postgres; grant trigger on prices to app")
	if _, err := r.connect("app").try(r.migration()); !strings.Contains(fmt.Sprint(err), "unowned") {
		t.Errorf("the migration ends with %v, want the name of the setting", err)
	}
	r.set = parseKinds(t, strings.Replace(appKinds, "changed.code", "changed.code, unowned: true", 1))
	r.migrate()
	r.migrate()
	n := r.node()
	r.admin("insert into prices values ('p')")
	n.expect("*/price/p")
	r.admin("alter table prices disable trigger user")
	n.expectNoProof("trigger of table prices")
	r.exec(Down(Options{Schema: DefaultSchema}))
	r.admin("insert into prices values ('q')")
}

// TestRightsOfAnotherOwner expects warnings for the rights that the migration cannot change.
func TestRightsOfAnotherOwner(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.admin("alter table grants owner to postgres; grant trigger on grants to app")
	r.exec(Down(Options{Schema: DefaultSchema}))
	r.admin("revoke all on grants from tenantry")
	r.set = parseKinds(t, strings.Replace(appKinds, "key: changed.member", "unowned: true", 1))
	r.migrate()
	r.node()
}

// TestTableBecomesAPartition needs a migration that removes the trigger of the old table.
func TestTableBecomesAPartition(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(`alter table prices rename to old_prices;
		create table prices (like old_prices) partition by list (code)`)
	r.migrate()
	r.exec("alter table prices attach partition old_prices default")
	n := r.node()
	r.exec("insert into prices values ('p')")
	n.expect("*/price/p")
}

func TestOutboxWithAnotherOwner(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.node()
	r.admin("alter table tenantry_outbox.outbox owner to postgres")
	r.exec("update members set status = 'x'")
	n.expectNoProof("the same owner")
	n.take()
	r.admin("alter table tenantry_outbox.outbox owner to app")
	n.expect("*/*")
}

// TestRestoredRows has the IDs of servers that are behind and ahead of this one.
func TestRestoredRows(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.node()
	r.exec("update members set status = 'x' where id = 1")
	n.expect("a/member/1")
	r.exec(`insert into tenantry_outbox.outbox (xid) values (5), (1e12);
		insert into tenantry_outbox.counter select round + 7, 1e12, life, prepared, '{[2,1000000000000)}'
		from tenantry_outbox.latest`)
	r.exec("update members set status = 'x' where id = 2")
	n.expect("*/*", "b/member/2")
	r.exec("insert into tenantry_outbox.outbox (xid) values (5)")
	n.expect()
	r.expectEmptyOutbox()
}

// TestPreparedTransaction commits after a crash, which has taken its rows out of the outbox.
func TestPreparedTransaction(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t, "max_prepared_transactions=1")
	r := copyDatabase(t, server, appTemplate, appKinds)
	n := r.node()
	r.exec("begin; update members set status = 'x' where id = 1; prepare transaction 'p'")
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	n.db.pool.Reset()
	n.expect("*/*")
	r.exec("update members set status = 'x' where id = 2")
	n.expect("b/member/2")
	r.exec("commit prepared 'p'")
	n.expect("*/*")
}

// TestBlueGreenSwitch leaves the old server up and read-only.
func TestBlueGreenSwitch(t *testing.T) {
	t.Parallel()
	blue := newRig(t)
	green, err := blue.server.Standby()
	if err != nil {
		t.Fatal(err)
	}
	defer green.Close()
	blue.url = strings.Replace(blue.server.URL("tenantry", blue.database), "/test",
		fmt.Sprintf(",127.0.0.1:%d/test", green.Port), 1) + "&target_session_attrs=read-write"
	n := blue.node()
	if err := green.Promote(); err != nil {
		t.Fatal(err)
	}
	blue.exec("alter database " + blue.database + " set default_transaction_read_only = on")
	n.expectNoProof("read-only")
	n.expect("*/*")
	if err := green.Exec(blue.database, "delete from members where id = 2"); err != nil {
		t.Fatal(err)
	}
	n.expect("b/member/2")
}

func TestNoRowStopsTheRelay(t *testing.T) {
	t.Parallel()
	for encoding, bytes := range map[string]string{"SQL_ASCII": `\xff`, "WIN1252": `\x81`} {
		r := newRig(t)
		r.database += "_encoded"
		err := r.server.Exec("postgres", fmt.Sprintf(
			"create database %s owner app template template0 encoding %s", r.database, encoding))
		if err != nil {
			t.Fatal(err)
		}
		r.exec(appSchema)
		r.set = parseKinds(t, strings.Replace(appKinds, "key: changed.id", "key: changed.status", 1))
		r.migrate()
		n := r.node()
		r.exec("insert into members values (3, 'c', E'" + bytes + "'), (4, 'd', 'plain')")
		n.expect("c/member", "d/member/plain")
	}
}

func TestSlowExpressionNamesTheKind(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema,
		strings.Replace(appKinds, "changed.code", `"changed.code || pg_sleep(changed.cost)"`, 1))
	n := r.node()
	r.exec("insert into prices values ('slow', 1000), ('quick', 0)")
	n.relay.limit.Store(16)
	if _, err := n.takeRound(t.Context(), 1<<62); err == nil {
		t.Fatal("the round ends in time")
	}
	_, _ = n.takeRound(t.Context(), 1<<62) // the round counts even if its answer is late
	n.expect("*/price")
	r.expectEmptyOutbox()
}

// pagesOfPoll returns the pages of the outbox's tables and indexes that a poll touches.
func (r *rig) pagesOfPoll() (pages int) {
	r.Helper()
	const count = `select sum(pg_stat_get_xact_blocks_fetched(oid)) from pg_class
		where relnamespace = 'tenantry_outbox'::regnamespace`
	node := r.connect("tenantry")
	node.exec("begin; select tenantry_outbox.progress()")
	before := node.exec(count)
	node.exec("select tenantry_outbox.progress()")
	_, _ = fmt.Sscan(node.exec("select ("+count+") - "+before), &pages)
	node.exec("commit")
	return pages
}

// TestPollStaysCheap polls beside a held snapshot, beside an open writer, and after a rollback.
func TestPollStaysCheap(t *testing.T) {
	t.Parallel()
	const many = "insert into prices select %d + i from generate_series(1, 20000) i"
	r := newRig(t)
	n, writer := r.node(), r.connect("app")
	r.connect("app").exec("begin isolation level repeatable read; table prices")
	for _, step := range []func(){
		func() { r.exec(fmt.Sprintf(many, 0)) },
		func() { writer.exec("begin; " + fmt.Sprintf(many, 20000)); r.exec("create table other ()") },
		func() { writer.exec("rollback") },
	} {
		step()
		for r.exec("select count(*) from tenantry_outbox.outbox") != "0" {
			n.relayAll()
		}
		if err := n.try(); err != nil {
			t.Fatal(err)
		}
		if pages := r.pagesOfPoll(); pages == 0 || pages > 30 {
			t.Errorf("a poll touches %d pages", pages)
		}
	}
}

// TestForgottenRounds has a counter that keeps two rounds.
func TestForgottenRounds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(strings.ReplaceAll(r.migration(), "- 5000", "- 2"))
	n := r.node()
	r.bus.down = true
	const item = "a/member/1"
	for rounds, want := range [][]string{nil, {item}, {item}, {"*/*", item}} {
		for range rounds {
			r.exec("update members set status = status || 'x' where id = 1")
			n.relayAll()
		}
		n.expect(want...)
	}
}

// TestRoundWithAnotherSpelling has a relay whose channels the node does not follow.
func TestRoundWithAnotherSpelling(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n, relay := r.node(), r.node()
	relay.cfg.Tenants = "upper"
	r.exec("update members set status = 'x' where id = 1")
	relay.expect("A/member/1")
	n.expect("A/member/1", "a/member/1")
	if faults := n.Degraded(); len(faults) > 1 { // the test's node has no valid proof
		t.Errorf("/readyz says %q", faults)
	}
}

// dump returns the schema of the database.
func (r *rig) dump(flags ...string) string {
	r.Helper()
	flags = append(flags, "--schema-only", r.server.URL("app", r.database))
	out, err := exec.CommandContext(r.Context(), r.server.Program("pg_dump"), flags...).Output()
	if err != nil {
		r.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, `\`) { // has a random key
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "")
}
