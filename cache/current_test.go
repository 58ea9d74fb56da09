package cache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// current returns the options of a current read that follows all that a test has done.
func current(isFenced bool) ReadOptions {
	time.Sleep(time.Millisecond)
	return ReadOptions{Current: time.Now(), Fenced: isFenced}
}

// withCost runs a test in which the cost "a" has the value "old" and the version 5.
func withCost(t *testing.T, configure func(*Config), test func(f *fixture)) {
	t.Helper()
	inBubble(t, configure, func(f *fixture) {
		f.origin.put("cost", "a", doc("old", 5))
		f.load()
		test(f)
	})
}

func TestCurrentNeedsAFenceOrALaterRead(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.wantWith(f.cost, "a", current(true), "old fresh memory")
		f.wantWith(f.cost, "b", current(true), "absent fresh memory")
		f.origin.put("cost", "a", doc("new", 6))
		f.origin.put("cost", "b", doc("new", 1))
		unfenced := current(false)
		f.wantWith(f.cost, "a", unfenced, "new fresh origin")
		f.wantWith(f.cost, "b", unfenced, "new fresh origin")
		f.wantWith(f.cost, "a", unfenced, "new fresh memory")
	})
}

func TestCurrentAfterADoubt(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("new", 6))
		f.tenant.DoubtKinds([]*Kind{f.cost})
		f.want(f.cost, "a", "old fresh memory")
		f.wantWith(f.cost, "a", current(true), "new fresh origin")
	})
}

func TestCurrentShowsARecreatedRow(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("new", 1))
		f.set("a", "new", 1)
		f.wantWith(f.cost, "a", current(true), "new fresh origin")
	})
}

func TestCurrentShowsARecreatedRowAfterAnImport(t *testing.T) {
	inPairBubble(t, nil, func(from, to *fixture) {
		from.origin.put("cost", "a", doc("old", 5))
		from.load()
		to.origin.put("cost", "a", doc("new", 1))
		from.set("a", "new", 1)
		to.importFrom(from)
		if a, err := to.read(to.cost, "a", current(true)); string(a.Value) != "new" {
			to.Errorf("got %s", describe(a, err))
		}
	})
}

func TestCurrentIsNoLaterThanAReplica(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.invalidate(f.cost, "a", 0)
		f.wantWith(f.cost, "a", current(true), "old fresh origin")
		f.origin.put("cost", "a", doc("new", 6))
		f.wantWith(f.cost, "a", current(true), "new fresh origin")
		f.wantWith(f.cost, "a", current(true), "new fresh memory")
	})
}

func TestCurrentTakesNothingFromAnHTTPCache(t *testing.T) {
	inBubble(t, behindCache(time.Minute), func(f *fixture) {
		f.origin.put("user", "u", doc("old", 1))
		f.want(f.user, "u", "old fresh origin")
		f.prove(time.Second)
		f.wantWith(f.user, "u", current(false), "*cache.UnavailableError")
		if a, err := f.cache.ReadThrough(f.Context(), "acme", f.user, "u", current(false)); err == nil {
			f.Errorf("without a tenant: got %s", describe(a, err))
		}
	})
}

func TestCurrentJoinsNoEarlierFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("old", 1))
		f.origin.delay(100 * time.Millisecond)
		go f.want(f.user, "u", "old fresh origin")
		o := current(false)
		f.origin.put("user", "u", doc("new", 2))
		f.wantWith(f.user, "u", o, "new fresh origin")
	})
}

func TestCurrentOutlastsNoOutage(t *testing.T) {
	withCost(t, func(c *Config) { c.MaxOutage = time.Hour }, func(f *fixture) {
		const unavailable = "*cache.UnavailableError"
		f.origin.put("user", "u", doc("old", 1))
		f.want(f.user, "u", "old fresh origin")
		f.prove(time.Minute)
		f.origin.fail(errOutage)
		f.wantWith(f.cost, "a", current(true), "old fresh memory")
		f.wantWith(f.cost, "a", current(false), unavailable)
		f.prove(70 * time.Minute)
		f.want(f.cost, "a", "old provisional origin")
		f.wantWith(f.cost, "a", current(true), unavailable)
		f.want(f.user, "u", "old stale origin")
		f.wantWith(f.user, "u", current(true), unavailable)
	})
}

func TestCurrentWaitsForAnAnnouncedVersion(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.invalidate(f.cost, "a", 6)
		f.want(f.cost, "a", "old stale origin")
		f.wantWith(f.cost, "a", current(true), "*cache.UnavailableError")
		time.AfterFunc(150*time.Millisecond, func() { f.origin.put("cost", "a", doc("new", 6)) })
		f.wantWith(f.cost, "a", current(true), "new fresh origin")
	})
}

// An item that changes all the time still has current answers.
func TestCurrentNeedsNoLaterEvent(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		time.AfterFunc(50*time.Millisecond, func() { f.invalidate(f.cost, "a", 6) })
		f.wantWith(f.cost, "a", current(false), "old fresh origin")
	})
}

