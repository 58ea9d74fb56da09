package origin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// readLatency returns the 95th percentile and the maximum of the latency of one tenant's reads:
// eight callers, each with one read at a time.
func readLatency(t *testing.T, r *Reader, tenant string) (p95, slowest time.Duration) {
	t.Helper()
	var mu sync.Mutex
	var latencies []time.Duration
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 200 {
				started := time.Now()
				if _, err := r.Get(t.Context(), tenant, credits, fmt.Sprint(i), ""); err != nil {
					t.Error(err)
				}
				mu.Lock()
				latencies = append(latencies, time.Since(started))
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)*95/100], slices.Max(latencies)
}

// Six tenants whose paths hang do not raise the latency of another tenant, although they have as
// many readers as the queue admits. Only its first reads wait, until the limit has grown.
func TestHangingTenantsDoNotSlowOthers(t *testing.T) {
	inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("X-Tenant-Id") != "healthy" {
			<-req.Context().Done()
			return
		}
		time.Sleep(50 * time.Millisecond)
		writeJSON(w, "{}")
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		alone, _ := readLatency(t, r, "healthy")
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 300 {
			wg.Go(func() {
				tenant, kind := fmt.Sprint("hangs", i%6), []*cache.Kind{role, credits}[i%2]
				for ctx.Err() == nil {
					_, _ = r.Get(ctx, tenant, kind, fmt.Sprint(i), "")
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		shared, slowest := readLatency(t, r, "healthy")
		cancel()
		wg.Wait()
		if shared > alone*3/2 || slowest > 500*time.Millisecond {
			t.Errorf("p95 %v beside hanging tenants, %v alone; at most %v", shared, alone, slowest)
		}
	})
}

// recoveryTime reads for 3 s and returns when the last read failed.
func recoveryTime(t *testing.T, r *Reader, tenants int) time.Duration {
	t.Helper()
	started, last := time.Now(), time.Duration(0)
	for time.Since(started) < 3*time.Second {
		for i := range tenants {
			if _, err := r.Get(t.Context(), fmt.Sprint(i), role, "x", ""); err != nil {
				last = time.Since(started)
			}
		}
		time.Sleep(25 * time.Millisecond)
	}
	return last
}

func TestReadsOfDownOriginAreCheap(t *testing.T) {
	for name, hangs := range map[string]bool{"refuses connections": false, "hangs": true} {
		t.Run(name, func(t *testing.T) {
			var isHanging atomic.Bool
			inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
				if isHanging.Load() {
					<-req.Context().Done()
					return
				}
				writeJSON(w, "{}")
			}, func(t *testing.T, r *Reader, network *memoryNetwork) {
				const tenants = 200
				isHanging.Store(hangs)
				network.down.Store(!hangs)
				var wg sync.WaitGroup
				var reads, slow atomic.Int64
				for i := range tenants {
					wg.Go(func() {
						for range 50 {
							started := time.Now()
							if _, err := r.Get(t.Context(), fmt.Sprint(i), role, "x", ""); err == nil {
								t.Error("a read succeeded")
							}
							if reads.Add(1); time.Since(started) > 100*time.Millisecond {
								slow.Add(1)
							}
							time.Sleep(200 * time.Millisecond)
						}
					})
				}
				wg.Wait()
				dials := network.dials.Load()
				t.Logf("%d of %d reads were slow, %d dials", slow.Load(), reads.Load(), dials)
				// Each tenant's first read is in flight or in the queue before the breaker opens.
				if slow.Load() > tenants+120 || dials > 1000 {
					t.Errorf("%d of %d reads were slow, %d dials", slow.Load(), reads.Load(), dials)
				}
				isHanging.Store(false)
				network.down.Store(false)
				if d := recoveryTime(t, r, 10); d > 2*time.Second {
					t.Errorf("reads failed for %v after the recovery", d)
				}
			})
		})
	}
}

func TestHangingRouteBlocksNoOther(t *testing.T) {
	inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/api/tenants/a/roles/x" {
			<-req.Context().Done()
			return
		}
		writeJSON(w, "{}")
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() { _, _ = r.Get(t.Context(), "a", role, "x", "") })
		}
		wg.Wait()
		started := time.Now()
		_, err := r.Get(t.Context(), "a", role, "x", "")
		f, ok := errors.AsType[*cache.FaultError](err)
		if !ok || f.Reason != reasonOpen || f.RetryAfter <= 0 ||
			f.RetryAfter > 1200*time.Millisecond || time.Since(started) != 0 {
			t.Errorf("hanging route: %v after %v", err, time.Since(started))
		}
		if _, err := r.Get(t.Context(), "b", role, "x", ""); err != nil {
			t.Errorf("other tenant: %v", err)
		}
		if _, err := r.Get(t.Context(), "a", credits, "x", ""); err != nil {
			t.Errorf("other kind: %v", err)
		}
		// The server answers with an object instead of a list, but it is asked.
		_, err = r.List(t.Context(), "a", role, "", ignorePage)
		if outcome(err) != reasonMalformed {
			t.Errorf("list of the same kind: %v", err)
		}
	})
}

func TestRetryAfterPausesReads(t *testing.T) {
	for _, status := range []int{429, 503} {
		var requests atomic.Int64
		inBubble(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 1 {
				w.Header().Set("Retry-After", "7200")
				w.WriteHeader(status)
				return
			}
			writeJSON(w, "{}")
		}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
			_, _ = r.Get(t.Context(), "a", role, "x", "")
			time.Sleep(time.Minute - time.Second)
			_, err := r.Get(t.Context(), "a", role, "y", "")
			if f, ok := errors.AsType[*cache.FaultError](err); !ok || f.Reason != reasonOpen ||
				f.RetryAfter != time.Second || requests.Load() != 1 {
				t.Errorf("before the end of the pause: %v, %d requests", err, requests.Load())
			}
			if _, err := r.Get(t.Context(), "b", role, "y", ""); err != nil {
				t.Errorf("other tenant: %v", err)
			}
			time.Sleep(time.Second)
			if _, err := r.Get(t.Context(), "a", role, "y", ""); err != nil {
				t.Errorf("after the pause: %v", err)
			}
		})
	}
}
