package measure

import (
	"bufio"
	wire "encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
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
	const maxBytes = 118 // half of the 237 of release 0.3.0
	a := migratedApplication(t)
	proxy := a.serveThroughProxy("")
	const nextID = "select pg_snapshot_xmax(pg_current_snapshot())"
	before := a.value("postgres", nextID)

	// Most answers belong to polls. These last 3 s or more, and so they include proofs.
	answers, began := 1500, time.Now()
	if testing.Short() {
		answers /= 10
	}
	sizes := proxy.next(t, answers)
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
	proxy.next(t, 20)
	if took := time.Since(began); took < 1500*time.Millisecond {
		t.Errorf("the node asked 20 times in %v, want 4 polls a second and the proofs", took)
	}
}

// answerProxy records the size of each answer of a server, up to its ReadyForQuery.
type answerProxy struct {
	mu    sync.Mutex
	sizes []int
}

// serveThroughProxy starts a node, and waits until it follows.
func (a *application) serveThroughProxy(keys string) *answerProxy {
	p, url := startAnswerProxy(a.t, a.server, "app")
	a.serve("app", url, keys)
	a.act("follows")
	return p
}

// startAnswerProxy returns a proxy, and the URL through it for a node.
func startAnswerProxy(tb testing.TB, s *postgrestest.Server, database string) (*answerProxy,
	string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	var running sync.WaitGroup
	tb.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	p, server := new(answerProxy), fmt.Sprint("127.0.0.1:", s.Port)
	running.Go(func() {
		for {
			node, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.forward(node, server) })
		}
	})
	return p, strings.Replace(s.URL("tenantry", database), server, listener.Addr().String(), 1)
}

// total returns the bytes of all recorded answers.
func (p *answerProxy) total() (sum int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, size := range p.sizes {
		sum += size
	}
	return sum
}

func (p *answerProxy) forward(node net.Conn, address string) {
	defer node.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		io.Copy(server, node)
		server.Close()
	}()
	messages := bufio.NewReader(io.TeeReader(server, node))
	for size := 0; ; {
		var header [5]byte // the type, and a length that includes itself
		if _, err := io.ReadFull(messages, header[:]); err != nil {
			return
		}
		length := int(wire.BigEndian.Uint32(header[1:]))
		messages.Discard(length - 4)
		size += 1 + length
		if header[0] == 'Z' {
			p.mu.Lock()
			p.sizes = append(p.sizes, size)
			p.mu.Unlock()
			size = 0
		}
	}
}

// next returns the sizes of the next n answers.
func (p *answerProxy) next(t *testing.T, n int) (sizes []int) {
	p.mu.Lock()
	p.sizes = nil
	p.mu.Unlock()
	until(t, "the node polls", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		sizes = slices.Clone(p.sizes)
		return len(sizes) >= n
	})
	return sizes[:n]
}