func TestCurrentInADispute(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.prove(time.Second)
		f.set("a", "second", 0)
		f.prove(time.Second)
		f.wantWith(f.cost, "a", current(true), "second provisional event")

		f.origin.put("cost", "a", doc("third", 7)) // its event is lost
		o := current(true)
		o.Decision, o.BothSides = true, true
		if a, err := f.read(f.cost, "a", o); a.Origin == nil || string(a.Origin.Value) != "third" {
			f.Errorf("got %s with the side %v", describe(a, err), a.Origin)
		}
		f.tenant.DoubtKinds([]*Kind{f.cost})
		f.wantWith(f.cost, "a", current(true), "*cache.UnavailableError")
		f.wantWith(f.cost, "a", o, "*cache.UnavailableError")
	})
}

// Each commit has an event of a random form, and they arrive in a random order. A read between them
// may or may not confirm one.
func TestCurrentOnAnUnorderedBus(t *testing.T) {
	answered := 0
	for seed := range uint64(300) {
		withCost(t, nil, func(f *fixture) {
			r := rand.New(rand.NewPCG(seed, 0))
			f.prove(time.Second)
			commits := 2 + r.IntN(3)
			last := strconv.Itoa(5 + commits)
			f.origin.put("cost", "a", doc(last, uint64((5+commits)*r.IntN(2))))
			for _, i := range r.Perm(commits) {
				value, version := strconv.Itoa(6+i), uint64((6+i)*r.IntN(2))
				if r.IntN(4) == 0 {
					f.invalidate(f.cost, "a", version)
				} else {
					f.set("a", value, version)
				}
				if r.IntN(4) == 0 {
					_, _ = f.read(f.cost, "a", current(false))
				}
			}
			o := current(true)
			o.Unordered, o.Decision, o.BothSides = true, seed%2 == 0, seed%2 == 0
			a, err := f.read(f.cost, "a", o)
			if err == nil && string(a.Value) != last {
				f.Errorf("seed %d: got %s, want %s", seed, describe(a, err), last)
			} else if err == nil {
				answered++
			}
		})
	}
	if answered < 150 {
		t.Errorf("only %d reads had an answer", answered)
	}
}

// A version tells the order, so a late origin does not hold up the answer.
func TestCurrentOnAnUnorderedBusTrustsAVersion(t *testing.T) {
	withCost(t, nil, func(f *fixture) {
		f.prove(time.Second)
		f.set("a", "first", 0)
		f.set("a", "second", 7)
		o := current(true)
		o.Unordered = true
		f.wantWith(f.cost, "a", o, "second provisional event")
	})
}

func (n *simNode) commitAndReadCurrent() {
	n.commitDuringReads()
	time.Sleep(time.Millisecond)
	for _, node := range n.nodes() {
		node.readCurrent()
	}
}

// readCurrent reads all items as current, and checks the answers with a bound of 0.
func (n *simNode) readCurrent() {
	asked := time.Now()
	o := []ReadOptions{{}, onBothSides}[n.reads.Add(1)%2]
	n.running.Go(func() {
		o.Current = asked
		_, o.Fenced = n.fence()
		for _, h := range n.items {
			n.running.Go(func() {
				a, err := n.tenant.Read(context.Background(), n.inUse(h.kind), h.key, o)
				n.mu.Lock()
				defer n.mu.Unlock()
				if err == nil && !h.isCurrent(&a, asked) {
					n.broken = append(n.broken, fmt.Sprintf("current read %s %s: %s, with %+v",
						h.kind.Name, h.key, describe(a, nil), o))
				}
			})
		}
	})
}

// isCurrent reports whether an answer shows each commit that was acknowledged before a time. Only
// an event that came out of order may hide one, as PROVISIONAL.
func (h *item) isCurrent(a *Answer, asked time.Time) bool {
	if a.Origin != nil { // a yes needs this side too
		a = &Answer{Value: a.Origin.Value}
	}
	value := strings.TrimRight(string(a.Value), "'")
	if a.State == Provisional && h.cameLate[value] {
		return true
	}
	for _, c := range slices.Backward(h.commits) {
		if c.value == value {
			return a.State != Stale
		}
		if !c.acked.IsZero() && c.acked.Before(asked) {
			break
		}
	}
	return false
}

// The entry of the deletion comes back after the doubt, but its event came before.
func TestCurrentAfterAnEvictedDeletion(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.remove(0)
		f.evictAll()
		f.pass(time.Millisecond)
		f.catchUp("recreated") // its event is lost
		f.tenant.Doubt()
		f.wantWith(f.cost, "k", current(true), "*cache.UnavailableError")
	})
}

// The list began before a restore, and its higher version replaces the event's value.
func TestFenceCoversNoEntryThatOverrulesAnEventLater(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.IsInput = true // so the event's value is no current answer
		f.origin.put("cost", "a", doc("10", 7))
		f.origin.delay(100 * time.Millisecond)
		go func() { _ = f.tenant.readList(f.Context(), f.cost) }()
		f.prove(10 * time.Millisecond)
		f.origin.put("cost", "a", doc("20", 3))
		f.set("a", "20", 3)
		f.prove(time.Millisecond)
		if a, err := f.read(f.cost, "a", current(true)); err == nil && string(a.Value) != "20" {
			f.Errorf("got %+v", a)
		}
		f.prove(time.Minute)
	})
}
