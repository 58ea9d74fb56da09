package cache

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

const testMaxLag = 10 * time.Second

// pass lets time pass and the background work end.
func (f *fixture) pass(d time.Duration) {
	f.prove(d)
	synctest.Wait()
}

// withOld runs a test long after the activation. The origin has the value "old" at version 5.
func withOld(t *testing.T, configure func(*Config), test func(f *fixture)) {
	inBubble(t, configure, func(f *fixture) {
		f.pass(time.Minute)
		f.origin.put("cost", "k", doc("old", 5))
		f.origin.put("user", "k", doc("old", 5))
		test(f)
	})
}

func (f *fixture) remove(version uint64) {
	f.tenant.Apply(Change{
		Kind: f.cost, Key: "k", Effect: Remove, Version: version, Versioned: version > 0,
	})
}

func (f *fixture) wantReads(k *Kind, key string, want int) {
	f.Helper()
	if got := f.origin.count(k.Name, key); got != want {
		f.Errorf("%d origin reads of %s %q, want %d", got, k.Name, key, want)
	}
}

// lagEvents announce the version after "old". Each shows whether the origin lags.
var lagEvents = []struct {
	name         string
	send         func(f *fixture)
	during, then string
	reads        int // of an origin that agrees, for an entry in memory
}{
	{"deletion", func(f *fixture) { f.remove(6) }, "absent provisional event", "absent", 1},
	{"deletion at 5", func(f *fixture) { f.remove(5) }, "absent provisional event", "absent", 1},
	{"bare deletion", func(f *fixture) { f.remove(0) }, "absent provisional event", "absent", 1},
	{"value", func(f *fixture) { f.set("k", "new", 0) }, "new provisional event", "new", 1},
	{"both", func(f *fixture) { f.set("k", "new", 6) }, "new provisional event", "new", 0},
	{"version", func(f *fixture) { f.invalidate(f.cost, "k", 6) }, "old stale memory", "new", 1},
}

func (f *fixture) catchUp(value string) {
	if f.origin.delete("cost", "k"); value != "absent" {
		f.origin.put("cost", "k", doc(value, 6))
	}
}

func TestLateOrigin(t *testing.T) {
	for _, e := range lagEvents {
		for _, inMemory := range []bool{true, false} {
			t.Run(fmt.Sprint(e.name, " ", inMemory), func(t *testing.T) {
				withOld(t, nil, func(f *fixture) {
					if inMemory {
						f.load()
					}
					e.send(f)
					for range 9 {
						f.pass(time.Second)
						f.load()
						f.want(f.cost, "k", e.during)
					}
					f.catchUp(e.then)
					f.pass(time.Second + time.Duration(recheckStep))
					f.wantPeek(f.cost, "k", e.then+" fresh memory")
					if n := f.origin.count("cost", "k"); n > 8 {
						f.Errorf("%d origin reads", n)
					}
				})
			})
		}
	}
}

func TestLateOriginAfterEviction(t *testing.T) {
	for _, e := range lagEvents {
		withOld(t, nil, func(f *fixture) {
			f.load()
			e.send(f)
			f.evictAll()
			if a, err := f.read(f.cost, "k", ReadOptions{}); err != nil || a.State == Fresh {
				f.Errorf("%s: read %s", e.name, describe(a, err))
			}
			if a, err := f.read(f.cost, "k", deciding); string(a.Value) == "old" {
				f.Errorf("%s: decided with %s", e.name, describe(a, err))
			}
		})
	}
}

func TestAgreeingOriginGetsNoExtraReads(t *testing.T) {
	for _, e := range lagEvents {
		withOld(t, nil, func(f *fixture) {
			f.load()
			f.catchUp(e.then)
			if e.send(f); e.name != "version" { // without a value, the second one may be another change
				e.send(f)
			}
			for range 20 {
				f.read(f.cost, "k", ReadOptions{})
				f.pass(time.Second)
			}
			f.wantReads(f.cost, "k", e.reads)
			if claims := f.tenant.stores.get(f.cost).claims; claims.byKey != nil || claims.bytes != 0 {
				f.Errorf("%s: claims are left: %v", e.name, claims)
			}
		})
	}
}

