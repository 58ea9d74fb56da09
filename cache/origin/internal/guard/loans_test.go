package guard

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// flood keeps many reads of a busy tenant waiting, until stop returns.
func flood(ctx context.Context, g *Guard, o *simOrigin) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	for range 100 {
		readers.Go(func() {
			for ctx.Err() == nil {
				_ = o.read(ctx, g, Route{Tenant: "busy"})
			}
		})
	}
	return func() {
		cancel()
		readers.Wait()
	}
}

func TestLoansLeaveTheShareToBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, o := newGuard(t, testConfig()), newOrigin(1000, 100*ms)
		defer flood(t.Context(), g, o)()
		time.Sleep(time.Second)
		synctest.Wait()
		if got := g.Load().InFlight; got != testConfig().Concurrency/2 {
			t.Errorf("%d reads in flight", got)
		}
		for _, p := range []demand.Priority{demand.Background, demand.Due} {
			ctx, cancel := context.WithTimeout(at(t.Context(), p), 500*ms)
			err := o.read(ctx, g, Route{Tenant: "busy"})
			cancel()
			if err != nil {
				t.Errorf("a read of priority %d: %v", p, err)
			}
		}
	})
}

func TestLoansFollowTheLatency(t *testing.T) {
	share, half := testConfig().TenantShare, testConfig().Concurrency/2
	for name, tt := range map[string]struct {
		usual, tenth time.Duration
		least, most  int
	}{
		"at once":            {ms, ms, share, share + 1},
		"20 ms":              {20 * ms, 20 * ms, half, half},
		"300 ms":             {300 * ms, 300 * ms, half - 2, half},
		"500 ms":             {500 * ms, 500 * ms, share, share},
		"a few slow answers": {100 * ms, 400 * ms, half - 2, half},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGuard(t, testConfig())
				var reads atomic.Int64
				read := Read{Route: Route{Tenant: "busy"}, Kind: "kind", Exchange: &fakeExchange{}}
				answer := func(context.Context) error {
					latency := tt.usual
					if reads.Add(1)%10 == 0 {
						latency = tt.tenth
					}
					time.Sleep(latency)
					return nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				var readers sync.WaitGroup
				for range 100 {
					readers.Go(func() {
						for ctx.Err() == nil {
							_ = g.Do(ctx, read, answer)
						}
					})
				}
				time.Sleep(4 * time.Second)
				synctest.Wait()
				if got := g.Load().InFlight; got < tt.least || got > tt.most {
					t.Errorf("%d reads in flight, want %d to %d", got, tt.least, tt.most)
				}
				readers.Wait()
			})
		})
	}
}

func TestBackgroundWorkBorrowsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, o := newGuard(t, testConfig()), newOrigin(1000, 100*ms)
		defer flood(at(t.Context(), demand.Due), g, o)()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if got := g.Load().InFlight; got != testConfig().TenantShare {
			t.Errorf("%d reads in flight", got)
		}
	})
}

// The tenants of these days are numbers. The busy ones begin at firstBusy.
const (
	neighbor, firstBusy = 0, 1
	busyDayLength       = 15 * time.Second
)

// addTenant adds reads of one tenant that arrive independently of each other.
func (d *day) addTenant(tenant int, from, to time.Duration, perSecond float64) {
	for at := from; ; {
		at += scale(time.Second, d.random.ExpFloat64()/perSecond) + 1
		if at >= to {
			return
		}
		d.reads = append(d.reads, d.draw(at, demand.Item, tenant, 0))
	}
}

// addCalmTime adds reads of a tenant that overlap on the first node, but need no loan.
func (d *day) addCalmTime(tenant int, to, latency time.Duration) {
	for at := time.Duration(tenant); at < to; at += latency * 7 / 10 {
		r := d.draw(at, demand.Item, tenant, 0)
		r.node = 0
		d.reads = append(d.reads, r)
	}
}

// around returns latencies that differ from a mean by up to a part of it.
func around(mean time.Duration, spread float64) profile {
	return func(r *drawnRead, _ time.Duration) time.Duration {
		return scale(mean, 1+spread*(2*r.uniform-1))
	}
}

// neighborLoses plays the day with a limit for each tenant, and counts the neighbor's failures.
func (d *day) neighborLoses(t *testing.T, limit int) (lost int) {
	t.Helper()
	d.limit = limit
	for i, o := range d.play(t, throughGuard).outcomes {
		if o.err != nil && d.reads[i].route.Tenant == fmt.Sprint(neighbor) {
			lost++
		}
	}
	return lost
}

