package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

type nthCall func(ctx context.Context, n int) error

// offer makes calls at a fixed rate that give up after 1 s, and returns how many succeed.
func offer(t *testing.T, perSecond, seconds int, call nthCall) int {
	var calls sync.WaitGroup
	var served atomic.Int64
	for i := range perSecond * seconds {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if call(ctx, i) == nil {
				served.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	calls.Wait()
	return int(served.Load())
}

// processor does one piece of work at a time, in the order of arrival.
type processor chan struct{}

func (p processor) work(ctx context.Context, d time.Duration) {
	select {
	case p <- struct{}{}:
		time.Sleep(d)
		<-p
	case <-ctx.Done():
	}
}

func TestSessionsServeTheCapacityInAPeak(t *testing.T) {
	const capacity, seconds = 200, 8
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // like the processor
	for _, test := range []struct{ clients, factor int }{{1, 2}, {1, 10}, {10, 10}} {
		var cpu processor
		slow := func(c *rpc.Config) {
			cpu = make(processor, 1)
			c.Limits.TenantRate = func(string) (int, int) {
				cpu.work(context.Background(), time.Second/capacity)
				return 0, 0
			}
		}
		inCluster(t, 1, slow, func(c *cluster) {
			var libs []*client.Client
			for range test.clients {
				libs = append(libs, c.client(client.Config{NearCache: everyTenant}))
			}
			c.authorize(libs[0], true, false)
			read := func(ctx context.Context, i int) error {
				_, err := libs[i%len(libs)].WithMaxAge(2*time.Hour).Get(ctx, "acme", "role", "rep")
				return err
			}
			var nearCache sync.WaitGroup
			nearCache.Go(func() {
				time.Sleep(seconds * time.Second / 2)
				c.authorize(libs[0], true, true)
				c.publish("user-status", "ann", fresh(`{"status":"suspended"}`))
				c.authorize(libs[0], false, true)
			})
			served := offer(c.T, test.factor*capacity, seconds, read)
			nearCache.Wait()
			if served < capacity*seconds*9/10 {
				c.Errorf("%+v: %d reads are served, want %d", test, served, capacity*seconds)
			}
			time.Sleep(2 * time.Second)
			if served := offer(c.T, capacity/2, 1, read); served != capacity/2 {
				c.Errorf("%+v: after the peak, %d reads are served", test, served)
			}
			for _, lib := range libs {
				if s := lib.Stats(); s.UnaryCalls > 0 {
					c.Errorf("%+v: %+v", test, s)
				}
			}
		})
	}
}

// port is a node in memory, which speaks HTTP/1.1 and counts.
type port struct {
	conns           chan net.Conn
	dial            atomic.Pointer[func(context.Context) (net.Conn, error)] // nil: it works
	dials, requests atomic.Int64
}

func (p *port) Addr() net.Addr { return new(net.TCPAddr) }
func (p *port) Close() error   { close(p.conns); return nil }

func (p *port) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p *port) connect(ctx context.Context) (net.Conn, error) {
	p.dials.Add(1)
	if dial := p.dial.Load(); dial != nil {
		return (*dial)(ctx)
	}
	own, other := net.Pipe()
	p.conns <- other
	return own, nil
}

// atPort runs a test in a bubble, with a client that has the default transport.
func atPort(t *testing.T, h http.HandlerFunc, test func(*testing.T, *port, nthCall)) {
	synctest.Test(t, func(t *testing.T) {
		p := &port{conns: make(chan net.Conn)}
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			p.requests.Add(1)
			io.Copy(io.Discard, r.Body)
			h.ServeHTTP(w, r)
		})}
		go s.Serve(p)
		transport := client.NewTransport(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return p.connect(ctx)
		})
		lib := new(logBuffer).client(t, client.Config{Nodes: []string{"http://n0"}, Transport: transport})
		test(t, p, func(ctx context.Context, _ int) error {
			_, err := lib.Get(ctx, "acme", "role", "rep")
			return err
		})
		time.Sleep(time.Minute) // for the last dials and requests
		s.Close()
	})
}

var dialFaults = map[string]func(context.Context) (net.Conn, error){
	"hangs": func(ctx context.Context) (net.Conn, error) {
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	},
	"is refused": func(context.Context) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	},
	"is closed": func(context.Context) (net.Conn, error) {
		own, other := net.Pipe()
		return own, other.Close()
	},
}

func TestNoStormOfDials(t *testing.T) {
	for name, fault := range dialFaults {
		atPort(t, answerEmpty, func(t *testing.T, p *port, read nthCall) {
			p.dial.Store(&fault)
			offer(t, 300, 5, read)
			if n := p.dials.Load(); n > 150 {
				t.Errorf("a dial %s: %d dials for 1,500 calls", name, n)
			}
			p.dial.Store(nil)
			time.Sleep(time.Second)
			if served := offer(t, 100, 1, read); served != 100 {
				t.Errorf("a dial %s: %d calls are served afterward", name, served)
			}
		})
	}
}

func TestOpenConnectionsServeWhileDialsFail(t *testing.T) {
	slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(50 * time.Millisecond)
		answerEmpty(w, r)
	})
	for _, name := range []string{"hangs", "is refused"} {
		atPort(t, slow, func(t *testing.T, p *port, read nthCall) {
			offer(t, 80, 1, read)
			capacity := 20 * int(p.dials.Load())
			p.dial.Store(new(dialFaults[name]))
			if served := offer(t, 5*capacity, 5, read); served < 5*capacity {
				t.Errorf("a dial %s: %d calls are served, want %d", name, served, 5*capacity)
			}
		})
	}
}

func TestUnaryCallsServeTheCapacityInAPeak(t *testing.T) {
	const capacity, seconds = 50, 20
	for _, factor := range []int{2, 10} {
		var cpu processor
		node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			cpu.work(r.Context(), time.Second/capacity)
			answerEmpty(w, r)
		})
		atPort(t, node, func(t *testing.T, p *port, read nthCall) {
			cpu = make(processor, 1)
			served := offer(t, factor*capacity, seconds, read)
			if served < capacity*seconds*8/10 || p.dials.Load() > capacity*seconds {
				t.Errorf("factor %d: %d of %d requests are served, with %d dials",
					factor, served, p.requests.Load(), p.dials.Load())
			}
			if served := offer(t, capacity/2, 1, read); served != capacity/2 {
				t.Errorf("factor %d: after the peak, %d calls are served", factor, served)
			}
		})
	}
}

func TestRefusalBeforeTheProtocolIsBusy(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		requests := 0
		mux := http.NewServeMux()
		mux.HandleFunc("/tenantry.v1.CacheService/", func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.Header().Set("Retry-After", "1")
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error":"limit exceeded: active calls","reason":"busy"}`)
		})
		c.network.Serve("n0", mux)
		lib := c.client(client.Config{Sessions: true})
		for range 300 {
			if _, err := lib.Get(c.Context(), "acme", "role", "rep"); client.Reason(err) != "busy" {
				c.Fatal(err)
			}
		}
		if requests > 340 {
			c.Errorf("%d requests for 300 calls", requests)
		}
	})
}

func TestFailoverNeedsNoBudget(t *testing.T) {
	inCluster(t, 3, nil, func(c *cluster) {
		lib := c.client(client.Config{Route: true})
		c.hosts[c.answeredBy(lib, "acme")].Freeze()
		served := offer(c.T, 1000, 2, func(_ context.Context, _ int) error {
			_, err := lib.Authorize(c.Context(), "acme", "leads.create", "ann")
			return err
		})
		if served != 2000 {
			c.Errorf("%d calls are served", served)
		}
	})
}