func TestOriginWinsAfterMaxLag(t *testing.T) {
	for _, e := range lagEvents {
		withOld(t, nil, func(f *fixture) {
			e.send(f)
			f.read(f.cost, "k", ReadOptions{})
			f.pass(testMaxLag + time.Duration(recheckStep))
			if e.name == "deletion" || e.name == "both" || e.name == "version" {
				f.want(f.cost, "k", e.during) // the origin has never shown version 6
				f.pass(f.cost.TTL)
			}
			f.wantPeek(f.cost, "k", "old fresh memory")
		})
	}
}

func TestLateListLacksNewItem(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.set("value", "new", 1)
		f.invalidate(f.cost, "version", 1)
		f.invalidate(f.cost, "bare", 0)
		f.pass(time.Millisecond)
		f.load()
		f.want(f.cost, "value", "new provisional event")
		f.want(f.cost, "version", "absent stale memory")
		f.origin.put("cost", "bare", doc("new", 1))
		f.pass(2200 * time.Millisecond)
		f.want(f.cost, "bare", "new fresh origin")
	})
}

func TestDecisionWaitsForLateOrigin(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.want(f.user, "k", "old fresh origin")
		f.invalidate(f.user, "k", 6)
		start := time.Now()
		_, err := f.read(f.user, "k", deciding)
		if !errors.Is(err, ErrBehind) || !errors.Is(err, ErrTooOld) ||
			time.Since(start) != 2*time.Second {
			f.Errorf("got %v after %v", err, time.Since(start))
		}
		time.AfterFunc(150*time.Millisecond, func() { f.invalidate(f.user, "k", 7) })
		time.AfterFunc(250*time.Millisecond, func() { f.origin.put("user", "k", doc("new", 6)) })
		if a, err := f.read(f.user, "k", deciding); string(a.Value) != "new" {
			f.Errorf("got %s, want the version that was announced before the read", describe(a, err))
		}
	})
}

func TestDecisionWithVersionsOfAnotherScale(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.catchUp("new")
		f.invalidate(f.cost, "k", 1_700_000_000)
		f.wantWith(f.cost, "k", deciding, "new stale origin")
	})
}

func TestBlindEvent(t *testing.T) {
	for _, lag := range []time.Duration{2 * time.Second, 9900 * time.Millisecond} {
		withOld(t, nil, func(f *fixture) {
			f.withoutList()
			for _, k := range []*Kind{f.cost, f.user} {
				f.invalidate(k, "k", 0)
				f.want(k, "k", "old fresh origin")
			}
			f.pass(lag)
			f.wantPeek(f.cost, "k", "old fresh memory")
			f.read(f.user, "k", ReadOptions{})
			f.catchUp("new")
			f.origin.put("user", "k", doc("new", 6))
			f.pass(200 * time.Millisecond)
			f.wantPeek(f.cost, "k", "new fresh memory")
			f.want(f.user, "k", "new fresh origin")
			f.pass(time.Minute)
			f.wantReads(f.cost, "k", 3)
		})
	}
}

func TestWatchLearnsOfLateChanges(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.tenant.KeepChanges(time.Hour)
		f.load()
		f.invalidate(f.user, "blind", 0)
		f.want(f.user, "blind", "absent fresh origin")
		f.pass(5 * time.Second)
		_, at, _, _ := f.tenant.Changes(Position{}, 9)
		f.origin.put("user", "blind", doc("new", 1))
		f.origin.put("cost", "missed", doc("new", 1))
		f.pass(6 * time.Second)
		if changes, _, _, _ := f.tenant.Changes(at, 9); len(changes) != 2 {
			f.Errorf("got %v, want both items", changes)
		}
	})
}

func TestKindWithoutLagIsReadOnce(t *testing.T) {
	withOld(t, func(c *Config) { c.Kinds[0].NoLag = true }, func(f *fixture) {
		f.bus.Doubt()
		f.subscribe()
		f.load()
		f.want(f.user, "k", "old fresh origin")
		f.origin.put("cost", "k", doc("new", 6))
		f.tenant.Apply(Change{Kind: f.cost, Key: "k", Effect: Invalidate})
		f.want(f.cost, "k", "new fresh origin")
		before := len(f.origin.reads)
		for range 60 {
			f.pass(time.Second)
		}
		if later := f.origin.reads[before:]; len(later) != 1 {
			f.Errorf("later reads: %v; want only the second read of the other kind", later)
		}
		f.wantReads(f.user, "k", 2)
	})
}

