package cache

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// These tests check the promise of bounded staleness against random histories. The checker does not
// know how the cache works. It knows when each version was committed, when its event was
// acknowledged, and when each read began.

// commit is a version of an item at the origin.
type commit struct {
	at      time.Time
	acked   time.Time // when Redis acknowledged the event; zero before that
	value   string    // empty if the commit deleted the item
	version uint64
}

// item is an item with all of its versions.
type item struct {
	kind    *Kind
	key     string
	commits []commit

	slack    time.Duration   // added to the bound where the node only has to heal
	setback  uint64          // subtracted from the next version
	cameLate map[string]bool // the values whose event has arrived after the next commit
	carried  map[string]bool // the values that an event has brought to any node
	eventAt  time.Time       // the last arrival of any event, at any node
	restored int             // the first commit after the last restore
	isBusy   bool            // its events never pause
}

const (
	// promisedBound is the default of coherence.bound.
	promisedBound = 4 * time.Second
	// proofTTL is the default of coherence.proof_ttl.
	proofTTL = 3 * time.Second
	// maxTTLFactor is the highest factor of an adaptive TTL in these tests.
	maxTTLFactor = 2
)

// violation reports whether a FRESH answer breaks the promise to a client that sent its request at
// the given time. If several commits have the same value, the last one counts.
func (h *item) violation(value string, asked time.Time,
	outage time.Duration) (reason string, broken bool) {
	last := -1
	for i, c := range h.commits {
		if c.value == value && !c.at.After(time.Now()) {
			last = i
		}
	}
	if last < 0 {
		return fmt.Sprintf("%q was never committed", value), true
	}
	if last == len(h.commits)-1 {
		return "", false
	}
	next := h.commits[last+1]
	ttl := h.kind.TTL
	if h.kind.Class == Reference {
		ttl *= maxTTLFactor
	}
	until := next.at.Add(ttl*11/10 + outage + promisedBound)
	for _, later := range h.commits[last+1:] {
		if later.acked.IsZero() {
			continue
		}
		seen := later.acked
		if next.at.After(seen) {
			seen = next.at
		}
		if t := seen.Add(promisedBound + h.slack); t.Before(until) {
			until = t
		}
	}
	return fmt.Sprintf("%q was allowed until %v earlier", value, asked.Sub(until)), asked.After(until)
}

// violationFor is violation for a value as a kind defines it.
func (h *item) violationFor(k *Kind, value []byte, asked time.Time) (reason string, broken bool) {
	plain := strings.TrimRight(string(value), "'")
	if string(valueFor(k, []byte(plain))) != string(value) {
		return fmt.Sprintf("%q belongs to another definition than %d", value, k.Definition), true
	}
	return h.violation(plain, asked, 0)
}

// inRapidBubble runs a test in a bubble. Rapid uses panics to stop a test, so the function passes
// them on.
func inRapidBubble(t *testing.T, test func(t *testing.T)) {
	var stop any
	synctest.Test(t, func(t *testing.T) {
		defer func() { stop = recover() }()
		test(t)
	})
	if stop != nil {
		panic(stop)
	}
}

// No FRESH answer and no decision breaks the promise, despite random faults of events, connections,
// the origin, and the node, and despite the bulk changes of another tenant.
func TestPromise(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		inRapidBubble(t, func(t *testing.T) {
			n := newSimNode(t, r)
			n.run([]func(){
				n.commit, n.commit, n.commitDuringReads, n.commitDuringReads,
				n.readOne, n.readOne, n.readAll, n.wait, n.wait, n.wait, n.wait,
				n.loadList, n.disconnect, n.overflowQueue, n.evictOne, n.stall, n.stopOrigin,
				n.changeKind, n.flood, n.jam, n.readCurrent, n.commitAndReadCurrent,
			})
		})
	})
}

