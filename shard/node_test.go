package shard

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

func TestFirstReadActivatesTenant(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.bus.delay, f.origin.delay = 100*time.Millisecond, 100*time.Millisecond
		f.wantState("acme", Cold)
		start := time.Now()
		f.want("acme", "cost", "a", "1 fresh origin")
		f.read("acme", "role", "a")
		if took := time.Since(start); took > 220*time.Millisecond || f.origin.countItems() > 0 {
			f.Errorf("%v and %d items, want the subscription and one round of lists", took,
				f.origin.countItems())
		}
		f.wait(time.Millisecond)
		f.wantState("acme", Live)
		items := f.origin.countItems()
		f.want("acme", "role", "a", "1 fresh memory")
		f.want("acme", "role", "none", "absent fresh memory")
		if n := f.origin.countItems(); n != items {
			f.Errorf("%d items were read from the origin, although they are in the lists", n-items)
		}
		if lists := f.origin.takeLists(); len(lists) != 2 {
			f.Errorf("lists %v, want one for each critical kind", lists)
		}
		if tenants := f.bus.tenants(); !slices.Equal(tenants, []string{"acme"}) {
			f.Errorf("the node follows %v", tenants)
		}
	})
}

func TestUnknownKind(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		_, err := f.node.Read(f.Context(), "acme", "none", "a", cache.ReadOptions{})
		unknown, ok := errors.AsType[*UnknownKindError](err)
		if !ok || !slices.Equal(unknown.Known, []string{"cost", "role", "user"}) {
			f.Errorf("%v", err)
		}
		f.wantState("acme", Cold)
	})
}

func TestPeekChangesNothing(t *testing.T) {
	testNode(t, Config{IdleTimeout: time.Minute}, func(f *fixture) {
		d, ok := f.node.Definition("cost")
		if !ok || f.node.Holds("t") {
			t.Fatalf("%v, %v", d, ok)
		}
		peek := func(d KindVersion, key string) string {
			a, ok := f.node.Peek("t", d, key)
			return fmt.Sprint(string(a.Value), " ", a.Absent, " ", ok)
		}
		if got := peek(d, "a"); got != " false false" || f.node.Active() > 0 {
			t.Errorf("a cold tenant: %s, %d active", got, f.node.Active())
		}
		f.read("t", "cost", "a")
		f.wait(time.Second)
		for key, want := range map[string]string{"a": "1 false true", "none": " true true"} {
			if got := peek(d, key); got != want {
				t.Errorf("%s: %s, want %s", key, got, want)
			}
		}
		if got := peek(KindVersion{"cost", d.Hash + 1}, "a"); got != " false false" {
			t.Errorf("a different definition: %s", got)
		}
		for range 130 { // peeks do not keep the tenant active
			f.wait(time.Second)
			peek(d, "a")
		}
		f.wantState("t", Cold)
	})
}

func TestIdleTenantsAreDeactivated(t *testing.T) {
	testNode(t, Config{IdleTimeout: time.Minute}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		goroutines := runtime.NumGoroutine()
		for i := range 100 {
			f.want(fmt.Sprint("t", i), "cost", "a", "1 fresh origin")
		}
		f.wait(time.Second)
		if n := runtime.NumGoroutine(); n > goroutines+5 {
			f.Errorf("%d goroutines for 100 tenants", n-goroutines)
		}
		for range 6 { // one tenant still has reads
			f.wait(20 * time.Second)
			f.want("acme", "cost", "a", "1 fresh memory")
		}
		if tenants := f.bus.tenants(); !slices.Equal(tenants, []string{"acme"}) || f.node.Active() != 1 {
			f.Fatalf("the node follows %v, %d are active", tenants, f.node.Active())
		}
		f.wait(2 * time.Minute)
		f.wantState("acme", Cold)
		f.checkEmpty()
		f.origin.takeLists()
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.wantState("acme", Live)
		if lists := f.origin.takeLists(); len(lists) != 2 {
			f.Errorf("lists %v", lists)
		}
	})
}

