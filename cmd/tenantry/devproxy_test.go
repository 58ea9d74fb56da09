package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// proxiedNode is "tenantry dev --database-proxy". Its server has TLS and SCRAM, as Debian's does.
type proxiedNode struct {
	*devNode
	db   devDatabase
	port string
}

func startProxiedNode(t *testing.T) proxiedNode {
	t.Helper()
	db := devDatabase{postgrestest.New(t, "timezone=America/Lima")}
	hosttest.ServeTLS(t, db.Server, tlstest.NewAuthority(t.TempDir()).Issue("127.0.0.1"))
	db.create(t, "int")
	db.run(t, "app", "create role app login createdb password '"+postgrestest.Password+"'",
		"alter table members owner to app", "alter database app owner to app")
	port := redistest.FreePort(t)
	d := startDev(t, file(t, "tenantry.yaml", fileOfProduction),
		"--database", strings.Replace(db.URL("app", "app"), "sslmode=disable", "sslmode=require", 1),
		"--database-proxy", "127.0.0.1:"+port)
	d.awaitOutput(t, "database proxy  127.0.0.1:"+port)
	return proxiedNode{d, db, port}
}

func (p proxiedNode) connect(t *testing.T, database string) *testConnection {
	t.Helper()
	conn, err := pgx.Connect(t.Context(),
		fmt.Sprintf("postgres://app:%s@127.0.0.1:%s/%s", postgrestest.Password, p.port, database))
	hosttest.Must(t, err)
	return &testConnection{t, conn}
}

// testConnection is a connection of an application's tests.
type testConnection struct {
	t    *testing.T
	conn *pgx.Conn
}

func (c *testConnection) run(sql string) {
	c.t.Helper()
	_, err := c.conn.Exec(c.t.Context(), sql)
	hosttest.Must(c.t, err)
}

func (c *testConnection) close() { _ = c.conn.Close(c.t.Context()) }

