package cache

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestEventBeatsFill(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for i := range 1000 {
			key := fmt.Sprint("u", i)
			f.origin.put("user", key, doc(`"old"`, 0))
			f.origin.delay(50 * time.Millisecond)
			var reads sync.WaitGroup
			reads.Go(func() { f.want(f.user, key, `"old" fresh origin`) })
			time.Sleep(25 * time.Millisecond)
			f.origin.put("user", key, doc(`"new"`, 0))
			f.invalidate(f.user, key, 0)
			f.want(f.user, key, `"new" fresh origin`) // must not join the old flight
			reads.Wait()
			f.prove(0)
			f.want(f.user, key, `"new" fresh memory`)
		}
	})
}

func TestEventBeatsFillWithoutABody(t *testing.T) {
	for status, before := range map[string]func(f *fixture){
		"304": func(f *fixture) {
			f.origin.put("cost", "a", doc("1", 0))
			f.want(f.cost, "a", "1 fresh origin")
		},
		"404": func(*fixture) {},
	} {
		t.Run(status, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				before(f)
				f.origin.delay(100 * time.Millisecond)
				var reads sync.WaitGroup
				reads.Go(func() { _, _ = f.read(f.cost, "a", ReadOptions{HasMaxAge: true}) })
				synctest.Wait()
				f.origin.put("cost", "a", doc("2", 0))
				f.invalidate(f.cost, "a", 0)
				reads.Wait()
				f.want(f.cost, "a", "2 fresh origin")
			})
		})
	}
}

// An event may announce a version that is already in memory. It still revokes the lease of a read
// that began before the change.
func TestOldEventBeatsFill(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		var running sync.WaitGroup
		running.Go(func() { f.wantItem(f.cost, "a", "absent fresh origin") })
		synctest.Wait()
		f.origin.put("cost", "a", doc("1", 1))
		f.origin.delay(50 * time.Millisecond)
		running.Go(f.load)
		time.Sleep(75 * time.Millisecond)
		if got := f.set("a", "1", 1); got != OutcomeIgnoredOld {
			f.Errorf("outcome %s, want %s for a listed version", got, OutcomeIgnoredOld)
		}
		running.Wait()
		f.prove(5 * time.Second)
		f.want(f.cost, "a", "1 fresh memory")
	})
}

func TestNewerVersionWins(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 5))
		f.want(f.cost, "a", "2.5 fresh origin")
		steps := []struct {
			apply func() Outcome
			want  Outcome
			read  string
		}{
			{func() Outcome { return f.set("a", "3.0", 6) }, OutcomeSet, "3.0 fresh event"},
			{func() Outcome { return f.set("a", "2.0", 4) }, OutcomeIgnoredOld, "3.0 fresh event"},
			{func() Outcome { return f.set("a", "3.0", 6) }, OutcomeIgnoredOld, "3.0 fresh event"},
			{func() Outcome { return f.set("a", "9.9", 6) }, OutcomeSet, "9.9 provisional event"},
			{func() Outcome { return f.set("a", "4.0", 7) }, OutcomeSet, "4.0 provisional event"},
		}
		for i, s := range steps {
			if got := s.apply(); got != s.want {
				f.Fatalf("step %d: outcome %s, want %s", i, got, s.want)
			}
			f.want(f.cost, "a", s.read)
		}
		f.origin.put("cost", "a", doc("5.0", 8))
		f.invalidate(f.cost, "a", 8)
		f.want(f.cost, "a", "5.0 fresh origin")
	})
}

