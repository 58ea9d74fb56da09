package cache

import (
	"strings"
	"time"
	"unsafe"
)

// claimSet holds the claims of a store. They are apart from the entries, because they also concern
// items that are evicted or were never read. Guarded by the tenant's mutex.
type claimSet struct {
	byKey map[string]*openClaim // nil without claims
	bytes int64                 // charged to the tenant
	// reviewAt is the time of the next review, or 0.
	reviewAt instant
	// forgotten is the arrival of the last event whose claim has ended or did not fit.
	forgotten instant
}

// openClaim is a claim with the times of its origin reads. Zero means none.
type openClaim struct {
	claim
	contradictedAt instant // end of the last read, if it was behind
	recheckAt      instant // from the verdict on the entry
	askAt          instant // of the next read in the background
}

const (
	// claimSize is about the size of a claim in its map, without the text of its key.
	claimSize = int64(unsafe.Sizeof(openClaim{})) + 48
	// claimShare divides the budget of a tenant. The claims of a kind may use one part.
	claimShare = 8
	// reviewInterval is the shortest time between two reviews, each of which visits all claims of a
	// store. Ended claims can wait for pruneInterval.
	reviewInterval = 50 * time.Millisecond
	pruneInterval  = time.Second
)

// arrival describes an event that has not been applied yet.
func (s *store) arrival(c *Change) arrival {
	t, old := s.tenant, s.entry(c.Key)
	now := t.cache.clock.now()
	a := arrival{
		says: statement{version: c.Version, versioned: c.Versioned}, held: old.statement(),
		floor: old.highestVersion(), at: now,
		published: max(t.bus.lastProof(), now.add(-t.cfg.ProofTTL)),
	}
	if c.Effect != Invalidate {
		a.says.value = digestOf(c.Value, c.Effect == Remove)
	}
	if old == nil && s.complete.Load() != nil {
		a.held.value = absence
	}
	if open := s.claims.byKey[c.Key]; open != nil && t.cache.lag.mayLag(open.floorAt, now) {
		a.floor = max(a.floor, open.floor)
	}
	return a
}

// hear records an event, and reports whether it was more than a repetition. It may evict entries.
func (s *store) hear(key string, a *arrival) (news bool) {
	s.tenant.cache.events.note(s.itemHash(key), a.at)
	c := s.ensureClaim(key, a.at)
	if c == nil {
		s.claims.forgotten = max(s.claims.forgotten, a.at)
		return true
	}
	if news = s.tenant.cache.lag.hear(&c.claim, a); news {
		c.contradictedAt, c.recheckAt = 0, 0
	}
	return news
}

// ensureClaim returns the claim of a key, or nil if there is no room or no need for one.
func (s *store) ensureClaim(key string, at instant) *openClaim {
	t, set := s.tenant, &s.claims
	if c := set.byKey[key]; c != nil || t.cfg.MaxLag <= 0 {
		return c
	}
	size := claimSize + int64(len(key))
	if set.bytes+size > t.cfg.TenantBytes(t.name)/claimShare || !t.reserve(size, s.kind.priority()) {
		return nil
	}
	if set.byKey == nil {
		set.byKey = make(map[string]*openClaim)
	}
	c := new(openClaim)
	set.byKey[strings.Clone(key)] = c // the key may share its memory with a value
	set.bytes += size
	s.scheduleReview(at.add(t.cfg.MaxLag + pruneInterval))
	return c
}

// claimAt returns the claim that concerns a result, or nil. A blind claim takes the place of a
// forgotten one.
func (s *store) claimAt(r *originResult) *claim {
	key, c := r.payload.key, s.tenant.cache
	if open := s.claims.byKey[key]; open != nil {
		return &open.claim
	}
	if !s.mayLack(s.claims.forgotten, r.start, r.cached) {
		return nil
	}
	at, exact := c.events.last(s.itemHash(key))
	e := s.entry(key)
	if !exact {
		at = min(at, s.claims.forgotten)
	}
	// Without a sign of an event, the result does not predate one. It is only not FRESH for long.
	if !exact && c.lag.maxLag > 0 && (e == nil || e.isValid() && !e.has(provisional)) {
		at = min(at, r.start)
	}
	blind := &claim{blindAt: at}
	if e != nil && e.has(fromEvent|agreed) && !e.has(recheck) {
		blind.says = e.statement()
	}
	return blind
}

// mayLack reports whether a response of the given time may lack the change of an earlier event.
func (s *store) mayLack(event, start instant, cached bool) bool {
	lag := s.tenant.cache.lag
	return (cached || lag.maxLag > 0) && lag.mayLag(event, start)
}

// HasRecentEvent reports whether the origin may still lag behind an event of an item. Another node
// may have missed that event, so its answer is no substitute for a read of this one.
func (t *Tenant) HasRecentEvent(kind *Kind, key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.store(kind)
	return s != nil && s.claims.byKey[key] != nil
}

func (s *store) scheduleReview(at instant) {
	if set := &s.claims; set.reviewAt == 0 || at.add(reviewInterval) < set.reviewAt {
		set.reviewAt = at
		s.tenant.cache.confirms.add(confirmTask{s, at})
	}
}

// review requests the origin reads that are due, and frees the claims that have ended. A read in
// flight may have begun before the end, and still needs the claim.
func (s *store) review(now instant) {
	t, set := s.tenant, &s.claims
	if set.reviewAt == 0 || now < set.reviewAt {
		return
	}
	next := now.add(pruneInterval)
	for key, c := range set.byKey {
		switch {
		case c.askAt > now:
			next = min(next, c.askAt)
		case c.askAt != 0:
			c.askAt = 0
			s.recheck(key)
		case !t.cache.lag.mayLag(c.last(), now) && s.load == nil &&
			len(t.flights[itemKey{s.kind, key}]) == 0:
			size := claimSize + int64(len(key))
			set.forgotten, set.bytes = max(set.forgotten, c.last()), set.bytes-size
			t.charge(-size)
			delete(set.byKey, key)
		}
	}
	if set.reviewAt = 0; len(set.byKey) == 0 {
		set.byKey = nil
		return
	}
	s.scheduleReview(max(next, now.add(reviewInterval)))
}
