package subscriber_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestRedisProofFollowsEarlierEvents(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	s := startSubscriber(t, config(r.Addr()), h)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	for i := range 30 {
		id := fmt.Sprint(i)
		publish(t, r, "crm:a:roles", id)
		now := time.Now()
		h.await(t, "proof after the event", func(lines []string) bool {
			if !h.proof.After(now) {
				return false
			}
			if !slices.Contains(lines, "event a "+id) {
				t.Errorf("proof before event %s", id)
			}
			return true
		})
	}
	s.Unfollow("a")
}

func TestRedisReconnectsAfterKill(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	startSubscriber(t, config(r.Addr()), h).Follow("a", "b")
	h.awaitLine(t, "confirmed a")
	h.awaitLine(t, "confirmed b")
	for range 5 {
		h.awaitProof(t)
		h.reset()
		killPubSub(t, r)
		h.awaitLine(t, "confirmed a")
		h.awaitLine(t, "confirmed b")
		h.await(t, "doubt, two confirmations, and a proof", func(lines []string) bool {
			doubt := slices.Index(lines, "doubt connection")
			return doubt >= 0 && slices.Index(lines[doubt:], "proof") >= 3
		})
		publish(t, r, "crm:b:users", "1")
		h.awaitLine(t, "event b 1")
	}
}

func TestRedisStartsAfterSubscriber(t *testing.T) {
	t.Parallel()
	r, h := redistest.New(t), newHandler()
	s := startSubscriber(t, config(r.Addr()), h)
	s.Follow("a")
	waitFor(t, "error in the status", func() bool { return s.Status()[0].Err != nil })
	for range 2 {
		h.reset()
		r.Restart()
		h.awaitLine(t, "confirmed a")
		h.awaitProof(t)
		if st := s.Status()[0]; !st.Live || st.Channels != 3 || st.Tenants != 1 {
			t.Errorf("status %+v", st)
		}
		publish(t, r, "crm:a:roles", "1")
		h.awaitLine(t, "event a 1")
	}
	h.reset()
	r.Stop()
	h.awaitLine(t, "doubt connection")
	if s.Status()[0].Live {
		t.Error("live without a server")
	}
}

func TestRedisFrozenServerRaisesDoubt(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	cfg := config(r.Addr())
	cfg.ProofTTL = 2 * time.Second
	s := startSubscriber(t, cfg, h)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)
	h.reset()
	r.Freeze()
	frozen := time.Now()
	h.await(t, "doubt", func(lines []string) bool {
		return slices.Contains(lines, "doubt pong") || slices.Contains(lines, "doubt beat")
	})
	// Tests in bubbles check the exact time. A blocked write must not delay the doubt for long.
	if took := time.Since(frozen); took > 5*cfg.ProofTTL {
		t.Errorf("noticed after %v", took)
	}
	waitFor(t, "timeout of another attempt", func() bool {
		return strings.Contains(fmt.Sprint(s.Status()[0].Err), "timeout")
	})
	h.reset()
	r.Thaw()
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)
}

