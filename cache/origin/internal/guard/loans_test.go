package guard

import (
	"context"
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

// The mean latency counts, so a few slow answers are enough.
func TestLoansFollowTheLatency(t *testing.T) {
	share, half := testConfig().TenantShare, testConfig().Concurrency/2
	for name, tt := range map[string]struct {
		usual, tenth time.Duration
		least, most  int
	}{
		"at once": {ms, ms, share, share + 1},
		"20 ms":   {20 * ms, 20 * ms, half, half},
		"uneven":  {ms, 300 * ms, half, half},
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
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				var readers sync.WaitGroup
				for range 100 {
					readers.Go(func() {
						for ctx.Err() == nil {
							_ = g.Do(ctx, read, answer)
						}
					})
				}
				time.Sleep(time.Second)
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
