package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	uuid      = hosttest.UUID
	byID      = hosttest.ByID
	byName    = hosttest.ByName
	byUUID    = hosttest.ByUUID
	withRoles = hosttest.WithRoles
)

// reader reads one kind as a node does.
type reader struct {
	*origin.Reader
	kind *cache.Kind
}

func newReader(t *testing.T, d *postgres.Database, set *kinds.Set, timeout time.Duration) reader {
	t.Helper()
	all := set.Origin()
	all[0].Rows = d.Rows(set.Kinds()[0])
	all[0].Batch = d.Batch(set.Kinds()[0])
	cfg := origin.Config{Connections: 2, Timeout: timeout, MaxBytes: d.MaxBytes}
	r, err := origin.New(origintest.WithDefaults(cfg), all, slog.New(slog.DiscardHandler), nil)
	hosttest.Must(t, err)
	return reader{r, set.Cache()[0]}
}

// read returns an item, or the list if key is empty, as text.
func (r reader) read(ctx context.Context, tenant, key string) string {
	if key != "" {
		doc, err := r.Get(ctx, tenant, r.kind, key, "")
		return describe(string(doc.Value), err)
	}
	items := map[string]string{}
	_, err := r.List(ctx, tenant, r.kind, "", func(docs []cache.Document, _ time.Duration) error {
		for _, doc := range docs {
			items[doc.Key] = string(doc.Value)
			if doc.Err != nil {
				items[doc.Key] = "unusable"
			}
		}
		return nil
	})
	return describe(fmt.Sprint(items), err)
}

func describe(value string, err error) string {
	if errors.Is(err, cache.ErrAbsent) {
		return "absent"
	}
	if err != nil {
		return err.Error()
	}
	return value
}

func TestDatabase(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", hosttest.Schema))
	d := &postgres.Database{Pool: hosttest.Open(t, server.URL("node", "postgres")), MaxBytes: 1024}
	folding := &postgres.Database{Pool: d.Pool, MaxBytes: d.MaxBytes}
	t.Run("warm", func(t *testing.T) { testWarm(t, d) })
	t.Run("reads", func(t *testing.T) { testReads(t, folding) })
	t.Run("invented names", func(t *testing.T) { testInventedNames(t, d, server) })
	t.Run("no state", func(t *testing.T) { testNoState(t, d) })
	t.Run("lock", func(t *testing.T) { testLock(t, d, server) })
	t.Run("more reads than connections", func(t *testing.T) { testCrowd(t, d) })
	t.Run("full pool", func(t *testing.T) { testFullPool(t, d) })
	t.Run("restart", func(t *testing.T) { testRestart(t, d, server) })
}

func testInventedNames(t *testing.T, d *postgres.Database, server *postgrestest.Server) {
	hosttest.Must(t, server.Exec("postgres", "create table typed (org int, id uuid)"))
	r := newReader(t, d, hosttest.Kind(t, "select org as tenant, id as key from typed", "", ""),
		time.Minute)
	expect := func(tenant, key, want string) {
		if got := r.read(t.Context(), tenant, key); got != want {
			t.Errorf("%s of %s: got %s, want %s", key, tenant, got, want)
		}
	}
	expect("first", uuid, "absent")
	before := len(server.Log())
	expect("acme", uuid, "absent")
	expect("2147483648", uuid, "absent")
	expect("1", "ann", "absent")
	if logged := server.Log()[before:]; strings.Contains(logged, "ERROR") {
		t.Errorf("the server has logged:\n%s", logged)
	}
	hosttest.Must(t, server.Exec("postgres", "alter table typed alter org type text; "+
		"insert into typed values ('acme', '"+uuid+"')"))
	expect("acme", uuid, "{}")
}