func TestFirstReadsAreVerifiedOnce(t *testing.T) {
	for maxLag, reads := range map[time.Duration]int{0: 1, testMaxLag: 2} {
		withOld(t, func(c *Config) { c.MaxLag = maxLag }, func(f *fixture) {
			f.bus.Doubt()
			f.subscribe()
			f.load()
			f.want(f.user, "k", "old fresh origin")
			for range 60 {
				f.pass(time.Second)
			}
			f.wantReads(f.cost, "", reads)
			f.wantReads(f.user, "k", reads)
			for _, r := range f.origin.reads[2:] {
				if r.etag == "" {
					f.Errorf("%v is not conditional", r)
				}
			}
		})
	}
}

func TestCachedResponseNeverWins(t *testing.T) {
	for _, e := range lagEvents {
		withOld(t, behindCache(2*time.Minute), func(f *fixture) {
			f.cost.NegativeTTL = time.Hour // longer than the cache keeps a 404
			f.want(f.cost, "k", "old fresh origin")
			f.load()
			f.pass(300 * time.Millisecond)
			f.catchUp(e.then)
			e.send(f)
			for range 12 {
				f.pass(5 * time.Second)
				f.load()
				a, _ := f.read(f.cost, "k", ReadOptions{})
				decided, _ := f.read(f.cost, "k", deciding)
				if string(a.Value) == "old" && a.State != Stale || string(decided.Value) == "old" {
					f.Fatalf("%s: read %s, decided with %s", e.name, describe(a, nil), decided.Value)
				}
			}
			f.pass(90 * time.Second)
			if a, err := f.read(f.cost, "k", deciding); err != nil || a.State != Fresh {
				f.Errorf("%s: got %s after the cached response ended", e.name, describe(a, err))
			}
		})
	}
}

func TestCachedResponseCountsAtItsAge(t *testing.T) {
	for _, key := range []string{"k", "missing"} {
		withOld(t, behindCache(time.Hour), func(f *fixture) {
			f.read(f.cost, key, ReadOptions{HasMaxAge: true})
			f.load()
			f.evictAll()
			f.pass(20 * time.Second)
			if a, _ := f.read(f.cost, key, ReadOptions{}); a.State != Fresh || a.Age < 20*time.Second {
				f.Errorf("without an event or a doubt since: %+v", a)
			}
			f.wantWith(f.cost, key, ReadOptions{HasMaxAge: true}, "*cache.UnavailableError")
			f.tenant.Doubt()
			f.load()
			a, _ := f.read(f.cost, key, ReadOptions{})
			b, _ := f.cache.ReadThrough(f.Context(), "acme", f.cost, key, ReadOptions{})
			if a.State != Stale || b.State != Stale || b.Age < 20*time.Second {
				f.Errorf("after a doubt: %+v; without a subscription: %+v", a, b)
			}
			f.pass(2 * f.cost.MaxStale)
			f.want(f.cost, key, "*cache.UnavailableError")
		})
	}
}

// The item may have been created after the cache stored its 404.
func TestCachedAbsenceMeetsNoMinimumVersion(t *testing.T) {
	withOld(t, behindCache(time.Hour), func(f *fixture) {
		o := ReadOptions{MinVersion: 7}
		f.wantWith(f.cost, "missing", o, "absent fresh origin")
		f.pass(2 * time.Second)
		_, held := f.read(f.cost, "missing", o)
		_, passed := f.cache.ReadThrough(f.Context(), "acme", f.cost, "missing", o)
		if !errors.Is(held, ErrTooOld) || !errors.Is(passed, ErrTooOld) {
			f.Errorf("got %v; without a subscription: %v", held, passed)
		}
	})
}

func TestVersionsStartAgain(t *testing.T) {
	for _, maxLag := range []time.Duration{0, testMaxLag} {
		for _, deletedFor := range []time.Duration{-1, 0, time.Second, 20 * time.Second} {
			withOld(t, func(c *Config) { c.MaxLag = maxLag }, func(f *fixture) {
				f.load()
				if deletedFor >= 0 {
					f.catchUp("absent")
					f.remove(6)
					f.pass(deletedFor)
				}
				f.origin.put("cost", "k", doc("again", 1))
				f.set("k", "again", 1)
				f.pass(500 * time.Millisecond)
				f.wantPeek(f.cost, "k", "again fresh memory")
				f.set("k", "next", 2)
				f.wantPeek(f.cost, "k", "next fresh event")
			})
		}
	}
}

