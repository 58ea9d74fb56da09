package main

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

func TestCommandsInTheEnvironmentOfRails(t *testing.T) {
	t.Parallel()
	db := devDatabase{postgrestest.New(t)}
	db.create(t, "int")
	db.run(t, "app", "update members set role = 'rédacteur'", "create index on members (org, id)")
	url := db.URL("postgres", "app") + "&pool=5&encoding=latin1&prepared_statements=false"
	env := variables{"DATABASE_URL=" + url, "TENANTRY_URL=redis://127.0.0.1:1"}
	path := file(t, "tenantry.yaml", `
redis: {mode: none}
origin: {postgres: {url: "${DATABASE_URL}"}}
kinds:
  preset: postgres
  overrides:
    role: {items: {rédacteur: {permissions: ["docs.*"]}}}
    user-status:
      postgres:
        query: select org as tenant, id as key, 'active' as status, array[role] as roles
          from members
`)
	env.tenantry("", "postgres", "apply", path, "--write", "--database", url).expect(t, 0, "fits", "")
	env.tenantry("", "postgres", "check", path).expect(t, 0, "fits", "")
	env.startDev(t, path).authorize().expect(t, 0, "rédacteur", "")

	for _, name := range []string{"pools", "prepared_statement", "reaping_frequency"} {
		env.tenantry("", "postgres", "apply", path, "--database", url+"&"+name+"=1").
			expect(t, exitUnreachable, "", name)
	}
	env = env.with("TENANTRY_URLS=redis://127.0.0.1:1")
	env.tenantry("", "postgres", "check", path).expect(t, exitUsage, "", "TENANTRY_URLS")
}