func TestRedisRunReturnsWhileServerIsFrozen(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	r.Freeze()
	defer r.Thaw()
	cfg := config(r.Addr())
	s, err := subscriber.New(cfg, kinds{}, newHandler(), slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	start := time.Now()
	_ = s.Run(ctx)
	if took := time.Since(start); took > cfg.ProofTTL/2 { // the handshake would take ProofTTL
		t.Errorf("Run returned after %v", took)
	}
}

func TestRedisTenThousandTenants(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	cfg := config(r.Addr())
	cfg.Connections = 2
	s := startSubscriber(t, cfg, h)
	tenants := make([]string, 10_000)
	for i := range tenants {
		tenants[i] = fmt.Sprintf("tenant-%d", i)
	}
	allConfirmed := func(lines []string) bool {
		return len(lines) >= len(tenants) && countPrefix(lines, "confirmed") == len(tenants)
	}
	s.Follow(tenants...)
	h.await(t, "confirmation of all tenants", allConfirmed)
	h.reset()
	killPubSub(t, r)
	h.await(t, "second confirmation of all tenants", allConfirmed)
	publish(t, r, "crm:tenant-9999:users", "1")
	h.awaitLine(t, "event tenant-9999 1")
	s.Unfollow(tenants...)
	waitFor(t, "end of the subscriptions", func() bool {
		channels, err := r.Client().PubSubChannels(t.Context(), "crm:tenant-*").Result()
		return err == nil && len(channels) == 0
	})
}

func TestRedisOverflowRaisesDoubt(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	cfg := config(r.Addr())
	cfg.QueueEvents = 10
	release := make(chan struct{})
	h.onEvent = func() { <-release }
	startSubscriber(t, cfg, h).Follow("a")
	h.awaitLine(t, "confirmed a")
	for i := range 1000 {
		publish(t, r, "crm:a:roles", fmt.Sprint(i))
	}
	close(release)
	h.awaitLine(t, "doubt overflow")
	h.awaitProof(t) // the queue has room again
	publish(t, r, "crm:a:roles", "last")
	h.awaitLine(t, "event a last")

	next, doubt := 0, false
	for _, line := range h.without("proof") {
		var n int
		switch {
		case line == "doubt overflow":
			doubt = true
		case strings.HasPrefix(line, "event a "):
			if _, err := fmt.Sscanf(line, "event a %d", &n); err != nil {
				continue // the last one
			}
			if n != next && !doubt {
				t.Errorf("event %d in place of %d, without a doubt", n, next)
			}
			next, doubt = n+1, false
		}
	}
}

func TestRedisHugeAndHostileMessages(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	startSubscriber(t, config(r.Addr()), h).Follow("a")
	h.awaitLine(t, "confirmed a")
	for _, payload := range []string{
		strings.Repeat("x", 10<<20), strings.Repeat("[", 1_000_000), "\x00\xff",
	} {
		if err := r.Client().Publish(t.Context(), "crm:a:roles", payload).Err(); err != nil {
			t.Fatal(err)
		}
	}
	publish(t, r, "crm:a:roles", "1")
	h.awaitLine(t, "event a 1")
	want := []string{
		"confirmed a", "refused a oversized", "refused a too_deep", "refused a malformed", "event a 1",
	}
	if got := h.without("proof"); !slices.Equal(got, want) {
		t.Errorf("calls %q, want %q", got, want)
	}
}

func TestRedisTLSAndUser(t *testing.T) {
	t.Parallel()
	cert, key, pool := certificate(t)
	port := redistest.FreePort(t)
	r, h := redistest.Start(t, "--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key,
		"--tls-auth-clients", "no"), newHandler()
	addUser(t, r, "bus", "resetchannels", "&crm:*", "-@all",
		"+subscribe", "+unsubscribe", "+publish", "+ping")
	cfg := config(net.JoinHostPort("127.0.0.1", port))
	cfg.Username, cfg.PasswordFile = "bus", filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(cfg.PasswordFile, []byte("wrong\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.TLS = &tls.Config{RootCAs: pool}
	s := startSubscriber(t, cfg, h)
	s.Follow("a")
	waitFor(t, "WRONGPASS in the status", func() bool {
		return strings.Contains(fmt.Sprint(s.Status()[0].Err), "WRONGPASS")
	})
	const inUTF16 = "\xff\xfes\x00e\x00c\x00r\x00e\x00t\x00\r\x00\n\x00" // as PowerShell writes it
	if err := os.WriteFile(cfg.PasswordFile, []byte(inUTF16), 0o600); err != nil {
		t.Fatal(err)
	}
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)

	p := newPublisher(t, cfg)
	n, err := p.Publish(t.Context(), "a", "roles", []byte(`{"eventId":"7","data":{}}`))
	if n != 1 || err != nil {
		t.Errorf("published to %d subscribers: %v", n, err)
	}
	h.awaitLine(t, "event a 7")
	if n := h.count("doubt"); n != 0 {
		t.Errorf("%d doubts about a server that refused the login", n)
	}
}

func TestRedisForbiddenBeatsRaiseNoDoubt(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"channel": {"resetchannels", "&crm:a:*", "+@all"},
		"publish": {"allchannels", "+@all", "-publish"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, h := redistest.Start(t), newHandler()
			addUser(t, r, "bus", rules...)
			cfg := config(r.Addr())
			cfg.Username, cfg.Password = "bus", "secret"
			cfg.ProofTTL = 3 * time.Second // the default
			startSubscriber(t, cfg, h).Follow("a")
			h.awaitLine(t, "confirmed a")
			overdue := time.Now().Add(2 * cfg.ProofTTL) // for a beat that is wrongly expected
			h.await(t, "late proof or doubt", func(lines []string) bool {
				return h.proof.After(overdue) || countPrefix(lines, "doubt") > 0
			})
			if h.count("doubt") > 0 {
				t.Errorf("calls %q, want no doubt", h.without("proof"))
			}
		})
	}
}

