package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

const schema = `
	create role node login password '` + postgrestest.Password + `';
	alter default privileges grant select on tables to node;
	create table members (org int, id int primary key, name text, credits numeric);
	create index on members (org);
	create table grants (member int, role text, primary key (member, role));
	create table backwards (role text, member int, primary key (role, member));
	create table unindexed (org int, id int);
	create table costs (operation text primary key, cost numeric, active bool);
	create table orgs (id int primary key);
	create table devices (org uuid, id uuid, primary key (org, id));
	create table parts (org int, id int, primary key (org, id)) partition by hash (org);
	create table parts_0 partition of parts for values with (modulus 1, remainder 0);
	create table guarded (org int, id int);
	alter table guarded enable row level security;
	create table private (org int, id int);
	revoke select on private from node;
	insert into members values (1, 3, 'Ann', 12345678901234567890.10), (1, 4, '1'' or ''1''=''1', 0),
		(2, 5, 'Bob', 1), (2, 6, 'BOB', 1), (2, 7, null, 1);
	insert into grants values (3, 'admin'), (3, 'sales'), (4, 'sales');
	insert into backwards select role, member from grants;
	insert into orgs values (1);
	insert into costs values ('a', 1, true);
	insert into unindexed values (1, 1);
	insert into parts values (1, 1);
	insert into guarded values (1, 1);
	insert into devices values ('` + uuid + `', '` + uuid + `')`

const (
	uuid      = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	byID      = "select org as tenant, id as key, credits from members"
	byName    = "select org as tenant, name as key, id from members"
	byUUID    = "select org as tenant, id as key from devices"
	withRoles = "select org as tenant, id as key, " +
		"array(select role from grants where member = m.id order by 1) as roles from members m"
)

// parseKind returns a set with one critical kind. More has further keys of the kind.
func parseKind(t *testing.T, query, tables, more string) *kinds.Set {
	t.Helper()
	text := fmt.Sprintf("kinds: [{name: item, class: critical, ttl: 1h, topics: [{name: items}], "+
		"postgres: {query: %q, tables: {%s}}, %s}]", query, tables, more)
	if !strings.Contains(more, "per_tenant") {
		text = strings.Replace(text, "ttl:", "event: {key: event.data.id}, ttl:", 1)
	}
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	must(t, err)
	return set
}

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
	r, err := origin.New(cfg, all, slog.New(slog.DiscardHandler), nil)
	must(t, err)
	return reader{r, set.Cache()[0]}
}

