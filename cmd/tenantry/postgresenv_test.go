package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// productionFile names files and variables that exist only in production.
const productionFile = `
cluster: {secret_keys: [CHANGE-ME], tls: {cert: missing, key: missing, ca: missing}}
redis: {addresses: ["${MISSING_REDIS}"], password_file: missing, tls: {ca: missing}}
tls: {cert: missing, key: missing}
auth: {mode: tokens, tokens_file: missing}
gateway: {proxy: nginx, jwt: {jwks: missing}}
origin:
  url: ${MISSING_ORIGIN}
  token_file: missing
  tls: {ca: missing}
  headers: {X-Key: {file: missing}}
  timeout: 1m
  postgres: {url: "${DATABASE_URL}"}
kinds:
  overrides:
    user: {origin: {headers: {X-Other: {file: missing}}}}
    user-status:
      postgres:
        query: select org as tenant, id as key, status from members where ends_at > now()
`

func TestPostgresCommandsOutsideProduction(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	owner := server.URL("postgres", "postgres")
	psql := func(sql string) string {
		t.Helper()
		c := exec.Command(server.Program("psql"), "-X", "-v", "ON_ERROR_STOP=1", owner)
		c.Stdin = strings.NewReader(sql)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	psql(`create table members (org int, id int, status text, ends_at timestamptz unique,
		primary key (org, id))`)
	config := file(t, "tenantry.yaml", productionFile)
	env := variables{"DATABASE_URL=" + owner + "&schema=public"}
	postgres := func(command string, flags ...string) result {
		return env.tenantry("", append([]string{"postgres", command, config}, flags...)...)
	}

	postgres("tables", "--write").expect(t, 0, "", "")
	written, _ := os.ReadFile(config)
	added, ok := strings.CutPrefix(string(written), productionFile)
	if !ok || !strings.Contains(added, "tables:") {
		t.Fatalf("the file is now:\n%s", written)
	}

	env = variables{"DATABASE_URL=" + server.URL("node", "postgres")}
	up := postgres("migration").out
	for _, sql := range []string{up, up, postgres("migration", "--down").out + up} {
		if out := psql(sql); strings.Count(out, "WARNING") != 1 || !strings.Contains(out, "--role") {
			t.Errorf("without the role: %s", out)
		}
	}
	psql("insert into members values (1, 7, 'active', 'infinity')")
	postgres("check").expect(t, exitUnreachable, "", "check the user")
	postgres("check", "--database", owner).expect(t, 0, "the database fits", "")
	psql("create role node login password '" + postgrestest.Password + "'")
	postgres("check").expect(t, 1, "postgres apply", "")
	psql(up)
	postgres("check").expect(t, 0, "the database fits", "")
}

func TestMigrationNeedsNoSecrets(t *testing.T) {
	t.Parallel()
	text := strings.Replace(productionFile, `URL}"}`, `URL}", password_file: missing}`, 1)
	config := file(t, "tenantry.yaml", text)
	tenantry("", "postgres", "migration", config).expect(t, exitUsage, "", "DATABASE_URL")
	tenantry("", "postgres", "migration", config, "--role", "node").expect(t, 0, "'node'", "")
	tenantry("", "postgres", "migration", config, "--down").expect(t, 0, "drop schema", "")
	env := variables{"DATABASE_URL=postgres://node@db/app?sslmode=verify-full&sslrootcert=missing"}
	env.tenantry("", "postgres", "migration", config).expect(t, 0, "'node'", "")
}
