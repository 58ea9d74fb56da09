package shard

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"
	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
)

// tenantSet holds the active tenants. It is the only place that activates and
// deactivates them.
type tenantSet struct {
	// byName locks a bucket while a tenant in it is activated or deactivated. Follow and
	// Unfollow run under that lock, so that the bus sees them in the same order.
	byName      *xsync.Map[string, *tenant]
	sorted      *sortedTenants // changes under the same lock
	active      atomic.Int64
	unknown     unknownTenants
	refuted     unknownTenants // until their next activation; see noteItem
	dropped     unknownTenants // see tenantSet.predatesDrop
	placement   *placement
	cache       *cache.Cache
	bus         bus
	conns       []*busConn // by number, and then their wide twins
	wide        wideConns
	channels    channels
	preload     map[string]bool
	maxActive   atomic.Int64
	maxWatches  atomic.Int64  // of a tenant
	paused      atomic.Bool   // see [Node.PauseActivations]
	activations *rate.Limiter // of activations by reads
	idleTimeout time.Duration
	idleSearch  idleSearch
	metrics     *metrics
	fold        func(tenant string) string
	refused     func(tenant string)
}

func newTenantSet(cfg *Config, p *placement, m *metrics) *tenantSet {
	s := &tenantSet{
		byName: xsync.NewMap[string, *tenant](), placement: p, cache: cfg.Cache,
		preload: make(map[string]bool), activations: newLimiter(cfg.Limits.ActivationsPerSecond),
		idleTimeout: cfg.IdleTimeout, metrics: m, refused: cfg.ActivationRefused,
		fold: cfg.FoldTenant, sorted: newSortedTenants(),
	}
	s.channels.byName = make(map[string]*followedName)
	for _, name := range cfg.Preload {
		s.preload[name] = true
	}
	return s
}

// newLimiter returns a limiter that allows bursts of one second's worth.
func newLimiter(perSecond int) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(perSecond), perSecond)
}

// lookup returns an active tenant or nil.
func (s *tenantSet) lookup(name string) *tenant {
	t, _ := s.byName.Load(name)
	return t
}

// all returns the tenants that are active when the loop begins.
func (s *tenantSet) all() iter.Seq[*tenant] {
	return func(yield func(*tenant) bool) { s.sorted.snapshot().Ascend(yield) }
}

// byReads returns the active tenants that match, the most read first.
func (s *tenantSet) byReads(match func(*tenant) bool) (tenants []*tenant) {
	reads := make(map[*tenant]uint64)
	for t := range s.all() {
		if match(t) {
			tenants, reads[t] = append(tenants, t), t.cache.Reads()
		}
	}
	slices.SortFunc(tenants, func(a, b *tenant) int { return cmp.Compare(reads[b], reads[a]) })
	return tenants
}

// activate activates a tenant for a read; see [tenantSet.activateIf].
func (s *tenantSet) activate(name string) *tenant {
	return s.activateIf(name, 0, announced{}, s.activations.Allow)
}

// activateIf activates a tenant that was last read idle ago, and follows its channels. It
// returns an active tenant as it is. It returns nil if another node owns the tenant, the
// origin does not know it, or a limit is reached, such as allow.
//
// known says which owners already know a new tenant. The announcer may see the tenant at once.
func (s *tenantSet) activateIf(name string, idle time.Duration, known announced,
	allow func() bool) *tenant {
	name = strings.Clone(name) // it may be a part of a whole request
	refused := false
	s.idleSearch.mu.Lock()
	s.makeRoomLocked(0)
	t, _ := s.byName.Compute(name, func(old *tenant, active bool) (*tenant, xsync.ComputeOp) {
		if active || !s.mayHold(name) {
			return old, xsync.CancelOp
		}
		if refused = !s.admit(name, allow); refused {
			return nil, xsync.CancelOp
		}
		forms := s.otherForms(name)
		conn := s.connFor(name, forms)
		t := &tenant{
			name: name, forms: forms, cache: s.cache.NewTenant(name, conn.BusState), conn: conn,
			pinned: s.preload[name], state: Subscribing, stateSince: s.cache.Now(), announced: known,
		}
		t.exists = s.refuted.has(name)
		s.refuted.remove(name)
		t.cache.SetLastRead(idle)
		if t.pinned {
			t.cache.KeepLists()
		}
		t.recount() // nobody else has the tenant yet
		s.sorted.add(t)
		s.channels.follow(t)
		return t, xsync.UpdateOp
	})
	s.idleSearch.mu.Unlock()
	if refused {
		s.metrics.refused.Inc()
		s.refused(name)
	}
	return t
}

// mayHold reports whether a tenant belongs on this node. After [Node.Drain] none does, so that Run
// can deactivate all.
func (s *tenantSet) mayHold(name string) bool {
	if s.KeepsNothing() || s.isMisspelled(name) {
		return false
	}
	p := s.placement
	return !p.Leaving() && p.ringKnown() && p.view.Load().shouldHold(name) && !s.unknown.has(name)
}

