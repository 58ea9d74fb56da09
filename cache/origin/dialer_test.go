package origin

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/dns/dnstest"
)

// lookupFailures are the ways in which DNS gives no answer.
var lookupFailures = map[string]func(context.Context) error{
	"SERVFAIL": func(context.Context) error {
		return &net.DNSError{Err: "server misbehaving", Name: "origin", IsTemporary: true}
	},
	"refused": func(context.Context) error {
		return &net.DNSError{Err: "connection refused", Name: "origin", IsTemporary: true}
	},
	"timeout": func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return hangingLookup(ctx)
	},
	"hang": hangingLookup,
}

func hangingLookup(ctx context.Context) error {
	<-ctx.Done()
	return &net.DNSError{UnwrapErr: ctx.Err(), Err: "i/o timeout", Name: "origin", IsTimeout: true}
}

func (b *balanced) setLookup(lookup func(context.Context) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lookup = lookup
}

func (b *balanced) wantDegraded(want bool) {
	b.Helper()
	got := b.reader.Degraded()
	if want != strings.Contains(strings.Join(got, ""), "lookup origin") {
		b.Errorf("degraded is %q, want a failed lookup: %t", got, want)
	}
}

func (b *balanced) wantPod(want string) {
	b.Helper()
	doc, err := b.reader.Get(b.Context(), "a", role, "k", "")
	if string(doc.Value) != want {
		b.Errorf("got %s, %v; want pod %s", doc.Value, err, want)
	}
}

func TestConnectionsStayWhileLookupsFail(t *testing.T) {
	for name, failure := range lookupFailures {
		for load, c := range map[string]struct {
			pause   time.Duration
			tenants int
			read    string
		}{
			"steady reads":                 {100 * time.Millisecond, 1, "item"},
			"bursts over one connection":   {time.Second, 32, "item"},
			"passthroughs":                 {time.Second, 8, "passthrough"},
			"pauses longer than each pool": {45 * time.Second, 4, "item"},
		} {
			t.Run(name+", "+load, func(t *testing.T) {
				behindBalancer(t, 1, func(b *balanced) {
					b.wantPod("0")
					b.wantDegraded(false)
					b.setLookup(failure)
					b.setEndpoints(1)
					if failed := b.keepReading(time.Minute, c.pause, c.tenants, reads[c.read]); failed > 0 {
						b.Errorf("%d reads fail", failed)
					}
					b.keepReading(3*time.Second, time.Second, 1, reads["item"])
					b.wantDegraded(true)

					b.setLookup(nil)
					b.keepReading(3*time.Second, 100*time.Millisecond, 1, reads["item"])
					b.wantPod("1")
					b.wantDegraded(false)
					if open := b.pods[0].open.Load(); open > 0 {
						b.Errorf("%d connections to the old address stay", open)
					}
				})
			})
		}
	}
}

func TestNoSuchNameEndsTheConnections(t *testing.T) {
	behindBalancer(t, 1, func(b *balanced) {
		b.wantPod("0")
		b.setLookup(func(context.Context) error {
			return &net.DNSError{Err: "no such host", Name: "origin", IsNotFound: true}
		})
		time.Sleep(maxPoolAge)
		err := b.get("a")
		if dns, ok := errors.AsType[*net.DNSError](err); !ok || !dns.IsNotFound {
			b.Errorf("got %v, want no such host", err)
		}
		b.wantDegraded(false)
	})
}

func TestFailedLookupWithoutConnectionsDoesNotWait(t *testing.T) {
	behindBalancer(t, 1, func(b *balanced) {
		b.setLookup(lookupFailures["SERVFAIL"])
		began := time.Now()
		err := b.get("a")
		if took := time.Since(began); outcome(err) != reasonConnect || took > lookupPause {
			b.Errorf("got %v after %v", err, took)
		}
		b.wantDegraded(true)
	})
}

func TestSilentReadKeepsOtherConnectionsWhileLookupsFail(t *testing.T) {
	behindBalancer(t, 1, func(b *balanced) {
		b.burst(2, reads["item"])
		b.setLookup(lookupFailures["SERVFAIL"])
		var hang http.HandlerFunc = func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
		b.pods[0].sickness.Store(&hang)
		if err := b.get("hanging"); outcome(err) != reasonTimeout {
			b.Errorf("got %v, want a timeout", err)
		}
		b.pods[0].sickness.Store(nil)
		b.wantPod("0")
	})
}

func TestOverloadKeepsTheLastConnection(t *testing.T) {
	for name, failure := range lookupFailures {
		t.Run(name, func(t *testing.T) {
			behindBalancer(t, 1, func(b *balanced) {
				var slow http.HandlerFunc = func(w http.ResponseWriter, _ *http.Request) {
					time.Sleep(130 * time.Millisecond)
					writeJSON(w, "{}")
				}
				b.pods[0].sickness.Store(&slow)
				b.burst(1, reads["item"])
				b.setLookup(failure)
				b.keepReading(10*time.Second, 100*time.Millisecond, 32, reads["item"])
				time.Sleep(2 * time.Second)
				if err := b.get("a"); err != nil {
					b.Errorf("after the overload: %v", err)
				}
			})
		})
	}
}

// No read fails, however DNS comes and goes. A name that has moved is followed once it answers.
func TestLookupsComeAndGoProperty(t *testing.T) {
	type phase struct {
		Failure string // DNS works if there is no such failure
		Millis  int
		Tenants int
	}
	phases := rapid.Custom(func(rt *rapid.T) phase {
		names := []string{"", "", "SERVFAIL", "timeout", "hang"}
		return phase{
			Failure: rapid.SampledFrom(names).Draw(rt, "failure"),
			Millis:  rapid.IntRange(1, 40_000).Draw(rt, "ms"),
			Tenants: rapid.IntRange(1, 6).Draw(rt, "tenants"),
		}
	})
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		all := rapid.SliceOfN(phases, 1, 6).Draw(rt, "phases")
		pause := time.Duration(rapid.IntRange(1000, 9000).Draw(rt, "pause in ms")) * time.Millisecond
		var failed int
		var stale int64
		behindBalancer(t, seed, func(b *balanced) {
			b.wantPod("0")
			for _, p := range all {
				b.setLookup(lookupFailures[p.Failure])
				lasts := time.Duration(p.Millis) * time.Millisecond
				failed += b.keepReading(lasts, pause, p.Tenants, reads["item"])
			}
			b.setLookup(nil)
			b.setEndpoints(1)
			failed += b.keepReading(maxPoolAge+pause, pause, 1, reads["item"])
			stale = b.pods[0].open.Load()
		})
		if failed > 0 || stale > 0 {
			rt.Errorf("%d reads fail, and %d connections to the old address stay", failed, stale)
		}
	})
}

func TestConnectionsStayWhileAShortNameFails(t *testing.T) {
	dnstest.InPod(t, func(pod *dnstest.Pod) {
		service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("{}"))
		}))
		defer service.Close()
		cfg := Config{URL: strings.Replace(service.URL, "127.0.0.1", "service", 1), Timeout: time.Minute}
		c := newConnections(NodeDefaults(cfg).withDefaults())
		defer c.close()
		read := func() {
			t.Helper()
			res, err := (&http.Client{Transport: c}).Get(cfg.URL)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
		read()
		pod.IsDown.Store(true)
		c.retireSoon()
		for c.dialer.lookupError() == nil {
			read()
		}
		read()
	})
}
