package guard

import (
	"context"
	"sync"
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
