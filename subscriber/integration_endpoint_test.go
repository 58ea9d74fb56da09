package subscriber_test

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// endpoint leads new connections to its current target, and keeps the old ones.
type endpoint struct {
	addr     string
	target   atomic.Pointer[redistest.Server]
	accepted atomic.Int64
	// While silent is set, new connections lead nowhere, as behind a NAT without free ports.
	silent atomic.Bool
	// The connections up to number dead drop all data, and dropped counts it.
	dead, dropped atomic.Int64
}

// lossy is a connection of an endpoint.
type lossy struct {
	net.Conn

	endpoint *endpoint
	number   int64
}

func (c lossy) Write(data []byte) (int, error) {
	if c.number > c.endpoint.dead.Load() {
		return c.Conn.Write(data)
	}
	c.endpoint.dropped.Add(int64(len(data)))
	return len(data), nil
}

func startEndpoint(t *testing.T, target *redistest.Server) *endpoint {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	e := &endpoint{addr: l.Addr().String()}
	e.target.Store(target)
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	pipe := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
	wg.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			number := e.accepted.Add(1)
			if e.silent.Load() {
				wg.Go(func() { _, _ = io.Copy(io.Discard, client); _ = client.Close() })
			} else if server, err := net.Dial("tcp", e.target.Load().Addr()); err != nil {
				_ = client.Close()
			} else {
				wg.Go(func() { pipe(lossy{client, e, number}, server) })
				wg.Go(func() { pipe(lossy{server, e, number}, client) })
			}
		}
	})
	return e
}

func TestRedisEndpointSwitches(t *testing.T) {
	t.Parallel()
	old, next := redistest.Start(t), redistest.Start(t)
	addUser(t, old, "bus", "allchannels", "+@all")
	addUser(t, next, "bus", "allchannels", "+@all")
	e := startEndpoint(t, old)
	cfg := config("redis://bus:secret@" + e.addr + "/0")
	cfg.ProofTTL = 2 * time.Second
	f := follow(t, cfg)
	// On a busy machine, a late PONG may end the attachment first. Then the address switches back.
	waitFor(t, "doubt of a beat", func() bool {
		f.works()
		e.target.Store(next)
		awaitSubscription(t, next)
		old, next = next, old
		return f.has("doubt beat")
	})
	f.works()
}

// Between two checks, fences hold without a new connection, but prove nothing new.
func TestRedisFencesOpenNoConnections(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t, redistest.Start(t))
	cfg := config(e.addr)
	cfg.Heartbeat, cfg.ProofTTL = time.Hour, 2*time.Hour
	h := newHandler()
	s := startSubscriber(t, cfg, h)
	h.awaitLine(t, "proof")
	live := time.Now()
	for range 100 {
		must(t, s.Fence(t.Context(), 0))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := e.accepted.Load(); n != 2 || h.proof.After(live) {
		t.Errorf("%d connections; proof of %v after the last one", n, h.proof.Sub(live))
	}
}

func TestRedisProveNoticesASwitch(t *testing.T) {
	t.Parallel()
	for interval, wantsProof := range map[time.Duration]bool{0: false, 2 * time.Hour: true} {
		e := startEndpoint(t, redistest.Start(t))
		cfg := config(e.addr)
		cfg.Heartbeat, cfg.ProofTTL, cfg.DialInterval = time.Hour, 2*time.Hour, interval
		h := newHandler()
		s := startSubscriber(t, cfg, h)
		h.awaitLine(t, "proof")
		for range 15 {
			must(t, s.Prove(t.Context(), 0))
		}
		e.target.Store(redistest.Start(t))
		if err := s.Prove(t.Context(), 0); (err == nil) != wantsProof {
			t.Errorf("dial interval %v: got %v after the switch", interval, err)
		}
	}
}

func TestRedisDialsOnceForAllConnections(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{0, time.Second} {
		old, next := redistest.Start(t), redistest.Start(t)
		e := startEndpoint(t, old)
		cfg := config(e.addr)
		cfg.Connections, cfg.DialInterval = 8, interval
		h := newHandler()
		began := time.Now()
		s := startSubscriber(t, cfg, h)
		waitFor(t, "live bus", func() bool { return subscriber.AllLive(s.Status()) })
		for range 10 {
			h.awaitProof(t)
		}
		waitFor(t, "check", func() bool { return e.accepted.Load() > 2*8 })
		checks := e.accepted.Load() - 2*8
		if took := time.Since(began); checks > int64(took/max(interval, cfg.Heartbeat)) {
			t.Errorf("interval %v: %d new connections in %v", interval, checks, took)
		}

		// The old master still delivers, but the proofs end with the next check.
		e.target.Store(next)
		switched := time.Now()
		before := e.accepted.Load()
		waitFor(t, "checks", func() bool { return e.accepted.Load() > before+1 })
		must(t, s.Fence(t.Context(), 0))
		h.mu.Lock()
		if late := h.proof.Sub(switched); late > max(0, interval-cfg.Heartbeat) {
			t.Errorf("interval %v: proof of %v after the switch", interval, late)
		}
		h.mu.Unlock()
	}
}

func TestRedisRefusesNewConnections(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refuse, accept []any
		reason         string
	}{
		"full": {
			[]any{"CONFIG", "SET", "maxclients", 1}, []any{"CONFIG", "SET", "maxclients", 100},
			"maxclients",
		},
		"password": {
			[]any{"ACL", "SETUSER", "bus", "resetpass", ">new"}, []any{"ACL", "SETUSER", "bus", ">secret"},
			"WRONGPASS",
		},
		"silent": {reason: "timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := redistest.Start(t)
			addUser(t, r, "bus", "allchannels", "+@all")
			e := startEndpoint(t, r)
			cfg := config("redis://bus:secret@" + e.addr)
			if c.refuse == nil {
				cfg.ProofTTL = 6 * time.Second // a check waits almost as long
			}
			f := follow(t, cfg)
			f.works()
			if e.silent.Store(c.refuse == nil); c.refuse != nil {
				do(t, r, c.refuse...)
			}
			f.degrades(c.reason, false)
			f.awaitProof(t)
			publish(t, r, "crm:a:roles", "meanwhile")
			f.awaitLine(t, "event a meanwhile")
			if e.silent.Store(false); c.accept != nil {
				do(t, r, c.accept...)
			}
			f.awaitStatus("complete proofs", func(s subscriber.ConnStatus) bool { return s.Weakness == nil })
			if f.count("doubt") > 0 {
				t.Errorf("calls %q", f.without("proof"))
			}
		})
	}
}

// A stall delays old and new connections alike. It must not pass for a refusal, because the address
// may have switched meanwhile.
func TestRedisStallGivesNoWeakProofs(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	e := startEndpoint(t, r)
	cfg := config(e.addr)
	cfg.ProofTTL = 4 * time.Second
	f := follow(t, cfg)
	f.works()
	do(t, r, "CLIENT", "PAUSE", 1000)
	e.silent.Store(true)
	stalled := time.Now()
	for before := e.accepted.Load(); e.accepted.Load() < before+3; { // two checks time out
		do(t, r, "CLIENT", "PAUSE", 1000) // the next one waits for this
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.proof.After(stalled) && countPrefix(f.lines, "doubt") == 0 {
		t.Errorf("proof of %v after the stall began", f.proof.Sub(stalled))
	}
}
