package postgres

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/dns/dnstest"
)

// lookupTakes returns a lookup that ends with an error, which may be nil, after some time.
func lookupTakes(d time.Duration, err error) *func(context.Context) error {
	lookup := func(ctx context.Context) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return err
	}
	return &lookup
}

// forEachLookupFailure runs a test whose pool has one connection when DNS stops answering.
func forEachLookupFailure(t *testing.T, test func(*fakeServer)) {
	t.Helper()
	for name, lookup := range map[string]*func(context.Context) error{
		"SERVFAIL": lookupTakes(0, &net.DNSError{Err: "server misbehaving", IsTemporary: true}),
		"timeout":  lookupTakes(40*time.Second, &net.DNSError{Err: "i/o timeout", IsTimeout: true}),
	} {
		t.Run(name, func(t *testing.T) {
			withFakeServer(t, func(s *fakeServer) {
				s.readAtOnce(1, 1)
				s.lookup.Store(lookup)
				test(s)
			})
		})
	}
}

func TestReadsShareAConnectionWhileLookupsFail(t *testing.T) {
	forEachLookupFailure(t, func(s *fakeServer) {
		s.readAtOnce(8, 300)
		s.expectOpen("during the outage", 1)
		s.lookup.Store(nil)
		time.Sleep(time.Minute)
		s.readAtOnce(8, 400)
		s.expectOpen("after the outage", 8)
	})
}

func TestConnectionsOutliveTheirLifetimeWhileLookupsFail(t *testing.T) {
	forEachLookupFailure(t, func(s *fakeServer) {
		readFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Minute) {
				s.readAtOnce(1, 1)
			}
		}
		readFor(2 * time.Hour)
		s.lookup.Store(nil)
		readFor(2 * time.Minute)
		if got := s.attempts.Load(); got != 2 {
			s.Errorf("after the outage, the pool has connected %d times, want 2", got)
		}
		readFor(75 * time.Minute)
		if got := s.attempts.Load(); got != 3 {
			s.Errorf("after another lifetime, the pool has connected %d times, want 3", got)
		}
	})
}

func TestFirstConnectionWaitsForASlowLookup(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.lookup.Store(lookupTakes(time.Second, nil))
		s.readAtOnce(2, 1)
	})
}

func TestNoSuchNameFailsTheRead(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		_, giveBack, err := s.pool.Borrow(s.Context())
		if err != nil {
			s.Fatal(err)
		}
		defer giveBack()
		s.lookup.Store(lookupTakes(0, &net.DNSError{Err: "no such host", IsNotFound: true}))
		err = s.read(0)
		if !errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("got %v, want no such host at once", err)
		}
	})
}

func TestPoolKnowsThatAShortNameFails(t *testing.T) {
	t.Parallel()
	dnstest.InPod(t, func(pod *dnstest.Pod) {
		source := func() (string, string, error) { return "postgres://app@service/app", "", nil }
		pool, err := Open(Settings{Source: source, Connections: 1, Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		for _, isDown := range []bool{false, true} {
			pod.IsDown.Store(isDown)
			if pool.lookupsFail(t.Context()) != isDown {
				t.Errorf("DNS is down: %t, and the pool says otherwise", isDown)
			}
		}
	})
}