// KeepsNothing reports whether the bus has no connections at all. The node could learn of no
// change, so it activates no tenant, and each read goes to the origin.
func (s *tenantSet) KeepsNothing() bool { return len(s.conns) == 0 }

// isMisspelled reports whether this node spells a tenant differently. Neither reads nor changes
// would reach it under that name.
func (s *tenantSet) isMisspelled(name string) bool { return s.fold(name) != name }

// admit checks whether the limits have room for a tenant, and counts it if so.
func (s *tenantSet) admit(name string, allow func() bool) bool {
	count := s.active.Add(1)
	if !s.preload[name] && (count > s.maxActive.Load() || s.paused.Load() || !allow()) {
		s.active.Add(-1)
		return false
	}
	return true
}

// activatePreloaded activates the preloaded tenants that this node owns, once it is in
// the ring.
func (s *tenantSet) activatePreloaded() {
	if s.placement.members != nil && !s.placement.InRing() {
		return
	}
	for name := range s.preload {
		s.activate(name)
	}
}

// awaitActivation returns an active tenant or nil. It waits for an activation in
// progress; lookup does not. The bus may confirm a tenant before the map holds it, and it
// confirms only once.
func (s *tenantSet) awaitActivation(name string) *tenant {
	t, _ := s.byName.Compute(name, func(t *tenant, _ bool) (*tenant, xsync.ComputeOp) {
		return t, xsync.CancelOp
	})
	return t
}

// deactivate stops following a tenant and frees its entries. Reads that have already
// found the tenant go to the origin, and its watches end with [ErrDropped]. It reports whether this
// call ended the activation.
func (s *tenantSet) deactivate(t *tenant) bool {
	if !t.drain(s.cache.Now()) {
		return false
	}
	s.byName.Compute(t.name, func(current *tenant, _ bool) (*tenant, xsync.ComputeOp) {
		if current != t {
			return current, xsync.CancelOp
		}
		s.channels.unfollow(t)
		s.sorted.remove(t)
		return nil, xsync.DeleteOp
	})
	t.cache.Close()
	s.active.Add(-1)
	return true
}

// release deactivates a tenant that other nodes go on with. Its watches may continue there, so
// copies of its entries stay.
func (s *tenantSet) release(t *tenant) {
	t.hasMoved.Store(true)
	s.deactivate(t)
}

// releaseAll also waits for the activations in progress.
func (s *tenantSet) releaseAll() {
	for _, t := range s.byName.Range {
		s.release(t)
	}
}

// rejectUnknown deactivates a tenant that the origin does not know, and refuses to
// activate it for a while. Requests for made-up names then cost neither channels nor
// memory.
func (s *tenantSet) rejectUnknown(t *tenant) {
	s.unknown.add(t.name)
	s.deactivate(t)
}

// noteItem records that a read has found an item of an inactive tenant. The next read may activate
// it. That read may ask for a wrong key, so its activation needs no further sign of the tenant.
func (s *tenantSet) noteItem(name string) {
	if s.unknown.has(name) {
		s.refuted.add(strings.Clone(name))
		s.unknown.remove(name)
	}
}

// predatesDrop reports whether data of that age is from before a recent drop of its tenant, by an
// operator or after a deletion. An import of it would undo the drop:
//
//  1. An operator's call drops the tenant here.
//  2. A read activates it again, and it imports from the other owner.
//  3. The call reaches the other owner, which then imports the old entries back.
func (s *tenantSet) predatesDrop(name string, age time.Duration) bool {
	left := s.dropped.remaining(name)
	return left > 0 && age > unknownTTL-left
}

// Active returns the number of active tenants.
func (s *tenantSet) Active() int { return int(s.active.Load()) }

// Holds reports whether a tenant is active on this node, owned or not.
func (s *tenantSet) Holds(tenant string) bool { return s.lookup(tenant) != nil }

// State returns the state of a tenant on this node.
func (s *tenantSet) State(name string) State {
	if t := s.lookup(name); t != nil {
		return t.currentState()
	}
	return Cold
}

// unknownTenants are the names of tenants that the origin does not know. This node does
// not activate them until the names expire.
type unknownTenants struct {
	mu    sync.Mutex
	until map[string]time.Time
}

const (
	// unknownTTL is how long a name is kept.
	unknownTTL = 30 * time.Second
	// maxUnknown limits the names. A tenant beyond it is activated, and deactivated again
	// after the load.
	maxUnknown = 100_000
)

func (u *unknownTenants) add(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.until == nil {
		u.until = make(map[string]time.Time)
	}
	if len(u.until) < maxUnknown {
		u.until[name] = time.Now().Add(unknownTTL)
	}
}

func (u *unknownTenants) has(name string) bool { return u.remaining(name) > 0 }

// remaining returns the time until a name expires, or 0 if it is not in the set.
func (u *unknownTenants) remaining(name string) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	return max(0, time.Until(u.until[name]))
}

func (u *unknownTenants) remove(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.until, name)
}

// sweep removes expired names.
func (u *unknownTenants) sweep(now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name, until := range u.until {
		if !now.Before(until) {
			delete(u.until, name)
		}
	}
	if len(u.until) == 0 {
		u.until = nil // a map never shrinks
	}
}
