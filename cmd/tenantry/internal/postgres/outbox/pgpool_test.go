package outbox

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check"
)

func TestBehindPgpool(t *testing.T) {
	t.Parallel()
	primary := postgrestest.New(t)
	base := newRigAt(t, primary, appSchema+addTimes+
		"; create index on members (org); create index on grants (member)", kindsWithTimes)
	standby, err := primary.Standby()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(standby.Close)
	if err := standby.Exec("postgres", "select pg_wal_replay_pause()"); err != nil {
		t.Fatal(err)
	}
	balanced := fmt.Sprintf(`load_balance_mode = on
		disable_load_balance_on_write = off
		backend_hostname1 = '127.0.0.1'
		backend_port1 = %d
		backend_weight1 = 1
		backend_weight0 = 0`, standby.Port)
	const ignoreComments = "allow_sql_comments = on"
	const ignoreVolatility = "write_function_list = 'set_config,pg_backend_pid'"
	for name, settings := range map[string][]string{
		"one server":          nil,
		"a standby that lags": {balanced, ignoreVolatility},
		"ignored comments":    {balanced, ignoreComments},
		"a cache":             {"memory_cache_enabled = on", "memqcache_oiddir = 'oids'"},
	} {
		t.Run(name, func(t *testing.T) {
			r := *base
			r.T = t
			r.bus = new(fakeBus)
			r.url = primary.Pgpool(t, "tenantry", r.database, settings...)
			r.expectApply(strings.Replace(r.url, "tenantry", "postgres", 1))
			r.expectProofs()
			r.expectReads()
		})
	}
	t.Run("only the rows come from the standby", func(t *testing.T) {
		r := *base
		r.T = t
		url := primary.Pgpool(t, "tenantry", r.database, balanced, ignoreComments, ignoreVolatility)
		r.expectNoReadVia(url)
	})
	t.Run("the outbox of a standby", func(t *testing.T) {
		r := *base
		r.T = t
		r.expectNoOutboxAt(standby.URL("tenantry", r.database))
	})
}

// expectNoReadVia expects that all reads fail once they go to a URL, also those without a row.
func (r *rig) expectNoReadVia(url string) {
	d := &postgres.Database{Pool: r.pool(), MaxBytes: 1024}
	kind := r.set.Kind("member")
	rows := 0
	count := func(string, []byte) error {
		rows++
		return nil
	}
	expect := func(want error) {
		for _, name := range []string{"a/1", "a/9", "a/", "nobody/"} {
			tenant, key, _ := strings.Cut(name, "/")
			if err := d.Rows(kind)(r.Context(), tenant, key, count); !errors.Is(err, want) {
				r.Errorf("a read of %s ends with %v, want %v", name, err, want)
			}
			read := origin.BatchRead{Tenant: tenant, Key: key, Row: count}
			err := d.Batch(kind)(r.Context(), time.Minute, []origin.BatchRead{read, read})
			if !errors.Is(err, want) {
				r.Errorf("a batch of %s ends with %v, want %v", name, err, want)
			}
		}
	}
	expect(nil) // the node now knows the catalog
	r.url = url
	d.Pool = r.pool()
	if err := d.Pool.Ping(r.Context()); err != nil {
		r.Fatal(err)
	}
	rows = 0
	expect(postgres.ErrStandby)
	if rows > 0 {
		r.Errorf("got %d rows of the standby", rows)
	}
}

// expectNoOutboxAt expects that a standby answers no proof and no peek, even if it gets past the
// test of a new connection.
func (r *rig) expectNoOutboxAt(url string) {
	untested, err := pgxpool.New(r.Context(), url)
	if err != nil {
		r.Fatal(err)
	}
	pool := r.pool()
	pool.Pool.Close()
	pool.Pool = untested
	defer pool.Close()
	d := database{pool, DefaultSchema}
	_, statusErr := d.status(r.Context(), nil, format3)
	_, pollErr := d.poll(r.Context(), format4, "")
	_, peekErr := d.news(r.Context(), cursor{snapshot: "3:3:"})
	for _, err := range []error{statusErr, pollErr, peekErr} {
		if err == nil || !strings.Contains(err.Error(), "during recovery") {
			r.Errorf("got %v, want the refusal of a standby", err)
		}
	}
}

// expectApply expects that a file with fewer kinds keeps the others, which Apply tries first.
func (r *rig) expectApply(url string) {
	conn, err := pgconn.Connect(r.Context(), url)
	if err != nil {
		r.Fatal(err)
	}
	defer conn.Close(r.Context())
	session{r.T, conn}.exec("set role app")
	fewer, _, _ := strings.Cut(kindsWithTimes, "  - name: price")
	o := Options{Schema: DefaultSchema, Role: "tenantry"}
	report, err := Apply(r.Context(), conn, parseKinds(r.T, fewer), o)
	if len(report.Kept) == 0 || err != nil {
		r.Errorf("Apply returns %q, %v", report, err)
	}
}

// expectProofs expects that the check, polls, peeks, and proofs work.
func (r *rig) expectProofs() {
	if problems := r.check(); problems != "" {
		r.Error(problems)
	}
	r.exec("delete from tenantry_outbox.outbox")
	n := r.node()
	r.unnoted(endFirst)
	n.expect("a/member/1")
	r.exec("update members set status = now() where id = 2")
	if found, err := n.db.poll(r.Context(), format4, ""); !found.hasRows {
		r.Errorf("a poll finds no row: %v", err)
	}
	if !n.peek("b", "member") || n.peek("a", "member") {
		r.Error("a peek does not find just the changed tenant")
	}
	app := r.lock("members")
	n.expect("b/member/2")
	app.exec("commit")
}

// expectReads expects that reads see each commit, and keep their connection after an error too.
func (r *rig) expectReads() {
	d := &postgres.Database{Pool: r.pool(), MaxBytes: 1024, SampleTime: time.Minute}
	if found, err := check.Run(r.Context(), d, r.set); len(found) > 0 || err != nil {
		r.Errorf("the check finds %v, %v", found, err)
	}
	kind := r.set.Kind("member")
	var got string
	collect := func(_ string, doc []byte) error {
		got += string(doc)
		return nil
	}
	batch := func() error {
		reads := []origin.BatchRead{{Tenant: "a", Key: "1", Row: collect}, {Tenant: "a", Key: "9"}}
		return d.Batch(kind)(r.Context(), time.Minute, reads)
	}
	for range 3 {
		status := r.exec("update members set status = gen_random_uuid() where id = 1 returning status")
		err := errors.Join(batch(), batch(),
			d.Rows(kind)(r.Context(), "a", "1", collect),
			d.Rows(kind)(r.Context(), "a", "no number", collect))
		if strings.Count(got, status) != 3 || err != nil {
			r.Fatalf("reads give %s, %v; want %s three times", got, err, status)
		}
		app := r.lock("members")
		if err := batch(); err == nil || !strings.Contains(err.Error(), "lock timeout") {
			r.Errorf("a batch during a lock ends with %v", err)
		}
		app.exec("commit")
	}
	if opened := d.Pool.Stat().NewConnsCount(); opened != 1 {
		r.Errorf("the reads have opened %d connections, want 1", opened)
	}
}
