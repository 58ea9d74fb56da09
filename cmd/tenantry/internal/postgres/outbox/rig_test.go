package outbox

import (
	stdcmp "cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/subscriber"
)

// The application's role owns the tables and runs the migration. It is no superuser.
const (
	roles = `create role app login password '` + postgrestest.HashedPassword + `';
		create role tenantry login password '` + postgrestest.HashedPassword + `'`
	appSchema = `
		create table members (id int primary key, org text not null, status text, secret text);
		create table grants (member int references members on delete cascade, role text);
		create table prices (code text primary key, cost numeric);
		insert into members values (1, 'a', 'active'), (2, 'b', 'active');
		insert into grants values (1, 'admin')`
	appKinds = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    postgres:
      query: >-
        select org as tenant, id as key, status,
          array(select role from grants where member = m.id) as roles from members m
      tables:
        members: {tenant: changed.org, key: changed.id}
        grants: {tenant: (select org from members where id = changed.member), key: changed.member}
  - name: price
    class: reference
    ttl: 1h
    origin: {one: "/{tenant}/{key}"}
    postgres:
      tables:
        prices: {key: changed.code}
`
)

// appTemplate is the database that newRig copies.
const appTemplate = "migrated"

func TestMain(m *testing.M) { postgrestest.ShareWith(m, setUpServer).Run() }

// setUpServer creates the roles and appTemplate. No test changes the database postgres, so that can
// stay too.
func setUpServer(s *postgrestest.Server) error {
	set, err := kinds.Parse("kinds.yaml", []byte(appKinds), kinds.Options{})
	if err != nil {
		return err
	}
	return errors.Join(
		s.Exec("postgres", roles+"; alter database postgres is_template true"),
		s.Exec("postgres", "create database "+appTemplate+" owner app is_template true"),
		s.Exec(appTemplate, "set session authorization app;"+appSchema+";"+Migration(set, plainOptions)))
}

var (
	servers   sync.Map     // by *testing.T
	databases atomic.Int32 // numbers their names
)

// serverOf returns the server for all rigs of a test. No other test uses it meanwhile, because its
// commits would keep proofs and polls from taking their shortcuts for an unchanged snapshot.
func serverOf(t *testing.T) *postgrestest.Server {
	t.Helper()
	if s, ok := servers.Load(t); ok {
		return s.(*postgrestest.Server)
	}
	s := postgrestest.New(t)
	servers.Store(t, s)
	return s
}

// rig is a database after the migration, and a bus for followers.
type rig struct {
	*testing.T
	server   *postgrestest.Server
	database string
	url      string // replaces the URL of the nodes
	set      *kinds.Set
	bus      *fakeBus
}

// newRig returns a rig with appSchema and appKinds. It copies a database that has their migration.
func newRig(t *testing.T) *rig {
	t.Helper()
	return copyDatabase(t, serverOf(t), appTemplate, appKinds)
}

func newRigWith(t *testing.T, schema, kindsFile string) *rig {
	t.Helper()
	return newRigAt(t, serverOf(t), schema, kindsFile)
}

// newPlainRig returns a rig with appSchema and appKinds, but without their migration.
func newPlainRig(t *testing.T) *rig {
	t.Helper()
	r := copyDatabase(t, serverOf(t), "template1", appKinds)
	r.exec(appSchema)
	return r
}

func newRigAt(t *testing.T, s *postgrestest.Server, schema, kindsFile string) *rig {
	t.Helper()
	r := copyDatabase(t, s, "template1", kindsFile)
	r.exec(schema)
	r.migrate()
	return r
}

func copyDatabase(t *testing.T, s *postgrestest.Server, template, kindsFile string) *rig {
	t.Helper()
	r := &rig{
		T: t, server: s, database: fmt.Sprint("test", databases.Add(1)),
		set: parseKinds(t, kindsFile), bus: new(fakeBus),
	}
	err := s.Exec("postgres", "create database "+r.database+" owner app template "+template)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func parseKinds(t testing.TB, text string) *kinds.Set {
	t.Helper()
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func (r *rig) migration() string {
	r.Helper()
	return Migration(r.set, Options{Schema: DefaultSchema, Role: "tenantry"})
}

func (r *rig) migrate() { r.Helper(); r.exec(r.migration()) }

// session is a connection that lasts as long as the test.
type session struct {
	*testing.T
	conn *pgconn.PgConn
}

func (r *rig) connect(user string) session {
	r.Helper()
	conn, err := pgconn.Connect(r.Context(), r.server.URL(user, r.database))
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = conn.Close(context.Background()) })
	return session{r.T, conn}
}

// try returns the first value of the last result.
func (s session) try(sql string) (value string, err error) {
	results, err := s.conn.Exec(s.Context(), sql).ReadAll()
	if err == nil && len(results[len(results)-1].Rows) > 0 {
		value = string(results[len(results)-1].Rows[0][0])
	}
	return value, err
}

func (s session) exec(sql string) string {
	s.Helper()
	value, err := s.try(sql)
	if err != nil {
		server, _ := errors.AsType[*pgconn.PgError](err)
		s.Fatalf("%.200s: %v\n%.1500s", sql, err, fmt.Sprintf("%#v", server))
	}
	return value
}

// exec runs statements as the application.
func (r *rig) exec(sql string) string {
	r.Helper()
	s := r.connect("app")
	defer s.conn.Close(r.Context())
	return s.exec(sql)
}

func (r *rig) pool() *postgres.Pool {
	r.Helper()
	pool, err := postgres.Open(postgres.Settings{
		Source: func() (url, password string, err error) {
			return stdcmp.Or(r.url, r.server.URL("tenantry", r.database)), "", nil
		},
		Connections: Connections, Timeout: time.Minute,
	})
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(pool.Close)
	return pool
}

// pooler starts a PgBouncer, and returns its URL for the database.
func (r *rig) pooler(user string) string {
	r.Helper()
	return strings.Replace(r.server.Pooler(r.T, user), "/postgres", "/"+r.database, 1)
}

func (r *rig) check() string {
	r.Helper()
	found, err := Check(r.Context(), r.pool(), r.set, DefaultSchema, false)
	if err != nil {
		r.Fatal(err)
	}
	var problems []string
	for _, f := range found {
		problems = append(problems, f.Text)
	}
	return strings.Join(problems, "\n")
}

// testNode records what a follower tells its node. Tests take its steps one by one.
type testNode struct {
	*prover
	t *testing.T

	mu    sync.Mutex
	heard []string
	old   []string // the kinds that were declared old in all tenants
}

// node returns a node that has its first proof.
func (r *rig) node() *testNode { r.Helper(); return r.nodeOn(r.bus) }

// replica returns a node without a bus.
func (r *rig) replica() *testNode { r.Helper(); return r.nodeOn(nil) }

func (r *rig) nodeOn(bus *fakeBus) *testNode {
	r.Helper()
	n := &testNode{t: r.T}
	n.prover = &prover{Follower: New(Config{
		Pool: r.pool(), Schema: DefaultSchema, ProofTTL: 3 * time.Second, Prove: func(time.Time) {},
		Poll: DefaultPoll, Node: n, Publisher: bus, Logger: slog.New(slog.DiscardHandler),
		SetZone: func(string) {}, ForgetCatalog: func() {},
	})}
	if bus != nil {
		n.SetBus(bus)
		bus.followers = append(bus.followers, n.Follower)
	}
	n.SetKinds(r.set)
	n.expect("*/*")
	if n.peeks.cursor.snapshot != "" {
		n.peek("a", "member") // it changes the session, which later proofs must not mind
	}
	return n
}

func (n *testNode) hear(tenant, kind string, keys []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if kind == "" {
		kind = "*"
	}
	if len(keys) == 0 {
		n.heard = append(n.heard, tenant+"/"+kind)
	}
	for _, key := range keys {
		n.heard = append(n.heard, tenant+"/"+kind+"/"+key)
	}
}

func (n *testNode) ItemsChanged(tenant, kind string, keys []string) { n.hear(tenant, kind, keys) }
func (n *testNode) KindChanged(tenant, kind string)                 { n.hear(tenant, kind, nil) }
func (n *testNode) DoubtEverywhere(kind string)                     { n.hear("*", kind, nil) }
func (n *testNode) Owns(string) bool                                { return true }

func (n *testNode) ChangedEverywhere(kind string, keys []string) {
	n.hear("*", kind, keys)
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(keys) == 0 {
		n.old = append(n.old, kind)
	}
}

// try tries a proof.
func (n *testNode) try() error { return n.prove(n.t.Context(), n.kinds.Load()) }

// take returns what the node has heard since the last call, sorted and without duplicates.
func (n *testNode) take() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	heard := slices.Compact(slices.Sorted(slices.Values(n.heard)))
	n.heard = nil
	return heard
}

// expect expects a proof, and that the node has heard exactly this before it.
func (n *testNode) expect(want ...string) {
	n.t.Helper()
	if err := n.try(); err != nil {
		n.t.Fatal(err)
	}
	if diff := cmp.Diff(want, n.take(), cmpopts.EquateEmpty()); diff != "" {
		n.t.Errorf("changes before the proof (-want +got):\n%s", diff)
	}
}

func (n *testNode) expectNoProof(reason string) {
	n.t.Helper()
	if err := n.try(); err == nil || !strings.Contains(err.Error(), reason) {
		n.t.Errorf("the proof ends with %v, want %q", err, reason)
	}
}

// relayAll takes a round as the relay does.
func (n *testNode) relayAll() {
	n.t.Helper()
	if _, err := n.takeRound(n.t.Context(), 1<<62); err != nil {
		n.t.Fatal(err)
	}
}

// fakeBus delivers the end of a round at once, and the changes of tenants at the next fence. So do
// two connections, if one of them lags.
type fakeBus struct {
	followers        []*Follower
	down, replicated bool
	// dropRows and dropEnds lose messages without a sign.
	dropRows, dropEnds bool

	mu     sync.Mutex
	queued []func()
}

func (b *fakeBus) Publish(_ context.Context, byTenant map[string][]byte, end []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.followers {
		for tenant, text := range byTenant {
			if !b.dropRows {
				b.queued = append(b.queued, func() { f.Rows(tenant, string(text)) })
			}
		}
		if !b.dropEnds {
			f.Rows(subscriber.RoundsTenant, string(end))
		}
	}
	return nil
}

func (b *fakeBus) Fence(context.Context, int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, deliver := range b.queued {
		deliver()
	}
	b.queued = nil
	return nil
}

func (b *fakeBus) Status() []subscriber.ConnStatus {
	return []subscriber.ConnStatus{{Live: !b.down, Replicated: b.replicated}}
}

func (*fakeBus) Follow(...string)   {}
func (*fakeBus) Unfollow(...string) {}
