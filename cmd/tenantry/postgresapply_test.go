package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

const (
	nothingChanged = "nothing changed in the database\n" +
		"rules in force: status missing, roles missing, exceptions off, plan off, nobody pays\n"
	notChecked   = "could not check"
	staffMembers = "select m.org as tenant, m.id as key, m.is_staff from members m"
)

// ownedProject is a project whose tables belong to the user app, which is no superuser.
type ownedProject struct{ *project }

func newOwnedProject(t *testing.T, query string) ownedProject {
	t.Helper()
	p := ownedProject{newProject(t, query)}
	p.exec(`create role app login password '` + postgrestest.Password + `';
		alter database postgres owner to app; alter schema public owner to app;
		alter table members owner to app; alter table orgs owner to app; alter table roles owner to app`)
	p.edit("origin: {", "origin: {timeout: 1m, ")
	return p
}

func (p ownedProject) apply(flags string) result {
	return p.run("postgres apply --database " + p.server.URL("app", "postgres") + " " + flags)
}

func (p ownedProject) expectNothingToDo() {
	p.Helper()
	want := result{out: nothingChanged + p.file + ": the database fits the kinds\n"}
	if got := p.apply(""); got != want {
		p.Errorf("got %+v, want %+v", got, want)
	}
}

// begin runs SQL in a transaction, which lasts until the returned function is called.
func (p ownedProject) begin(sql string) (end func()) {
	p.Helper()
	conn, err := pgconn.Connect(p.Context(), p.server.URL("app", "postgres"))
	if err != nil {
		p.Fatal(err)
	}
	if err := conn.Exec(p.Context(), "begin; "+sql).Close(); err != nil {
		p.Fatal(err)
	}
	return func() { _ = conn.Close(p.Context()) }
}

