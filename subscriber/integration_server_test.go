package subscriber_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestRedisWrongServers has servers that answer PINGs and accept subscriptions, but are not the
// bus.
func TestRedisWrongServers(t *testing.T) {
	t.Parallel()
	master, gone := redistest.Start(t), "127.0.0.1:"+redistest.FreePort(t)
	for want, test := range map[string]struct {
		server *redistest.Server
		allow  bool
	}{
		"is a sentinel":       {redistest.StartSentinel(t, master), true},
		"is a replica":        {redistest.Start(t, replicaOf(master.Addr())...), false},
		"has lost its master": {redistest.Start(t, replicaOf(gone)...), true},
		"publish a heartbeat": {redistest.Start(t, "--rename-command", "PUBLISH", ""), false},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			h, cfg := newHandler(), config(test.server.Addr())
			cfg.AllowReplica = test.allow
			s := startSubscriber(t, cfg, h)
			s.Follow("a")
			waitFor(t, want, func() bool { return strings.Contains(fmt.Sprint(s.Status()[0].Err), want) })
			<-time.After(3 * cfg.Heartbeat) // sleep: the subscriber tries again, and no call shows that
			if lines := h.without(""); len(lines) != 0 || s.Status()[0].Live {
				t.Errorf("calls %q, status %+v", lines, s.Status()[0])
			}
		})
	}
}

// replicaOf returns the arguments of a server that replicates another one.
func replicaOf(master string) []string {
	host, port, _ := strings.Cut(master, ":")
	return []string{"--replicaof", host, port}
}

// TestRedisPublisherNeedsMaster demotes a master between two events, and promotes it again.
func TestRedisPublisherNeedsMaster(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	p := newPublisher(t, config(r.Addr()))
	if _, err := p.Publish(t.Context(), "a", "roles", []byte("{}")); err != nil {
		t.Fatal(err)
	}
	replicate(t, r, "127.0.0.1", redistest.FreePort(t))
	err := failedPublish(t, p)
	if text := fmt.Sprint(err); !errors.Is(err, subscriber.ErrWrongServer) ||
		!strings.Contains(text, r.Addr()+" is a replica; publish at its master") {
		t.Errorf("published at a replica: %v", err)
	}
	published := make(chan error, 1)
	go func() {
		_, err := p.Publish(t.Context(), "a", "roles", []byte("{}"))
		published <- err
	}()
	replicate(t, r, "NO", "ONE")
	if err := <-published; err != nil {
		t.Error(err)
	}
}

// TestRedisDemotedMaster demotes a master while it has a subscriber, and promotes it again.
func TestRedisDemotedMaster(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	s := startSubscriber(t, config(r.Addr()), h)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)
	for range 2 {
		replicate(t, r, "127.0.0.1", redistest.FreePort(t))
		h.awaitLine(t, "doubt role")
		waitFor(t, "reason", func() bool {
			return strings.Contains(fmt.Sprint(s.Status()[0].Err), "is a replica")
		})
		h.reset()
		replicate(t, r, "NO", "ONE")
		h.awaitLine(t, "confirmed a")
		h.awaitProof(t)
		publish(t, r, "crm:a:roles", "1")
		h.awaitLine(t, "event a 1")
		h.reset()
	}
}

func replicate(t testing.TB, r *redistest.Server, host, port string) {
	t.Helper()
	if err := r.Client().ReplicaOf(t.Context(), host, port).Err(); err != nil {
		t.Fatal(err)
	}
}

// TestRedisAllowedReplica follows a master through its replica.
func TestRedisAllowedReplica(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t, "--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1")
	replica, h := redistest.Start(t, replicaOf(master.Addr())...), newHandler()
	cfg := config(replica.Addr())
	cfg.AllowReplica = true
	s := startSubscriber(t, cfg, h)
	s.Follow("a")
	for range 2 {
		h.awaitLine(t, "confirmed a")
		h.awaitLine(t, "proof")
		_, err := master.Client().Publish(t.Context(), "crm:a:roles", `{"eventId":"1"}`).Result()
		if err != nil {
			t.Fatal(err)
		}
		h.awaitLine(t, "event a 1")
		if st := s.Status()[0]; !st.Live || !st.Replicated || st.Weakness != nil {
			t.Errorf("%+v", st)
		}
		h.reset()
		master.Stop()
		h.awaitLine(t, "doubt role")
		h.reset()
		master.Restart()
	}
}

