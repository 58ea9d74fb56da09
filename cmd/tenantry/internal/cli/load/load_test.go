package load

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// stalling returns a generator whose server gives no answer for a while, and then answers at once.
func stalling(concurrency int, stall time.Duration) *Generator {
	end := time.Now().Add(stall)
	return &Generator{
		Rate: 100, Concurrency: concurrency, Timeout: 5 * time.Second,
		Next: func() Question { return Question{} },
		Ask: func(ctx context.Context, _ Question) (Answer, error) {
			sleepUntil(ctx, end)
			return Answer{}, ctx.Err()
		},
	}
}

// A stall of 2 s in 10 s delays a fifth of the requests, however many may be in flight.
func TestLatencyCountsFromIntendedStart(t *testing.T) {
	for concurrency, behind := range map[int]bool{1: true, 1000: false} {
		synctest.Test(t, func(t *testing.T) {
			r := stalling(concurrency, 2*time.Second).Run(t.Context(), 10*time.Second)
			for p, want := range map[float64]float64{50: 0, 90: 1000, 100: 2000} {
				if got := r.Latency.Milliseconds(p); math.Abs(got-want) > 30 {
					t.Errorf("%d in flight: p%v is %v ms, want %v", concurrency, p, got, want)
				}
			}
			if r.Requests != 1000 || r.Rate() != 100 || r.FellBehind() != behind || r.Queued > 0 != behind {
				t.Errorf("%d in flight: behind %v, %+v", concurrency, r.FellBehind(), r)
			}
		})
	}
}

func TestSlowGeneratorFallsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := stalling(10, 0)
		g.Next = func() Question { time.Sleep(20 * time.Millisecond); return Question{} }
		r := g.Run(t.Context(), 10*time.Second)
		if !r.FellBehind() || r.Queued > 0 || r.Unsent < 440 || r.Requests+r.Unsent != 1000 {
			t.Errorf("got %+v", r)
		}
	})
}

func TestRunEndsWithoutAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := stalling(10, time.Hour).Run(t.Context(), time.Second)
		if r.Errors != 10 || r.Unsent != 90 || r.Elapsed > 6*time.Second {
			t.Errorf("got %+v", r)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r = stalling(10, time.Hour).Run(ctx, Forever)
		if r.Errors != 0 || r.Unsent != 0 || r.Elapsed != time.Second {
			t.Errorf("interrupted: got %+v", r)
		}
	})
}

func TestAnswersCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		g, reported := stalling(10, 0), NewResult()
		g.Interval, g.Report = 3*time.Second, reported.Add
		g.Ask = func(context.Context, Question) (Answer, error) {
			n := calls.Add(1)
			if n%5 == 0 {
				return Answer{}, fmt.Errorf("call %d failed", n)
			}
			return Answer{n%5 == 1, &tenantryv1.Freshness{
				State: tenantryv1.Freshness_STALE, Source: tenantryv1.Freshness_Source(n % 5),
			}}, nil
		}
		r := g.Run(t.Context(), 10*time.Second)
		if r.Errors != 200 || r.Allowed != 200 || r.States[tenantryv1.Freshness_STALE] != 800 ||
			r.Percent(r.Sources[tenantryv1.Freshness_ORIGIN]) != 25 || len(r.Failures) > maxFailures+1 {
			t.Errorf("got %+v", r)
		}
		if reported.Requests != 900 || reported.Elapsed != 9*time.Second {
			t.Errorf("reported %+v", reported)
		}
	})
}

func TestWorkingDayFollowsZipf(t *testing.T) {
	var tenants []Tenant
	for i := range 4 {
		tenants = append(tenants, Tenant{strconv.Itoa(i + 1), []string{"a", "b"}, []string{"x", "y"}})
	}
	for _, skew := range []float64{0, 0.5, Zipf, 1.5} {
		next, again := WorkingDay(tenants, skew, 7), WorkingDay(tenants, skew, 7)
		counts, seen := map[string]float64{}, map[Question]bool{}
		for range 20_000 {
			q := next()
			if q != again() {
				t.Fatal("the same seed gave other questions")
			}
			counts[q.Tenant]++
			seen[q] = true
		}
		if ratio := counts["1"] / counts["4"]; math.Abs(ratio/math.Pow(4, skew)-1) > 0.1 {
			t.Errorf("skew %v: %v", skew, counts)
		}
		if len(seen) != 16 {
			t.Errorf("skew %v: %d different questions, want 16", skew, len(seen))
		}
	}
}