// expectSuite runs a program with two tests. The first removes Ann, and the second finds her again.
func (p proxiedNode) expectSuite(t *testing.T, program ...string) {
	t.Helper()
	suite := exec.CommandContext(t.Context(), program[0], program[1:]...)
	suite.Env = append(suite.Environ(), "PGHOST=127.0.0.1", "PGPORT="+p.port, "PGUSER=app",
		"PGPASSWORD="+postgrestest.Password, "PGDATABASE=app", "NODE_PATH=acceptance/knex/node_modules",
		"ASK="+p.server+"/api/authorize/docs.write?userId=ann")
	out, err := suite.CombinedOutput()
	removed, next, _ := strings.Cut(string(out), "next test")
	isRight := strings.Contains(removed, "user_unknown") && strings.Contains(next, `"allowed":true`)
	if err != nil || !isRight {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestDevReadsInsideTheTransactionOfATest(t *testing.T) {
	t.Parallel()
	p := startProxiedNode(t)
	test := p.connect(t, "app")
	test.run("begin; delete from members")
	p.authorize().expect(t, exitNegative, "user_unknown", "")
	test.run("rollback; begin")
	p.authorize().expect(t, 0, "editor", "")

	test.run("update members set role = 'viewer'; savepoint s; alter table members drop role")
	p.authorize().expect(t, exitUnreachable, "", "unavailable")
	p.awaitOutput(t, `column "role" does not exist`)
	test.run("rollback to s")
	p.authorize().expect(t, exitNegative, "operation_not_permitted", "")
	tenantry("", "authorize", "no-number", "docs.write", "--user", "ann", "--server", p.server,
		"--timeout", "1m").expect(t, exitNegative, "user_unknown", "")

	other := p.connect(t, "app")
	other.run("begin; create temporary table notes ()")
	p.authorize().expect(t, exitUnreachable, "", "cannot tell which transaction is meant")
	other.close()
	test.run("rollback")
	test.close()

	// libpq refuses an offer of channel binding without TLS.
	ask := `\! curl -s -H 'X-Tenant-Id: 1' "$ASK"`
	p.expectSuite(t, p.db.Program("psql"), "-X", "-c", "begin", "-c", "delete from members",
		"-c", ask, "-c", "rollback", "-c", `\echo next test`, "-c", ask)

	p.connect(t, "postgres").run("drop database app")
}

func TestDevNamesTheOtherDatabaseOfATest(t *testing.T) {
	t.Parallel()
	p := startProxiedNode(t)
	admin := p.connect(t, "postgres")
	defer admin.close()
	admin.run("create database app_1")
	admin.run("create database \"red\x1b[31m\n\"")
	for _, database := range []string{"app", "app_1", "app_1", "red%1B%5B31m%0A"} {
		test := p.connect(t, database)
		test.run("begin; create table notes (n int); insert into notes values (1)")
		test.close()
	}

	p.awaitOutput(t, "the tests use app_1, and the node reads app; correct --database", "[31m")
	log := p.errs.String()
	if strings.Count(log, "tests write to a database") != 2 || strings.Contains(log, "\x1b") {
		t.Errorf("the node logs:\n%q", log)
	}
}

// The node's own role sees all rows. A policy that hides some from the tests' role must not turn
// into a denial.
func TestRowSecurityOfTheTestsIsAnError(t *testing.T) {
	t.Parallel()
	db := devDatabase{postgrestest.New(t)}
	db.create(t, "int")
	login := " login password '" + postgrestest.Password + "'"
	db.run(t, "app", "create role app"+login, "create role reader"+login,
		"grant select on members to app, reader", "alter table members enable row level security",
		"create policy nodes on members to reader using (true)",
		"create policy tenants on members to app using (org::text = current_setting('app.org', true))")
	port := redistest.FreePort(t)
	d := startDev(t, file(t, "tenantry.yaml", fileOfProduction),
		"--database", db.URL("reader", "app"), "--database-proxy", "127.0.0.1:"+port)
	test := proxiedNode{d, db, port}.connect(t, "app")
	defer test.close()

	d.authorize().expect(t, 0, "editor", "")
	test.run("begin; create temporary table notes ()")
	d.authorize().expect(t, exitUnreachable, "", "unavailable")
	d.awaitOutput(t, "row security would hide items")
	test.run("rollback")
	d.authorize().expect(t, 0, "editor", "")
}

// TestDrivers is "make acceptance PART=drivers". Each suite uses parameters, and its driver's own
// transactions.
func TestDrivers(t *testing.T) {
	t.Parallel()
	if os.Getenv("DRIVERS") == "" {
		t.Skip("run make acceptance PART=drivers") //nolint:forbidigo // make test needs only Go
	}
	p := startProxiedNode(t)
	const python = `
import os, urllib.request
def ask():
    request = urllib.request.Request(os.environ["ASK"], headers={"X-Tenant-Id": "1"})
    print(urllib.request.urlopen(request).read().decode())
`
	for name, program := range map[string][]string{
		"psycopg 3": {"/usr/bin/python3", "-c", python + `
import psycopg
conn = psycopg.connect(autocommit=True, prepare_threshold=0)
with conn.transaction(force_rollback=True):
    with conn.cursor().copy("copy members from stdin") as copy:
        copy.write_row((1, "bob", "viewer"))
    with conn.transaction(), conn.pipeline():
        conn.execute("delete from members where id = %s", ["ann"])
    with conn.cursor("open") as cursor:
        cursor.execute("select id from members")
        ask()
        assert cursor.fetchall() == [("bob",)]
    assert conn.execute("delete from members where id = %s", ["bob"]).rowcount == 1
print("next test")
ask()`},
		"psycopg2": {"/usr/bin/python3", "-c", python + `
import psycopg2
conn = psycopg2.connect("")
conn.cursor().execute("delete from members where id = %s", ["ann"])
ask()
conn.rollback()
print("next test")
ask()`},
		"node-postgres": {"node", "-e", `
const client = new (require("pg").Client)();
const ask = () => fetch(process.env.ASK, { headers: { "X-Tenant-Id": "1" } })
  .then((response) => response.text()).then(console.log);
const remove = (id) =>
  client.query({ name: "remove", text: "delete from members where id = $1", values: [id] });
client.connect().then(async () => {
  await client.query("begin");
  await remove("ann");
  await ask();
  await remove("bob");
  await client.query("rollback");
  console.log("next test");
  await ask();
  await client.end();
});`},
		"PDO": {"php", "-r", `
$http = stream_context_create(["http" => ["header" => "X-Tenant-Id: 1"]]);
$db = new PDO("pgsql:");
$db->beginTransaction();
$remove = $db->prepare("delete from members where id = ?");
$remove->execute(["ann"]);
echo file_get_contents(getenv("ASK"), context: $http);
$remove->execute(["bob"]);
$db->rollBack();
echo "next test", file_get_contents(getenv("ASK"), context: $http);`},
	} {
		t.Run(name, func(t *testing.T) { p.expectSuite(t, program...) })
	}
}

func TestDatabaseProxyRefusesMistakes(t *testing.T) {
	t.Parallel()
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	hosttest.Must(t, err)
	defer taken.Close()
	path := file(t, "tenantry.yaml", fileOfProduction)
	port := redistest.FreePort(t)
	for address, want := range map[string]string{
		"":                    "not an address on loopback",
		port:                  "write one such as 127.0.0.1:5440",
		":" + port:            "not an address on loopback",
		"0.0.0.0:" + port:     "not an address on loopback",
		"[::]:" + port:        "not an address on loopback",
		"127.0.0.1:" + port:   "give the node the port of PostgreSQL",
		taken.Addr().String(): "choose a free port",
	} {
		tenantry("", "dev", path, "--insecure", "--database", "postgres://app@127.0.0.1:"+port,
			"--database-proxy", address).expect(t, exitUsage, "", want)
	}

	withoutDatabase := file(t, "tenantry.yaml", "{}")
	tenantry("", "dev", withoutDatabase, "--database-proxy", "127.0.0.1:0").
		expect(t, exitUsage, "", "the node has no database")
	tenantry("", "serve", "--config", withoutDatabase, "--database-proxy", "127.0.0.1:0").
		expect(t, exitUsage, "", "unknown flag")
}
