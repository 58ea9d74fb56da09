package cache

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/lists"
)

// inPairBubble runs a test with the caches of two nodes for the same tenant. Each has its own
// origin.
func inPairBubble(t *testing.T, configure func(*Config), test func(from, to *fixture)) {
	t.Helper()
	inBubble(t, nil, func(from *fixture) {
		to := newFixture(from.T, configure)
		stop := to.start()
		test(from, to)
		stop()
	})
}

// onPage is called before each page with its number, and with atEnd after the last page.
type onPage func(page int)

const atEnd = -1

// tryImport imports the tenant from another node, in pages of one entry.
func (f *fixture) tryImport(from *fixture, hook onPage) error {
	if hook == nil {
		hook = func(int) {}
	}
	kinds := f.cache.cfg.Kinds
	pull := func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
		pages := 0
		keepPage := func(k *Kind, entries []ExportedEntry) error {
			if len(entries) != 1 {
				f.Errorf("a page has %d entries, want 1", len(entries))
			}
			hook(pages)
			pages++
			return keep(kinds[k.ID], entries)
		}
		result, err := from.tenant.Export(from.cache.cfg.Kinds, from.tenant.Generation(), 1, keepPage)
		hook(atEnd)
		for i, k := range result.Complete {
			result.Complete[i].Kind = kinds[k.Kind.ID]
		}
		for i, list := range result.Lists {
			result.Lists[i].Kind = kinds[list.Kind.ID]
		}
		for i, k := range result.Kinds {
			result.Kinds[i] = kinds[k.ID]
		}
		return result, err
	}
	return f.tenant.Import(f.Context(), kinds, pull)
}

func (f *fixture) importFrom(from *fixture) {
	f.Helper()
	f.importWith(from, nil)
}

func (f *fixture) importWith(from *fixture, hook onPage) {
	f.Helper()
	if err := f.tryImport(from, hook); err != nil {
		f.Fatal(err)
	}
}

// Imported values and absences are as current as at the exporter and keep their age. The import
// does not read the origin.
func TestHandoff(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		from.origin.put("cost", "a", doc("1", 1))
		from.origin.put("cost", "b", doc("2", 0))
		from.origin.put("user", "u", doc("{}", 0))
		from.load()
		from.want(from.user, "u", "{} fresh origin")
		from.want(from.user, "missing", "absent fresh origin")
		time.Sleep(time.Second)
		from.set("e", "5", 5) // not confirmed
		from.prove(9 * time.Second)
		to.prove(0)
		to.importFrom(from)
		list := to.tenant.ListState(to.cost)
		if age := to.cache.Now() - list.ReadAt; !list.Current || age != 10*time.Second {
			t.Errorf("got %+v with an age of %v, want a current list from 10s ago", list, age)
		}
		to.prove(5 * time.Second)
		to.want(to.cost, "a", "1 fresh memory")
		to.want(to.cost, "b", "2 fresh memory")
		to.want(to.cost, "missing", "absent fresh memory")
		to.want(to.user, "u", "{} fresh memory")
		to.want(to.user, "missing", "absent fresh memory")
		a := to.wantAnswer(to.cost, "a", "1 fresh memory")
		if a.Age != 15*time.Second || a.Version != 1 || !a.Versioned {
			t.Errorf("got %+v, want version 1 with an age of 15s", a)
		}
		if n := to.origin.count("user", "u") + to.origin.count("cost", ""); n > 0 {
			t.Errorf("%d origin reads, want 0", n)
		}
		to.wantWith(to.cost, "a", ReadOptions{HasMaxAge: true, MaxAge: 14 * time.Second},
			"absent fresh origin")
	})
}

