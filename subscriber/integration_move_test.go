package subscriber_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache/dns/dnstest"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// listenAt follows tenant a at one server.
func listenAt(t *testing.T, r *redistest.Server) *handler {
	t.Helper()
	h := newHandler()
	startSubscriber(t, config(r.Addr()), h).Follow("a")
	h.awaitLine(t, "confirmed a")
	return h
}

func announce(t *testing.T, p *subscriber.Publisher, id string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := p.Announce(ctx, "a", "roles", subscriber.Announcement{ID: id}); err != nil {
		t.Error(err)
	}
}

// The old server has a subscriber too, so the number of receivers shows no move.
func TestRedisPublisherFollowsAMove(t *testing.T) {
	t.Parallel()
	old, next := redistest.Start(t), redistest.Start(t)
	atOld, atNext := listenAt(t, old), listenAt(t, next)
	e := startEndpoint(t, old)
	cfg := config(e.addr)
	p := newPublisher(t, cfg)
	announce(t, p, "before")
	atOld.awaitLine(t, "event a before")
	e.target.Store(next)
	time.Sleep(cfg.Heartbeat) // sleep: the publisher may stay for that long
	announce(t, p, "after")
	atNext.awaitLine(t, "event a after")
}

func TestRedisPublisherReplacesASilentConnection(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	h := listenAt(t, r)
	e := startEndpoint(t, r)
	cfg := config(e.addr)
	cfg.ProofTTL = 12 * time.Second
	p := newPublisher(t, cfg)
	announce(t, p, "1")

	e.dead.Store(math.MaxInt64)
	began := time.Now()
	second := make(chan struct{})
	go func() { defer close(second); announce(t, p, "2") }()
	waitFor(t, "dropped data", func() bool { return e.dropped.Load() > 0 })
	e.dead.Store(e.accepted.Load()) // only new connections work
	announce(t, p, "3")
	<-second
	if took := time.Since(began); took >= cfg.ProofTTL {
		t.Errorf("took %v, want a third of %v", took, cfg.ProofTTL)
	}
	h.awaitLine(t, "event a 3")
	events := slices.DeleteFunc(h.without("proof"), func(l string) bool { return l == "confirmed a" })
	if diff := cmp.Diff([]string{"event a 1", "event a 2", "event a 3"}, events); diff != "" {
		t.Error(diff)
	}
}

// nameServer answers Go's resolver in memory. It fails with a response code, or is silent.
func nameServer(code byte, isSilent bool) *net.Resolver {
	serve := func(conn net.Conn) {
		defer conn.Close()
		if isSilent {
			_, _ = io.Copy(io.Discard, conn)
			return
		}
		message := make([]byte, 1024) // two bytes of length, two of ID, and two of flags come first
		n, _ := conn.Read(message)
		message[4] |= 0x80       // a response
		message[5] = 0x80 | code // with recursion
		_, _ = conn.Write(message[:n])
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		client, server := net.Pipe()
		context.AfterFunc(ctx, func() { _ = client.Close() })
		go serve(server)
		return client, nil
	}
	return &net.Resolver{PreferGo: true, Dial: dial}
}

func TestRedisPublisherWithoutDNS(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		resolver *net.Resolver
		goesOn   bool
	}{
		"SERVFAIL":     {nameServer(2, false), true},
		"timeout":      {nameServer(0, true), true},
		"no such name": {nameServer(3, false), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, next := redistest.Start(t), redistest.Start(t)
			atOld, atNext := listenAt(t, old), listenAt(t, next)
			e := startEndpoint(t, old)
			var fails atomic.Bool
			cfg := config("redis.invalid.:6379")
			cfg.ProofTTL = 9 * time.Second
			cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if fails.Load() {
					return (&net.Dialer{Resolver: c.resolver}).DialContext(ctx, network, address)
				}
				return new(net.Dialer).DialContext(ctx, network, e.addr)
			}
			p := newPublisher(t, cfg)
			announce(t, p, "before")

			fails.Store(true)
			time.Sleep(cfg.Heartbeat) // sleep: until the next lookup
			if c.goesOn {
				announce(t, p, "meanwhile")
				atOld.awaitLine(t, "event a meanwhile")
			} else if err := failedPublish(t, p); !strings.Contains(fmt.Sprint(err), "no such host") {
				t.Errorf("got %v", err)
			}

			e.target.Store(next)
			fails.Store(false)
			time.Sleep(cfg.Heartbeat) // sleep: until the next lookup
			announce(t, p, "after")
			atNext.awaitLine(t, "event a after")
		})
	}
}

// The marks show whether a second doubt is to come, so the test need not wait for it.
func TestRedisAnnouncesSecondDoubt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		leave func(t *testing.T, old *redistest.Server)
		want  bool
	}{
		"the old server lives on": {func(*testing.T, *redistest.Server) {}, true},
		"the old server is demoted": {func(t *testing.T, old *redistest.Server) {
			t.Helper()
			do(t, old, "REPLICAOF", "127.0.0.1", redistest.FreePort(t))
		}, true},
		"the old server ends": {func(_ *testing.T, old *redistest.Server) { old.Stop() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, next := redistest.Start(t), redistest.Start(t)
			marks := next.Client().Subscribe(t.Context(), "crm:~mark")
			defer marks.Close()
			e := startEndpoint(t, old)
			cfg := config(e.addr)
			cfg.ProofTTL = 6 * time.Second
			f := follow(t, cfg)
			f.works()
			e.target.Store(next)
			c.leave(t, old)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			mark, err := marks.ReceiveMessage(ctx)
			must(t, err)
			if got := strings.Contains(mark.Payload, "+"); got != c.want {
				t.Errorf("mark %q after the calls %q", mark.Payload, f.without("proof"))
			}
		})
	}
}

func TestRedisPublisherWhileAShortNameFails(t *testing.T) {
	t.Parallel()
	dnstest.InPod(t, func(pod *dnstest.Pod) {
		server := redistest.Start(t)
		at := listenAt(t, server)
		cfg := config(strings.Replace(server.Addr(), "127.0.0.1", "service", 1))
		cfg.ProofTTL = 9 * time.Second
		p := newPublisher(t, cfg)
		announce(t, p, "before")
		pod.IsDown.Store(true)
		time.Sleep(cfg.Heartbeat) // sleep: until the next lookup
		announce(t, p, "meanwhile")
		at.awaitLine(t, "event a meanwhile")
	})
}