func TestLateEventDelaysNoReader(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.set("k", "old", 5)
		f.pass(time.Minute)
		f.wantReads(f.cost, "k", 0)
		f.origin.delay(100 * time.Millisecond)
		for range 100 {
			f.set("k", "older", 4)
			f.want(f.cost, "k", "old fresh memory")
			f.pass(100 * time.Millisecond)
		}
		f.pass(time.Minute)
		f.wantReads(f.cost, "k", 3)

		f.origin.fail(errDown)
		f.set("k", "restored", 3)
		f.pass(promisedBound)
		f.want(f.cost, "k", "old stale origin")
	})
}

func TestReadersDoNotWaitForLateOriginAfterEventsOutOfOrder(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.set("k", "newest", 7)
		f.set("k", "new", 6)
		f.pass(time.Second)
		for range 80 {
			f.want(f.cost, "k", "newest provisional event")
			f.pass(100 * time.Millisecond)
		}
		if n := f.origin.count("cost", "k"); n > 8 {
			f.Errorf("%d origin reads", n)
		}
	})
}

func TestClaimsAreBounded(t *testing.T) {
	const budget = 64 << 10
	withOld(t, tenantBudget(budget), func(f *fixture) {
		for i := range 10_000 {
			f.invalidate(f.user, fmt.Sprint(i), 0)
		}
		if f.tenant.Bytes() > budget/4 {
			f.Errorf("%d bytes for items that nobody reads", f.tenant.Bytes())
		}
		f.invalidate(f.user, "k", 0)
		f.want(f.user, "k", "old fresh origin")
		f.origin.put("user", "k", doc("new", 6))
		f.pass(3 * time.Second)
		f.want(f.user, "k", "new fresh origin")
	})
}

func TestAgreeingValueWithVersionOfAnotherScale(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.catchUp("new")
		f.set("k", "new", 1_700_000_000)
		f.pass(time.Second)
		f.wantPeek(f.cost, "k", "new fresh memory")
		f.pass(time.Minute)
		f.wantReads(f.cost, "k", 2)
	})
}

// join activates the tenant a second time, as a node does that has missed all earlier events.
func (f *fixture) join() *fixture {
	joined := *f
	joined.tenant = f.cache.NewTenant("acme", f.bus)
	joined.subscribe()
	return &joined
}

func (f *fixture) takeOver(from *fixture) {
	kinds := []*Kind{f.cost, f.user}
	err := f.tenant.Import(f.Context(), kinds,
		func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
			return from.tenant.Export(kinds, from.tenant.Generation(), 1<<20, keep)
		})
	if err != nil {
		f.Fatal(err)
	}
}

func TestImportsDuringLag(t *testing.T) {
	for _, e := range lagEvents {
		withOld(t, nil, func(f *fixture) {
			f.load()
			e.send(f)
			f.pass(time.Millisecond)
			joined := f.join()
			joined.load()
			f.takeOver(joined)
			joined.takeOver(f)
			f.pass(time.Second)
			for i, node := range []*fixture{f, joined} {
				node.load()
				f.pass(time.Second)
				a, err := node.read(f.cost, "k", ReadOptions{})
				if err != nil || a.State == Fresh {
					f.Errorf("%s: node %d read %s", e.name, i, describe(a, err))
				}
			}
		})
	}
}

func TestImporterVerifiesOnlyUnsettledData(t *testing.T) {
	for age, lists := range map[time.Duration]int{0: 1, testMaxLag: 0} {
		inBubble(t, nil, func(f *fixture) {
			f.origin.put("cost", "k", doc("old", 5))
			f.load()
			f.pass(age)
			before, joined := f.origin.total(), f.join()
			joined.takeOver(f)
			f.tenant.Close()
			joined.pass(time.Minute)
			if got := f.origin.total() - before; got != lists {
				f.Errorf("%d origin reads after an import at %v, want %d", got, age, lists)
			}
		})
	}
}

