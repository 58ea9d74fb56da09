package guard

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

const ms = time.Millisecond

// expect checks a period. The origin may waste at most 2 % of its work.
func expect(t *testing.T, period string, got simStats, perSecond float64, queue time.Duration) {
	t.Helper()
	t.Logf("%s: %v", period, got)
	if got.perSecond < perSecond || got.queue > queue || got.wasted > 0.02 {
		t.Errorf("%s: %v, want %.0f/s and a queue of at most %v", period, got, perSecond, queue)
	}
}

// simulate runs a subtest in a bubble.
func simulate(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func uniform(from, to time.Duration) func(Route) time.Duration {
	random := rand.New(rand.NewPCG(1, 2))
	return func(Route) time.Duration { return from + time.Duration(random.Int64N(int64(to-from))) }
}

func TestNodesShareAnOrigin(t *testing.T) {
	for _, tt := range []struct {
		nodes         int
		jitter, queue time.Duration
	}{
		{1, 0, 500 * ms}, {2, 0, 500 * ms}, {2, 10 * ms, 500 * ms}, {3, 10 * ms, 500 * ms},
		{8, 10 * ms, time.Second},
	} {
		simulate(t, fmt.Sprintf("%d nodes, jitter %v", tt.nodes, tt.jitter), func(t *testing.T) {
			o, guards := newOrigin(20, 0), newGuards(t, tt.nodes)
			o.latency = uniform(100*ms-tt.jitter, 100*ms+tt.jitter+1)
			for _, start := range []string{"cold", "after a rest"} {
				stop := o.backlog(t, guards...)
				expect(t, start, o.during(2*time.Second), 180, tt.queue)
				expect(t, "then", o.during(30*time.Second), 194, tt.queue)
				stop()
				time.Sleep(10 * time.Second)
			}
		})
	}
}

// A limit that grew under moderate load would let a backlog flood the origin.
func TestBacklogAfterModerateLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, guards := newOrigin(40, 100*ms), newGuards(t, 2)
		var moderate sync.WaitGroup
		for _, g := range guards {
			moderate.Go(func() { o.callers(t, g, 190, 10*time.Second, anyTenant) })
		}
		moderate.Wait()
		o.change(20, 100*ms)
		defer o.backlog(t, guards...)()
		expect(t, "backlog", o.during(5*time.Second), 190, 500*ms)
	})
}

// A node that has only ever seen a full origin must not take its queue for normal.
func TestLateNodesDoNotRaiseTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, guards := newOrigin(20, 100*ms), newGuards(t, 4)
		for _, g := range guards {
			defer o.backlog(t, g)()
			expect(t, "a node joins", o.during(10*time.Second), 194, time.Second)
		}
		expect(t, "all nodes", o.during(time.Minute), 194, 900*ms)
		least := o.smallestShare(20*time.Second, guards)
		if least < 0.04 {
			t.Errorf("one of four nodes gets %.0f %% of the responses", 100*least)
		}
	})
}

func TestLimitFollowsCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Concurrency = 128
		o := newOrigin(200, 100*ms)
		defer o.backlog(t, newGuard(t, cfg), newGuard(t, cfg))()
		time.Sleep(time.Second)
		expect(t, "200 workers", o.during(3*time.Second), 1940, 500*ms)
		for _, workers := range []int{20, 5, 20, 200} {
			o.change(workers, 100*ms)
			t.Logf("change: %v", o.during(6*time.Second))
			expect(t, fmt.Sprint(workers, " workers"), o.during(10*time.Second), 9.7*float64(workers),
				time.Second)
		}
	})
}

func TestFullOriginsOfOtherShapes(t *testing.T) {
	for name, tt := range map[string]struct {
		workers   int
		latency   func(Route) time.Duration
		perSecond float64
		queue     time.Duration
	}{
		"5 workers of 20 ms":        {5, constant(20 * ms), 245, 500 * ms},
		"20 workers of 50 to 200ms": {20, uniform(50*ms, 200*ms), 155, 500 * ms},
	} {
		simulate(t, name, func(t *testing.T) {
			o := newOrigin(tt.workers, 0)
			o.latency = tt.latency
			defer o.backlog(t, newGuards(t, 2)...)()
			t.Logf("start: %v", o.during(5*time.Second))
			expect(t, "then", o.during(time.Minute), tt.perSecond, tt.queue)
		})
	}
}

