package nodetest

import (
	"cmp"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// ManualBlock returns the rest of a code block in the manual, by its first line.
// Several lines are sought one after the other.
func ManualBlock(tb testing.TB, file string, lines ...string) string {
	page, err := os.ReadFile("../../../docs/" + file)
	rest := string(page)
	for _, line := range lines {
		_, after, found := strings.Cut(rest, "\n"+line+"\n")
		if err != nil || !found {
			tb.Fatalf("%s has no %s: %v", file, line, err)
		}
		rest = after
	}
	text, _, _ := strings.Cut(rest, "```")
	return text
}

// Database is the database of an application. Its server does not wait for the disk.
type Database struct {
	*pgxpool.Pool

	TB     testing.TB
	Server *postgrestest.Server
	Redis  *redistest.Server // of the nodes; default: a new one
	Config string
	Owner  string   // runs the migration; default: a superuser
	Env    []string // of the nodes and commands; it leads them to the server
}

// NewDatabase starts a server with a schema, and the role of the nodes.
func NewDatabase(b testing.TB, schema, config string, settings ...string) *Database {
	d := &Database{TB: b, Server: postgrestest.New(b, settings...), Config: config}
	var err error
	d.Pool, err = pgxpool.New(b.Context(), d.Server.URL("postgres", "postgres"))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(d.Close)
	d.MustExec("create role tenantry login password '" + postgrestest.Password + "';" + schema)
	d.Env = []string{
		"TENANTRY_ORIGIN_POSTGRES_URL=" + d.Server.URL("tenantry", "postgres"),
		"TENANTRY_ORIGIN_POSTGRES_PASSWORD=" + postgrestest.Password,
	}
	return d
}

// ReadTestdata returns a file in the folder testdata of the test's package.
func ReadTestdata(tb testing.TB, name string) string {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		tb.Fatal(err)
	}
	return string(text)
}

// MustExec runs SQL as a superuser. An error ends the test.
func (d *Database) MustExec(sql string, args ...any) {
	d.TB.Helper()
	if _, err := d.Exec(d.TB.Context(), sql, args...); err != nil {
		d.TB.Fatal(err)
	}
}

// Command is [Command] with the variables of this database.
func (d *Database) Command(args ...string) *exec.Cmd {
	c := Command(d.TB, args...)
	c.Env = append(c.Env, d.Env...)
	return c
}

// output returns the output of a subcommand of "postgres" for the configuration.
func (d *Database) output(command string) string {
	c := d.Command("postgres", command, WriteFile(d.TB, "tenantry.yaml", d.Config))
	c.Stderr = new(strings.Builder)
	out, err := c.Output()
	if err != nil {
		d.TB.Fatalf("postgres %s: %v\n%s%s\n%s", command, err, out, c.Stderr, d.Config)
	}
	return string(out)
}

// Derive adds the tables to the configuration.
func (d *Database) Derive() { d.Config = d.output("tables") }

// Migrate applies the migration that the binary prints for the configuration.
func (d *Database) Migrate() {
	sql := d.output("migration")
	psql := exec.Command(d.Server.Program("psql"), "-X", "-v", "ON_ERROR_STOP=1",
		d.Server.URL("postgres", "postgres"))
	psql.Stdin = strings.NewReader("set role " + cmp.Or(d.Owner, "postgres") + ";\n" + sql)
	if out, err := psql.CombinedOutput(); err != nil {
		d.TB.Fatalf("%v\n%s", err, out)
	}
}

// StartNodes migrates, and starts nodes that have a proof.
func (d *Database) StartNodes(size int) Cluster {
	d.Migrate()
	nodes := Rig{Redis: d.Redis, Config: d.Config, Env: d.Env}.StartCluster(d.TB, size)
	for _, n := range nodes {
		Until(d.TB, "the node has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
	}
	return nodes
}

// StartDerived derives the tables, starts nodes, and expects a check without any finding.
func (d *Database) StartDerived(size int) Cluster {
	d.Derive()
	d.TB.Cleanup(func() {
		if d.TB.Failed() {
			d.TB.Log(d.Config)
		}
	})
	nodes := d.StartNodes(size)
	file := nodes[0].ConfigFile
	out, err := d.Command("postgres", "check", file).CombinedOutput()
	if err != nil || string(out) != file+": the database fits the kinds\n" {
		d.TB.Errorf("postgres check: %v\n%s", err, out)
	}
	return nodes
}
