package cache

import (
	"math/bits"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
)

// A critical entry that is read near the end of its TTL is refreshed in the background, so that no
// read has to wait when it expires. For a listed kind this starts later, because the list is
// usually read again before.
const (
	refreshShare       = 5  // the last fifth of the TTL
	refreshShareListed = 20 // the last twentieth
)

// isAging reports whether an entry is in that part of its TTL. It needs no lock.
func (s *store) isAging(e *entry, now instant) bool {
	return s.kind.Class == Critical && e.Expires.Sub(now) < s.refreshWindow(e)
}

func (s *store) refreshWindow(e *entry) time.Duration {
	if s.kind.Listed {
		return e.Expires.Sub(e.Verified) / refreshShareListed
	}
	return e.Expires.Sub(e.Verified) / refreshShare
}

// planRefresh plans the refresh of an aging entry that a client has read. It needs no lock. Each
// attempt follows after half of the remaining time. A failing origin thus gets few requests, and
// there is always another attempt before the entry expires.
func (r rereader) planRefresh(e *entry, now instant) {
	s := r.store
	if e.Next != due.None && e.Expires.Sub(e.Verified) < s.kind.TTL/10*9 {
		return // it ends early for the sake of that read
	}
	attempt := bits.Len64(uint64(s.refreshWindow(e) / max(e.Expires.Sub(now), 1)))
	if e.ClaimRefresh(uint32(attempt)) {
		r.queue().PlanBy(r.read(e.Key(), due.Refresh, now))
	}
}

// AdaptiveTTL adapts the TTL of a reference kind to the reads of each tenant. After every 64 reads,
// the TTL rises if expired entries caused more than two thirds of them, and falls if they caused
// less than a quarter.
//
// A longer TTL saves origin reads, a shorter one saves memory. Entries keep the TTL that they were
// stored with. The TTL of absent items does not change. The promise of bounded staleness depends on
// the TTL in effect, so it includes Max.
type AdaptiveTTL struct {
	// Min and Max limit the TTL as multiples of the configured one. Min is above 0 and at most 1,
	// Max is at least 1. Zero values turn the adaptation off.
	Min, Max float64
}

// SetAdaptiveTTL turns the adaptation on or off. It is off at first. Entries keep their TTL.
func (c *Cache) SetAdaptiveTTL(a AdaptiveTTL) { c.adaptiveTTL.Store(&a) }

func (a *AdaptiveTTL) clamp(factor float64) float64 { return min(max(factor, a.Min), a.Max) }

const (
	// adaptWindow is the number of reads between two changes. It is large enough that one burst does
	// not decide.
	adaptWindow = 64
	// adaptStep is the factor of one change.
	adaptStep = 1.5
)

// ttlState is the state of a store's adaptive TTL. Guarded by the tenant's mutex.
type ttlState struct {
	factor float64 // multiplies the configured TTL
	hits   uint32  // the store's hits when the window began, modulo 2³²
	misses uint32  // because of expired entries, in this window
}

// ttl returns the TTL in effect. Callers hold the tenant's mutex.
func (s *store) ttl() time.Duration {
	limits := s.tenant.cache.adaptiveTTL.Load()
	switch {
	case s.kind.EndsAtBound():
		return min(s.kind.TTL, s.bound())
	case s.adaptive == nil, limits.Max == 0:
		return s.kind.TTL
	}
	return time.Duration(limits.clamp(s.adaptive.factor) * float64(s.kind.TTL))
}

// adaptTTL changes the TTL at the end of a window. It runs when a new entry needs a TTL. Callers
// hold the tenant's mutex.
func (s *store) adaptTTL() {
	limits := s.tenant.cache.adaptiveTTL.Load()
	if s.kind.Class != Reference || limits.Max == 0 {
		return
	}
	if s.adaptive == nil {
		s.adaptive = &ttlState{factor: 1}
	}
	a := s.adaptive
	total := uint32(s.reads.n[resultHit].Load())
	hits, misses := uint64(total-a.hits), uint64(a.misses)
	if hits+misses < adaptWindow {
		return
	}
	factor := a.factor
	switch {
	case misses > 2*hits:
		factor *= adaptStep
	case hits > 3*misses:
		factor /= adaptStep
	}
	*a = ttlState{factor: limits.clamp(factor), hits: total}
}

// expiry returns the end of a TTL. It varies by ± 10 %, so that entries that were loaded together
// do not expire together (C10).
func (s *store) expiry(verified instant, absent bool) instant {
	ttl := s.ttl()
	if absent {
		ttl = s.kind.NegativeTTL
	}
	jitter := (s.tenant.cache.random.Float64() - 0.5) * 0.2
	ttl += time.Duration(jitter * float64(ttl))
	if s.kind.EndsAtBound() {
		ttl = min(ttl, s.bound())
	}
	return verified.Add(ttl)
}

// briefTTL is the TTL of balances under the preset crm.
const briefTTL = 5 * time.Second

// EndsAtBound reports whether an entry of the kind lasts at most [Config.Bound], even with jitter
// and an adaptive TTL. Its changes may go unpublished, so only that keeps the promise. With a
// longer TTL, the kind relies on events instead.
func (k *Kind) EndsAtBound() bool { return k.OptionalEvents && k.TTL <= briefTTL }
