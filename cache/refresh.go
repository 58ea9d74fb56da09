package cache

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// A critical entry that is read near the end of its TTL is refreshed in the background, so that no
// read has to wait when it expires. For a listed kind this starts later, because the list is
// usually read again before.
const (
	refreshShare       = 5  // the last fifth of the TTL
	refreshShareListed = 20 // the last twentieth
)

// maxRefreshes limits the refreshes in flight on a node. If there is no free slot, the next read of
// the entry tries again.
const maxRefreshes = 16

// shouldRefresh reports whether a read of the entry should start a refresh.
func (e *entry) shouldRefresh(k *Kind, now instant) bool {
	return k.Class == Critical && e.expires.sub(now) < e.refreshWindow(k)
}

// refreshWindow returns the time before expiry in which the entry is refreshed.
func (e *entry) refreshWindow(k *Kind) time.Duration {
	if k.Listed {
		return e.expires.sub(e.verified) / refreshShareListed
	}
	return e.expires.sub(e.verified) / refreshShare
}

// refreshAttempt returns the number of refresh attempts that are due by now. Each attempt follows
// after half of the remaining time. A failing origin thus gets few requests, and there is always
// another attempt before the entry expires.
func (e *entry) refreshAttempt(k *Kind, now instant) uint32 {
	return uint32(bits.Len64(uint64(e.refreshWindow(k) / max(e.expires.sub(now), 1))))
}

// claimRefresh reports whether the caller is the first to make the given attempt.
func (e *entry) claimRefresh(attempt uint32) bool {
	b := e.refBits.Load()
	return b&refreshBits/refreshUnit < attempt &&
		e.refBits.CompareAndSwap(b, b&^refreshBits|attempt*refreshUnit)
}

// refresh starts an origin read of an aging entry, unless the attempt has been made or there is no
// free slot. It never waits.
func (t *Tenant) refresh(k *Kind, e *entry, now instant) {
	endsEarly := e.has(unsettled|recheck) && e.expires.sub(e.verified) < k.TTL/10*9
	if endsEarly { // its next read is scheduled
		return
	}
	attempt := e.refreshAttempt(k, now)
	if e.refBits.Load()&refreshBits/refreshUnit >= attempt {
		return
	}
	select {
	case t.cache.refreshSlots <- struct{}{}:
	default:
		return
	}
	if !t.tryRefresh(k, e, attempt) {
		<-t.cache.refreshSlots
	}
}

// tryRefresh reports whether it started an origin read, which then holds the slot.
func (t *Tenant) tryRefresh(k *Kind, e *entry, attempt uint32) bool {
	if !t.mu.TryLock() {
		return false
	}
	defer t.mu.Unlock()
	item := itemKey{k, e.key()}
	if t.store(k) == nil || !e.claimRefresh(attempt) || len(t.flights[item]) > 0 {
		return false
	}
	t.startFlight(context.Background(), item, demand.Background, t.cache.refreshSlots)
	return true
}

// Revalidate reads entries from the origin that may be out of date after a doubt (C6), one after
// the other. It skips kinds whose list was read in the current generation, and reference entries
// that were not read lately. It reads at most n entries, recently used ones first, and reports
// whether there are more. It calls wait before each request. It stops at an error of wait or of the
// origin.
func (t *Tenant) Revalidate(ctx context.Context, n int,
	wait func(context.Context) error) (more bool, err error) {
	items := t.toRevalidate(n + 1)
	for _, item := range items[:min(n, len(items))] {
		if err := wait(ctx); err != nil {
			return false, err
		}
		if err := t.revalidate(ctx, item, (*store).isInDoubt); err != nil {
			return false, err
		}
	}
	return len(items) > n, nil
}

// toRevalidate returns up to n items for [Tenant.Revalidate].
func (t *Tenant) toRevalidate(n int) (items []itemKey) {
	var unused []itemKey
	for s := range t.usedStores {
		if s.listGeneration.Load() == uint64(s.generation()) || s.awaitsList() {
			continue
		}
		for _, e := range s.table.Load().all {
			switch used := s.wasReadLately(e); {
			case len(items) == n:
				return items
			case !s.isInDoubt(e):
			case used:
				items = append(items, itemKey{s.kind, e.key()})
			case s.kind.Class == Critical && len(unused) < n:
				unused = append(unused, itemKey{s.kind, e.key()})
			}
		}
	}
	return append(items, unused[:min(len(unused), n-len(items))]...)
}

// awaitsList reports whether a list will verify the entries once somebody needs them.
func (s *store) awaitsList() bool {
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	return s.isScheduled() && !s.isListCurrent()
}

// anyInDoubt reports whether any entry of the store needs revalidation.
func (s *store) anyInDoubt() bool {
	for _, e := range s.table.Load().all {
		if s.isInDoubt(e) {
			return true
		}
	}
	return false
}

// entryTest reports whether an entry needs an origin read.
type entryTest func(*store, *entry) bool

// revalidate reads an item from the origin if its entry needs it, and waits for the result.
func (t *Tenant) revalidate(ctx context.Context, item itemKey, needs entryTest) error {
	for {
		f, joined := t.joinRevalidation(item, needs)
		switch {
		case f == nil:
			return nil
		case !f.wait(ctx):
			return ctx.Err()
		case joined || f.err != nil:
			return f.err
		}
	}
}

// joinRevalidation returns a flight that revalidates the item, and starts one if needed. If too
// many are in flight, it returns one only to wait for its end, and joined is false. It returns nil
// if the item no longer needs revalidation.
func (t *Tenant) joinRevalidation(item itemKey, needs entryTest) (f *flight, joined bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.store(item.kind)
	if s == nil || t.closed {
		return nil, false
	}
	if e := s.entry(item.key); e == nil || !needs(s, e) {
		return nil, false
	}
	f, joined = t.flights.find(item, func(f *flight) bool { return f.generation == s.generation() })
	if f == nil {
		return t.startFlight(context.Background(), item, demand.Background, nil), true
	}
	return f, joined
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

// SetAdaptiveTTL replaces [Config.AdaptiveTTL]. Entries keep their TTL.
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
	factor float64 // multiplies the configured TTL; 0 means 1
	hits   uint32  // the store's hits when the window began, modulo 2³²
	misses uint32  // because of expired entries, in this window
}

// ttl returns the TTL in effect. Callers hold the tenant's mutex.
func (s *store) ttl() time.Duration {
	limits := s.tenant.cache.adaptiveTTL.Load()
	if s.adaptive.factor == 0 || limits.Max == 0 {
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
	a := &s.adaptive
	total := uint32(s.reads.n[resultHit].Load())
	hits, misses := uint64(total-a.hits), uint64(a.misses)
	if hits+misses < adaptWindow {
		return
	}
	factor := a.factor
	if factor == 0 {
		factor = 1
	}
	switch {
	case misses > 2*hits:
		factor *= adaptStep
	case hits > 3*misses:
		factor /= adaptStep
	}
	*a = ttlState{factor: limits.clamp(factor), hits: total}
}

// jitter changes a TTL by up to ± 10 %, so that entries that were loaded together do not expire
// together (C10).
func (s *store) jitter(ttl time.Duration) time.Duration {
	return ttl + time.Duration((rand.New(s.cfg.Random).Float64()-0.5)*0.2*float64(ttl))
}
