package origin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// podLatency is the time of each answer of a pod.
const podLatency = 20 * time.Millisecond

// pod is a server behind a balancer. It answers with its number, unless it has a sickness.
type pod struct {
	network  memoryNetwork
	number   int
	sickness atomic.Pointer[http.HandlerFunc]
	open     atomic.Int64
}

func (p *pod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(podLatency)
	if sickness := p.sickness.Load(); sickness != nil {
		(*sickness)(w, r)
		return
	}
	if strings.HasSuffix(r.URL.Path, "/roles") {
		writeJSON(w, "[]")
		return
	}
	writeJSON(w, fmt.Sprintf(`{"v":%d}`, p.number))
}

func (p *pod) countConnections(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		p.open.Add(1)
	case http.StateClosed:
		p.open.Add(-1)
	default:
	}
}

// balanced is an origin with two pods in a bubble. Its balancer picks one for each connection.
type balanced struct {
	*testing.T
	reader *Reader
	pods   [2]*pod

	mu         sync.Mutex
	endpoints  []int
	handshakes int
	lookup     func(context.Context) error // nil: it succeeds
}

// behindBalancer runs a test whose balancer has only the first pod at the start.
func behindBalancer(t *testing.T, seed uint64, test func(*balanced)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &balanced{T: t, endpoints: []int{0}}
		for i := range b.pods {
			p := &pod{number: i}
			p.network.conns = make(chan net.Conn)
			p.network.done = make(chan struct{})
			server := &http.Server{
				Handler: p, ConnState: p.countConnections, ErrorLog: log.New(io.Discard, "", 0),
			}
			go func() { _ = server.Serve(&p.network) }()
			defer server.Close()
			b.pods[i] = p
		}
		cfg := Config{URL: "http://origin", Dial: b.dial}
		b.reader = newLoggingReader(t, cfg, slog.New(slog.DiscardHandler))
		b.reader.transport.random = rand.NewPCG(seed, 0) // the mutex of the transport guards it
		test(b)
		b.reader.Close()
		time.Sleep(time.Second)
		if open := b.pods[0].open.Load() + b.pods[1].open.Load(); open > 0 {
			t.Errorf("%d connections stay open", open)
		}
	})
}

func (b *balanced) dial(ctx context.Context, network, address string) (net.Conn, error) {
	b.mu.Lock()
	lookup := b.lookup
	b.mu.Unlock()
	if lookup != nil {
		if err := lookup(ctx); err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
	}
	b.mu.Lock()
	p := b.pods[b.endpoints[b.handshakes%len(b.endpoints)]]
	b.handshakes++
	b.mu.Unlock()
	return p.network.dial(ctx, network, address)
}

func (b *balanced) setEndpoints(pods ...int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.endpoints = pods
}

func (b *balanced) handshakeCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.handshakes
}

// reads are the ways to read the origin.
var reads = map[string]func(b *balanced, tenant string) error{
	"item": (*balanced).get,
	"list": func(b *balanced, tenant string) error {
		_, err := b.reader.List(b.Context(), tenant, role, "", ignorePage)
		return err
	},
	"passthrough": func(b *balanced, tenant string) error {
		resp, err := b.reader.Passthrough(b.Context(), tenant, history, []string{"k"}, "")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
		return err
	},
}

func (b *balanced) get(tenant string) error {
	_, err := b.reader.Get(b.Context(), tenant, role, "k", "")
	return err
}

// burst reads at once for several tenants, and returns the number of failed reads.
func (b *balanced) burst(tenants int, read func(*balanced, string) error) int {
	var failed atomic.Int64
	var running sync.WaitGroup
	for i := range tenants {
		running.Go(func() {
			if read(b, fmt.Sprint("t", i)) != nil {
				failed.Add(1)
			}
		})
	}
	running.Wait()
	return int(failed.Load())
}

// keepReading makes bursts with pauses for some time, and returns the number of failed reads.
func (b *balanced) keepReading(d, pause time.Duration, tenants int,
	read func(*balanced, string) error) (failed int) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(pause) {
		failed += b.burst(tenants, read)
	}
	return failed
}

func answerWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

