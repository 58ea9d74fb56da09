package cache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnversionedValueIsConfirmed(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "a", doc("2.5", 0))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.set("a", "3.0", 0)
		f.want(f.cost, "a", "3.0 provisional event")
		f.prove(199 * time.Millisecond)
		f.set("a", "3.1", 0) // does not delay the confirmation
		if n := f.origin.count("cost", "a"); n != 1 {
			f.Fatalf("%d origin reads before confirm_after, want 1", n)
		}
		f.prove(2 * time.Millisecond)
		synctest.Wait()
		f.want(f.cost, "a", "2.5 fresh memory") // the origin wins
		if r := f.origin.reads[1]; r.etag != "" {
			f.Errorf("the confirmation had the ETag %s of the previous value", r.etag)
		}
	})
}

func TestRemovalIsConfirmed(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.tenant.Apply(Change{Kind: f.cost, Key: "a", Effect: Remove, Version: 2, Versioned: true})
		f.want(f.cost, "a", "absent provisional event")
		f.prove(time.Second)
		f.want(f.cost, "a", "2.5 fresh memory") // the origin returned it twice
		if n := f.origin.count("cost", "a"); n != 3 {
			f.Errorf("%d origin reads, want 3", n)
		}
	})
}

func TestFailedConfirmationIsRetriedWithBackoff(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.fail(errDown)
		f.set("a", "3.0", 0)
		f.prove(time.Minute)
		f.want(f.cost, "a", "3.0 provisional event")
		if n := f.origin.count("cost", "a"); n < 5 || n > 12 {
			f.Errorf("%d tries in a minute, want 5 to 12", n)
		}
		f.origin.put("cost", "a", doc("2.5", 0))
		f.origin.fail(nil)
		f.prove(31 * time.Second)
		f.want(f.cost, "a", "2.5 fresh memory")
	})
}

// setMany applies n unversioned events, for values that the origin does not have.
func (f *fixture) setMany(n int) {
	for i := range n {
		f.origin.put("cost", fmt.Sprint("k", i), doc("2.5", 0))
		f.set(fmt.Sprint("k", i), "3.0", 0)
	}
}

// wantConfirmed checks that n keys have the origin's value.
func (f *fixture) wantConfirmed(n int) {
	f.Helper()
	for i := range n {
		f.want(f.cost, fmt.Sprint("k", i), "2.5 fresh memory")
	}
}

func TestManyKeysAreConfirmedByOneList(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.setMany(25)
		f.prove(time.Second)
		f.wantConfirmed(25)
		if lists, total := f.origin.count("cost", ""), f.origin.total(); lists != 1 || total != 1 {
			f.Errorf("%d lists and %d origin reads in total, want one list", lists, total)
		}
	})
}

func TestKeysAreConfirmedOneByOneIfTheListFails(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.listFault = errDown
		f.setMany(25)
		f.prove(2 * time.Second)
		f.wantConfirmed(25)
	})
}

func TestShortFaultDelaysConfirmationsOnlyBriefly(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.fail(errDown)
		f.setMany(1) // too few failures for a breaker
		f.prove(300 * time.Millisecond)
		f.origin.fail(nil)
		f.prove(time.Second)
		f.wantConfirmed(1)
	})
}

// An open breaker admits one check as its probe. The others follow at their next try.
func TestConfirmationsFollowTheProbe(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.fail(errDown)
		f.setMany(20)
		f.prove(300 * time.Millisecond)
		f.origin.fail(nil)
		f.origin.delay(10 * time.Millisecond)
		failed := f.origin.total()
		f.prove(time.Second)
		if probes := f.origin.total() - failed; probes != 1 {
			f.Errorf("%d reads after the breaker's delay, want one", probes)
		}
		f.prove(1300 * time.Millisecond)
		f.wantConfirmed(20)
	})
}

func TestConfirmQueueStaysShort(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		for i := range 2000 {
			f.set(fmt.Sprint("k", i%50), fmt.Sprint(i), 0)
			time.Sleep(50 * time.Millisecond)
			if i%20 == 0 {
				f.bus.Prove(time.Now())
			}
		}
		if n := f.cache.queue.Len(); n > 20 {
			f.Errorf("the queue has %d tasks for 4 pending keys", n)
		}
	})
}

// While the origin is down, the number of lists and reads does not grow with the number of events.
func TestConfirmationsOfABrokenOriginAreLimited(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.fail(errDown)
		for i := range 600 { // for a minute
			f.set(fmt.Sprint("k", i), "1", 0)
			time.Sleep(100 * time.Millisecond)
		}
		if n := f.origin.count("cost", ""); n > 40 {
			f.Errorf("%d lists in a minute, want at most 40", n)
		}
		if n := f.origin.total(); n > 6000 {
			f.Errorf("%d origin reads in a minute, want at most 6000", n)
		}
		if n := f.cache.queue.Len(); n > 2*600 {
			f.Errorf("the queue has %d tasks for 600 keys", n)
		}
		f.origin.fail(nil)
		f.prove(31 * time.Second)
		f.wantNothingPending(f.cost)
	})
}

// wantNothingPending checks that no entry of a kind needs confirmation.
func (f *fixture) wantNothingPending(k *Kind) {
	f.Helper()
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	s := f.tenant.stores.get(k)
	for e := range s.table.All {
		if e.AwaitsCheck() {
			f.Errorf("%s is not confirmed", e.Key())
		}
	}
}

// Concurrent reads of an entry below its floor cause one confirmation, not one each.
func TestOneConfirmationBelowTheFloorAtATime(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 5))
		f.invalidate(f.cost, "a", 7)
		f.want(f.cost, "a", "2.5 stale origin")
		f.origin.delay(2 * time.Second)
		f.prove(300 * time.Millisecond) // starts the confirmation
		for range 10 {
			go func() { _, _ = f.read(f.cost, "a", ReadOptions{HasMaxAge: true}) }()
			time.Sleep(150 * time.Millisecond)
			f.tenant.mu.Lock()
			rereader{f.tenant.stores.get(f.cost)}.followUp(&result{key: "a"}, nil) // as at the end of a read
			f.tenant.mu.Unlock()
		}
		if n := f.origin.count("cost", "a"); n > 1+1+flightsPerItem {
			f.Errorf("%d origin reads of one key, want at most %d", n, 1+1+flightsPerItem)
		}
		time.Sleep(5 * time.Second)
	})
}
