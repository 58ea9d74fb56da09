package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	outboxSchema = `create role tenantry login password '` + postgrestest.Password + `';
		create table members (org text, id text, status text, primary key (org, id));
		insert into members values ('a', 'U1', 'active'), ('b', 'U1', 'active')`
	outboxKinds = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    key_case: lower
    origin: {one: "/{tenant}/{key}"}
    postgres:
      tables: {members: {tenant: changed.org, key: changed.id}}
`
	outboxQuery  = "      query: select org as tenant, lower(id) as key, status from members"
	outboxConfig = `
node: {name: test-node}
listen: {rpc: "127.0.0.1:0", admin: "127.0.0.1:0", gossip: "127.0.0.1:0"}
redis: {%s}
origin: {url: %q, postgres: {url: %q}, timeout: 1m}
kinds: {preset: "", file: kinds.yaml}
telemetry: {audit_per_second: 0}
`
)

// databaseStack is a node with a real PostgreSQL.
type databaseStack struct {
	*stack
	database  *postgrestest.Server
	migration string
	loaded    config.Config
}

// newDatabaseStack starts a node before the migration. Bus has the keys of the section redis.
// Without a query, the kind is read over HTTP.
func newDatabaseStack(t *testing.T, bus, query string) *databaseStack {
	t.Helper()
	s := &databaseStack{
		stack: &stack{
			T: t, logs: &node.LogBuffer{}, client: &http.Client{Transport: &http.Transport{}},
		},
		database: postgrestest.New(t),
	}
	s.exec(outboxSchema)
	service := httptest.NewServer(s.service())
	t.Cleanup(service.Close)
	dir, url := t.TempDir(), s.database.URL("tenantry", "postgres")
	for name, text := range map[string]string{
		"kinds.yaml":    outboxKinds + query,
		"tenantry.yaml": fmt.Sprintf(outboxConfig, bus, service.URL, url),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cfg, err := config.Load(filepath.Join(dir, "tenantry.yaml"), nil)
	if err != nil {
		t.Fatal(err)
	}
	s.loaded = *cfg
	set, _ := cfg.Kinds.Set()
	s.migration = outbox.Migration(set,
		outbox.Options{Schema: outbox.DefaultSchema, Role: "tenantry"})
	s.node, err = node.New(cfg, "test", s.logs.Logger(), node.Environment{})
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	return s
}

// service serves the members over HTTP, and publishes nothing.
func (s *databaseStack) service() http.Handler {
	pool, err := pgxpool.New(s.Context(), s.database.URL("postgres", "postgres"))
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(pool.Close)
	mux := http.NewServeMux()
	mux.HandleFunc("/{tenant}/{key}", func(w http.ResponseWriter, r *http.Request) {
		var status string
		err := pool.QueryRow(r.Context(), "select status from members where org = $1 and lower(id) = $2",
			r.PathValue("tenant"), r.PathValue("key")).Scan(&status)
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintf(w, `{"status":%q}`, status)
	})
	return mux
}

func (s *databaseStack) exec(sql string) {
	s.Helper()
	if err := s.database.Exec("postgres", sql); err != nil {
		s.Fatal(err)
	}
}

func (s *databaseStack) untilDegraded(reason string) {
	s.Helper()
	s.until("/readyz says "+reason, func() bool {
		return strings.Contains(s.getURL("http://"+s.node.Admin()+"/readyz", "").body, reason)
	})
}

// untilStatus waits until a tenant's member has a fresh status, and the node a proof.
func (s *databaseStack) untilStatus(tenant, status string) {
	s.Helper()
	s.until(tenant+" is "+status, func() bool {
		a := s.get("/v1/tenants/"+tenant+"/entries/member/u1", "")
		return a.freshness == "fresh" && strings.Contains(a.body, `"`+status+`"`) &&
			s.metric("tenantry_outbox_proven") == "1"
	})
}

// followChanges migrates, and waits until a change has come over the bus.
func (s *databaseStack) followChanges() {
	s.Helper()
	s.exec(s.migration)
	s.untilStatus("a", "active")
	s.untilStatus("b", "active")
	s.until("a change comes as an event", func() bool {
		// The first change may precede the subscription, and triggers skip an unchanged row.
		s.exec(`update members set status = 'active' where org = 'a';
			update members set status = 'suspended' where org = 'a'`)
		s.untilStatus("a", "suspended")
		return s.metric(`tenantry_events_total{effect="invalidated",kind="member",reason=""}`) != "0"
	})
}

func TestChangesFromTriggers(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t)
	s := newDatabaseStack(t, fmt.Sprintf("addresses: [%q]", redis.Addr()), outboxQuery)
	s.untilDegraded("tenantry postgres apply")
	s.followChanges()

	redis.Stop()
	s.untilDegraded("is not live")
	s.exec("update members set status = 'gone' where org = 'b'")
	s.untilStatus("b", "gone")
	redis.Restart()

	s.exec("alter table members disable trigger user; update members set status = 'unseen'")
	s.untilDegraded("trigger of table members")
	if a := s.get("/v1/tenants/a/entries/member/u1", ""); s.metric("tenantry_outbox_proven") != "0" {
		t.Errorf("the node has a proof, and answers %+v", a)
	}
	s.exec(s.migration)
	s.untilStatus("a", "unseen")
}

// More than 100 keys of a tenant come as a doubt, after which a recent read is still fresh.
func TestCurrentShowsTheLastCommit(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t)
	s := newDatabaseStack(t, fmt.Sprintf("addresses: [%q]", redis.Addr()), outboxQuery)
	s.followChanges()
	s.exec("insert into members select 'a', i, 'new' from generate_series(1, 200) i")
	for i := range 30 {
		if i == 20 {
			redis.Stop()
		}
		status := fmt.Sprint("status ", i)
		s.exec(fmt.Sprintf("update members set status = '%s' where id = 'U1' or %t", status, i%2 == 0))
		a := s.get("/v1/tenants/a/entries/member/u1?current=true", "")
		if a.freshness != "fresh" || !strings.Contains(a.body, `"`+status+`"`) {
			t.Errorf("got %+v, want %s", a, status)
		}
	}
}

func TestChangesOnShardedBus(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, redistest.Options{})
	newDatabaseStack(t, fmt.Sprintf("mode: cluster, sharded: true, addresses: [%s]",
		strings.Join(cluster.Addrs(), ", ")), "").followChanges()
}
