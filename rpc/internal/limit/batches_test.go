package limit

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatchesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		batches := NewBatches(Origin{Limit: func(string) int { return 2 }})
		read := func(ctx context.Context, b *Batch, tenant string) error {
			leave, err := b.Enter(ctx, tenant)
			if err == nil {
				time.Sleep(time.Second)
				leave()
			}
			return err
		}
		began, large := time.Now(), batches.Begin()
		var all sync.WaitGroup
		for range 30 {
			all.Go(func() { _ = read(t.Context(), large, "a") })
		}
		synctest.Wait()
		if err := read(t.Context(), batches.Begin(), "b"); err != nil || time.Since(began) > time.Second {
			t.Errorf("another tenant: %v after %v", err, time.Since(began))
		}
		err := read(t.Context(), batches.Begin(), "a")
		if err != nil || time.Since(began) > 3*time.Second {
			t.Errorf("a small batch: %v after %v", err, time.Since(began))
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := read(ctx, batches.Begin(), "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call that ends: %v", err)
		}
		all.Wait()
		if took := time.Since(began); took != 11*time.Second || len(batches.tenants) != 0 {
			t.Errorf("31 reads, three at a time, took %v; %d tenants remain", took, len(batches.tenants))
		}
	})
}

// Tenants without a limit share the places up to half of the origin's slots, while reads are quick.
func TestBatchesShareSparePlaces(t *testing.T) {
	for name, tt := range map[string]struct {
		tenants []string
		latency time.Duration
		want    int32
	}{
		"one tenant":    {[]string{"first"}, 100 * time.Millisecond, 32},
		"two tenants":   {[]string{"first", "second"}, 100 * time.Millisecond, 44},
		"with a limit":  {[]string{"limited"}, 100 * time.Millisecond, 12},
		"a slow origin": {[]string{"first"}, 700 * time.Millisecond, 12},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits := map[string]int{"limited": 8}
				batches := NewBatches(Origin{
					Limit: func(t string) int { return limits[t] }, Share: 8, Slots: 64,
					Timeout: 2 * time.Second,
				})
				var inside atomic.Int32
				var reads sync.WaitGroup
				for _, tenant := range tt.tenants {
					batch := batches.Begin()
					for range 500 {
						reads.Go(func() {
							leave, err := batch.Enter(t.Context(), tenant)
							if err != nil {
								t.Error(err)
								return
							}
							inside.Add(1)
							time.Sleep(tt.latency)
							inside.Add(-1)
							leave()
						})
					}
				}
				time.Sleep(5 * tt.latency)
				synctest.Wait()
				if got := inside.Load(); got != tt.want {
					t.Errorf("%d reads have a place, want %d", got, tt.want)
				}
				reads.Wait()
			})
		})
	}
}
