package guard

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
)

var (
	noConnection = Progress{}
	noAnswer     = Progress{Connected: true}
	answered     = Progress{Connected: true, Answered: true}

	errTimeoutFault = Fault(ReasonTimeout, "%w", ErrTimeout)
	errRefusedFault = Fault(ReasonConnect, "refused")
)

// sentError is an error that the origin sent.
type sentError Trouble

func (e sentError) Error() string    { return fmt.Sprint("trouble ", uint8(e)) }
func (e sentError) Trouble() Trouble { return Trouble(e) }

func faultOf(t Trouble) error { return Fault(ReasonStatus, "%w", sentError(t)) }

// record does a read with the given result. It reports whether the read was admitted.
func (b *breakers) record(rt Route, reached Progress, err error) bool {
	p, d := b.begin(rt)
	if d == 0 {
		b.end(p, reached, err)
	}
	return d == 0
}

func TestRouteBreakerOpens(t *testing.T) {
	for name, tt := range map[string]struct {
		reached Progress
		err     error
		opens   bool
	}{
		"no answer":          {noAnswer, errTimeoutFault, true},
		"time-out in body":   {answered, errTimeoutFault, true},
		"truncated body":     {answered, Fault(ReasonConnect, "%w", io.ErrUnexpectedEOF), true},
		"broken":             {answered, faultOf(Broken), true},
		"unavailable":        {answered, faultOf(Unavailable), true},
		"rate limit":         {answered, Fault(ReasonThrottled, "%w", sentError(RateLimited)), true},
		"denied":             {answered, faultOf(Denied), false},
		"error of one item":  {answered, faultOf(NoTrouble), false},
		"absent":             {answered, cache.ErrAbsent, false},
		"not modified":       {answered, cache.ErrNotModified, false},
		"malformed":          {answered, Fault(ReasonMalformed, "x"), false},
		"oversized":          {answered, Fault(ReasonOversized, "x"), false},
		"canceled by caller": {noAnswer, Fault(ReasonCanceled, "x"), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, rt := newBreakers(), Route{Tenant: "a"}
				for range 50 {
					b.record(rt, tt.reached, tt.err)
				}
				if d := b.delay(rt); d > 0 != tt.opens || d > routeDelay {
					t.Errorf("delay %v, want open %v", d, tt.opens)
				}
				for _, other := range []Route{
					{Tenant: "b"}, {Tenant: "a", Kind: 1}, {Tenant: "a", List: true},
				} {
					if d := b.delay(other); d != 0 {
						t.Errorf("other route %v: delay %v", other, d)
					}
				}
				if n := len(b.routes); n > 1 {
					t.Errorf("%d routes are remembered", n)
				}
			})
		})
	}
}

func TestRouteBreakerToleratesSomeFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, rt := newBreakers(), Route{Tenant: "a"}
		for i := range 100 {
			var err error
			if i%5 < 2 {
				err = faultOf(Broken)
			}
			if !b.record(rt, answered, err) {
				t.Fatalf("open at read %d", i)
			}
		}
	})
}

// An open route admits one probe per delay, even if the previous probe hangs. A successful probe
// closes the breaker and clears the failures.
func TestRouteProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, rt := newBreakers(), Route{Tenant: "a"}
		earlier, _ := b.begin(rt)
		for range routeFailures {
			b.record(rt, answered, errTimeoutFault)
		}
		var probe permit
		for range 10 {
			time.Sleep(routeDelay)
			p, d := b.begin(rt)
			if d != 0 || !p.probe {
				t.Fatalf("%+v, delay %v, want a probe", p, d)
			}
			if d := b.delay(rt); d < routeDelay {
				t.Fatalf("next probe after %v", d)
			}
			b.end(p, answered, errTimeoutFault)
			probe = p
		}
		if b.end(earlier, answered, nil); b.delay(rt) == 0 {
			t.Error("a read that started before the breaker opened has closed it")
		}
		if b.end(probe, answered, nil); b.delay(rt) != 0 {
			t.Error("a successful probe did not close the breaker")
		}
		for range routeFailures - 1 {
			b.record(rt, answered, errTimeoutFault)
		}
		if b.delay(rt) != 0 {
			t.Error("failures before the probe still count")
		}
		time.Sleep(failureMemory + time.Second)
		if b.delay(rt); len(b.routes) != 0 || b.recent.Len() != 0 {
			t.Errorf("%d routes are remembered", len(b.routes))
		}
	})
}

func TestRetryAfterPausesRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, rt := newBreakers(), Route{Tenant: "a"}
		b.record(rt, answered, &cache.FaultError{
			Reason: ReasonThrottled, RetryAfter: 30 * time.Second, Err: sentError(RateLimited),
		})
		time.Sleep(20 * time.Second)
		if d := b.delay(rt); d != 10*time.Second {
			t.Errorf("delay %v, want 10s", d)
		}
		if d := b.delay(Route{Tenant: "b"}); d != 0 {
			t.Errorf("other tenant: delay %v", d)
		}
		if time.Sleep(10 * time.Second); !b.record(rt, answered, nil) {
			t.Error("still paused after 30s")
		}
	})
}

func TestRoutesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreakers()
		for i := range 3 * maxRoutes {
			rt := Route{Tenant: fmt.Sprint(i), Kind: i % 10}
			b.record(rt, answered, nil)
			b.record(rt, answered, faultOf(Broken))
		}
		if len(b.routes) != maxRoutes || b.recent.Len() != maxRoutes {
			t.Errorf("%d routes, want %d", len(b.routes), maxRoutes)
		}
		time.Sleep(failureMemory + time.Second)
		if b.delay(Route{}); len(b.routes) != 0 {
			t.Errorf("%d routes are remembered", len(b.routes))
		}
	})
}

func TestHostBreakerOpensWithoutConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreakers()
		for i := range hostFailures {
			if !b.record(Route{Tenant: fmt.Sprint(i)}, noConnection, errRefusedFault) {
				t.Fatal("open too early")
			}
		}
		other := Route{Tenant: "other"}
		if d := b.delay(other); d == 0 || d > hostDelay {
			t.Errorf("delay %v, want about %v", d, hostDelay)
		}
		time.Sleep(hostDelay)
		if !b.record(other, noConnection, errRefusedFault) || b.delay(other) == 0 {
			t.Error("want exactly one probe")
		}
		time.Sleep(hostDelay)
		if !b.record(other, answered, faultOf(NoTrouble)) || b.delay(Route{Tenant: "x"}) != 0 {
			t.Error("a response did not close the breaker")
		}
	})
}

func TestOneTenantCannotOpenHostBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreakers()
		for kind := range 1000 {
			b.record(Route{Tenant: "a", Kind: kind}, noAnswer, errTimeoutFault)
		}
		if b.host.breaker.IsOpen() {
			t.Error("open")
		}
	})
}

// hangTenants records reads without an answer for enough tenants to open the host's breaker.
func hangTenants(b *breakers) {
	for i := range hostFailures {
		b.record(Route{Tenant: fmt.Sprint(i)}, noAnswer, errTimeoutFault)
	}
}

