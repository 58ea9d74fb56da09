package guard

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// burst starts reads of callers together, and returns how many failed and how long all took.
func (o *simOrigin) burst(t *testing.T, g *Guard, reads, tenants int) (int32, time.Duration) {
	t.Helper()
	var failed atomic.Int32
	var all sync.WaitGroup
	began := time.Now()
	for i := range reads {
		all.Go(func() {
			if o.read(t.Context(), g, Route{Tenant: fmt.Sprint(i % tenants), Kind: i}) != nil {
				failed.Add(1)
			}
		})
	}
	all.Wait()
	return failed.Load(), time.Since(began)
}

// clients keeps eight reads of each tenant pending, until stop is called.
func (o *simOrigin) clients(t *testing.T, g *Guard, tenants ...string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for _, tenant := range tenants {
		for range 8 {
			all.Go(func() {
				for ctx.Err() == nil {
					_ = o.read(ctx, g, Route{Tenant: tenant})
					time.Sleep(10 * ms)
				}
			})
		}
	}
	return func() { cancel(); all.Wait() }
}

func TestColdBurstTakesOneRoundTrip(t *testing.T) {
	for _, latency := range []time.Duration{5 * ms, 100 * ms, time.Second} {
		simulate(t, latency.String(), func(t *testing.T) {
			o, g := newOrigin(0, latency), newGuard(t, testConfig())
			if failed, took := o.burst(t, g, 64, 64); failed > 0 || took > latency+ms {
				t.Errorf("%d failed in %v", failed, took)
			}
		})
	}
}

func TestBurstAfterOriginBecameSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 5*ms), newGuard(t, testConfig())
		o.callers(t, g, 200, 5*time.Second, anyTenant)
		o.latency = uniform(300*ms, 500*ms)
		for range 5 {
			if failed, took := o.burst(t, g, 160, 40); failed > 0 || took > 1500*ms {
				t.Errorf("%d failed in %v", failed, took)
			}
		}
	})
}

func TestTroubleOfSomeTenantsDelaysNoOthers(t *testing.T) {
	hanging := constant(time.Hour)
	for name, tt := range map[string]struct {
		tenants []string
		latency func(Route) time.Duration
	}{
		"one is slow":  {[]string{"a"}, uniform(700*ms, 1500*ms)},
		"six are slow": {[]string{"a", "b", "c", "d", "e", "f"}, uniform(700*ms, 1500*ms)},
		"one hangs":    {[]string{"a"}, hanging},
		"four hang":    {[]string{"a", "b", "c", "d"}, hanging},
	} {
		simulate(t, name, func(t *testing.T) {
			o, g := newOrigin(0, 0), newGuard(t, testConfig())
			o.latency = func(rt Route) time.Duration {
				if rt.Tenant >= "a" {
					return tt.latency(rt)
				}
				return 10 * ms
			}
			defer o.clients(t, g, tt.tenants...)()
			for _, pause := range []time.Duration{2100 * ms, 3 * time.Second, 20 * time.Second} {
				time.Sleep(pause)
				if failed, took := o.burst(t, g, 60, 60); failed > 0 || took > 50*ms {
					t.Errorf("%d reads of other tenants failed, and all took %v", failed, took)
				}
			}
		})
	}
}

// The slowest reads of a burst time out one after the other, with no response in between.
func TestStragglersAreNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 0), newGuard(t, testConfig())
		o.latency = func(rt Route) time.Duration {
			if rt.Kind%8 == 0 {
				return time.Minute
			}
			return 100 * ms
		}
		for range 2 {
			if failed, _ := o.burst(t, g, 64, 64); failed != 8 || g.Load().Limit != 64 {
				t.Errorf("%d reads failed, want the 8 that hang; %+v", failed, g.Load())
			}
		}
	})
}

// A process that does not run misses the responses, and finds all deadlines passed.
func TestOwnStallIsNoEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuard(t, testConfig())
		var all sync.WaitGroup
		for i := range 64 {
			all.Go(func() {
				read := Read{Route: anyTenant(i), Exchange: &fakeExchange{}}
				_ = g.Do(t.Context(), read, func(ctx context.Context) error {
					time.Sleep(3 * time.Second)
					return ctx.Err()
				})
			})
		}
		all.Wait()
		if failed, took := newOrigin(0, 100*ms).burst(t, g, 64, 64); failed > 0 || took > 101*ms {
			t.Errorf("%d failed in %v", failed, took)
		}
	})
}

// One node with its 64 slots would keep 1.2 s of work in the queue of this origin.
func TestPlateauLowersTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(5, 100*ms), newGuard(t, testConfig())
		began := time.Now()
		o.callers(t, g, 70, 30*time.Second, anyTenant)
		expect(t, "too many callers", o.between(began, time.Now()), 49, time.Second)
		time.Sleep(evidenceTime)
		if l := g.Load(); l.Limit != 64 {
			t.Errorf("afterward: %+v", l)
		}
	})
}