// read returns an item, or the list if key is empty, as text.
func (r reader) read(ctx context.Context, tenant, key string) string {
	if key != "" {
		doc, err := r.Get(ctx, tenant, r.kind, key, "")
		return describe(string(doc.Value), err)
	}
	items := map[string]string{}
	_, err := r.ListPages(ctx, tenant, r.kind, "", func(docs []cache.Document, _ time.Duration) error {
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

// matches compares a text with a pattern in which … stands for any text.
func matches(text, pattern string) bool {
	parts := strings.Split(pattern, "…")
	text, ok := strings.CutPrefix(text, parts[0])
	for _, part := range parts[1:] {
		if ok && part != "" {
			_, text, ok = strings.Cut(text, part)
		}
	}
	return ok && (text == "" || strings.HasSuffix(pattern, "…"))
}

func TestDatabase(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	must(t, server.Exec("postgres", schema))
	d := &postgres.Database{Pool: open(t, settings(server.URL("node", "postgres"))), MaxBytes: 1024}
	folding := &postgres.Database{Pool: d.Pool, MaxBytes: d.MaxBytes}
	t.Run("warm", func(t *testing.T) { testWarm(t, d) })
	t.Run("reads", func(t *testing.T) { testReads(t, folding) })
	t.Run("invented names", func(t *testing.T) { testInventedNames(t, d, server) })
	t.Run("check", func(t *testing.T) { testCheck(t, d) })
	t.Run("no state", func(t *testing.T) { testNoState(t, d) })
	t.Run("lock", func(t *testing.T) { testLock(t, d, server) })
	t.Run("more reads than connections", func(t *testing.T) { testCrowd(t, d) })
	t.Run("full pool", func(t *testing.T) { testFullPool(t, d) })
	t.Run("restart", func(t *testing.T) { testRestart(t, d, server) })
}

func testInventedNames(t *testing.T, d *postgres.Database, server *postgrestest.Server) {
	must(t, server.Exec("postgres", "create table typed (org int, id uuid)"))
	r := newReader(t, d, parseKind(t, "select org as tenant, id as key from typed", "", ""),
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
	must(t, server.Exec("postgres", "alter table typed alter org type text; "+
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
			"…grant the right…",
		},
		{"lock of rows", byID + " for update", "", "", "1", "3", "origin status: …"},
	} {
		d.TenantCase = tt.tenants
		r := newReader(t, d, parseKind(t, tt.query, "", tt.more), time.Minute)
		if got := r.read(t.Context(), tt.tenant, tt.key); !matches(got, tt.want) {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func testCheck(t *testing.T, d *postgres.Database) {
	for _, tt := range []struct {
		query, tables, more string
		want                []string
	}{
		{withRoles, "members: {}, public.grants: {}", "", nil},
		{byUUID, "", "key_case: lower", nil},
		{"select org as tenant, id as key from parts", "parts: {}", "", nil},
		{
			"select id as tenant, operation as key from orgs, costs where active and cost > 0.5", "", "",
			nil,
		},
		{"select id as tenant from orgs", "orgs: {}", "per_tenant: true", nil},
		{withRoles, "members: {}", "", []string{"the query reads grants, …"}},
		{
			"select org as tenant, id as key from unindexed", "", "",
			[]string{"a read scans all of unindexed…"},
		},
		{
			"select org::text as tenant, id::text as key from members", "", "",
			[]string{"a read scans all of members…"},
		},
		{
			strings.Replace(withRoles, "grants", "backwards", 1), "", "",
			[]string{"a read scans all of backwards…"},
		},
		{
			"select org as tenant, id as key, role from members join grants on member = id", "", "",
			[]string{`…2 rows for the key "3" of tenant "1"…`},
		},
		{
			byID, "", "document: {value: {status: doc.status}}",
			[]string{`…status…the key "3"…`, `note: the column "credits" has no effect…`},
		},
		{byID + " where false", "", "", []string{"note: the query returns no rows…"}},
		{
			"select 'a b' as tenant, 1 as key", "", "",
			[]string{`note: no client can ask for the tenant "a b"…`},
		},
		{"select org as tenant, id as key from guarded", "", "", []string{"the query fails: …BYPASSRLS"}},
		{
			"select org as tenant, id as key from private", "", "",
			[]string{"the query fails: …grant the right…"},
		},
		{
			"select org as tenant, id as key, array(select id from private) from members", "", "",
			[]string{"the query fails: …grant the right…"},
		},
		{
			"select org as tenant, id as key, array(select id from guarded) from members", "", "",
			[]string{"the query fails: …BYPASSRLS"},
		},
		{
			"select org as tenant, id as key form members", "", "",
			[]string{"the query fails: …syntax error…"},
		},
	} {
		set := parseKind(t, tt.query, tt.tables, tt.more)
		found, err := d.Check(t.Context(), set)
		must(t, err)
		var got []string
		for _, f := range found {
			if f.IsNote {
				f.Text = "note: " + f.Text
			}
			got = append(got, f.Text)
		}
		same := cmp.Comparer(func(a, b string) bool { return matches(a, b) || matches(b, a) })
		if diff := cmp.Diff(tt.want, got, same); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.query, diff)
		}
		fails := len(tt.want) > 0 && strings.HasPrefix(tt.want[0], "the query fails")
		if probed := d.Probe(t.Context(), set, time.Minute); (len(probed) > 0) != fails {
			t.Errorf("%s: Probe returns %q", tt.query, probed)
		}
	}
}

// A pooler gives the connection to others after each transaction.
func testNoState(t *testing.T, d *postgres.Database) {
	const rules = "concat_ws(' ', current_setting('transaction_read_only'), " +
		"current_setting('row_security'), current_setting('statement_timeout') <> '0')"
	set := parseKind(t, "select 1 as tenant, 1 as key, "+rules+" as rules", "", "")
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
	must(t, err)
	defer conn.Close(t.Context())
	must(t, conn.Exec(t.Context(), "begin; lock members").Close())
	r := newReader(t, d, parseKind(t, byID, "", ""), 200*time.Millisecond)
	if got := r.read(t.Context(), "1", "3"); !matches(got, "origin timeout: …") {
		t.Errorf("got %s, want a timeout", got)
	}
}

func testCrowd(t *testing.T, d *postgres.Database) {
	r := newReader(t, d, parseKind(t, byID, "", ""), time.Minute)
	var g errgroup.Group
	for i := range 20 {
		g.Go(func() error {
			_, err := r.Get(t.Context(), fmt.Sprint(1+i%2), r.kind, fmt.Sprint(4+i%2), "")
			return err
		})
	}
	must(t, g.Wait())
}

// A query that fails neither ends the warm-up nor costs a connection.
func testWarm(t *testing.T, d *postgres.Database) {
	for _, query := range []string{"select org as tenant, id as key from private", byID} {
		d.Warm(t.Context(), parseKind(t, query, "", ""))
		if s := d.Pool.Stat(); s.IdleConns() != s.MaxConns() || s.NewConnsCount() != 2 {
			t.Errorf("%s: %d idle connections, %d opened", query, s.IdleConns(), s.NewConnsCount())
		}
	}
}

func testFullPool(t *testing.T, d *postgres.Database) {
	for range d.Pool.Config().MaxConns {
		conn, err := d.Pool.Acquire(t.Context())
		must(t, err)
		defer conn.Release()
	}
	got := d.Probe(t.Context(), parseKind(t, byID, "", ""), time.Millisecond)
	if len(got) != 1 || !matches(got[0], "…all 2 are busy…origin.postgres.connections") {
		t.Errorf("Probe returns %q", got)
	}
}

func testRestart(t *testing.T, d *postgres.Database, server *postgrestest.Server) {
	r := newReader(t, d, parseKind(t, byID, "", ""), time.Minute)
	must(t, server.Restart())
	if got := r.read(t.Context(), "1", "4"); got != `{"credits":0}` {
		t.Errorf("the first read after a restart: %s", got)
	}
	server.Stop()
	got := r.read(t.Context(), "1", "4")
	if !matches(got, "origin connect: no connection to the database: …") {
		t.Errorf("got %s, want a fault", got)
	}
}