func testReads(t *testing.T, d *postgres.Database) {
	const twice = "select org as tenant, id as key, role from members join grants on member = id"
	for _, tt := range []struct {
		name, query, more string
		tenants           kinds.Case
		tenant, key, want string
	}{
		{"digits stay", byID, "", "", "1", "3", `{"credits":12345678901234567890.10}`},
		{"join table", withRoles, "", "", "1", "3", `{"roles":["admin","sales"]}`},
		{"list", withRoles, "", "", "1", "", `map[3:{"roles":["admin","sales"]} 4:{"roles":["sales"]}]`},
		{"expressions", byID, "document: {value: {of: key}}", "", "2", "", `map[5:{"of":"5"}…`},
		{"another tenant", byID, "", "", "2", "3", "absent"},
		{"leading zero", byID, "", "", "1", "03", "absent"},
		{"leading zero of the tenant", byID, "", "", "01", "", "map[]"},
		{"no number", byID, "", "", "1", "1' or '1'='1", "absent"},
		{"too large a number", byID, "", "", "1", "99999999999", "absent"},
		{"tenant is no number", byID, "", "", "acme", "", "map[]"},
		{"quotes are only a key", byName, "", "", "1", "1' or '1'='1", `{"id":4}`},
		{"null key", byName, "", "", "2", "", `map[BOB:{"id":6} Bob:{"id":5}]`},
		{"UUID", byUUID, "", "", uuid, uuid, "{}"},
		{"UUID in upper case", byUUID, "", "", uuid, strings.ToUpper(uuid), "absent"},
		{
			"folded UUID", byUUID, "key_case: upper", "upper", strings.ToUpper(uuid), strings.ToUpper(uuid),
			"{}",
		},
		{"folded text", byName, "key_case: lower", "", "1", "ann", `{"id":3}`},
		{
			"folded tenant", "select name as tenant, id as key from members", "", "lower", "ann", "",
			"map[3:{}]",
		},
		{"two spellings", byName, "key_case: lower", "", "2", "bob", "…several rows…"},
		{
			"per tenant", "select id as tenant, 7 as seats from orgs", "per_tenant: true", "", "1", "1",
			`{"seats":7}`,
		},
		{"two rows", twice, "", "", "1", "3", `origin malformed: …several rows for the key "3"…`},
		{"two rows in a list", twice, "", "", "1", "", `map[3:unusable 4:{"role":"sales"}]`},
		{
			"column named item", "select org as tenant, id as key, 1 as item from members", "", "", "1", "3",
			`{"item":1}`,
		},
		{"comment", byID + " -- it's all;", "", "", "1", "4", `{"credits":0}`},
		{
			"own cast fails", "select org as tenant, id as key, name::int from members", "", "", "1", "3",
			"origin status: …22P02…",
		},
		{
			"invalid", byID, "document: {valid: doc.credits > 0}", "", "1", "4",
			"origin malformed: …not valid…",
		},
		{
			"large row", "select org as tenant, id as key, repeat('x', 2000) from members", "", "", "1", "3",
			"origin oversized: …",
		},
		{
			"large list", "select 1 as tenant, generate_series(1, 100000) as key", "", "", "1", "",
			"origin oversized: …",
		},
		{
			"dropped column", "select org as tenant, id as key, gone from members", "", "", "1", "x",
			"…gone…correct the SQL…",
		},
		{"no tenant", "select * from members", "", "", "1", "3", "…item.tenant…"},
		{"row security", "select org as tenant, id as key from guarded", "", "", "1", "1", "…BYPASSRLS"},
		{
			"no right", "select org as tenant, id as key from private", "", "", "1", "1",
			"…grant the privilege…",
		},
		{"lock of rows", byID + " for update", "", "", "1", "3", "origin status: …"},
	} {
		d.TenantCase = tt.tenants
		r := newReader(t, d, hosttest.Kind(t, tt.query, "", tt.more), time.Minute)
		if got := r.read(t.Context(), tt.tenant, tt.key); !hosttest.Matches(got, tt.want) {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

// A pooler gives the connection to others after each transaction.
func testNoState(t *testing.T, d *postgres.Database) {
	const rules = "concat_ws(' ', current_setting('transaction_read_only'), " +
		"current_setting('row_security'), current_setting('statement_timeout') <> '0')"
	set := hosttest.Kind(t, "select 1 as tenant, 1 as key, "+rules+" as rules", "", "")
	got := newReader(t, d, set, time.Minute).read(t.Context(), "1", "1")
	if want := `{"rules":"on off t"}`; got != want {
		t.Errorf("during a read: %s, want %s", got, want)
	}
	for _, conn := range d.Pool.AcquireAllIdle(t.Context()) {
		err := conn.QueryRow(t.Context(), "select "+rules).Scan(&got)
		conn.Release()
		if want := "off on f"; got != want || err != nil {
			t.Errorf("after it: %s, %v; want %s", got, err, want)
		}
	}
}

func testLock(t *testing.T, d *postgres.Database, server *postgrestest.Server) {
	conn, err := pgconn.Connect(t.Context(), server.URL("postgres", "postgres"))
	hosttest.Must(t, err)
	defer conn.Close(t.Context())
	hosttest.Must(t, conn.Exec(t.Context(), "begin; lock members").Close())
	r := newReader(t, d, hosttest.Kind(t, byID, "", ""), 200*time.Millisecond)
	if got := r.read(t.Context(), "1", "3"); !hosttest.Matches(got, "origin timeout: …") {
		t.Errorf("got %s, want a timeout", got)
	}
}

func testCrowd(t *testing.T, d *postgres.Database) {
	r := newReader(t, d, hosttest.Kind(t, byID, "", ""), time.Minute)
	var g errgroup.Group
	for i := range 20 {
		g.Go(func() error {
			_, err := r.Get(t.Context(), fmt.Sprint(1+i%2), r.kind, fmt.Sprint(4+i%2), "")
			return err
		})
	}
	hosttest.Must(t, g.Wait())
}

// A query that fails neither ends the warm-up nor costs a connection.
func testWarm(t *testing.T, d *postgres.Database) {
	for _, query := range []string{"select org as tenant, id as key from private", byID} {
		d.Warm(t.Context(), hosttest.Kind(t, query, "", ""))
		if s := d.Pool.Stat(); s.IdleConns() != s.MaxConns() || s.NewConnsCount() != 2 {
			t.Errorf("%s: %d idle connections, %d opened", query, s.IdleConns(), s.NewConnsCount())
		}
	}
}

func testFullPool(t *testing.T, d *postgres.Database) {
	for range d.Pool.Config().MaxConns {
		_, giveBack, err := d.Pool.Borrow(t.Context())
		hosttest.Must(t, err)
		defer giveBack()
	}
	got := d.Probe(t.Context(), hosttest.Kind(t, byID, "", ""), time.Millisecond)
	const want = "…all open connections are busy (2)…origin.postgres.connections"
	if len(got) != 1 || !hosttest.Matches(got[0], want) {
		t.Errorf("Probe returns %q", got)
	}
}

func testRestart(t *testing.T, d *postgres.Database, server *postgrestest.Server) {
	r := newReader(t, d, hosttest.Kind(t, byID, "", ""), time.Minute)
	hosttest.Must(t, server.Restart())
	if got := r.read(t.Context(), "1", "4"); got != `{"credits":0}` {
		t.Errorf("the first read after a restart: %s", got)
	}
	server.Stop()
	got := r.read(t.Context(), "1", "4")
	if !hosttest.Matches(got, "origin connect: no connection to the database: …") {
		t.Errorf("got %s, want a fault", got)
	}
}