// TestRedisRefusesHeartbeats changes what a server permits while a subscriber is connected.
func TestRedisRefusesHeartbeats(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	addUser(t, r, "bus", "allchannels", "+@all", "-publish")
	cfg := config(r.Addr())
	cfg.Username, cfg.Password = "bus", "secret"
	s := startSubscriber(t, cfg, h)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	for range 2 {
		for rule, weak := range map[string]bool{"-publish": true, "+publish": false} {
			addUser(t, r, "bus", rule)
			waitFor(t, "effect of "+rule, func() bool {
				st := s.Status()[0]
				return st.Live && (st.Weakness != nil) == weak
			})
			h.awaitProof(t)
		}
	}
	if n := h.count("doubt"); n != 0 {
		t.Errorf("%d doubts", n)
	}
}

// TestRedisWithoutHello has a server like Redis 5.
func TestRedisWithoutHello(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t, "--rename-command", "HELLO", ""), newHandler()
	s := startSubscriber(t, config(r.Addr()), h)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)
	if st := s.Status()[0]; !st.Live || !strings.Contains(fmt.Sprint(st.Weakness), "role") {
		t.Errorf("%+v", st)
	}
}

// TestRedisWithFullDisk has a server that cannot save its data. It answers PINGs with an error, but
// still delivers events.
func TestRedisWithFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r, h := redistest.Start(t, "--dir", dir, "--save", "3600 1"), newHandler()
	c := r.Client()
	if err := errors.Join(c.Set(t.Context(), "a", "b", 0).Err(), os.Remove(dir)); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "error in place of a PONG", func() bool {
		_ = c.BgSave(t.Context()).Err()
		return c.Ping(t.Context()).Err() != nil
	})
	startSubscriber(t, config(r.Addr()), h).Follow("a")
	h.awaitLine(t, "confirmed a")
	for range 3 {
		h.awaitProof(t)
	}
	if n := h.count("doubt"); n != 0 {
		t.Errorf("%d doubts", n)
	}
}

// TestRedisHugeReplies has a server that announces replies beyond any memory, on each kind of
// connection.
func TestRedisHugeReplies(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	proxy := newReplyProxy(t, r.Addr())
	startSubscriber(t, config(proxy.addr), h).Follow("a")
	p := newPublisher(t, config(proxy.addr))
	h.awaitLine(t, "confirmed a")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, header := range []string{
		"$4611686018427387904\r\n", "$107374182400\r\n", "*6871947673\r\n",
	} {
		h.awaitProof(t)
		h.reset()
		proxy.insert.Store(&header)
		h.await(t, "doubt", func([]string) bool { return h.proof.IsZero() })

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if _, err := p.Publish(ctx, "a", "roles", nil); err == nil {
			t.Errorf("%q: an event was acknowledged", header)
		}
		cancel()
		err := subscriber.Listen(t.Context(), config(proxy.addr), "", func() {}, nil)
		if err == nil {
			t.Errorf("%q: Listen returned no error", header)
		}
		proxy.insert.Store(nil)
		h.awaitLine(t, "confirmed a")
		if _, err := p.Publish(t.Context(), "a", "roles", nil); err != nil {
			t.Error(err)
		}
	}
	runtime.ReadMemStats(&after)
	// The smallest reply announces 100 GB. Other tests allocate meanwhile, too.
	if mb := (after.TotalAlloc - before.TotalAlloc) >> 20; mb > 10_000 {
		t.Errorf("allocated %d MB", mb)
	}
}