// Each of these origins answers the shares of the busy tenants within the time-out.
func TestLoansSpareSmallOrigin(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes, workers, busy int
		latency, calm        time.Duration
	}{
		"one node":          {1, 4, 1, 300 * ms, 0},
		"two nodes":         {2, 4, 1, 200 * ms, 0},
		"four nodes":        {4, 8, 1, 250 * ms, 0},
		"two busy tenants":  {1, 3, 2, 240 * ms, 0},
		"after a calm time": {1, 2, 1, 240 * ms, 10 * time.Second},
		"slow workers":      {1, 12, 1, 900 * ms, 0},
	} {
		simulate(t, name, func(t *testing.T) {
			d := &day{
				random: rand.New(rand.NewPCG(1, 0)), nodes: tt.nodes, workers: tt.workers,
				profile: around(tt.latency, 0),
			}
			for i := range tt.busy {
				d.addCalmTime(firstBusy+i, tt.calm, tt.latency)
				d.addTenant(firstBusy+i, tt.calm, busyDayLength, 200)
			}
			d.addTenant(neighbor, tt.calm, busyDayLength, 2)
			if lost := d.neighborLoses(t, 0); lost > 0 {
				t.Errorf("the neighbor lost %d reads", lost)
			}
		})
	}
}

// drawBusyDay returns an origin with 2 to 32 workers, and busy tenants that ask for more than it
// can do. Their shares alone keep it busy for at most a second. Nearer to the time-out, chance
// decides which reads fail, under any limit.
func drawBusyDay(random *rand.Rand) *day {
	for {
		d := &day{random: random, nodes: 1 + random.IntN(4), workers: between(random, 2, 33)}
		busy := 1 + random.IntN(3)
		latency := between(random, 50*ms, 800*ms)
		capacity := float64(d.workers) / latency.Seconds()
		if float64(d.nodes*busy*testConfig().TenantShare) > capacity {
			continue
		}
		spread := random.Float64() / 2
		d.profile = around(latency, spread)
		d.name = fmt.Sprintf("%d nodes, %d busy tenants, %d workers, %v ± %.0f %%", d.nodes, busy,
			d.workers, latency, 100*spread)
		for i := range busy {
			calm := scale(busyDayLength/2, random.Float64())
			d.addCalmTime(firstBusy+i, calm, latency)
			d.addTenant(firstBusy+i, calm, busyDayLength, capacity*between(random, 1.2, 2))
		}
		d.addTenant(neighbor, 0, busyDayLength, min(capacity/8, 5))
		return d
	}
}

func TestLoansCostTheNeighborNoRead(t *testing.T) {
	forSeeds(t, 25, func(t *testing.T, random *rand.Rand) {
		d := drawBusyDay(random)
		lost := d.neighborLoses(t, 0)
		if lost == 0 {
			return
		}
		if fixed := d.neighborLoses(t, testConfig().TenantShare); lost > fixed {
			t.Errorf("%s: the neighbor lost %d reads, and %d under a fixed limit", d.name, lost, fixed)
		}
	})
}

func TestIdleOriginServesBusyTenant(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, random *rand.Rand) {
		sigma := 0.8 * random.Float64()
		d := &day{random: random, nodes: 1}
		d.profile = func(r *drawnRead, _ time.Duration) time.Duration {
			return min(scale(100*ms, math.Exp(sigma*r.normal-sigma*sigma/2)), time.Second)
		}
		d.addTenant(firstBusy, 0, busyDayLength, 250)
		got := d.play(t, throughGuard)
		if lost := got.lost(); lost > 0 {
			t.Errorf("sigma %.2f: %.1f %% lost", sigma, 100*lost)
		}
	})
}

// Each caller sends its next read a moment after its answer, so no read waits when answers arrive.
func TestCallersInStepKeepTheirLoans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, o := newGuard(t, testConfig()), newOrigin(1000, 100*ms)
		ctx, cancel := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		for range 32 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_ = o.read(ctx, g, Route{Tenant: "busy"})
					time.Sleep(ms)
				}
			})
		}
		// One slow read keeps the tenant in the queue.
		read := Read{Route: Route{Tenant: "busy"}, Kind: "kind", Exchange: &fakeExchange{}}
		callers.Go(func() {
			_ = g.Do(ctx, read, func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
		})
		time.Sleep(750 * ms)
		if s := o.during(time.Second); s.perSecond < 280 {
			t.Errorf("%v, want about 310/s", s)
		}
		cancel()
		callers.Wait()
	})
}