func TestSlowOriginKeepsItsThroughput(t *testing.T) {
	for name, tt := range map[string]struct {
		latency   func(Route) time.Duration
		perSecond float64 // nearly the throughput of 64 slots
	}{
		"1 s":          {constant(time.Second), 62},
		"50 to 200 ms": {uniform(50*ms, 200*ms), 495},
		"0.1 to 1.5 s": {uniform(100*ms, 1500*ms), 60},
		"one slow kind": {func(rt Route) time.Duration {
			return []time.Duration{5 * ms, 5 * ms, 5 * ms, 985 * ms}[rt.Kind]
		}, 245},
	} {
		simulate(t, name, func(t *testing.T) {
			o := newOrigin(0, 0)
			o.latency = tt.latency
			defer o.backlog(t, newGuards(t, 1)...)()
			time.Sleep(10 * time.Second)
			expect(t, "then", o.during(time.Minute), tt.perSecond, 0)
		})
	}
}

// wandering returns latencies whose mean moves between two values, as on a machine with other load.
// Single latencies differ from the mean by up to a half.
func wandering(seed uint64, from, to, every time.Duration) func(Route) time.Duration {
	random := rand.New(rand.NewPCG(seed, 2))
	var mean time.Duration
	var until time.Time
	return func(Route) time.Duration {
		if now := time.Now(); now.After(until) {
			mean, until = from+time.Duration(random.Int64N(int64(to-from))), now.Add(every)
		}
		return mean/2 + time.Duration(random.Int64N(int64(mean)))
	}
}

func TestUnsteadyOriginKeepsItsThroughput(t *testing.T) {
	for _, tt := range []struct{ from, to, every time.Duration }{
		{100 * ms, 400 * ms, time.Second}, {200 * ms, 600 * ms, 300 * ms},
		{200 * ms, 600 * ms, 2 * time.Second}, {300 * ms, 1000 * ms, 5 * time.Second},
	} {
		for seed := range uint64(2) {
			simulate(t, fmt.Sprint(tt, seed), func(t *testing.T) {
				o := newOrigin(0, 0)
				o.latency = wandering(seed, tt.from, tt.to, tt.every)
				defer o.backlog(t, newGuards(t, 1)...)()
				full := 64 / ((tt.from + tt.to) / 2).Seconds()
				expect(t, "all", o.during(time.Minute), 0.4*full, 0)
			})
		}
	}
}

func TestOriginBecomesSlow(t *testing.T) {
	for _, latency := range []time.Duration{300 * ms, 400 * ms, time.Second} {
		simulate(t, fmt.Sprint("backlog at ", latency), func(t *testing.T) {
			o, g := newOrigin(0, 5*ms), newGuard(t, testConfig())
			defer o.backlog(t, g)()
			time.Sleep(100 * ms)
			o.change(0, latency)
			full := 64 / latency.Seconds()
			expect(t, "at first", o.during(10*latency), 0.7*full, 0)
			expect(t, "then", o.during(50*latency), 0.97*full, 0)
		})
		simulate(t, fmt.Sprint("callers at ", latency), func(t *testing.T) {
			o, g := newOrigin(0, 5*ms), newGuard(t, testConfig())
			time.AfterFunc(10*time.Second, func() { o.change(0, latency) })
			perSecond := int(30 * time.Second / latency) // 30 in flight
			failed, slowest := o.callers(t, g, perSecond, 30*time.Second, anyTenant)
			if failed > 0 || slowest > latency+ms {
				t.Errorf("%d reads failed, the slowest took %v", failed, slowest)
			}
		})
	}
}

