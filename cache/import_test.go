package cache

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/lists"
)

// This node has read the value later than the exporter. The exporter knows its own value to be
// current only because the event for the change has not arrived there yet.
func TestLaterReadBeatsAnImport(t *testing.T) {
	for name, test := range map[string]struct{ there, here Document }{
		"without versions":      {doc("1", 0), doc("2", 0)},
		"with the same version": {doc("1", 3), doc("2", 3)},
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.withoutLag()
				to.withoutLag()
				from.origin.put("cost", "a", test.there)
				to.origin.put("cost", "a", test.here)
				from.load()
				from.prove(10 * time.Second)
				to.prove(0)
				to.want(to.cost, "a", "2 fresh origin")
				to.tenant.Doubt()
				to.importFrom(from)
				to.wantPeek(to.cost, "a", "2 fresh memory")
				to.prove(5 * time.Second)
				to.wantPeek(to.cost, "a", "nothing")
				to.tenant.PlanRevalidation()
				synctest.Wait()
				to.wantPeek(to.cost, "a", "2 fresh memory")
			})
		})
	}
}

// An item is restored, or deleted and created again, while its old value is on its way in a load.
// The old value has the higher version, and must not outlive the bound.
func TestVersionGoesBackDuringALoad(t *testing.T) {
	restore := func(f *fixture) {
		f.origin.put("cost", "a", doc("new", 1))
		f.set("a", "new", 1)
	}
	for name, load := range map[string]func(from, to *fixture){
		"an import": func(from, to *fixture) {
			to.importWith(from, func(page int) {
				if page == 0 {
					restore(to)
				}
			})
		},
		"a list": func(_, to *fixture) {
			to.origin.put("cost", "a", doc("old", 7))
			to.origin.delay(1900 * time.Millisecond)
			var loading sync.WaitGroup
			loading.Go(to.load)
			time.Sleep(500 * time.Millisecond)
			to.origin.delay(0)
			restore(to)
			loading.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.withoutLag()
				to.withoutLag()
				from.origin.put("cost", "a", doc("old", 7))
				from.load()
				from.prove(5 * time.Second)
				to.prove(5 * time.Second)
				load(from, to)
				to.prove(promisedBound)
				to.wantPeek(to.cost, "a", "new fresh memory")
			})
		})
	}
}

// A complete import removes an entry only if this node has verified it before the exporter's list
// read.
func TestLaterReadBeatsCompleteness(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		to.origin.put("cost", "old", doc("1", 1))
		to.wantItem(to.cost, "old", "1 fresh origin")
		time.Sleep(time.Second)
		from.load()
		from.prove(10 * time.Second)
		to.prove(0)
		to.origin.put("cost", "new", doc("1", 1))
		to.wantItem(to.cost, "new", "1 fresh origin")
		time.Sleep(time.Second)
		to.importFrom(from)
		to.wantPeek(to.cost, "new", "1 fresh memory")
		to.wantPeek(to.cost, "old", "absent fresh memory")
		to.wantPeek(to.cost, "missing", "absent fresh memory")
	})
}

// The exporter had a doubt and may have missed the event that invalidated the value here.
func TestImportInDoubtKeepsAnInvalidation(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		for _, f := range []*fixture{to, from} {
			f.origin.put("cost", "a", doc("1", 0))
			f.load()
			f.prove(time.Second)
		}
		from.tenant.Doubt()
		to.prove(0)
		to.invalidate(to.cost, "a", 0)
		time.Sleep(time.Second)
		to.importFrom(from)
		to.origin.fail(errDown)
		to.want(to.cost, "a", "*cache.UnavailableError")
	})
}

// An origin read during or after an import fills the entry if its value is newer.
func TestFillsDuringAnImport(t *testing.T) {
	const beforeImport = -2
	for name, test := range map[string]struct {
		startPage int // the page before which the read starts
		document  Document
		want      string
	}{
		"started before the import":         {beforeImport, doc("2", 2), "2 fresh memory"},
		"started before the page":           {0, doc("2", 2), "2 fresh memory"},
		"started after the page":            {1, doc("2", 2), "2 fresh memory"},
		"started before, without a version": {beforeImport, doc("2", 0), "2 fresh memory"},
		"replaced by an unversioned value":  {0, doc("0", 0), "0 fresh memory"},
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.withoutLag()
				to.withoutLag()
				for _, key := range []string{"a", "b"} {
					from.origin.put("cost", key, doc("1", 1))
				}
				to.origin.put("cost", "a", test.document)
				to.origin.delay(50 * time.Millisecond)
				from.load()
				from.prove(10 * time.Second)
				to.prove(0)
				var reads sync.WaitGroup
				start := func(page int) {
					if page == test.startPage {
						reads.Go(func() { _, _ = to.read(to.cost, "a", ReadOptions{HasMaxAge: true}) })
						synctest.Wait()
					}
				}
				start(beforeImport)
				to.importWith(from, func(page int) {
					start(page)
					time.Sleep(30 * time.Millisecond)
				})
				reads.Wait()
				to.wantPeek(to.cost, "a", test.want)
				to.wantPeek(to.cost, "missing", "absent fresh memory")
			})
		})
	}
}