func TestOriginSpellsValueDifferently(t *testing.T) {
	for shown, reads := range map[string]int{`{"b":[1,2],"a":3}`: 1, `{"a":3.0,"b":[2,1]}`: 3} {
		withOld(t, nil, func(f *fixture) {
			f.catchUp(shown)
			f.set("k", `{"a":3.0,"b":[1,2]}`, 0)
			f.pass(f.cost.ConfirmAfter)
			f.wantPeek(f.cost, "k", shown+" fresh memory")
			f.pass(time.Minute)
			f.wantReads(f.cost, "k", reads)
		})
	}
}

// The old response may pass once, with an age of 0. Other events may push this one out.
func TestCachedResponseAfterClaimHasEnded(t *testing.T) {
	for _, flood := range []bool{false, true} {
		withOld(t, behindCache(time.Hour), func(f *fixture) {
			f.want(f.user, "k", "old fresh origin")
			f.pass(200 * time.Millisecond)
			f.invalidate(f.user, "k", 0)
			if flood {
				for i := range uint64(300_000) {
					f.cache.events.note(itemID{key: fmt.Sprint(i)}, f.cache.clock.Now()+instant(i))
				}
			} else {
				f.want(f.user, "k", "old fresh origin")
			}
			f.pass(20 * time.Second)
			f.wantWith(f.user, "k", deciding, "*cache.UnavailableError")
		})
	}
}

func TestDecisionThatWaitedSaysOrigin(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.invalidate(f.cost, "k", 6)
		time.AfterFunc(250*time.Millisecond, func() { f.catchUp("new"); f.load() })
		f.wantWith(f.cost, "k", deciding, "new fresh origin")
	})
}

// While the list fails, a few entries get their own second reads. Many wait for its next try, and
// end meanwhile.
func TestFirstReadsAreVerifiedWithoutList(t *testing.T) {
	for items, want := range map[int]string{10: "missed fresh memory", 40: "nothing"} {
		inBubble(t, nil, func(f *fixture) {
			f.origin.listFault = &FaultError{Reason: reasonStatus, Err: errDown}
			if err := f.tenant.Refresh(f.Context(), f.cost, noWait); err == nil {
				f.Fatal("the list has not failed")
			}
			for i := range items {
				f.wantItem(f.cost, fmt.Sprint(i), "absent fresh origin")
			}
			f.origin.put("cost", "0", doc("missed", 1))
			f.pass(testMaxLag + promisedBound)
			f.wantPeek(f.cost, "0", want)
			f.pass(testMaxLag)
			f.wantReads(f.cost, "", 1)
		})
	}
}

func TestFewEventsDoNotReadLongList(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		for i := range 3000 {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 0))
		}
		f.load()
		for i := range 40 {
			f.set(fmt.Sprint(i), "1", 0)
		}
		f.pass(time.Second)
		f.wantPeek(f.cost, "0", "1 fresh memory")
		f.wantReads(f.cost, "", 1)
	})
}

func TestOriginMovesOnAfterItHasAgreed(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.catchUp("new")
		f.set("k", "new", 0)
		f.pass(time.Second)
		f.origin.put("cost", "k", doc("old", 7))
		f.wantWith(f.cost, "k", ReadOptions{HasMaxAge: true}, "old fresh origin")
		f.pass(3 * time.Second)
		f.wantPeek(f.cost, "k", "old fresh memory")
	})
}

func TestOriginGoesBackAfterItHasAgreed(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		now := ReadOptions{HasMaxAge: true}
		f.set("k", "new", 9)
		f.wantWith(f.cost, "k", now, "new provisional event")
		f.origin.put("cost", "k", doc("new", 9))
		f.pass(time.Second)
		f.wantWith(f.cost, "k", now, "new fresh origin")
		f.origin.put("cost", "k", doc("restored", 3))
		for range 2 {
			f.pass(time.Second)
			f.wantWith(f.cost, "k", now, "restored stale origin")
		}
		f.pass(15 * time.Second)
		f.wantPeek(f.cost, "k", "restored fresh memory")
	})
}

func TestLaterBlindEventDoesNotPutOffHealing(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.withoutList()
		f.invalidate(f.cost, "k", 0)
		f.pass(6 * time.Second)
		f.invalidate(f.cost, "k", 0)
		f.want(f.cost, "k", "old fresh origin")
		f.pass(4 * time.Second)
		f.catchUp("new")
		f.pass(3 * time.Second)
		f.wantPeek(f.cost, "k", "new fresh memory")
	})
}
