package limit

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := 0
		r := NewRates(func(tenant string) (int, int) {
			return map[string]int{"a": 10, "b": 10}[tenant], 20
		}, func(string) { refused++ })
		take := func(tenant string, n int, want time.Duration) {
			t.Helper()
			err := r.Take(tenant, n)
			var e *request.Error
			if errors.As(err, &e) != (want > 0) || e != nil && e.Retry != want {
				t.Errorf("%s, %d: got %+v, want a delay of %v", tenant, n, err, want)
			}
		}
		for range 20 {
			take("a", 1, 0)
		}
		take("a", 1, 100*time.Millisecond)
		take("a", 5, 500*time.Millisecond)
		take("b", 20, 0)
		take("unlimited", 1000, 0)
		time.Sleep(500 * time.Millisecond)
		take("a", 5, 0)
		take("a", 1, 100*time.Millisecond)
		time.Sleep(time.Hour)
		take("a", 30, 0) // more than the burst
		take("a", 1, 1100*time.Millisecond)
		if refused != 4 {
			t.Errorf("reported %d refusals", refused)
		}
	})
}

// As many refusals as permitted requests come at once. Clients that go on must wait.
func TestRefusalsSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRates(func(string) (int, int) { return 10, 10 }, func(string) {})
		_ = r.Take("a", 10)
		for i, want := range []time.Duration{0, 0, refusalDelay} {
			if e, ok := errors.AsType[*request.Error](r.Take("a", 40)); !ok || e.Delay != want {
				t.Errorf("batch %d: got %#v, want a delay of %v", i, e, want)
			}
		}
	})
}

func TestRatesFollowAChangedLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 100
		r := NewRates(func(string) (int, int) { return limit, limit }, func(string) {})
		for _, limit = range []int{100, 2, 50} {
			allowed := 0
			for range 1000 {
				if r.Take("a", 1) == nil {
					allowed++
				}
			}
			if allowed != limit {
				t.Errorf("a limit of %d allowed %d requests", limit, allowed)
			}
		}
	})
}

// Many other tenants appear. A busy one is not forgotten, and the memory is bounded.
func TestRatesForgetsSilentTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRates(func(string) (int, int) { return 1, 1 }, func(string) {})
		if r.Take("busy", 1) != nil {
			t.Fatal("refused")
		}
		for i := range 2 * maxRatedTenants {
			_ = r.Take(strconv.Itoa(i), 1)
			if i%1000 == 0 && r.Take("busy", 1) == nil {
				t.Fatalf("forgotten after %d others", i)
			}
		}
		g := r.tenants.Load()
		if n := g.current.Size() + g.previous.Size(); n > maxRatedTenants {
			t.Errorf("%d tenants", n)
		}
	})
}

func TestTakeDoesNotAllocate(t *testing.T) {
	r := NewRates(func(string) (int, int) { return 1e6, 1e6 }, func(string) {})
	if n := testing.AllocsPerRun(100, func() { _ = r.Take("a", 1) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkTake(b *testing.B) {
	for _, perSecond := range []int{0, 1, 1e7} {
		r := NewRates(func(string) (int, int) { return perSecond, perSecond }, func(string) {})
		b.Run(fmt.Sprint(perSecond), func(b *testing.B) {
			for b.Loop() {
				_ = r.Take("a", 1)
			}
		})
	}
}
