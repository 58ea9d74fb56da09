package acceptance

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// migratedApplication has the migration, and no node yet.
func migratedApplication(t *testing.T) *application {
	a := newApplication(t, startGuestServer(t), true)
	if output, err := a.shell("owner", "psql -f up.sql"); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	return a
}

// A backup's snapshot keeps all relayed rows. Polls must not walk over them.
func TestGuestBesideABackup(t *testing.T) {
	t.Parallel()
	changes := 400_000
	if testing.Short() {
		changes /= 10
	}
	a := migratedApplication(t)
	a.value("postgres", "create extension pg_stat_statements")
	a.serve("app", a.server.URL("tenantry", "app"), "")
	a.act("follows")
	before := a.idleStatements()

	a.value("backup", "begin isolation level repeatable read; select count(*) from members")
	a.value("writer2", "begin; update members set credits = 0 where id = 2")
	for range 4 {
		a.value("writer", fmt.Sprintf("insert into pgbench_accounts (aid, bid) "+
			"select nextval('tickets'), 2 from generate_series(1, %d)", changes/4))
	}
	a.act("follows")

	// A new connection reads the catalog once, and an index may get deeper.
	const perConnection, perCall = 2000, 20
	for id, now := range a.idleStatements() {
		was, ok := before[id]
		if !ok {
			continue
		}
		report := t.Logf
		if now.Pages > now.Calls*(was.Pages/was.Calls+perCall)+perConnection {
			report = t.Errorf
		}
		report("%s: %.0f pages a call before, and %.0f after", now.Query,
			was.Pages/was.Calls, now.Pages/now.Calls)
	}
}

type statementCost struct {
	Query        string
	Calls, Pages float64
}

// idleStatements returns the node's statements on the outbox during 100 polls, by their IDs.
func (a *application) idleStatements() (costs map[string]statementCost) {
	const from = ` from pg_stat_statements
		where userid = 'tenantry'::regrole and query like '%tenantry_outbox%'`
	a.value("postgres", "select pg_stat_statements_reset()")
	a.step("postgres", "?", "select max(calls) >= 100"+from)
	text := a.value("postgres", `select json_object_agg(queryid, json_build_object(
		'query', query, 'calls', calls, 'pages', shared_blks_hit + shared_blks_read))`+from)
	if err := json.Unmarshal([]byte(text), &costs); err != nil {
		a.t.Fatal(err)
	}
	return costs
}

func TestGuestIdles(t *testing.T) {
	t.Parallel()
	const maxBytes = 118
	a := migratedApplication(t)
	proxy := a.serveThroughProxy("")
	const nextID = "select pg_snapshot_xmax(pg_current_snapshot())"
	before := a.value("postgres", nextID)

	// Most answers belong to polls. These last 3 s or more, and so they include proofs.
	answers, began := 1500, time.Now()
	if testing.Short() {
		answers /= 10
	}
	sizes := proxy.Next(t, answers)
	var total float64
	for _, size := range sizes {
		total += float64(size)
	}
	slices.Sort(sizes)
	size := sizes[len(sizes)/2]
	t.Logf("the node receives %d bytes for a poll, and %.0f a second in all", size,
		total/time.Since(began).Seconds())
	if size > maxBytes {
		t.Errorf("a poll has over %d bytes", maxBytes)
	}
	if after := a.value("postgres", nextID); after != before {
		t.Errorf("an idle node took the transaction IDs from %s to %s", before, after)
	}
}

// A slow machine only makes polls rarer, so it cannot fail this test.
func TestGuestPollsRarely(t *testing.T) {
	t.Parallel()
	proxy := migratedApplication(t).serveThroughProxy("poll: 250ms")
	began := time.Now()
	proxy.Next(t, 20)
	if took := time.Since(began); took < 1500*time.Millisecond {
		t.Errorf("the node asked 20 times in %v, want 4 polls a second and the proofs", took)
	}
}

// serveThroughProxy starts a node, and waits until it follows.
func (a *application) serveThroughProxy(keys string) *nodetest.AnswerProxy {
	p, url := nodetest.StartAnswerProxy(a.t, a.server, "app")
	a.serve("app", url, keys)
	a.act("follows")
	return p
}