func TestImportDoesNotLowerAVersion(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		to.origin.put("cost", "a", doc("3", 3))
		to.origin.put("cost", "b", doc("3", 3))
		to.load()
		time.Sleep(time.Second)
		from.origin.put("cost", "a", doc("2", 2)) // from a replica that is behind
		from.load()
		from.invalidate(from.cost, "b", 7) // the event is lost here
		from.prove(10 * time.Second)
		to.prove(0)
		to.tenant.Doubt()
		to.importFrom(from)
		to.wantPeek(to.cost, "a", "nothing")
		to.origin.fail(errDown)
		to.want(to.cost, "a", "3 stale origin")
		to.want(to.cost, "b", "*cache.UnavailableError")
	})
}

// A floor is valid even if the export was not consistent.
func TestImportOfAFloorInDoubt(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("3", 3))
		f.load()
		f.tenant.Doubt()
		f.prove(10 * time.Second)
		f.origin.fail(errDown)
		f.want(f.cost, "a", "3 stale origin")
		stub := ExportedEntry{Key: "a", Form: FormStub, Age: time.Hour, Floor: 7}
		pull := func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
			return ExportResult{}, keep(f.cost, []ExportedEntry{stub})
		}
		if err := f.tenant.Import(f.Context(), f.cache.cfg.Kinds, pull); err != nil {
			t.Fatal(err)
		}
		f.want(f.cost, "a", "*cache.UnavailableError")
	})
}

func TestHandoffKeepsTheFloor(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.origin.put("user", "u", doc("2", 2))
		from.want(from.user, "u", "2 fresh origin")
		from.invalidate(from.user, "u", 5)
		to.prove(0)
		to.importFrom(from)
		to.origin.put("user", "u", doc("4", 4))
		to.want(to.user, "u", "4 stale origin")
	})
}

// Entries that the exporter may not serve become stubs. They are not absent at the receiver, even
// if the kind is complete.
func TestHandoffOfUnservableEntries(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.cost.TTL, from.cost.MaxStale = 10*time.Minute, time.Hour
		to.cost.MaxStale = time.Hour
		from.origin.put("cost", "expired", doc("1", 1))
		from.prove(time.Minute) // so the list needs no second read
		from.load()
		from.expire("expired", time.Second)
		from.invalidate(from.cost, "versioned", 7)
		from.invalidate(from.cost, "unversioned", 0)
		from.prove(5 * time.Second)
		to.prove(0)
		to.importFrom(from)
		for _, key := range []string{"expired", "versioned", "unversioned"} {
			to.wantPeek(to.cost, key, "nothing")
		}
		to.wantPeek(to.cost, "missing", "absent fresh memory")
		to.origin.put("cost", "versioned", doc("6", 6)) // below the floor
		to.want(to.cost, "versioned", "6 stale origin")
	})
}

// expire shortens the TTL of a cost.
func (f *fixture) expire(key string, in time.Duration) {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	e := f.entry(f.cost, key).Draft()
	e.Expires = f.cache.clock.Now().Add(in)
	f.tenant.stores.get(f.cost).put(&e)
}

// ReadBy is never too early, even if the lag of a slow import does not fit into the entry.
func TestReadByAfterASlowImport(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.withoutLag()
		to.withoutLag()
		from.origin.put("cost", "a", doc("1", 1))
		from.load()
		from.prove(0)
		to.prove(0)
		to.importWith(from, func(int) {
			time.Sleep(2 * time.Minute)
			from.prove(0)
		})
		to.prove(0)
		a, ok := to.tenant.Peek(to.cost, "a")
		if earliest := to.cache.Now() - 2*time.Minute; !ok || a.ReadBy < earliest {
			t.Errorf("found %v with ReadBy %v, want %v or later", ok, a.ReadBy, earliest)
		}
	})
}