func TestOneTenantDoesNotLowerTheLimit(t *testing.T) {
	for _, trouble := range []string{"hangs", "is refused"} {
		simulate(t, trouble, func(t *testing.T) {
			o, g := newOrigin(0, 0), newGuard(t, testConfig())
			o.latency = func(rt Route) time.Duration {
				if rt.Tenant == "hangs" {
					return time.Hour
				}
				return 100 * ms
			}
			o.refuse = func(rt Route) error {
				if rt.Tenant == "is refused" {
					return rateLimit(0)
				}
				return nil
			}
			var troubled sync.WaitGroup
			defer troubled.Wait()
			troubled.Go(func() {
				o.callers(t, g, 100, 30*time.Second, func(i int) Route {
					return Route{Tenant: trouble, Kind: i % 8}
				})
			})
			time.Sleep(15 * time.Second)
			failed, slowest := o.callers(t, g, 400, 10*time.Second, anyTenant)
			if failed > 0 || slowest > 300*ms {
				t.Errorf("%d reads of other tenants failed, the slowest took %v", failed, slowest)
			}
		})
	}
}

// Callers hold more slots than the window has, and their latency keeps it small.
func TestBackgroundYieldsUntilNearlyOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 1500*ms), newGuard(t, testConfig())
		defer o.clients(t, g, "a", "b")()
		time.Sleep(time.Second)
		var work sync.WaitGroup
		defer work.Wait()
		for i := range 40 {
			work.Go(func() { _ = o.read(at(t.Context(), demand.Background), g, anyTenant(i)) })
		}
		synctest.Wait()
		if l := g.Load(); l.InFlight != 16+minWindow {
			t.Errorf("background work does not yield: %+v", l)
		}
		const left = 2500 * ms
		for i := range 10 {
			work.Go(func() {
				d, began := demand.New(demand.Background, nil), time.Now()
				d.OverdueIn(left)
				err := o.read(demand.With(t.Context(), d), g, anyTenant(100+i))
				if took := time.Since(began); err != nil || took < 2*time.Second || took > left {
					t.Errorf("took %v, error %v", took, err)
				}
			})
		}
	})
}

func TestDueWorkLeavesHalfOfTheSlotsToCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 1500*ms), newGuard(t, testConfig())
		defer o.clients(t, g, "a", "b", "c")()
		time.Sleep(time.Second)
		var work sync.WaitGroup
		defer work.Wait()
		for i := range 20 {
			work.Go(func() { _ = o.read(at(t.Context(), demand.Due), g, anyTenant(i)) })
		}
		synctest.Wait()
		if l := g.Load(); l.InFlight != 32 {
			t.Errorf("%+v", l)
		}
	})
}

func TestFewSlowTenantsGetTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, g := newOrigin(0, 400*ms), newGuard(t, testConfig())
		var work sync.WaitGroup
		for i := range 2000 {
			work.Go(func() { _ = o.read(at(t.Context(), demand.Background), g, anyTenant(i%4)) })
		}
		time.Sleep(15 * time.Second)
		expect(t, "four tenants with eight slots", o.during(4*time.Second), 78, 0)
		work.Wait()
	})
}

func TestOriginThatRefuses(t *testing.T) {
	limited := func(allow func() bool, retryAfter time.Duration) func(Route) error {
		return func(Route) error {
			if allow() {
				return nil
			}
			return rateLimit(retryAfter)
		}
	}
	for name, refuse := range map[string]func(*simOrigin) func(Route) error{
		"token bucket": func(*simOrigin) func(Route) error { return limited(tokenBucket(200, 20), 0) },
		"fixed window": func(*simOrigin) func(Route) error {
			return limited(fixedWindow(200), time.Second)
		},
		"no queue": func(o *simOrigin) func(Route) error {
			o.change(20, 100*ms)
			return func(Route) error {
				for _, free := range o.workers {
					if !free.After(time.Now()) {
						return nil
					}
				}
				return faultOf(Unavailable)
			}
		},
	} {
		simulate(t, name, func(t *testing.T) {
			o := newOrigin(0, 10*ms)
			o.refuse = refuse(o)
			stop := o.backlog(t, newGuards(t, 2)...)
			t.Logf("start: %v", o.during(5*time.Second))
			expect(t, "then", o.during(30*time.Second), 140, 0)
			stop()
			t.Logf("%d refused, %d served", o.refused, len(o.log))
			if o.refused > len(o.log)/5 {
				t.Errorf("%d requests were refused, %d served", o.refused, len(o.log))
			}
		})
	}
}
