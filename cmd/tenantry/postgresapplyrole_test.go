package main

import (
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

func expectLastLine(t *testing.T, got result, status int, want string) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(got.out), "\n")
	if got.status != status || !strings.Contains(lines[len(lines)-1], want) {
		t.Errorf("got %+v, want the status %d, and %q in the last line", got, status, want)
	}
}

func TestApplyBehindPoolerThatRenamesTheUser(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	pooled := strings.Replace(p.server.Pooler(t, "node"), "//node:", "//node.project:", 1)
	p.edit(p.server.URL("node", "postgres"), pooled)

	expectLastLine(t, p.apply("--write"), 0, "the database fits")
	p.expectNothingToDo()
	p.run("postgres check").expect(t, 0, "fits", "")

	p.exec("alter table members enable row level security")
	for _, flags := range []string{"", "--role node"} {
		p.apply(flags).expect(t, exitNegative, "row security would hide items", "")
	}
	expectLastLine(t, p.apply("--role node.project"), 0, `the file's URL logs in as "node"`)
}

func TestApplyDoesNotTakeTheOwnerForTheNodes(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	p.exec("alter table members enable row level security")
	owner := strings.Replace(p.server.Pooler(t, "app"), "//app:", "//node:", 1)
	got := p.run("postgres apply --write --database " + owner)
	got.expect(t, exitNegative, "row security would hide items", "")
}

func TestApplyGrantsToTheRoleOfTheSession(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	p.exec("create role readers; grant readers to node; alter role node set role readers")
	expectLastLine(t, p.apply("--write"), 0, "the database fits")
}

func TestLastLineOfApplyNamesTheUncheckedRole(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	p.edit(":"+postgrestest.Password, "")
	password := file(t, "password", postgrestest.Password+" \n")
	p.edit("postgres: {", "postgres: {password_file: "+password+", ")

	got := p.apply("--write")
	expectLastLine(t, got, 0, `could not check as the role "node"`)
	expectLastLine(t, got, 0, "its password, which ends with a space")
	p.run("postgres check").expect(t, exitUnreachable, "", "which ends with a space")
	p.run("config check").expect(t, 0, "origin.postgres.password_file ends with a space", "")

	err := os.WriteFile(password, []byte(postgrestest.Password+"\r\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	p.expectNothingToDo()
}

func TestDatabaseFlagNamesAVariable(t *testing.T) {
	t.Parallel()
	p := newOwnedProject(t, staffMembers)
	p.edit("kinds:", "listen: {rpc: ':${PORT}'}\nkinds:")
	env := variables{"TENANTRY_OWNER=" + p.server.URL("app", "postgres")}
	run := func(env variables, command string) result {
		args := append(strings.Fields(command), p.file, "--database", "${TENANTRY_OWNER}")
		return env.tenantry("", args...)
	}
	run(env, "postgres tables --write").expect(t, 0, "", "")
	expectLastLine(t, run(env, "postgres apply"), 0, "the database fits")
	expectLastLine(t, run(env, "postgres check"), 0, "the database fits")
	for _, command := range []string{"postgres tables", "postgres apply", "postgres check", "dev"} {
		run(nil, command).expect(t, exitUsage, "", "needs the variable TENANTRY_OWNER")
	}
}