func TestReadByIncludesTheExportersRead(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.origin.put("cost", "a", doc("1", 1))
		from.origin.delay(time.Second)
		from.load()
		from.prove(0)
		to.prove(0)
		to.importFrom(from)
		if a, ok := to.tenant.Peek(to.cost, "a"); !ok || a.ReadBy != a.AsOf+time.Second {
			t.Errorf("found %v with AsOf %v and ReadBy %v, want a second in between",
				ok, a.AsOf, a.ReadBy)
		}
	})
}

// An import that waits for another load ends with its context, and then frees the kinds that it has
// locked.
func TestWaitingImportHonorsItsContext(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.load()
		from.prove(0)
		to.prove(0)
		ctx, cancel := context.WithCancel(to.Context())
		var waiting error
		pull := func(func(*Kind, []ExportedEntry) error) (ExportResult, error) {
			var running sync.WaitGroup
			running.Go(func() {
				waiting = to.tenant.Import(ctx, []*Kind{to.user, to.cost}, nil)
			})
			synctest.Wait()
			cancel()
			running.Wait()
			to.load() // needs the kind that the second import had locked
			return ExportResult{}, nil
		}
		err := to.tenant.Import(to.Context(), []*Kind{to.user}, pull)
		if err != nil || !errors.Is(waiting, context.Canceled) {
			t.Errorf("got the errors %v and %v, want only the second import canceled", err, waiting)
		}
		to.tenant.Close()
		err = to.tenant.Import(to.Context(), to.cache.cfg.Kinds, nil)
		if !errors.Is(err, ErrClosed) {
			t.Errorf("got the error %v from a closed tenant, want %v", err, ErrClosed)
		}
	})
}

// After an overflow, any imported value may be older than an event.
func TestOverflownImportKeepsNothing(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		keys := []string{"a", "b"}
		for _, key := range keys {
			from.origin.put("cost", key, doc("1", 0))
		}
		from.load()
		to.prove(0)
		err := to.tryImport(from, func(page int) {
			if page != 0 {
				return
			}
			to.changeKeys(lists.MaxChanged)
			for _, key := range keys {
				to.invalidate(to.cost, key, 0)
			}
		})
		if !errors.Is(err, ErrOverflow) {
			t.Errorf("got the error %v, want %v", err, ErrOverflow)
		}
		for _, key := range keys {
			to.wantPeek(to.cost, key, "nothing")
		}
	})
}

// wantNoAbsence checks that no key counts as absent.
func (f *fixture) wantNoAbsence(keys ...string) {
	f.Helper()
	for _, key := range keys {
		if got := f.peek(f.cost, key); got == "absent fresh memory" {
			f.Errorf("%s counts as absent", key)
		}
	}
}

// Entries that the exporter removes during the export are not absent at the receiver.
func TestExportThatLosesEntries(t *testing.T) {
	for name, lose := range map[string]func(from *fixture){
		"by evictions": (*fixture).evictAll,
		"by a sweep": func(from *fixture) {
			time.Sleep(2 * time.Hour)
			from.prove(0)
			from.tenant.sweep()
		},
		"by evictions before another list": func(from *fixture) {
			from.evictAll()
			from.load()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.withoutLag()
				to.withoutLag()
				for _, key := range []string{"a", "b", "c"} {
					from.origin.put("cost", key, doc("1", 1))
				}
				from.load()
				from.prove(10 * time.Second)
				to.prove(0)
				to.importWith(from, func(page int) {
					if page == 0 {
						lose(from)
						to.prove(0)
					}
				})
				to.wantNoAbsence("a", "b", "c", "missing")
			})
		})
	}
}

// Entries that the receiver evicts during the import are not absent.
func TestImportThatLosesEntries(t *testing.T) {
	for name, evictPage := range map[string]int{
		"before the page": 0, "after the page": 1, "at the end": atEnd,
	} {
		t.Run(name, func(t *testing.T) {
			inPairBubble(t, nil, func(from, to *fixture) {
				from.withoutLag()
				to.withoutLag()
				to.wantItem(to.cost, "mine", "absent fresh origin")
				from.origin.put("cost", "a", doc("1", 1))
				from.origin.put("cost", "b", doc("1", 1))
				from.load()
				from.prove(10 * time.Second)
				to.prove(0)
				to.importWith(from, func(page int) {
					if page == evictPage {
						to.evictAll()
					}
				})
				to.wantNoAbsence("a", "b", "missing")
			})
		})
	}
}