var sicknesses = map[string]http.HandlerFunc{
	"500":             answerWith(500, "{}"),
	"502":             answerWith(502, "{}"),
	"503":             answerWith(503, "{}"),
	"504":             answerWith(504, "{}"),
	"401":             answerWith(401, "{}"),
	"404 with HTML":   answerWith(404, "<h1>no route</h1>"),
	"garbage":         answerWith(200, "<h1>welcome</h1>"),
	"another key":     answerWith(200, `{"id":"other"}`),
	"a large 500":     answerWith(500, strings.Repeat("x", 1<<20)),
	"reset":           func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"reset in a body": breakInBody,
}

func breakInBody(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "100")
	fmt.Fprint(w, "{")
}

func TestReadsLeaveADroppedPod(t *testing.T) {
	for name, sickness := range sicknesses {
		t.Run(name, func(t *testing.T) {
			behindBalancer(t, 1, func(b *balanced) { leaveDroppedPod(b, sickness, reads["item"]) })
		})
	}
	for _, name := range []string{"list", "passthrough"} {
		t.Run(name, func(t *testing.T) {
			behindBalancer(t, 1, func(b *balanced) { leaveDroppedPod(b, sicknesses["500"], reads[name]) })
		})
	}
}

func leaveDroppedPod(b *balanced, sickness http.HandlerFunc, read func(*balanced, string) error) {
	b.keepReading(200*time.Millisecond, podLatency, 64, read) // opens many connections
	b.pods[0].sickness.Store(&sickness)
	b.setEndpoints(1)
	b.keepReading(2*time.Second, 50*time.Millisecond, 1, read)
	if failed := b.keepReading(time.Second, 400*time.Millisecond, 64, read); failed > 0 {
		b.Errorf("%d reads fail after 2 s", failed)
	}
	if open := b.pods[0].open.Load(); open > 0 {
		b.Errorf("%d connections to the sick pod stay", open)
	}
}

// Both pods have connections, and the balancer needs some time to drop the sick one.
func TestReadsLeaveADroppedPodProperty(t *testing.T) {
	// Refusals are left out. The guard then paces the reads, so some connections get none until later.
	names := []string{"500", "401", "404 with HTML", "garbage"}
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		sickness := sicknesses[rapid.SampledFrom(names).Draw(rt, "sickness")]
		kept := rapid.IntRange(1, 32).Draw(rt, "kept connections")
		width := rapid.IntRange(1, 6).Draw(rt, "reads at once")
		pause := time.Duration(rapid.IntRange(50, 400).Draw(rt, "pause in ms")) * time.Millisecond
		delay := time.Duration(rapid.IntRange(0, 5000).Draw(rt, "delay in ms")) * time.Millisecond
		isOneTenant := rapid.Bool().Draw(rt, "one tenant")
		var count atomic.Int64
		read := func(b *balanced, _ string) error {
			if isOneTenant {
				return b.get("a")
			}
			return b.get(fmt.Sprint("t", count.Add(1)))
		}
		limit := 2 * time.Second
		if isOneTenant {
			// The first probe may reach the healthy pod. The route's breaker then opens a second time.
			limit += time.Second
		}
		var failed int
		behindBalancer(t, seed, func(b *balanced) {
			b.setEndpoints(0, 1)
			b.burst(kept, reads["item"])
			b.pods[0].sickness.Store(&sickness)
			b.keepReading(delay, pause, width, read)
			b.setEndpoints(1)
			b.keepReading(limit, pause, width, read)
			failed = b.keepReading(2*time.Second, pause, width, read)
		})
		if failed > 0 {
			rt.Errorf("%d reads fail after %v", failed, limit)
		}
	})
}

// The same tenant always gets the connection to the sick pod, as if the error were its own.
func TestOneTenantLeavesADroppedPod(t *testing.T) {
	behindBalancer(t, 1, func(b *balanced) {
		round := func() (err error) {
			var running sync.WaitGroup
			running.Go(func() { _ = b.get("first") })
			synctest.Wait()
			err = b.get("second")
			running.Wait()
			time.Sleep(200 * time.Millisecond)
			return err
		}
		var slow http.HandlerFunc = func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(podLatency) // so the next round takes this connection first
			writeJSON(w, "{}")
		}
		sickness := sicknesses["500"]
		b.pods[0].sickness.Store(&sickness)
		b.pods[1].sickness.Store(&slow)
		b.setEndpoints(1, 0)
		if round() == nil {
			b.Fatal("the sick pod has answered")
		}
		b.setEndpoints(1)
		for range 4 {
			_ = round()
		}
		if err := round(); err != nil {
			b.Errorf("after a second: %v", err)
		}
	})
}