func TestRedisFenceFollowsEarlierEvents(t *testing.T) {
	t.Parallel()
	slow := func() { <-time.After(500 * time.Microsecond) } // sleep: lets events queue up
	for name, test := range map[string]struct {
		callers int
		onEvent func()
	}{
		"fast handler": {1, nil},
		"slow handler": {1, slow},
		"many callers": {20, slow},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, h := redistest.Start(t), newHandler()
			h.onEvent = test.onEvent
			s := startSubscriber(t, config(r.Addr()), h)
			s.Follow("a")
			h.awaitLine(t, "confirmed a")
			h.awaitProof(t)
			var callers sync.WaitGroup
			for caller := range test.callers {
				callers.Go(func() {
					for i := range 1000 / test.callers {
						id := fmt.Sprintf("%d.%d", caller, i)
						message := fmt.Sprintf(`{"eventId":%q}`, id)
						err := r.Client().Publish(t.Context(), "crm:a:roles", message).Err()
						if err := errors.Join(err, s.Fence(t.Context(), s.Conn("a"))); err != nil {
							t.Error(err)
							return
						}
						if !h.has("event a " + id) {
							t.Errorf("the fence held before event %s", id)
						}
					}
				})
			}
			callers.Wait()
		})
	}
}

func TestRedisLostConnectionEndsFence(t *testing.T) {
	t.Parallel()
	r, h := redistest.Start(t), newHandler()
	release := make(chan struct{})
	h.onEvent = func() { <-release }
	s := startSubscriber(t, config(r.Addr()), h)
	defer close(release)
	s.Follow("a")
	h.awaitLine(t, "confirmed a")
	h.awaitProof(t)
	publish(t, r, "crm:a:roles", "1")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := s.Fence(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v while the event is being handled", err)
	}
	result := make(chan error)
	go func() { result <- s.Fence(context.Background(), 0) }()
	killPubSub(t, r)
	if err := <-result; !errors.Is(err, subscriber.ErrNotLive) {
		t.Error(err)
	}
}

func TestNewChecksConfig(t *testing.T) {
	t.Parallel()
	bad := subscriber.Config{
		Namespace: "c rm", Heartbeat: time.Second, ProofTTL: time.Second, Connections: -1, QueueBytes: 1,
	}
	_, err := subscriber.New(bad, kinds{}, newHandler(), slog.New(slog.DiscardHandler), nil)
	for _, word := range []string{"namespace", "proof TTL", "connections", "queue bytes"} {
		if !strings.Contains(fmt.Sprint(err), word) {
			t.Errorf("the error does not mention %q: %v", word, err)
		}
	}
}
