package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

// list reads a list and returns the number of pages that arrived.
func (o *simOrigin) list(ctx context.Context, g *Guard, kind, pages int) (int, error) {
	l := g.BeginList(time.Minute)
	for n := range pages {
		read, attempt := o.request(Route{Tenant: "a", Kind: kind, List: true})
		if err := l.Do(ctx, read, attempt); err != nil {
			return n, err
		}
	}
	return pages, nil
}

func TestListResumesAfterRateLimit(t *testing.T) {
	for name, limit := range map[string]func() func() bool{
		"token bucket": func() func() bool { return tokenBucket(5, 5) },
		"fixed window": func() func() bool { return fixedWindow(5) },
	} {
		for _, retryAfter := range []time.Duration{0, time.Second} {
			simulate(t, fmt.Sprint(name, " ", retryAfter), func(t *testing.T) {
				o, g, allow := newOrigin(0, 20*ms), newGuard(t, testConfig()), limit()
				o.refuse = func(Route) error {
					if allow() {
						return nil
					}
					return rateLimit(retryAfter)
				}
				var lists sync.WaitGroup
				defer lists.Wait()
				for kind := range 3 {
					lists.Go(func() {
						began := time.Now()
						n, err := o.list(at(t.Context(), demand.Background), g, kind, 12)
						if err != nil {
							t.Errorf("%d pages in %v: %v", n, time.Since(began), err)
						}
					})
				}
				time.Sleep(ms)
				o.callers(t, g, 50, time.Minute, func(i int) Route { return Route{Tenant: "a", Kind: i % 3} })
			})
		}
	}
}

func TestFaultBetweenPages(t *testing.T) {
	for name, tt := range map[string]struct {
		from, to int // the requests that fail
		err      error
		pages    int
	}{
		"first page":          {1, 1, faultOf(Broken), 0},
		"twice":               {3, 4, faultOf(Broken), 5},
		"for good":            {3, 1000, faultOf(Broken), 2},
		"not transient":       {3, 3, faultOf(Denied), 2},
		"endless rate limit":  {3, 1000, rateLimit(time.Second), 2},
		"pause beyond limit":  {3, 3, rateLimit(time.Hour), 2},
		"many short refusals": {3, 20, rateLimit(0), 5},
	} {
		simulate(t, name, func(t *testing.T) {
			o, requests, began := newOrigin(0, 10*ms), 0, time.Now()
			o.noTransit = true
			o.refuse = func(Route) error {
				if requests++; requests >= tt.from && requests <= tt.to {
					return tt.err
				}
				return nil
			}
			n, err := o.list(t.Context(), newGuard(t, testConfig()), 0, 5)
			if n != tt.pages || len(o.log) != n || time.Since(began) > time.Minute ||
				errors.Is(err, cache.ErrListTooLong) {
				t.Errorf("%d pages of %d served after %v: %v", n, len(o.log), time.Since(began), err)
			}
		})
	}
}

// The items of a tenant keep its only slot busy. Its list still advances, and the waits do not make
// it too long.
func TestPagesDoNotStarveBehindItems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.TenantConcurrency = func(string) int { return 1 }
		o, g := newOrigin(0, 100*ms), newGuard(t, cfg)
		var items sync.WaitGroup
		defer items.Wait()
		items.Go(func() {
			o.callers(t, g, 15, 2*time.Minute, func(int) Route { return Route{Tenant: "a"} })
		})
		began := time.Now()
		n, err := o.list(at(t.Context(), demand.Background), g, 0, 100)
		if took := time.Since(began); err != nil || took < time.Minute || took > 115*time.Second {
			t.Errorf("%d pages in %v: %v", n, took, err)
		}
	})
}