func TestLastingErrorOfOneTenant(t *testing.T) {
	const lasts = 5 * time.Second
	for _, name := range []string{"500", "503", "401", "garbage"} {
		for situation, c := range map[string]struct{ others, most int }{
			"beside others": {8, 9 + int(lasts/time.Second)},
			"alone":         {0, 1 + int(lasts/minPoolAge)},
		} {
			t.Run(name+" "+situation, func(t *testing.T) {
				behindBalancer(t, 1, func(b *balanced) {
					var forOne http.HandlerFunc = func(w http.ResponseWriter, r *http.Request) {
						if r.Header.Get("X-Tenant-Id") == "broken" {
							sicknesses[name](w, r)
							return
						}
						writeJSON(w, "{}")
					}
					b.pods[0].sickness.Store(&forOne)
					var running sync.WaitGroup
					running.Go(func() {
						b.keepReading(lasts, 7*time.Millisecond, 1, func(b *balanced, _ string) error {
							return b.get("broken")
						})
					})
					failed := b.keepReading(lasts, 10*time.Millisecond, c.others, reads["item"])
					running.Wait()
					if got := b.handshakeCount(); got > c.most || failed > 0 {
						b.Errorf("%d handshakes, want at most %d; %d reads of others fail", got, c.most, failed)
					}
				})
			})
		}
	}
}

// Handshakes would add to the load of an origin that asks for less.
func TestThrottlingOriginKeepsItsConnections(t *testing.T) {
	const tenants = 48
	for name, capacity := range map[string]int64{"some reads": 8, "all reads": 0} {
		t.Run(name, func(t *testing.T) {
			behindBalancer(t, 1, func(b *balanced) {
				var busy atomic.Int64
				var throttle http.HandlerFunc = func(w http.ResponseWriter, _ *http.Request) {
					place := busy.Add(1)
					defer busy.Add(-1)
					if place > capacity {
						w.WriteHeader(http.StatusTooManyRequests)
						return
					}
					time.Sleep(podLatency)
					writeJSON(w, "{}")
				}
				b.pods[0].sickness.Store(&throttle)
				b.keepReading(maxPoolAge/2, 200*time.Millisecond, tenants, reads["item"])
				if got := b.handshakeCount(); got > tenants {
					b.Errorf("%d handshakes, want at most %d", got, tenants)
				}
			})
		})
	}
}

func TestDroppedPodBehindARealBalancer(t *testing.T) {
	t.Parallel()
	const kept = TenantShare
	var together sync.WaitGroup
	together.Add(kept)
	var requests atomic.Int64
	sick := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > kept {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		together.Done()
		together.Wait()
		writeJSON(w, "{}")
	}))
	t.Cleanup(sick.Close)
	healthy := httptest.NewTLSServer(answerWith(http.StatusOK, "{}"))
	t.Cleanup(healthy.Close)

	var endpoint atomic.Pointer[httptest.Server]
	endpoint.Store(sick)
	balancer := listen(t, func(client net.Conn) {
		server, err := net.Dial("tcp", endpoint.Load().Listener.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		defer server.Close()
		go func() { _, _ = io.Copy(client, server) }()
		_, _ = io.Copy(server, client)
	})
	roots := x509.NewCertPool()
	roots.AddCert(sick.Certificate()) // both have the same
	r := newReader(t, Config{URL: "https://" + balancer, TLS: &tls.Config{RootCAs: roots}})
	get := func() error {
		_, err := r.Get(t.Context(), "a", role, "k", "")
		return err
	}
	var running sync.WaitGroup
	for range kept {
		running.Go(func() {
			if err := get(); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()

	endpoint.Store(healthy)
	for get() != nil {
		// Five errors open the breaker. Its first probe must take a new connection.
		if failures := requests.Load() - kept; failures > 5 {
			t.Fatalf("the dropped pod has got %d reads", failures)
		}
		time.Sleep(10 * time.Millisecond) // sleep: polls until the breaker closes
	}
}
