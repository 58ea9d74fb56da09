package origin_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
)

func TestLimit(t *testing.T) {
	const work = 100 * time.Millisecond
	for name, c := range map[string]struct {
		limit origin.Limit
		want  origin.Usage
	}{
		"no limit": {origin.Limit{Work: work}, origin.Usage{Items: 20}},
		// Callers wait for 250 ms. In the second round, the workers still serve those that left.
		"workers": {
			origin.Limit{Work: work, Workers: 2}, origin.Usage{Items: 20, Wasted: 16, Queue: 650e6},
		},
		"rate": {origin.Limit{Work: work, PerSecond: 5}, origin.Usage{Items: 20, Refused: 15}},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := history.NewLog(origin.PresetKinds())
			o := origin.NewShaped(log, 1, &origin.Shape{Users: 1, Roles: 1, Costs: 1})
			o.SetLimit(c.limit)
			for range 2 {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				var callers sync.WaitGroup
				for range 10 {
					callers.Go(func() {
						r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/api/tenants/t0/roles/k0", nil)
						o.ServeHTTP(httptest.NewRecorder(), r)
					})
				}
				callers.Wait()
				cancel()
			}
			if diff := cmp.Diff(c.want, o.Usage(-1, history.Never)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestUnevenWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const work, requests = 100 * time.Millisecond, 1001
		log := history.NewLog(origin.PresetKinds())
		o := origin.NewShaped(log, 2, &origin.Shape{Users: 1, Roles: 1, Costs: 1})
		o.SetLimit(origin.Limit{Work: work, Sigma: 0.5, SlowTenant: "t1"})
		measure := func(tenant string) (took []time.Duration, mean time.Duration) {
			for range requests {
				began, path := time.Now(), "/api/tenants/"+tenant+"/roles/k0"
				o.ServeHTTP(httptest.NewRecorder(),
					httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
				took = append(took, time.Since(began))
				mean += time.Since(began) / requests
			}
			slices.Sort(took)
			return took, mean
		}
		if took, mean := measure("t0"); (mean-work).Abs() > work/6 || took[requests-1] < 2*work {
			t.Errorf("mean %v, longest %v", mean, took[requests-1])
		}
		if took, _ := measure("t1"); took[0] < 6*work || took[requests/2] > 12*work {
			t.Errorf("the slow tenant takes %v to %v", took[0], took[requests-1])
		}
	})
}