func TestActiveTenantsLimit(t *testing.T) {
	testNode(t, Config{Limits: Limits{ActiveTenants: 2}, IdleTimeout: time.Minute}, func(f *fixture) {
		for _, name := range []string{"a", "b", "c", "c"} {
			f.want(name, "cost", "a", "1 fresh origin")
		}
		f.wait(time.Second)
		f.wantState("c", Cold)
		f.want("c", "cost", "none", "absent fresh origin")
		if f.node.Active() != 2 {
			f.Errorf("%d active", f.node.Active())
		}
		f.wait(2 * time.Minute) // a and b are idle now
		f.want("c", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.wantState("c", Live)
	})
}

func TestActivationsPerSecond(t *testing.T) {
	testNode(t, Config{Limits: Limits{ActivationsPerSecond: 5}}, func(f *fixture) {
		for i := range 20 {
			f.want(fmt.Sprint("t", i), "cost", "a", "1 fresh origin")
		}
		if n := f.node.Active(); n != 5 {
			f.Errorf("%d active, want a burst of 5", n)
		}
		f.wait(time.Second)
		for i := range 20 {
			f.want(fmt.Sprint("t", i), "user", "a", "1 fresh origin")
		}
		if n := f.node.Active(); n != 10 {
			f.Errorf("%d active a second later, want 10", n)
		}
	})
}

func TestSetLimits(t *testing.T) {
	limits := Limits{ActiveTenants: 10, ActivationsPerSecond: 5}
	testNode(t, Config{Limits: limits, IdleTimeout: time.Minute},
		func(f *fixture) {
			step := func(want int) {
				f.Helper()
				f.wait(time.Second)
				for i := range 20 {
					f.read(fmt.Sprint("t", i), "user", "a")
				}
				if n := f.node.Active(); n != want {
					f.Errorf("%d active, want %d", n, want)
				}
			}
			step(5)
			f.node.SetLimits(limitsOf(12, 3, 500))
			step(8)
			f.node.SetLimits(limitsOf(12, 100, 500))
			step(12)
			f.node.SetLimits(limitsOf(2, 100, 500))
			step(12) // until they are idle
			f.wait(2 * time.Minute)
			step(2)
		})
}

// Neither the limits nor the idle timeout apply to preloaded tenants.
func TestPreload(t *testing.T) {
	cfg := Config{
		Preload: []string{"a", "b"}, IdleTimeout: time.Minute,
		Limits: Limits{ActiveTenants: 1, ActivationsPerSecond: 1},
	}
	testNode(t, cfg, func(f *fixture) {
		f.wait(30 * time.Minute)
		f.wantState("a", Live)
		f.wantState("b", Live)
		f.want("a", "cost", "none", "absent fresh memory")
	})
}

func TestReadiness(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		check := func(ready bool, reasons, degraded []string) {
			f.Helper()
			f.checkReadiness(ready, reasons, degraded)
		}
		check(true, nil, nil)
		f.bus.setStatus(subscriber.ConnStatus{})
		check(false, []string{"bus connection 0 is not live"}, nil)
		f.bus.setStatus(subscriber.ConnStatus{Err: errDown})
		check(false, []string{"bus connection 0 is not live: " + errDown.Error()}, nil)
		f.bus.setStatus(subscriber.ConnStatus{Since: time.Now(), Err: errDown})
		check(true, nil, []string{"bus connection 0 is not live: " + errDown.Error()})
		f.bus.setStatus(subscriber.ConnStatus{Live: true, Since: time.Now(), Err: errDown})
		f.stop()
		check(false, []string{"draining"}, nil)
	})
}

func (f *fixture) checkReadiness(ready bool, reasons, degraded []string) {
	f.Helper()
	gotReady, gotReasons, gotDegraded := f.node.Readiness()
	if gotReady != ready || !slices.Equal(gotReasons, reasons) ||
		!slices.Equal(gotDegraded, degraded) {
		f.Errorf("ready %v, reasons %q, degraded %q", gotReady, gotReasons, gotDegraded)
	}
}

func TestMember(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		check := func(want Member) {
			f.Helper()
			if m := f.node.Member(); m != want {
				f.Errorf("%+v, want %+v", m, want)
			}
		}
		check(Member{State: Ready, BusLive: true})
		f.bus.setStatus(subscriber.ConnStatus{})
		check(Member{State: Joining})
		f.stop()
		check(Member{State: Leaving})
	})
}

func TestStoppedNodeHoldsNothing(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.delay = time.Hour // all workers wait for the origin
		for i := range 50 {
			f.want(fmt.Sprint("t", i), "cost", "a", "1 fresh origin")
		}
		f.wait(time.Second)
		start := time.Now()
		f.stop()
		if d := time.Since(start); d != 0 {
			f.Errorf("the node stopped after %v", d)
		}
		f.checkEmpty()
		f.want("t1", "cost", "a", "1 fresh origin") // does not activate the tenant
		f.checkEmpty()
	}, withSlowLists)
}

func TestStateNames(t *testing.T) {
	var got []string
	for s := Cold; s <= Draining; s++ {
		got = append(got, s.String())
	}
	want := []string{"cold", "subscribing", "loading", "live", "draining"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestCanceledRead(t *testing.T) {
	testNode(t, Config{Limits: Limits{ActiveTenants: 1}}, func(f *fixture) {
		ctx, cancel := context.WithCancel(f.Context())
		cancel()
		_, err := f.node.Read(ctx, "acme", "cost", "a", cache.ReadOptions{})
		if err != nil && !errors.Is(err, context.Canceled) {
			f.Error(err)
		}
	})
}