func (p ownedProject) dump() string {
	p.Helper()
	url := p.server.URL("postgres", "postgres")
	out, err := exec.Command(p.server.Program("pg_dump"), "-s", url).Output()
	if err != nil {
		p.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^\\(un)?restrict .*`).ReplaceAllString(string(out), "") // random
}

func TestApplyTwice(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	before := p.text()
	p.apply("").expect(t, exitUsage, "", "postgres apply FILE --write")
	if p.text() != before {
		t.Error("the file has changed without --write")
	}
	p.apply("--write").expect(t, 0, "wrote the tables", "")
	dump := p.dump()

	end := p.begin("update members set is_staff = true") // it would block a new trigger
	p.expectNothingToDo()
	end()

	p.exec(p.run("postgres migration --down").out)
	var runs sync.WaitGroup
	var a, b result
	runs.Go(func() { a = p.apply("") })
	runs.Go(func() { b = p.apply("") })
	runs.Wait()
	if a.status != 0 || b.status != 0 || strings.Count(a.out+b.out, nothingChanged) != 1 {
		t.Errorf("two runs at once: %+v and %+v", a, b)
	}
	if diff := cmp.Diff(dump, p.dump()); diff != "" {
		t.Errorf("the dump has changed:\n%s", diff)
	}
}

func TestApplyMends(t *testing.T) {
	t.Parallel()
	const view = "create view people as select org, id, is_staff from members"
	p := newOwnedProject(t, staffMembers+" join people p on (p.org, p.id) = (m.org, m.id)")
	p.exec("set role app; " + view)
	p.apply("--write").expect(t, 0, "fits", "")
	for _, sql := range []string{
		"drop view people; " + view,
		"alter table members rename is_staff to was_staff; alter table members add is_staff bool",
		"alter table members disable trigger user",
		"drop schema tenantry_outbox cascade",
	} {
		t.Log(sql)
		p.exec("set role app; " + sql)
		p.run("postgres check").expect(t, exitNegative, "wrong", "")
		if got := p.apply(""); got.status != 0 || strings.Contains(got.out, nothingChanged) {
			t.Errorf("got %+v, want a change", got)
		}
		p.expectNothingToDo()
	}
}

func TestNewColumnWithNameInLookUp(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, "select m.org as tenant, m.id as key, array(select t.role from teams t "+
		"join seats s on s.team = t.id where s.member = m.id) as roles from members m")
	p.exec(`set role app; create table teams (id int primary key, role text);
		create table seats (member int, team int, unique (member, team), unique (team, member))`)
	p.apply("--write").expect(t, 0, "fits", "")
	p.expectText("from members where id in (select member from seats where team = changed.id)")
	p.exec("alter table members add team int, add member int, add role text")
	p.run("postgres check").expect(t, 0, "fits", "")

	p.removeStamp() // a person's look-up may mean the outer table
	p.run("postgres check").expect(t, exitNegative, "the trigger ignores", "")
	p.apply("").expect(t, 0, "fits", "")
}

func TestCommandsAddUpRows(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, "select r.org as tenant, r.rights as permissions from roles r")
	p.edit("user:", "plan:")
	p.exec("insert into roles values (1, 'admin', null, '{billing.*}')")
	p.apply("--write").expect(t, 0, "fits", "")
	got := p.run("kinds try --tenant 1")
	got.expect(t, 0, `"permissions":["billing.*","docs.read"]`, "")
	got.expect(t, 0, "several rows", "")
}

func TestApplyOfPreview(t *testing.T) {
	t.Parallel()
	production := newOwnedProject(t, staffMembers)
	production.apply("--write").expect(t, 0, "fits", "")

	kinds := file(t, "kinds.yaml", "kinds:\n- name: org\n  class: critical\n  ttl: 1h\n  postgres:\n"+
		"    query: select o.id as tenant, o.id as key from orgs o\n")
	head, _, _ := strings.Cut(production.text(), "kinds:")
	config := file(t, "preview.yaml", fmt.Sprintf("%skinds: {file: %q}", head, kinds))
	preview := ownedProject{&project{t, production.server, config}}
	preview.apply("--write").expect(t, 0, "wrote the tables into "+kinds, "")
	production.run("postgres check").expect(t, 0, "fits", "")

	production.apply("").expect(t, 0, "--prune removes it", "")
	preview.run("postgres check").expect(t, 0, "fits", "")
	production.apply("--prune").expect(t, 0, "orgs", "")
	preview.run("postgres check").expect(t, exitNegative, "wrong", "")
	production.expectNothingToDo()
}

func TestApplyRefuses(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	p.run("postgres apply --write").expect(t, exitNegative, "wrote", "URL with --database")
	tenantry("", "postgres", "apply").expect(t, exitUsage, "", "no kind has postgres.query")
	p.apply("--role=").expect(t, exitUsage, "", "--role is empty")

	// The file has the password that this user needs.
	p.edit("postgres: {", "postgres: {password: "+postgrestest.Password+", ")
	wrong := strings.Replace(p.server.URL("app", "postgres"), postgrestest.Password, "hunter2", 1)
	got := p.run("postgres apply --database " + wrong)
	got.expect(t, exitUnreachable, "", "check the user in --database")
	if strings.Contains(fmt.Sprint(got), "hunter2") {
		t.Errorf("the output has the password: %+v", got)
	}

	before := p.dump()
	p.edit("m.is_staff", "not m.is_staff as is_guest")
	p.apply("").expect(t, exitNegative, "postgres apply FILE --write", "")
	if p.dump() != before {
		t.Error("a refused run has changed the schema")
	}
}

func TestApplyWithoutLoginOfNodes(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	url := p.server.URL("node", "postgres")
	p.apply("--write --role absent").expect(t, 0, notChecked, "warning: ")
	for _, tt := range []struct{ old, edited, flags, why string }{
		{"postgres: {", "postgres: {password_file: missing, ", "", "password_file"},
		{url, strings.Replace(url, postgrestest.Password, "wrong", 1), "", "authentication failed"},
		{url, p.server.URL("node", "template1"), "", "another database"},
		{url, "${MISSING_URL}", "--role node", "MISSING_URL"},
	} {
		p.edit(tt.old, tt.edited)
		got := p.apply(tt.flags)
		got.expect(t, 0, notChecked, "")
		got.expect(t, 0, tt.why, "")
		p.edit(tt.edited, tt.old)
		p.run("postgres check").expect(t, 0, "fits", "")
	}

	// Row security stops only the nodes' role, and then only the owner.
	p.exec("alter table members enable row level security")
	p.apply("").expect(t, exitNegative, "row security", "")
	p.exec("alter table members force row level security; alter role node bypassrls")
	p.apply("").expect(t, 0, "fits", "")
	p.edit(url, "${MISSING_URL}")
	p.apply("--role node").expect(t, 0, notChecked, "")
	p.apply("").expect(t, exitUsage, "", "--role")
}

// "make servers" runs this on PostgreSQL 18, which has virtual columns. Older servers show only
// that a stored one gets no note, and spares an update.
func TestApplyNotesAVirtualColumn(t *testing.T) {
	t.Parallel()
	const (
		addColumn = "alter table members add level int generated always as (id * 2)"
		addView   = "; create view levels as select org, id, level from members"
		note      = `column "level" of table "members" is a virtual generated column`
	)
	for name, query := range map[string]string{
		"a value":   "select m.org as tenant, m.id as key, m.level from members m",
		"a filter":  staffMembers + " where m.level > 2",
		"the key":   "select m.org as tenant, m.level as key from members m",
		"in a view": "select l.org as tenant, l.id as key, l.level from levels l",
		"unused":    staffMembers,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newOwnedProject(t, query)
			err := p.server.Exec("postgres", "set role app; "+addColumn+addView)
			isBefore18 := err != nil && strings.Contains(err.Error(), "syntax error")
			if !isBefore18 {
				got := p.apply("--write")
				if err != nil || got.status != 0 || strings.Contains(got.out, note) == (name == "unused") {
					t.Fatalf("got %+v, %v", got, err)
				}
				p.exec("alter table members drop level cascade")
			}

			p.exec("set role app; " + addColumn + " stored" + addView)
			got := p.apply("--write --prune")
			if got.status != 0 || strings.Contains(got.out, "virtual generated") {
				t.Fatalf("with a stored column, got %+v", got)
			}
			p.exec(`update members set org = org;
				do $$ begin assert not exists (table tenantry_outbox.outbox); end $$`)
		})
	}
}
