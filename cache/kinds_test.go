package cache

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// changed returns a copy of a kind with another definition.
func changed(k *Kind) *Kind {
	next := *k
	next.Definition++
	return &next
}

// replaceKinds replaces the kinds as a node does, between a doubt and a new subscription.
func (f *fixture) replaceKinds(next ...*Kind) []*Kind {
	f.bus.Doubt()
	inUse := f.cache.ReplaceKinds(next)
	f.subscribe()
	return inUse
}

func TestChangedKindIsEmptyAndOthersStay(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.origin.put("user", "a", doc("ann", 1))
		f.load()
		f.want(f.user, "a", "ann fresh origin")
		f.want(f.cost, "a", "1 fresh memory")
		reads, costs := f.tenant.Reads(), f.cache.Entries(Critical)

		same := *f.user
		inUse := f.replaceKinds(&same, changed(f.cost))
		if inUse[0] != f.user || inUse[1] == f.cost || inUse[1].ID != f.cost.ID {
			f.Fatalf("kinds %+v", inUse)
		}
		if n := f.cache.Entries(Critical); costs == 0 || n != 0 {
			f.Errorf("%d entries of %d are left", n, costs)
		}
		if n := f.tenant.Reads(); n != reads {
			f.Errorf("the number of reads changed from %d to %d", reads, n)
		}
		f.checkCharges()
		f.want(f.user, "a", "ann fresh memory") // within the bound
		f.wantItem(inUse[1], "a", "1 fresh origin")
		f.want(inUse[1], "a", "1 fresh memory")
		f.want(inUse[1], "missing", "absent fresh origin") // the old list proves nothing
	})
}

// The origin lags behind an event from before the reload.
func TestChangedKindKeepsWhatEventsSaid(t *testing.T) {
	changes := map[string]func(*Kind){
		"definition": func(k *Kind) { k.Definition++ },
		"TTL":        func(k *Kind) { k.TTL *= 2 },
		"class":      func(k *Kind) { k.Class = Reference },
	}
	events := map[string]struct {
		send    func(*fixture)
		earlier time.Duration // than the reload
	}{
		"value":             {func(f *fixture) { f.set("k", "new", 6) }, time.Second},
		"no version":        {func(f *fixture) { f.set("k", "new", 0) }, time.Second},
		"only a version":    {func(f *fixture) { f.invalidate(f.cost, "k", 6) }, time.Second},
		"deletion":          {func(f *fixture) { f.remove(6) }, time.Second},
		"claim has ended":   {func(f *fixture) { f.set("k", "new", 6) }, time.Minute},
		"item is not there": {func(f *fixture) { f.origin.delete("cost", "k"); f.set("k", "new", 6) }, 0},
	}
	for changeName, change := range changes {
		for name, e := range events {
			t.Run(changeName+", "+name, func(t *testing.T) {
				withOld(t, nil, func(f *fixture) {
					f.load()
					e.send(f)
					f.pass(e.earlier)
					next := *f.cost
					change(&next)
					f.cost = f.replaceKinds(&next, f.user)[0]
					f.checkCharges()
					f.load()
					if a, err := f.read(f.cost, "k", ReadOptions{}); err == nil && a.State == Fresh {
						f.Errorf("got %s from the late origin", describe(a, err))
					}
					f.catchUp("new")
					f.pass(time.Minute)
					if a, err := f.read(f.cost, "k", ReadOptions{}); string(a.Value) != "new" {
						f.Errorf("got %s after the origin has caught up", describe(a, err))
					}
				})
			})
		}
	}
}

// An event with only a key contradicts no value, so the first read after it needs a recheck.
func TestChangedKindKeepsItsRechecks(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.invalidate(f.cost, "k", 0)
		f.pass(time.Second)
		f.cost = f.replaceKinds(changed(f.cost), f.user)[0]
		f.want(f.cost, "k", "old fresh origin")
		f.catchUp("new")
		f.pass(2 * time.Second)
		if a, err := f.read(f.cost, "k", ReadOptions{}); string(a.Value) != "new" {
			f.Errorf("got %s, 3 s after the event", describe(a, err))
		}
	})
}

