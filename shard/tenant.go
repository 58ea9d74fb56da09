package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// State is the state of a tenant on this node.
type State uint8

// The states of a tenant, in their order. A cold tenant is not active: the node has no
// [tenant] for it.
const (
	Cold        State = iota
	Subscribing       // the bus has not confirmed every channel yet
	Loading           // the lists of the critical kinds are being loaded
	Live              // every list has been loaded
	Draining          // deactivated; reads that found the tenant earlier still use it
)

// String returns the state as tables and metrics show it.
func (s State) String() string {
	return [...]string{"cold", "subscribing", "loading", "live", "draining"}[s]
}

// tenant is one activation of a tenant. Its entries can be read in every state. These
// move the state on:
//
//   - [Node.Confirmed]: Subscribing → Loading
//   - the loader: Loading → Live
//   - tenantSet.deactivate: any → Draining
//
// A live tenant stays live while its lists are loaded again, after a doubt or before
// their TTL ends.
//
// Times use the clock of [Node.Now]. 0 means never.
type tenant struct {
	name  string
	forms []string      // its other plain forms, whose channels it follows too
	cache *cache.Tenant // counts the current generation; needs no lock here
	rest  rest
	conn  *busConn
	// wasRead is set if the tenant was read here since its last announcement.
	wasRead atomic.Bool
	// watches is the number of open watches on this node.
	watches atomic.Int32
	// allWatches also counts the watches of hot caches.
	allWatches atomic.Int32
	// hasMoved is set by [tenantSet.release].
	hasMoved atomic.Bool

	mu         sync.Mutex // guards the fields below; held for field access only
	state      State
	exists     bool // it has had an item, or the origin says so
	denied     bool // the bus does not permit its channels, so no handoff waits for it
	pinned     bool // preloaded: no limit applies, and it is never idle; needs no lock
	stateSince time.Duration
	load       loadState
	announced  announced
	counted    counted
	imports    *importState  // nil: no node has offered the tenant, or been asked for it
	history    *eventHistory // nil: no events yet
	// laterDoubts has the timers of [tenant.doubtLater].
	laterDoubts map[*cache.Kind]*time.Timer
}

func (t *tenant) currentState() State {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state
}

// setState changes the state. The caller holds mu.
func (t *tenant) setState(s State, now time.Duration) { t.state, t.stateSince = s, now }

// subscribed records that the bus has confirmed every channel.
func (t *tenant) subscribed(now time.Duration) {
	generation := t.cache.Generation()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Subscribing {
		t.setState(Loading, now)
	}
	t.load.confirmed = generation
	t.recount()
}

func (t *tenant) setDenied(denied bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.denied = denied
}

func (t *tenant) isDenied() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.denied
}

// drain changes the state to Draining. It reports false if it was Draining already.
func (t *tenant) drain(now time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Draining {
		return false
	}
	t.setState(Draining, now)
	t.recount()
	return true
}

// isVerified reports whether the tenant is live, and all lists that somebody reads are of the
// current generation.
func (t *tenant) isVerified() bool {
	current := t.cache.Generation()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state == Live && t.load.verified == current
}

// isCurrent reports whether the tenant is verified and its connection proven.
func (t *tenant) isCurrent() bool { return t.conn.isProven() && t.isVerified() }

// isDoubtful reports whether the tenant is live, but not verified.
func (t *tenant) isDoubtful() bool {
	current := t.cache.Generation()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state == Live && t.load.verified != current
}

// doubt raises the generation of some kinds of the tenant. Without kinds, it concerns all.
func (t *tenant) doubt(kinds []*cache.Kind) {
	if len(kinds) == 0 {
		t.cache.Doubt()
	} else {
		t.cache.DoubtKinds(kinds)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recount()
}

// recordEvent adds an event to the history. An event with several changes is recorded for
// each, and counted for the first.
func (t *tenant) recordEvent(e *storedEvent, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.history == nil {
		t.history = new(eventHistory)
	}
	if first {
		t.history.total++
	}
	t.history.add(e)
}
