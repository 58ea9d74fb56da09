package cache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// withCosts runs a test whose origin has n costs.
func withCosts(t *testing.T, n int, configure func(*Config), test func(f *fixture)) {
	t.Helper()
	inBubble(t, configure, func(f *fixture) {
		for i := range n {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 0))
		}
		test(f)
	})
}

func (f *fixture) wantRequests(want int) {
	f.Helper()
	synctest.Wait()
	if got := f.origin.total(); got != want {
		f.Errorf("%d requests, want %d: %v", got, want, f.origin.reads)
	}
}

func TestMissesJoinOneList(t *testing.T) {
	withCosts(t, 10, nil, func(f *fixture) {
		f.withoutLag()
		f.seeLongerPage()
		f.origin.delay(100 * time.Millisecond)
		readAll := func() {
			for i := range 11 {
				go func() { _, _ = f.read(f.cost, fmt.Sprint(i), ReadOptions{}) }()
			}
			f.prove(5 * time.Second)
		}
		readAll()
		f.wantRequests(1)

		f.tenant.Doubt()
		readAll()
		f.wantRequests(2)

		for i := range 10 {
			f.invalidate(f.cost, fmt.Sprint(i), 0)
		}
		readAll()
		f.wantRequests(3)

		f.invalidate(f.cost, "0", 0) // one item is cheaper than the list
		readAll()
		f.wantRequests(4)
		f.wantReads(f.cost, "0", 1)
	})
}

func TestMissWaitsOnlyOnceForAFrozenExporter(t *testing.T) {
	withCosts(t, 10, nil, func(f *fixture) {
		thawed := make(chan struct{})
		defer close(thawed)
		go func() {
			_ = f.tenant.Import(f.Context(), []*Kind{f.cost},
				func(func(*Kind, []ExportedEntry) error) (ExportResult, error) {
					<-thawed
					return ExportResult{}, errDown
				})
		}()
		const before = 400 * time.Millisecond // the read has asked the exporter itself
		f.prove(before)
		took := f.duration(func() { f.want(f.cost, "0", "1 fresh origin") })
		if took != patience-before {
			t.Errorf("the miss waited %v, want %v", took, patience-before)
		}
	})
}

func TestWithoutABusOneListLastsForTheBound(t *testing.T) {
	withCosts(t, 10, nil, func(f *fixture) {
		f.load()
		f.bus.Doubt()
		time.Sleep(5 * time.Second)
		for i := range 120 {
			if a, err := f.read(f.cost, fmt.Sprint(i%10), ReadOptions{}); err != nil || a.State != Fresh {
				f.Fatal(describe(a, err))
			}
			time.Sleep(100 * time.Millisecond)
		}
		f.wantRequests(1 + 3)
	})
}

func TestLargeKindKeepsReadingItems(t *testing.T) {
	withCosts(t, 400, nil, func(f *fixture) {
		f.load()
		f.prove(5 * time.Second)
		f.tenant.Doubt()
		f.want(f.cost, "0", "1 fresh origin")
		f.wantReads(f.cost, "0", 1)
		f.wantReads(f.cost, "", 1)
	})
}

func TestMissReadsItsItemIfTheListFails(t *testing.T) {
	withCosts(t, 3, nil, func(f *fixture) {
		f.origin.listFault = errDown
		f.want(f.cost, "0", "1 fresh origin")
		f.want(f.cost, "1", "1 fresh origin")
		f.wantReads(f.cost, "", 1)
	})
}

// An import of the application invalidates everything. The lists that misses read meanwhile must
// not cause a second read of each item.
func TestInvalidationsCostListsOnly(t *testing.T) {
	withCosts(t, 20, nil, func(f *fixture) {
		f.prove(time.Minute)
		f.load()
		f.prove(time.Minute)
		for i := range 20 {
			f.invalidate(f.cost, fmt.Sprint(i), 0)
		}
		f.want(f.cost, "0", "1 fresh origin")
		f.origin.put("cost", "1", doc("late", 0))
		f.prove(3 * time.Second)
		f.wantPeek(f.cost, "1", "nothing")
		f.prove(testMaxLag)
		if err := f.tenant.Refresh(f.Context(), f.cost, noWait); err != nil {
			f.Fatal(err)
		}
		f.prove(time.Minute)
		f.want(f.cost, "1", "late fresh memory")
		f.wantRequests(3)
	})
}

func TestEntryWhoseSecondReadIsLateStopsBeingFresh(t *testing.T) {
	withCosts(t, 3, nil, func(f *fixture) {
		f.load()
		f.origin.delay(time.Minute)
		f.prove(testMaxLag + promisedBound - time.Millisecond)
		f.wantPeek(f.cost, "0", "1 fresh memory")
		f.wantPeek(f.cost, "none", "absent fresh memory")
		f.prove(time.Millisecond)
		f.wantPeek(f.cost, "0", "nothing")
		f.wantPeek(f.cost, "none", "nothing")
	})
}

func TestImportRenewsCurrentEntries(t *testing.T) {
	for _, withEvent := range []bool{false, true} {
		withCosts(t, 2, nil, func(f *fixture) {
			joined := f.join()
			f.load()
			joined.takeOver(f)
			f.prove(45 * time.Minute)
			f.origin.put("cost", "1", doc("unannounced", 0))
			f.load()
			kinds := []*Kind{f.cost}
			err := joined.tenant.Import(f.Context(), kinds,
				func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
					defer func() {
						if withEvent {
							joined.invalidate(f.cost, "1", 0)
						}
					}()
					return f.tenant.Export(kinds, f.tenant.Generation(), 1<<20, keep)
				})
			if err != nil {
				f.Fatal(err)
			}
			f.prove(45 * time.Minute)
			joined.wantPeek(f.cost, "0", "1 fresh memory")
			if withEvent {
				joined.wantPeek(f.cost, "1", "nothing")
			} else {
				joined.wantPeek(f.cost, "1", "unannounced fresh memory")
			}
		})
	}
}

// The miss has no flight yet when its list turns out to be absent.
func TestHasItemWaitsForMissesThatJoinedAList(t *testing.T) {
	withCosts(t, 1, nil, func(f *fixture) {
		f.origin.listFault = ErrAbsent
		f.tenant.doubts.Store(0) // the list waits for the subscription
		go func() { _, _ = f.read(f.cost, "0", ReadOptions{}) }()
		synctest.Wait()
		f.wantRequests(0)
		if !f.tenant.HasItem(f.Context(), []*Kind{f.cost}) {
			f.Error("the tenant has no item")
		}
	})
}