func TestDocumentBelowTheFloorIsReadAgain(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("2.5", 5))
		f.invalidate(f.cost, "a", 7)
		f.want(f.cost, "a", "2.5 stale origin") // not kept
		f.want(f.cost, "a", "2.5 stale origin")
		f.prove(150 * time.Millisecond)
		if n := f.origin.count("cost", "a"); n != 2 {
			f.Fatalf("%d origin reads, want 2", n)
		}
		f.prove(100 * time.Millisecond) // beyond confirm_after
		f.want(f.cost, "a", "2.5 fresh memory")
		if n := f.origin.count("cost", "a"); n != 3 {
			f.Errorf("%d origin reads, want 3", n)
		}
		if all := f.cache.cfg.Faults.Recent(9); len(all) != 1 || all[0].Reason != "version_regression" ||
			all[0].Text != "the origin returned to version 5 of a after version 7" {
			f.Errorf("faults: %+v", all)
		}
	})
}

func TestDocumentReachesTheFloor(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 5))
		f.invalidate(f.cost, "a", 7)
		f.want(f.cost, "a", "2.5 stale origin")
		f.origin.put("cost", "a", doc("3.5", 7))
		f.prove(300 * time.Millisecond)
		f.want(f.cost, "a", "3.5 fresh memory")
	})
}

// The version of an event proves that this version existed, not that it is the latest. The value is
// FRESH only if the version before it was known to be current.
func TestLateEventIsProvisional(t *testing.T) {
	for name, before := range map[string]func(f *fixture){
		"after a doubt": func(f *fixture) {
			f.origin.put("cost", "a", doc("1", 1))
			f.want(f.cost, "a", "1 fresh origin")
			f.bus.Doubt() // the event of version 9 is lost
			f.subscribe()
		},
		"of an unknown key": func(*fixture) {},
		"of an absent key":  func(f *fixture) { f.load() },
		"of an unversioned value": func(f *fixture) {
			f.origin.put("cost", "a", doc("1", 0))
			f.want(f.cost, "a", "1 fresh origin")
		},
		"after an unversioned invalidation": func(f *fixture) {
			f.origin.put("cost", "a", doc("1", 1))
			f.want(f.cost, "a", "1 fresh origin")
			f.invalidate(f.cost, "a", 0)
		},
		"after the TTL": func(f *fixture) {
			f.origin.put("cost", "a", doc("1", 1))
			f.want(f.cost, "a", "1 fresh origin")
			f.prove(67 * time.Minute)
		},
		"after another late event": func(f *fixture) {
			f.set("a", "1", 1)
			f.invalidate(f.cost, "a", 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				before(f)
				f.origin.put("cost", "a", doc("9", 9))
				f.set("a", "5", 5)
				f.want(f.cost, "a", "5 provisional event")
				f.prove(time.Second)
				f.want(f.cost, "a", "9 fresh memory")
			})
		})
	}
}

func TestNextVersionIsFresh(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("1", 1))
		f.wantItem(f.cost, "a", "1 fresh origin")
		f.invalidate(f.cost, "a", 2)
		f.set("a", "3", 3)
		f.prove(50 * time.Minute)
		f.want(f.cost, "a", "3 fresh event")
		f.origin.put("cost", "a", doc("3", 3))
		f.prove(17 * time.Minute) // the TTL counts from the origin read
		f.want(f.cost, "a", "3 fresh origin")
	})
}

func TestVersionIsIgnoredUnlessVersioned(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.tenant.Apply(Change{Kind: f.cost, Key: "a", Effect: Set, Value: []byte("1"), Version: 99})
		f.origin.put("cost", "a", Document{Value: []byte("2"), Version: 98})
		f.prove(time.Second)
		f.want(f.cost, "a", "2 fresh memory")
		if got := f.set("a", "3", 5); got != OutcomeSet {
			f.Errorf("outcome %s, want %s", got, OutcomeSet)
		}
	})
}

// If the publisher guarantees the order of its events, their values need no confirmation.
func TestOrderedEventsAreFresh(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.ConfirmAfter = 0
		f.set("a", "3.0", 0)
		f.want(f.cost, "a", "3.0 fresh event")
		f.prove(time.Minute)
		if n := f.origin.total(); n != 0 {
			f.Errorf("%d origin reads, want 0", n)
		}
	})
}
