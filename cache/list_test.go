package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/lists"
)

func TestListMakesTheStoreComplete(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.load()
		f.prove(30 * time.Minute)
		f.want(f.cost, "a", "2.5 fresh memory")
		f.want(f.cost, "missing", "absent fresh memory")
		f.want(f.cost, "missing", "absent fresh memory")
		if n := f.origin.total(); n != 1 {
			f.Errorf("%d origin reads, want only the list", n)
		}
		f.bus.Doubt()
		f.want(f.cost, "missing", "absent fresh origin")
	})
}

func TestCompletenessIsVoided(t *testing.T) {
	for name, test := range map[string]struct {
		by   func(f *fixture)
		want string
	}{
		"by an invalidation of a missing key": {
			func(f *fixture) { f.invalidate(f.cost, "b", 0) }, "1 fresh origin",
		},
		"by a versioned invalidation of a missing key": {
			func(f *fixture) { f.invalidate(f.cost, "b", 3) }, "1 fresh origin",
		},
		"by its TTL":     {func(f *fixture) { f.prove(67 * time.Minute) }, "1 fresh origin"},
		"by an eviction": {(*fixture).evictOne, "1 fresh origin"},
		"not by a proof": {func(f *fixture) { f.prove(0) }, "absent fresh memory"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.origin.put("cost", "a", doc("2.5", 1))
				f.load()
				f.origin.put("cost", "b", doc("1", 3))
				f.origin.delay(time.Millisecond) // so no list that the read starts can overtake it
				test.by(f)
				f.want(f.cost, "b", test.want)
			})
		})
	}
}

func TestListRemovesMissingEntries(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.origin.put("cost", "b", doc("1", 1))
		f.load()
		f.prove(10 * time.Second)
		f.origin.delete("cost", "b") // without an event
		f.load()
		f.want(f.cost, "a", "2.5 fresh memory")
		f.want(f.cost, "b", "absent fresh memory")
	})
}

func TestEventsDuringAList(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		for _, key := range []string{
			"newer", "older", "unversioned", "invalidated", "removed", "unchanged",
		} {
			f.origin.put("cost", key, doc("5", 5))
		}
		var loading sync.WaitGroup
		loading.Go(f.load)
		time.Sleep(500 * time.Millisecond)
		f.set("newer", "6", 6)
		f.set("older", "4", 4)
		f.set("unversioned", "7", 0)
		f.invalidate(f.cost, "invalidated", 6)
		f.invalidate(f.cost, "created", 0)
		f.tenant.Apply(Change{
			Kind: f.cost, Key: "removed", Effect: Remove, Version: 6, Versioned: true,
		})
		f.origin.put("cost", "invalidated", doc("6", 6))
		f.origin.put("cost", "created", doc("1", 1))
		f.bus.Prove(time.Now())
		loading.Wait()
		f.origin.delay(0)
		f.want(f.cost, "newer", "6 fresh event")
		f.want(f.cost, "older", "5 fresh memory")
		f.want(f.cost, "unchanged", "5 fresh memory")
		f.want(f.cost, "invalidated", "6 fresh origin")
		f.want(f.cost, "created", "1 fresh origin")
		f.want(f.cost, "missing", "absent fresh memory")
	})
}

// If the list began before an event's version was committed, no later event can be lost.
func TestListConfirmsAnEventDuringIt(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		f.origin.put("cost", "a", doc("1", 1))
		var loading sync.WaitGroup
		loading.Go(f.load)
		time.Sleep(900 * time.Millisecond)
		f.set("a", "2", 2)
		f.want(f.cost, "a", "2 provisional event")
		loading.Wait()
		f.prove(time.Second)
		f.want(f.cost, "a", "2 fresh event")
		if n := f.origin.total(); n != 1 {
			f.Errorf("%d origin reads, want only the list", n)
		}
	})
}

// An unversioned event during the list may have announced a later version.
func TestListDoesNotConfirmAmongUnversionedEvents(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		f.origin.put("cost", "a", doc("1", 1))
		var loading sync.WaitGroup
		loading.Go(f.load)
		time.Sleep(900 * time.Millisecond)
		f.origin.put("cost", "a", doc("9", 9))
		f.invalidate(f.cost, "a", 0) // announces version 9
		f.set("a", "2", 2)           // is late
		loading.Wait()
		f.want(f.cost, "a", "2 provisional event")
		f.prove(2 * time.Second)
		f.want(f.cost, "a", "9 fresh memory")
	})
}