// TestOldKindKeepsNothing changes a kind while an origin read, a list read, an import, and a
// confirmation of it are in flight.
func TestOldKindKeepsNothing(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.origin.put("user", "a", doc("ann", 1))
		f.set("b", "2", 0) // is confirmed later
		f.origin.delay(time.Second)
		answers, loaded, imported := make(chan string, 1), make(chan error, 1), make(chan error, 1)
		go func() { answers <- describe(f.read(f.cost, "a", ReadOptions{})) }()
		go func() { loaded <- f.tenant.readList(f.Context(), f.cost) }()
		go func() {
			err := f.tenant.Import(f.Context(), []*Kind{f.user},
				func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
					time.Sleep(time.Second)
					err := keep(f.user, []ExportedEntry{{Key: "c", Value: []byte("eve"), Current: true}})
					return ExportResult{Kinds: []*Kind{f.user}, Consistent: true}, err
				})
			imported <- err
		}()
		synctest.Wait()
		inUse := f.replaceKinds(changed(f.cost), changed(f.user))
		if got := <-answers; got != "1 fresh origin" {
			f.Errorf("the read in flight returned %q", got)
		}
		if err := <-loaded; err != nil {
			f.Errorf("the list in flight failed: %v", err)
		}
		if err := <-imported; !errors.Is(err, ErrClosed) {
			f.Errorf("the import in flight returned %v", err)
		}
		f.want(f.user, "a", "ann fresh origin")
		f.want(f.user, "a", "ann fresh origin")
		if got := f.set("a", "3", 3); got != OutcomeIgnoredOld {
			f.Errorf("an event for the old kind: %s", got)
		}
		if err := f.tenant.readList(f.Context(), f.cost); err != nil {
			f.Errorf("a list of the old kind: %v", err)
		}
		time.Sleep(time.Minute)
		if f.tenant.HasEntries(slices.Concat(inUse, []*Kind{f.cost, f.user})) {
			f.Error("something was kept")
		}
		if n := f.cache.queue.Len(); n > 0 {
			f.Errorf("%d confirmations are left", n)
		}
		f.checkCharges()
	})
}

// TestKindsOfActiveTenantGrow adds more kinds than a tenant has room for, and removes them again.
func TestKindsOfActiveTenantGrow(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		next := []*Kind{f.cost, f.user}
		for i := range 20 {
			name := fmt.Sprint("kind", i)
			next = append(next, &Kind{Name: name, Class: Reference, TTL: time.Hour})
			f.origin.put(name, "a", doc(name, 1))
		}
		copies := func(kinds []*Kind) (all []*Kind) {
			for _, k := range kinds {
				c := *k
				all = append(all, &c)
			}
			return all
		}
		for range 2 { // the second time, all names are known
			inUse := f.replaceKinds(copies(next)...)
			for i, k := range inUse {
				if k.ID != i {
					f.Errorf("%s has the ID %d, want %d", k.Name, k.ID, i)
				}
			}
			for _, k := range inUse[2:] {
				f.want(k, "a", k.Name+" fresh origin")
				f.want(k, "a", k.Name+" fresh memory")
				if n := f.tenant.Stats().Kinds[k.ID]; n.Hits != 1 || n.Misses != 1 || n.Entries != 1 {
					f.Errorf("%s: %+v", k.Name, n)
				}
			}
			f.checkCharges()
			f.replaceKinds(copies(next[:2])...)
			f.checkCharges()
			if n := f.cache.Entries(Reference); n != 0 {
				f.Errorf("%d entries of removed kinds are left", n)
			}
		}
	})
}

// TestReadCountsOfKindsNeverFall changes, removes, and restores a kind. Each class has its own
// series.
func TestReadCountsOfKindsNeverFall(t *testing.T) {
	reg := prometheus.NewRegistry()
	inBubble(t, func(c *Config) { c.Registerer = reg }, func(f *fixture) {
		f.origin.put("user", "a", doc("ann", 1))
		critical := changed(f.user)
		critical.Class = Critical
		var got []uint64
		for _, next := range [][]*Kind{{changed(f.user)}, {}, {critical}, {changed(f.user)}} {
			for _, k := range f.replaceKinds(next...) {
				f.want(k, "a", "ann fresh origin")
			}
			got = append(got, f.cache.kinds.Load().reads[f.user.ID].sum()[resultMiss])
		}
		if diff := cmp.Diff([]uint64{1, 1, 1, 2}, got); diff != "" {
			f.Errorf("misses of the reference kind (-want +got):\n%s", diff)
		}
		n, err := testutil.GatherAndCount(reg, "tenantry_reads_total")
		if want := 3 * int(numResults); err != nil || n != want {
			f.Errorf("got %d series (%v), want %d", n, err, want)
		}
	})
}

func TestAdaptiveTTLChanges(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cache.SetAdaptiveTTL(adaptive)
		f.origin.put("user", "a", doc("{}", 0))
		f.want(f.user, "a", "{} fresh origin")
		s := f.tenant.stores.get(f.user)
		s.adaptive.factor = 4
		for _, test := range []struct {
			limits AdaptiveTTL
			want   time.Duration
		}{
			{AdaptiveTTL{}, f.user.TTL},
			{AdaptiveTTL{Min: 0.5, Max: 2}, 2 * f.user.TTL},
		} {
			f.cache.SetAdaptiveTTL(test.limits)
			if got := f.tenant.Stats().Kinds[f.user.ID].TTL; got != test.want {
				f.Errorf("%+v: the TTL is %v, want %v", test.limits, got, test.want)
			}
		}
	})
}