// If the reads of several tenants hang and nobody gets an answer, the host's breaker opens. It
// still admits a few trials of other tenants at a time, until too many of them hang as well.
func TestHostBreakerAdmitsTrials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreakers()
		hangTenants(b)
		if b.delay(Route{Tenant: "0", Kind: 1}) == 0 {
			t.Error("a tenant whose reads hang is admitted")
		}
		var trials []permit
		for i := range 100 {
			if p, d := b.begin(Route{Tenant: fmt.Sprint("s", i)}); d == 0 {
				trials = append(trials, p)
			}
		}
		if len(trials) != maxTrials {
			t.Fatalf("%d trials at once, want %d", len(trials), maxTrials)
		}
		for _, p := range trials {
			b.end(p, noAnswer, errTimeoutFault)
		}
		for i := range 10_000 {
			b.record(Route{Tenant: fmt.Sprint("t", i)}, noAnswer, errTimeoutFault)
		}
		if n := len(b.host.failingTenants); n != maxFailingTenants {
			t.Errorf("%d hanging tenants are remembered, want %d", n, maxFailingTenants)
		}
		if b.delay(Route{Tenant: "new"}) == 0 {
			t.Errorf("another trial after %d hanging tenants", maxFailingTenants)
		}
		time.Sleep(hostDelay)
		if !b.record(Route{Tenant: "new"}, answered, nil) || b.delay(Route{Tenant: "t9"}) != 0 ||
			len(b.host.failingTenants) != 0 || b.host.trials != 0 {
			t.Errorf("a response did not close the breaker: %+v", b.host)
		}
	})
}

// The first decision after an outage reads its inputs side by side.
func TestOldOutageAdmitsTrials(t *testing.T) {
	for quiet, want := range map[time.Duration]int{failureMemory: 1, time.Minute: 1 + maxTrials} {
		synctest.Test(t, func(t *testing.T) {
			b := newBreakers()
			for range hostFailures {
				b.record(Route{Tenant: "a"}, noConnection, errRefusedFault)
			}
			time.Sleep(quiet)
			admitted := 0
			for kind := range 100 {
				if _, d := b.begin(Route{Tenant: "a", Kind: 1 + kind}); d == 0 {
					admitted++
				}
			}
			if admitted != want {
				t.Errorf("%v after the last failure: %d reads at once, want %d", quiet, admitted, want)
			}
		})
	}
}

func TestSuccessfulTrialClosesHostBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreakers()
		hangTenants(b)
		if !b.record(Route{Tenant: "other"}, answered, nil) || b.host.breaker.IsOpen() {
			t.Error("still open")
		}
	})
}

// A gateway answers for a service that is down. That must open the host's breaker.
func TestGatewayWithoutService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 10*ms), newGuard(t, testConfig())
		recovery := time.Now().Add(time.Minute)
		o.refuse = func(Route) error {
			if time.Now().Before(recovery) {
				return faultOf(Unavailable)
			}
			return nil
		}
		o.callers(t, g, 100, 5*time.Second, anyTenant)
		before := o.refused
		_, slowest := o.callers(t, g, 100, 50*time.Second, anyTenant)
		if n := o.refused - before; n > 400 || slowest > 200*ms {
			t.Errorf("5000 reads caused %d requests, the slowest took %v", n, slowest)
		}
		time.Sleep(time.Until(recovery))
		if failed, _ := o.callers(t, g, 100, 3*time.Second, anyTenant); failed > 100 {
			t.Errorf("%d reads failed after the recovery", failed)
		}
		if n := g.breakers.host.trials; n != 0 {
			t.Errorf("%d trials in flight", n)
		}
	})
}

func TestShortTimeoutDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &Admission{guard: &Guard{cfg: Config{Timeout: 2 * time.Second}}, admitted: time.Now()}
		time.Sleep(500 * time.Millisecond)
		if got := Outcome(a.breakerError(errTimeoutFault)); got != ReasonCanceled {
			t.Errorf("time-out 0.5s after the admission counts as %s", got)
		}
		time.Sleep(time.Second)
		if got := a.breakerError(errTimeoutFault); !errors.Is(got, errTimeoutFault) {
			t.Errorf("time-out 1.5s after the admission counts as %v", got)
		}
	})
}

func BenchmarkOpenHost(b *testing.B) {
	all := newBreakers()
	for i := range hostFailures {
		all.record(Route{Tenant: fmt.Sprint(i)}, noConnection, errRefusedFault)
	}
	for b.Loop() {
		all.delay(Route{Tenant: "a"})
	}
}