func TestPagesMakeAStoreCompleteOnlyAsASnapshot(t *testing.T) {
	for snapshot, want := range map[bool]string{
		false: "absent fresh origin", true: "absent fresh memory",
	} {
		t.Run(fmt.Sprint(snapshot), func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.cost.Snapshot, f.origin.pageSize = snapshot, 2
				for i := range 5 {
					f.origin.put("cost", fmt.Sprint("k", i), doc("1", 1))
				}
				f.load()
				f.want(f.cost, "missing", want)
				f.want(f.cost, "k4", "1 fresh memory")
			})
		})
	}
}

func TestFailedListDoesNotMakeTheStoreComplete(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.fail(errDown)
		if err := f.tenant.readList(f.Context(), f.cost); !errors.Is(err, errDown) {
			f.Fatal(err)
		}
		f.origin.fail(nil)
		f.origin.put("cost", "a", doc("1", 1))
		f.want(f.cost, "a", "1 fresh origin")
	})
}

func TestListThatDoesNotFitIsIncomplete(t *testing.T) {
	inBubble(t, tenantBudget(4<<10), func(f *fixture) {
		for i := range 100 {
			f.origin.put("cost", fmt.Sprint("k", i), doc("1", 1))
		}
		f.load()
		for i := range 100 {
			a, err := f.read(f.cost, fmt.Sprint("k", i), ReadOptions{})
			if err != nil || a.Absent {
				f.Fatalf("k%d: absent %v, error %v", i, a.Absent, err)
			}
		}
	})
}

// changeKeys applies n events for different keys. A load records at most lists.MaxChanged of them.
func (f *fixture) changeKeys(n int) {
	for i := range n {
		f.invalidate(f.cost, fmt.Sprint("k", i), 0)
	}
}

func TestOverflowRestartsTheList(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		f.origin.put("cost", "a", doc("1", 1))
		var loading sync.WaitGroup
		loading.Go(f.load)
		time.Sleep(500 * time.Millisecond)
		f.changeKeys(lists.MaxChanged + 1)
		loading.Wait()
		if n := f.origin.count("cost", ""); n != 2 {
			f.Errorf("%d lists, want 2", n)
		}
		f.bus.Prove(time.Now())
		f.want(f.cost, "k1", "absent fresh memory")
	})
}

// After an overflow, any document of the list may be older than an event.
func TestOverflownListKeepsNothing(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.pageSize = 1
		keys := []string{"a", "b"}
		for _, key := range keys {
			f.origin.put("cost", key, doc("1", 0))
			f.wantItem(f.cost, key, "1 fresh origin")
		}
		f.origin.delay(time.Second)
		var loading sync.WaitGroup
		loading.Go(func() { _ = f.tenant.readList(f.Context(), f.cost) })
		time.Sleep(500 * time.Millisecond)
		f.changeKeys(lists.MaxChanged)
		for _, key := range keys {
			f.origin.put("cost", key, doc("2", 0))
			f.invalidate(f.cost, key, 0)
		}
		time.Sleep(time.Second)
		f.origin.delay(0)
		f.prove(0)
		for _, key := range keys {
			f.want(f.cost, key, "2 fresh origin")
		}
		loading.Wait()
	})
}

func TestLoadsRunOneAfterTheOther(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		took := f.duration(func() {
			var loading sync.WaitGroup
			for range 3 {
				loading.Go(f.load)
			}
			loading.Wait()
		})
		if took != 3*time.Second {
			f.Errorf("three loads took %v, want 3s", took)
		}
	})
}

// countCalls returns a wait function that counts its calls and returns err.
func countCalls(n *int, err error) func(context.Context) error {
	return func(context.Context) error { *n++; return err }
}

func TestLoadWaitsBeforeEachRequest(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for i := range 6 {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 1))
		}
		f.origin.pageSize = 2
		calls := 0
		err := f.tenant.Refresh(f.Context(), f.cost, countCalls(&calls, nil))
		if err != nil || calls != 3 {
			f.Errorf("got %d calls and the error %v, want 3 for 3 pages", calls, err)
		}
		calls = 0
		f.tenant.Want(f.cost)
		f.tenant.Doubt()
		stopped := errors.New("stopped")
		err = f.tenant.Refresh(f.Context(), f.cost, countCalls(&calls, stopped))
		if !errors.Is(err, stopped) || calls != 1 {
			f.Errorf("got %d calls and the error %v, want one and the error of wait", calls, err)
		}
	})
}