func TestPlateau(t *testing.T) {
	type point struct{ inFlight, ms int }
	for name, tt := range map[string]struct {
		sets []point
		want bool
	}{
		"a growing queue": {[]point{
			{15, 300}, {18, 360}, {22, 440}, {26, 520}, {31, 620}, {37, 740},
		}, true},
		"waves in a queue": {[]point{
			{20, 400}, {28, 560}, {21, 420}, {30, 600}, {22, 440}, {29, 580},
		}, true},
		"waves, and one set of noise": {[]point{
			{20, 400}, {28, 560}, {21, 420}, {20, 600}, {15, 440}, {22, 580}, {16, 400}, {24, 600},
		}, true},
		"steps, which the reads follow later": {[]point{
			{10, 300}, {10, 450}, {15, 450}, {15, 700}, {23, 700}, {23, 1000}, {33, 1000}, {33, 1500},
			{50, 1500}, {50, 900}, {30, 900},
		}, false},
		"more load": {[]point{
			{10, 800}, {15, 810}, {22, 790}, {33, 800}, {50, 820}, {64, 800},
		}, false},
		"short waves": {[]point{
			{20, 40}, {28, 56}, {21, 42}, {30, 60}, {22, 44}, {29, 58},
		}, false},
		"only few reads": {[]point{
			{4, 400}, {6, 600}, {4, 400}, {6, 600}, {4, 400}, {6, 600},
		}, false},
	} {
		var e evidence
		for _, p := range tt.sets {
			s := sample{ticket: ticket{inFlight: p.inFlight}, took: time.Duration(p.ms) * ms}
			e.addSet(sampleSet{sample: s}, testConfig().Timeout)
		}
		if e.isComplete() != tt.want {
			t.Errorf("%s: %d moves", name, e.moves)
		}
	}
}

// The capacity falls while all slots are taken, so only the time-outs show the queue.
func TestTimeoutsLowerTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(64, 100*ms), newGuard(t, testConfig())
		began := time.Now()
		time.AfterFunc(2*time.Second, func() { o.change(2, 100*ms) })
		o.callers(t, g, 700, 22*time.Second, anyTenant)
		expect(t, "then", o.between(began.Add(12*time.Second), began.Add(22*time.Second)), 19,
			time.Second)
	})
}

// Time-outs are evidence. But the origin that returns has no queue, although it is slower now.
func TestLimitReturnsWithoutQueue(t *testing.T) {
	for _, tt := range []struct {
		perSecond int
		latency   time.Duration
	}{{6, time.Second}, {20, time.Second}, {50, time.Second}, {10, 650 * ms}, {50, 400 * ms}} {
		for _, hang := range []time.Duration{2500 * ms, 5 * time.Second, 20 * time.Second} {
			simulate(t, fmt.Sprint(tt, hang), func(t *testing.T) {
				o, g := newOrigin(0, 10*ms), newGuard(t, testConfig())
				time.AfterFunc(5*time.Second, func() { o.change(0, time.Hour) })
				time.AfterFunc(5*time.Second+hang, func() { o.change(0, tt.latency) })
				o.callers(t, g, tt.perSecond, 15*time.Second+hang, anyTenant)
				if failed, took := o.burst(t, g, 128, 128); failed > 0 || took > 2*tt.latency+ms {
					t.Errorf("%d failed in %v", failed, took)
				}
			})
		}
	}
}

// The reads in flight double, and the rate stays the same, as in a queue.
func TestGradualSlowdownIsNoQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g, began := newOrigin(0, 0), newGuard(t, testConfig()), time.Now()
		o.latency = func(Route) time.Duration { return min(250*ms+time.Since(began)/20, 650*ms) }
		o.callers(t, g, 50, 9*time.Second, anyTenant)
		if failed, _ := o.burst(t, g, 160, 160); failed > 0 {
			t.Errorf("%d reads failed", failed)
		}
	})
}

// A queue that lasts becomes the base of the target. That must not end in time-outs for good.
func TestLongOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, began := newOrigin(3, 100*ms), time.Now()
		var nodes sync.WaitGroup
		for _, g := range newGuards(t, 2) {
			nodes.Go(func() { o.callers(t, g, 20, 5*time.Minute, anyTenant) })
			time.Sleep(7 * ms)
		}
		nodes.Wait()
		if s := o.between(began, time.Now()); s.perSecond < 29 || s.wasted > 0.02 {
			t.Errorf("%v, of 30/s", s)
		}
	})
}