func TestEventsDuringAnImport(t *testing.T) {
	for name, test := range map[string]struct {
		event func(to *fixture)
		want  string
	}{
		"a higher version": {func(to *fixture) { to.set("a", "3", 3) }, "3 provisional event"},
		"a lower version":  {func(to *fixture) { to.set("a", "1", 1) }, "2 fresh memory"},
		"no version":       {func(to *fixture) { to.set("a", "9", 0) }, "9 provisional event"},
		"an invalidation": {
			func(to *fixture) { to.invalidate(to.cost, "a", 0) }, "*cache.UnavailableError",
		},
		"an invalidation with a higher version": {
			func(to *fixture) { to.invalidate(to.cost, "a", 3) }, "*cache.UnavailableError",
		},
		"an invalidation with a lower version": {
			func(to *fixture) { to.invalidate(to.cost, "a", 1) }, "2 fresh memory",
		},
		"another key": {func(to *fixture) { to.set("z", "9", 9) }, "2 fresh memory"},
	} {
		for when, eventPage := range map[string]int{
			"before the page": 0, "after the page": 1, "at the end": atEnd,
		} {
			t.Run(name+" "+when, func(t *testing.T) {
				inPairBubble(t, nil, func(from, to *fixture) {
					from.withoutLag()
					to.withoutLag()
					from.origin.put("cost", "a", doc("2", 2))
					from.origin.put("cost", "b", doc("7", 7))
					from.load()
					from.prove(5 * time.Second)
					to.prove(0)
					to.origin.fail(errDown)
					to.importWith(from, func(page int) {
						if page == eventPage {
							time.Sleep(time.Millisecond)
							test.event(to)
						}
					})
					to.want(to.cost, "a", test.want)
				})
			})
		}
	}
}

// After a broken or inconsistent import, none of its entries is known to be current. A second
// import succeeds.
func TestInterruptedImportIsNotTrusted(t *testing.T) {
	broken := errors.New("connection lost")
	for name, test := range map[string]struct {
		onPage func(from, to *fixture, page int) error
		want   error
	}{
		"doubt of the exporter's connection": {func(from, _ *fixture, _ int) error {
			from.bus.Doubt()
			from.bus.Prove(time.Now())
			return nil
		}, nil},
		"doubt of the exporter's tenant": {func(from, _ *fixture, _ int) error {
			from.tenant.Doubt()
			return nil
		}, nil},
		"doubt of the receiver": {func(_, to *fixture, _ int) error {
			to.tenant.Doubt()
			return nil
		}, nil},
		"exporter closed": {func(from, _ *fixture, _ int) error {
			from.tenant.Close()
			return nil
		}, ErrClosed},
		"connection lost": {func(_, _ *fixture, page int) error {
			if page == 1 {
				return broken
			}
			return nil
		}, broken},
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.origin.put("cost", "a", doc("2", 2))
				from.origin.put("cost", "b", doc("7", 7))
				from.seeLongerPage()
				from.load()
				from.prove(5 * time.Second)
				to.prove(0)
				err := to.importInterrupted(from, func(page int) error {
					return test.onPage(from, to, page)
				})
				if !errors.Is(err, test.want) {
					t.Errorf("got the error %v, want %v", err, test.want)
				}
				to.origin.fail(errDown)
				to.prove(0)
				for _, key := range []string{"a", "b", "missing"} {
					got := describe(to.read(to.cost, key, ReadOptions{}))
					if strings.Contains(got, "fresh") {
						t.Errorf("%s: got %q from an interrupted import", key, got)
					}
				}
				if errors.Is(test.want, ErrClosed) {
					return
				}
				from.load()
				to.importFrom(from)
				to.want(to.cost, "a", "2 fresh memory")
				to.want(to.cost, "missing", "absent fresh memory")
			})
		})
	}
}

// importInterrupted imports from another node. An error of onPage ends the export.
func (f *fixture) importInterrupted(from *fixture, onPage func(page int) error) error {
	kinds := f.cache.cfg.Kinds
	pull := func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
		page := 0
		keepPage := func(k *Kind, entries []ExportedEntry) error {
			if err := onPage(page); err != nil {
				return err
			}
			page++
			return keep(kinds[k.ID], entries)
		}
		return from.tenant.Export(from.cache.cfg.Kinds, from.tenant.Generation(), 1, keepPage)
	}
	err := f.tenant.Import(f.Context(), kinds, pull)
	return err
}

func TestImportThatOverflowsFails(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.origin.put("cost", "a", doc("2", 2))
		from.load()
		err := to.tryImport(from, func(int) {
			for i := range lists.MaxChanged + 1 {
				to.set(fmt.Sprint("k", i), "1", 1)
			}
		})
		if !errors.Is(err, ErrOverflow) {
			t.Errorf("got the error %v, want %v", err, ErrOverflow)
		}
		to.importFrom(from)
		to.want(to.cost, "a", "2 fresh memory")
	})
}