// wantLists checks whether each list was requested with an ETag ("etag") or without one ("full").
func (f *fixture) wantLists(want ...string) {
	f.Helper()
	f.origin.mu.Lock()
	defer f.origin.mu.Unlock()
	var got []string
	for _, r := range f.origin.reads {
		switch {
		case r.key != "": // not a list
		case r.etag != "":
			got = append(got, "etag")
		default:
			got = append(got, "full")
		}
	}
	if !slices.Equal(got, want) {
		f.Errorf("got the lists %v, want %v", got, want)
	}
}

// A 304 for a list verifies its entries, if they have not been edited since.
func TestUnchangedListVerifiesItsEntries(t *testing.T) {
	for name, test := range map[string]struct {
		edit    func(f *fixture) // between the first list and the doubt
		request string           // of the second list
		want    string
	}{
		"without edits": {func(*fixture) {}, "etag", "1 fresh memory"},
		"after a read of the same value": {
			func(f *fixture) {
				f.wantWith(f.cost, "a", ReadOptions{HasMaxAge: true}, "1 fresh origin")
			}, "etag", "1 fresh memory",
		},
		"after an event": {
			func(f *fixture) {
				f.origin.put("cost", "a", doc("2", 2))
				f.set("a", "2", 2)
			}, "full", "2 fresh memory",
		},
		"after an invalidation without a change": {
			func(f *fixture) { f.invalidate(f.cost, "a", 0) }, "full", "1 fresh memory",
		},
		"after an event for a missing key": {
			func(f *fixture) { f.invalidate(f.cost, "b", 0) }, "full", "1 fresh memory",
		},
		"after a change without an event": {
			func(f *fixture) { f.origin.put("cost", "a", doc("3", 3)) }, "etag", "3 fresh memory",
		},
		"after a read of another value": {
			func(f *fixture) {
				f.origin.put("cost", "a", doc("3", 1))
				f.wantWith(f.cost, "a", ReadOptions{HasMaxAge: true}, "3 fresh origin")
				f.origin.put("cost", "a", doc("1", 1)) // as in the list
			}, "full", "1 fresh memory",
		},
		"after an eviction": {(*fixture).evictOne, "full", "1 fresh memory"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.withoutLag()
				f.origin.put("cost", "a", doc("1", 1))
				f.seeLongerPage()
				f.load()
				test.edit(f)
				f.prove(time.Second)
				f.bus.Doubt()
				f.prove(10 * time.Second) // longer than the bound
				f.load()
				f.wantLists("full", test.request)
				f.want(f.cost, "a", test.want)
				f.want(f.cost, "missing", "absent fresh memory")
			})
		})
	}
}

func TestUnchangedListExtendsTheTTL(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("1", 1))
		for range 4 {
			f.load()
			f.prove(35 * time.Minute) // over half of the longest TTL, and no refresh is due yet
			f.want(f.cost, "a", "1 fresh memory")
		}
		f.wantLists("full", "etag", "etag", "etag")
	})
}

// A 304 says nothing about a change that an event has announced since the request.
func TestEventBeatsUnchangedList(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("1", 1))
		f.load()
		f.bus.Doubt()
		f.prove(10 * time.Second)
		f.origin.delay(100 * time.Millisecond)
		go func() {
			time.Sleep(50 * time.Millisecond)
			f.origin.put("cost", "a", doc("2", 2))
			f.invalidate(f.cost, "a", 2)
		}()
		f.load()
		f.wantLists("full", "etag", "full")
		f.want(f.cost, "a", "2 fresh memory")
	})
}

func TestUnchangedListDoesNotClearALaterDoubt(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("1", 1))
		f.load()
		f.prove(10 * time.Second)
		f.origin.delay(100 * time.Millisecond)
		go func() {
			time.Sleep(50 * time.Millisecond)
			f.bus.Doubt()
		}()
		f.load()
		f.origin.delay(0)
		f.prove(10 * time.Second)
		f.want(f.cost, "a", "1 fresh origin")
	})
}
