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

// Tenants without a limit share the places up to half of the origin's slots.
func TestBatchesShareSparePlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := map[string]int{"limited": 8}
		batches := NewBatches(Origin{Limit: func(t string) int { return limits[t] }, Share: 8, Slots: 64})
		for _, tt := range []struct {
			tenant string
			want   int32
		}{{"limited", 12}, {"first", 32}, {"second", 12}} {
			var entered atomic.Int32
			batch := batches.Begin()
			for range 100 {
				go func() {
					if _, err := batch.Enter(t.Context(), tt.tenant); err == nil {
						entered.Add(1)
					}
				}()
			}
			synctest.Wait()
			if got := entered.Load(); got != tt.want {
				t.Errorf("%s: %d reads have entered, want %d", tt.tenant, got, tt.want)
			}
		}
	})
}