func TestHandoffsDoNotExtendTheTTL(t *testing.T) {
	inPairBubble(t, nil, func(a, b *fixture) {
		a.origin.put("cost", "a", doc("2", 2))
		b.origin.put("cost", "a", doc("3", 3))
		a.load()
		start := time.Now()
		from, to := a, b
		for time.Since(start) < a.cost.TTL*11/10 {
			to.tenant.Doubt()
			from.prove(time.Minute)
			to.prove(0)
			to.importFrom(from)
			from, to = to, from
		}
		b.prove(0)
		for _, f := range []*fixture{a, b} {
			f.origin.fail(errDown) // the first miss asks for the list
			for _, key := range []string{"a", "missing"} {
				if _, ok := f.tenant.ReadCached(f.cost, key, ReadOptions{}); ok {
					t.Errorf("%s is in memory after %v", key, time.Since(start))
				}
			}
		}
	})
}

// An invalidated critical value is not served by the receiver either, and a reference value only as
// STALE.
func TestHandoffOfInvalidatedValues(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		from.origin.put("cost", "a", doc("2", 2))
		from.origin.put("cost", "b", doc("3", 3))
		from.origin.put("user", "u", doc("{}", 1))
		from.load()
		from.want(from.user, "u", "{} fresh origin")
		from.prove(5 * time.Second)
		from.invalidate(from.cost, "a", 5)
		from.invalidate(from.user, "u", 0)
		to.prove(0)
		to.importFrom(from)
		to.origin.fail(errDown)
		to.want(to.cost, "a", "*cache.UnavailableError")
		to.want(to.cost, "b", "3 fresh memory")
		to.want(to.user, "u", "{} stale origin")
		to.origin.fail(nil)
		to.origin.put("cost", "a", doc("4", 4)) // below the imported floor
		to.want(to.cost, "a", "4 stale origin")
		to.origin.put("cost", "a", doc("5", 5))
		to.want(to.cost, "a", "5 fresh origin")
	})
}

func TestImportedProvisionalValueIsConfirmed(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.set("a", "2", 0)
		to.prove(0)
		to.importFrom(from)
		to.origin.put("cost", "a", doc("2", 1))
		to.want(to.cost, "a", "2 provisional event")
		time.Sleep(300 * time.Millisecond)
		synctest.Wait()
		to.want(to.cost, "a", "2 fresh memory")
	})
}

// An import does not replace entries that are known to be current, and makes the others current
// again.
func TestImportOverExistingEntries(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		for _, f := range []*fixture{from, to} {
			f.origin.put("cost", "a", doc("2", 2))
			f.origin.put("user", "u", doc("{}", 1))
			f.load()
			f.want(f.user, "u", "{} fresh origin")
		}
		from.want(from.user, "only there", "absent fresh origin")
		from.prove(10 * time.Second)
		to.prove(0)
		originReads := to.origin.total()
		to.importWith(from, func(int) {
			to.want(to.cost, "a", "2 fresh memory")
			to.want(to.user, "u", "{} fresh memory")
		})
		to.want(to.user, "only there", "absent fresh memory")
		to.bus.Doubt()
		to.prove(0)
		to.importFrom(from)
		to.want(to.cost, "a", "2 fresh memory")
		to.want(to.cost, "missing", "absent fresh memory")
		to.want(to.user, "u", "{} fresh memory")
		if n := to.origin.total() - originReads; n != 0 {
			t.Errorf("%d origin reads, want 0", n)
		}
	})
}

