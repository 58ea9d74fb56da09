package main

import (
	"fmt"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

func TestEachCheckShowsTheNotes(t *testing.T) {
	t.Parallel()
	config := file(t, "t.yaml", fmt.Sprintf(`listen: {gossip: "10.0.0.5:7946"}
origin: {timeout: 1m, postgres: {url: %q}}
kinds:
  preset: postgres
  overrides:
    role:
      items:
        editor: {permissions: [docs.*], except: [doc.delete]}
    user-status:
      class: reference
      ttl: 1m
      postgres:
        query: select 1 as tenant, 1 as key, 'active' as status, array['editor'] as roles
`, postgrestest.New(t).URL("postgres", "postgres")))
	const note = `the exception "doc.delete" excepts nothing`
	checked := tenantry("", "config", "check", config)
	checked.expect(t, 0, note, "")
	checked.expect(t, 0, "listen.rpc is on loopback", "")
	tenantry("", "postgres", "check", config).expect(t, 0, note, "")
	tried := tenantry("", "kinds", "try", "--config", config, "--tenant", "1")
	tried.expect(t, 0, "t.yaml:8: "+note, "")
}