// The promise also holds for two nodes that import from each other, although each may have missed
// other events.
func TestPromiseWithHandoffs(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		inRapidBubble(t, func(t *testing.T) {
			n := newSimNode(t, r)
			n.addPeer(t)
			onEither := func(action func(*simNode)) func() {
				return func() { action(n.either()) }
			}
			handOff := onEither(func(to *simNode) { to.importFrom(n.otherThan(to)) })
			wait := func() { n.wait(); n.peer.readAll(); n.peer.peekAll(); n.peer.check() }
			n.run([]func(){
				n.commit, n.commit, n.commitDuringHandoffs, n.commitDuringHandoffs,
				handOff, handOff, handOff, wait, wait, wait,
				onEither((*simNode).readOne), onEither((*simNode).readAll),
				onEither((*simNode).peekAll), onEither((*simNode).loadList),
				onEither((*simNode).disconnect), onEither((*simNode).overflowQueue),
				onEither((*simNode).evictOne), onEither((*simNode).stall),
				onEither((*simNode).stopOrigin), onEither((*simNode).flood), n.jam,
				onEither((*simNode).readCurrent), n.commitAndReadCurrent,
			})
		})
	})
}

// The promise holds behind origins that are late, cached, or restored. With a longer lag, or after
// a missed event, the nodes heal long before a TTL ends.
func TestPromiseBehindOrigins(t *testing.T) {
	t.Parallel()
	origins := []struct {
		name               string
		lag, cached, slack time.Duration
		restores, misses   bool
	}{
		{name: "promised lag", lag: 2 * time.Second},
		{name: "long lag", lag: 9 * time.Second, slack: testMaxLag + proofTTL},
		{name: "missed events", lag: 9 * time.Second, slack: 55 * time.Second, misses: true},
		{name: "cached", cached: 15 * time.Second},
		{name: "restored", restores: true},
	}
	rapid.Check(t, func(r *rapid.T) {
		tc := rapid.SampledFrom(origins).Draw(r, "origin")
		inRapidBubble(t, func(t *testing.T) {
			budget := rapid.SampledFrom([]int64{1 << 20, 1 << 20, 4 << 10}).Draw(r, "budget")
			n := newSimNode(t, r, behindCache(tc.cached), tenantBudget(budget))
			n.distant.isCached = tc.cached > 0
			// A missed round is a missed event.
			n.other.Relayed = n.other.Relayed && (tc.misses || tc.restores)
			n.lag = tc.lag / time.Duration(rapid.IntRange(1, 3).Draw(r, "part of the lag"))
			for _, h := range n.items {
				h.slack, h.kind.TTL, h.kind.NegativeTTL = tc.slack, time.Hour, time.Hour
			}
			n.addPeer(t)
			n.run(n.lagActions(tc.restores, tc.misses))
		})
	})
}

func (n *simNode) lagActions(restores, misses bool) []func() {
	wait := func() { n.wait(); n.peer.peekAll(); n.peer.check() }
	actions := []func(){n.commit, n.commit, n.commitDuringReads, n.commitDuringHandoffs, wait, wait}
	fault := (*simNode).stopOrigin
	if misses {
		fault = (*simNode).disconnect
	}
	for _, action := range []func(*simNode){
		(*simNode).readOne, (*simNode).readAll, (*simNode).loadList, (*simNode).evictOne,
		(*simNode).flood, (*simNode).jam,
		fault, func(to *simNode) { to.importFrom(n.otherThan(to)) },
	} {
		actions = append(actions, func() { action(n.either()) })
	}
	if misses { // until it gets an event, a node cannot know of a lag
		actions = append(actions, n.stall)
	}
	if restores {
		actions = append(actions, n.restore, n.restore, n.commitAndReadCurrent)
	}
	return actions
}

// restore changes an item whose versions start again from a lower number.
func (n *simNode) restore() {
	h := n.randomItem()
	n.mu.Lock()
	h.setback, h.restored = 1000, len(h.commits)
	n.mu.Unlock()
	n.commitTo(h)
	time.Sleep(time.Millisecond)
	n.readCurrent()
}
