package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cache"
)

func configWithCPUWait(wait time.Duration) Config {
	cfg := testConfig()
	cfg.CPUWait = func() time.Duration { return wait }
	return cfg
}

func TestWhoIsBlamedForTimeouts(t *testing.T) {
	for name, tt := range map[string]struct {
		cpuWait      time.Duration
		blamesOrigin bool
	}{
		"idle node":    {0, true},
		"busy node":    {100 * ms, true},
		"starved node": {500 * ms, false},
	} {
		simulate(t, name, func(t *testing.T) {
			var log strings.Builder
			cfg := configWithCPUWait(tt.cpuWait)
			cfg.Concurrency = 10
			g, err := New(cfg, slog.New(slog.NewTextHandler(&log, nil)), nil)
			if err != nil {
				t.Fatal(err)
			}
			o := newOrigin(0, time.Minute)
			var reads sync.WaitGroup
			for i := range 40 {
				reads.Go(func() {
					err := o.read(t.Context(), g, Route{Tenant: fmt.Sprint(i)})
					if Outcome(err) == ReasonTimeout && errors.Is(err, cache.ErrStarved) == tt.blamesOrigin {
						t.Errorf("got %v", err)
					}
				})
			}
			reads.Wait()
			timeouts := testutil.ToFloat64(g.metrics.requests.WithLabelValues("kind", ReasonTimeout))
			for sign, isShown := range map[string]bool{
				"open breaker": g.IsDown(), "outage": g.LastContact().IsOutage,
				"overload": g.Load().Overloaded, "log": log.Len() > 0,
				"faults": len(cfg.Faults.Recent(1)) > 0, "metric": timeouts > 0,
			} {
				if isShown != tt.blamesOrigin {
					t.Errorf("%s: %t", sign, isShown)
				}
			}
		})
	}
}

func TestStarvedNodeStillBlamesTheOrigin(t *testing.T) {
	g := newGuard(t, configWithCPUWait(time.Second))
	for _, err := range []error{
		errRefusedFault, faultOf(Broken), Fault(ReasonTimeout, "canceled by lock timeout"),
		Fault(ReasonCanceled, "%w", context.DeadlineExceeded), cache.ErrAbsent, nil,
	} {
		if got := g.Blame(err); !errors.Is(got, err) {
			t.Errorf("%v has become %v", err, got)
		}
	}
}

// A starved node holds its connections to a database for long, so other reads get none.
func TestBusyPoolOfAStarvedNodeIsNoFault(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 1, time.Second: 0} {
		cfg := configWithCPUWait(wait)
		read := Read{Route: Route{Tenant: "a"}, Exchange: &fakeExchange{}}
		newGuard(t, cfg).Report(read, refusal(ReasonThrottled, errors.New("busy")))
		if got := cfg.Faults.Of("a"); len(got) != want {
			t.Errorf("with a wait of %v: %v", wait, got)
		}
	}
}

func TestListOfAStarvedNodeIsNotTooLong(t *testing.T) {
	for wait, want := range map[time.Duration]error{
		0: cache.ErrListTooLong, time.Second: cache.ErrStarved,
	} {
		simulate(t, wait.String(), func(t *testing.T) {
			g := newGuard(t, configWithCPUWait(wait))
			if _, err := newOrigin(0, time.Second).list(t.Context(), g, 0, 100); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
