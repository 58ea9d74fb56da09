package limit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const testBudget = 32 << 20

func newTestResponses() *Responses {
	return NewResponses(func() int64 { return testBudget }, func(string) {}, nil)
}

// Clients that read their responses get all of them, of any size, and within the limit.
func TestHonestCallsAllSucceed(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			r := newTestResponses()
			var clients sync.WaitGroup
			for client := range uint64(40) {
				random := rand.New(rand.NewPCG(seed, client))
				clients.Go(func() {
					for range 10 {
						tenant := fmt.Sprint(random.Uint64N(1 + seed))
						if err := runBatch(t, r, tenant, random); err != nil {
							t.Errorf("seed %d: %v", seed, err)
						}
					}
				})
			}
			clients.Wait()
			for _, room := range r.rooms {
				if room.total != 0 || len(room.tenants)+len(room.waiters) != 0 {
					t.Errorf("seed %d: left over: %+v", seed, room)
				}
			}
		})
	}
}

func runBatch(t *testing.T, r *Responses, tenant string, random *rand.Rand) error {
	c, items, bytes := r.Track(t.Context(), 4), random.IntN(1000), 3<<20>>random.IntN(8)
	defer c.Release()
	if err := c.BeginBatch(c, tenant, items); err != nil {
		return err
	}
	c.Readers(tenant, 31)
	c.Keep(tenant, bytes)
	time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
	err := c.EndBatch(c, tenant, items, bytes, func() {})
	time.Sleep(20 * time.Millisecond)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, room := range r.rooms {
		if room.total > testBudget || room.tenants[tenant] > testBudget/2 {
			return errors.New("over the limit")
		}
	}
	return err
}

// The calls of a tenant that does not read wait briefly, in a bounded queue, and delay nobody else.
func TestUnreadResponsesDelayNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, start := newTestResponses(), time.Now()
		reserve := func(ctx context.Context, tenant string, bytes int) error {
			return r.Track(ctx, 1).Reserve(ctx, tenant, bytes, true)
		}
		if err := reserve(t.Context(), "flood", testBudget/2); err != nil {
			t.Fatal(err)
		}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if err := reserve(gone, "flood", 1<<20); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		var flood sync.WaitGroup
		for range 1000 {
			flood.Go(func() {
				if reserve(t.Context(), "flood", 1<<20) == nil {
					t.Error("more than half of the limit")
				}
			})
		}
		synctest.Wait()
		if n := len(r.rooms[sending].waiters); n != maxWaiters/2 {
			t.Errorf("%d calls wait", n)
		}
		if err := reserve(t.Context(), "other", 12<<20); err != nil || time.Since(start) > 0 {
			t.Errorf("another tenant: %v after %v", err, time.Since(start))
		}
		flood.Wait() // later calls do not wait
		if reserve(t.Context(), "flood", 1<<20) == nil || time.Since(start) != patience {
			t.Errorf("refused after %v", time.Since(start))
		}
	})
}
