package node_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	// spelledTenants is large enough that each node is the first owner of some, in each spelling.
	spelledTenants = 12

	spelledSchema = `create role tenantry login password '` + postgrestest.Password + `';
		create table members (org text, id text, status text, primary key (org, id));
		insert into members select 'Acme' || n, 'Ann', 'active' from generate_series(1, %d) n`
	spelledKindsFile = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    key_case: %s
    postgres:
      query: select org as tenant, id as key, status from members
      tables: {members: {tenant: changed.org, key: changed.id}}
`
	spelledConfig = `
node: {name: n%d}
listen: {rpc: "127.0.0.1:0", admin: "127.0.0.1:0", gossip: %q}
cluster: {join: [%q], drain_timeout: 0s}
ring: {replicas: %d}
tenants: {case: %s}
redis: {addresses: [%q]}
origin: {postgres: {url: %q}, timeout: 1m}
kinds: {preset: "", file: kinds.yaml}
telemetry: {audit_per_second: 0}
`
)

// spelling is the tenants.case and the key_case of a node.
type spelling struct{ tenants, keys string }

// Two nodes with different spellings share a database, as during a rolling restart. With one owner
// of each tenant they would forward reads, and with two they would import lists.
func TestRollingRestartChangesCase(t *testing.T) {
	t.Parallel()
	exact := spelling{"exact", "exact"}
	for name, test := range map[string]struct {
		replicas int
		nodes    []spelling
	}{
		"tenants, one owner":  {1, []spelling{exact, {"lower", "exact"}}},
		"tenants, two owners": {2, []spelling{exact, {"lower", "exact"}}},
		"keys, one owner":     {1, []spelling{exact, {"exact", "lower"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database := postgrestest.New(t)
			nodes := startSpelled(t, database, test.replicas, test.nodes)
			for _, s := range nodes {
				s.expectMembers("active")
			}
			if err := database.Exec("postgres", "update members set status = 'gone'"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(config.Default().Coherence.Bound) // sleep: the promise allows old answers so long
			for _, s := range nodes {
				s.expectMembers("gone")
			}
		})
	}
}

// startSpelled starts a node for each spelling, and waits until all have one ring and a proof.
func startSpelled(t *testing.T, database *postgrestest.Server, replicas int,
	spellings []spelling) (nodes []*stack) {
	t.Helper()
	redis := redistest.Start(t)
	seed := net.JoinHostPort("127.0.0.1", redistest.FreePort(t))
	for i, spelled := range spellings {
		dir, gossip := t.TempDir(), "127.0.0.1:0"
		if i == 0 {
			gossip = seed
		}
		for name, text := range map[string]string{
			"kinds.yaml": fmt.Sprintf(spelledKindsFile, spelled.keys),
			"tenantry.yaml": fmt.Sprintf(spelledConfig, i, gossip, seed, replicas, spelled.tenants,
				redis.Addr(), database.URL("tenantry", "postgres")),
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cfg, err := config.Load(filepath.Join(dir, "tenantry.yaml"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			createSpelled(t, database, cfg)
		}
		s := &stack{T: t, logs: &node.LogBuffer{}, client: &http.Client{Transport: &http.Transport{}}}
		s.node, err = node.New(cfg, "test", s.logs.Logger(), node.Environment{})
		if err != nil {
			t.Fatal(err)
		}
		s.run()
		nodes = append(nodes, s)
	}
	for _, s := range nodes {
		s.until("the node has the ring and a proof", func() bool {
			hasRing := strings.Contains(s.logs.String(), fmt.Sprintf(" members=%d partitions=", len(nodes)))
			return hasRing && s.metric("tenantry_outbox_proven") == "1"
		})
	}
	return nodes
}

// createSpelled creates the table and its triggers.
func createSpelled(t *testing.T, database *postgrestest.Server, cfg *config.Config) {
	t.Helper()
	set, _ := cfg.Kinds.Set()
	migration := outbox.Migration(set,
		outbox.Options{Schema: outbox.DefaultSchema, Role: "tenantry"})
	for _, sql := range []string{fmt.Sprintf(spelledSchema, spelledTenants), migration} {
		if err := database.Exec("postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
}

// expectMembers checks the first fresh answer for each tenant.
func (s *stack) expectMembers(status string) {
	s.Helper()
	for i := range spelledTenants {
		path := fmt.Sprintf("/v1/tenants/Acme%d/entries/member/Ann", i+1)
		var a answer
		s.until(path+" is fresh", func() bool {
			a = s.get(path, "")
			return a.freshness == "fresh"
		})
		if !strings.Contains(a.body, `"`+status+`"`) {
			s.Errorf("%s is a fresh %d %.60s, want %s", path, a.status, a.body, status)
		}
	}
}