// A receiver with a small budget keeps what fits and is not complete. A receiver with the default
// budget gets everything.
func TestHandoffOfALargeTenant(t *testing.T) {
	inPairBubble(t, tenantBudget(1<<20), func(from, to *fixture) {
		value := []byte(`"` + strings.Repeat("x", 1<<20-100) + `"`)
		for i := range 13 {
			from.origin.put("user", fmt.Sprint(i), Document{Value: value})
			if _, err := from.read(from.user, fmt.Sprint(i), ReadOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		from.origin.put("cost", "a", doc("2", 2))
		from.origin.put("cost", "large", Document{Value: value[:700<<10]})
		from.origin.put("cost", "huge", Document{Value: value[:700<<10]})
		from.load()
		from.prove(5 * time.Second)
		to.prove(0)
		to.importFrom(from)
		to.want(to.cost, "missing", "absent fresh origin")

		roomy := newFixture(from.T, nil)
		roomy.subscribe()
		roomy.importFrom(from)
		roomy.want(roomy.cost, "a", "2 fresh memory")
		if n := roomy.tenant.Bytes(); n < 14<<20 {
			t.Errorf("the tenant has %d bytes, want at least 14 MiB", n)
		}
		roomy.checkCharges()
	})
}

// Two nodes import from each other while events, reads, doubts, and evictions go on. The race
// detector watches, and the charges must be exact at the end.
func TestConcurrentHandoffs(t *testing.T) {
	a, b := newFixture(t, tenantBudget(8<<10)), newFixture(t, tenantBudget(8<<10))
	for i := range 40 {
		d := doc(fmt.Sprint(i), uint64(i%3))
		for _, o := range []*fakeOrigin{a.origin, b.origin} {
			o.put("cost", fmt.Sprint("k", i), d)
			o.put("user", fmt.Sprint("k", i), d)
		}
	}
	var running sync.WaitGroup
	end := time.Now().Add(100 * time.Millisecond)
	repeat := func(do func()) {
		running.Go(func() {
			for time.Now().Before(end) {
				do()
			}
		})
	}
	for _, pair := range [][2]*fixture{{a, b}, {b, a}} {
		to, from := pair[0], pair[1]
		to.subscribe()
		repeat(func() { _ = to.tryImport(from, nil) })
		repeat(to.useRandomEntry)
		repeat(to.useRandomEntry)
		repeat(func() { _ = to.tenant.readList(to.Context(), to.cost) })
		repeat(func() {
			<-time.After(10 * time.Millisecond) // sleep: the others never block, so a bubble would stand
			to.disturb()
		})
	}
	running.Wait()
	stopped, cancel := context.WithCancel(context.Background())
	cancel()
	for _, f := range []*fixture{a, b} {
		_ = f.cache.Run(stopped) // waits for the origin reads in flight
		f.checkCharges()
		for s := range f.tenant.stores.all {
			if s.list.load != nil {
				t.Errorf("a load of %s is still in flight", s.kind.Name)
			}
		}
	}
}

// useRandomEntry reads or changes a random entry.
func (f *fixture) useRandomEntry() {
	k, key := f.cache.cfg.Kinds[rand.IntN(2)], fmt.Sprint("k", rand.IntN(40))
	switch rand.IntN(8) {
	case 0:
		f.invalidate(k, key, uint64(rand.IntN(4)))
	case 1:
		f.set(key, "9", uint64(rand.IntN(4)))
	case 2:
		f.tenant.Apply(Change{Kind: k, Key: key, Effect: Remove})
	case 3:
		_, _ = f.read(k, key, ReadOptions{HasMaxAge: true})
	case 4:
		f.peek(k, key)
	default:
		_, _ = f.read(k, key, ReadOptions{})
	}
}

// disturb causes a doubt, an eviction, or a sweep.
func (f *fixture) disturb() {
	switch rand.IntN(4) {
	case 0:
		f.tenant.Doubt()
	case 1:
		f.bus.Doubt()
		f.bus.Prove(time.Now())
	case 2:
		f.evictOne()
	default:
		f.tenant.sweep()
	}
}

// The importer has missed no event for MaxLag, so its own list is right whatever it has imported.
func TestImportOfAnEarlyListCostsOneRead(t *testing.T) {
	for _, age := range []time.Duration{time.Millisecond, time.Second, testMaxLag / 2} {
		inBubble(t, nil, func(f *fixture) {
			f.origin.put("cost", "k", doc("old", 5))
			f.pass(testMaxLag)
			joined := f.join()
			joined.load()
			f.pass(age)
			f.takeOver(joined)
			joined.tenant.Close()
			f.origin.put("cost", "k", doc("new", 6))
			before := f.origin.total()
			f.pass(time.Minute)
			if got := f.origin.total() - before; got != 1 {
				f.Errorf("%d origin reads after the import of a list of age %v, want 1", got, age)
			}
			f.wantPeek(f.cost, "k", "new fresh memory")
		})
	}
}
