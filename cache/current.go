package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// A current read is C0 with a bound of 0 (C16). A fence alone is not enough for it:
//
//  1. The node reads a user from the origin.
//  2. The user is suspended, and the event is lost. That causes a doubt.
//  3. A fence passes. The entry is still FRESH, because its read is younger than the bound.

func (o *ReadOptions) wantsCurrent() bool { return !o.Current.IsZero() }

// NeedsOrigin reports whether a current read of a kind takes an origin read even after a fence.
func (o *ReadOptions) NeedsOrigin(k *Kind) bool { return k.OptionalEvents && !o.OnlyPublished }

// isRecentEnough reports whether an origin read began late enough for [ReadOptions.Current].
func (c *Cache) isRecentEnough(start instant, o *ReadOptions) bool {
	return !o.wantsCurrent() || start >= c.clock.At(o.Current)
}

// isCurrentFor reports whether an entry satisfies [ReadOptions.Current]: the fence covers it, or
// its origin read began later. In a dispute, both sides may be old.
func (f *freshness) isCurrentFor(e *entry, o *ReadOptions) bool {
	isCovered := o.Fenced && e.Generation.Started() && e.Generation == f.generation()
	if f.optionalEvents && !o.OnlyPublished {
		isCovered = false
	}
	wasReadLater := e.Source != table.FromEvent && e.Verified >= f.bus.clock.At(o.Current)
	mayBeOvertaken := o.Unordered && e.IsUnconfirmed()
	return (isCovered || wasReadLater) && !e.InDispute() && !mayBeOvertaken
}

// isSecondTry reports whether the miss reads a balance only to confirm a no.
func (m *miss) isSecondTry() bool { return m.options.NeedsProof && m.options.NeedsOrigin(m.kind) }

// secondTrySpacing limits them to five origin reads of an item a second.
const secondTrySpacing = 200 * time.Millisecond

// spaceSecondTry delays such a try until the item's last read is old enough, because a user without
// credits can cause any number of them. Those that wait together share the next read.
func (m *miss) spaceSecondTry(ctx context.Context) {
	if !m.isSecondTry() {
		return
	}
	c := m.tenant.cache
	last := m.lastRead()
	if c.isRecentEnough(last, &m.options) {
		return
	}
	m.waited = true
	select {
	case <-time.After(secondTrySpacing - c.clock.Now().Sub(last)):
	case <-ctx.Done():
	}
}

// lastRead returns the start of the item's newest read, or 0.
func (m *miss) lastRead() (start instant) {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.stores.get(m.kind); s != nil && isFromOrigin(s.table.Get(m.key)) {
		start = s.table.Get(m.key).Verified
	}
	for _, f := range t.flights[itemKey{m.kind, m.key}] {
		start = max(start, f.start)
	}
	return start
}

// isCurrentDispute reports whether a current read may have the event's side of a dispute. The
// origin may contradict it only because the node has missed the next event, or had it earlier.
func (m *miss) isCurrentDispute(f *flight) bool {
	if f.verdict.Finding != late.Contradicts || f.cached {
		return false
	}
	if m.options.Unordered && !f.hasHigherEvent() {
		return false
	}
	s, e := m.tenant.stores.get(m.kind), f.sides.event
	missedNone := m.options.Fenced && s != nil && f.sides.eventAt > s.generationStart()
	isLast := f.claim != nil && !f.claim.HasLower()
	return e.Source == table.FromEvent && missedNone && (isLast || m.options.BothSides)
}

// mayLackEvent reports whether an event has left an entry as it was. No fence covers such an entry
// until its recheck. Callers hold no lock.
func (s *store) mayLackEvent(key string) bool {
	e := s.table.Get(key)
	if !e.AwaitsRecheck() {
		return false
	}
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	return s.hasUnshownEvent(e)
}

// checkFence is mayLackEvent for an entry that has arrived during a miss, as from a list that began
// before the event. Callers hold the tenant's mutex.
func (m *miss) checkFence(s *store) {
	m.options.Fenced = m.options.Fenced && !s.hasUnshownEvent(s.table.Get(m.key))
}

// hasUnshownEvent is mayLackEvent for callers who hold the tenant's mutex.
func (s *store) hasUnshownEvent(e *entry) bool {
	return e.AwaitsRecheck() && (s.ignoresEvent(e) || s.wasReadTooEarly(e))
}

// ignoresEvent reports whether an entry has had an event with a lower version, which may announce a
// recreated row.
func (s *store) ignoresEvent(e *entry) bool {
	if e.Next != due.Recheck || !e.Is(table.Trusted, table.Provisional) {
		return false
	}
	at, _ := s.claims.lastEvent(e.Key())
	return at >= e.Verified
}

// wasReadTooEarly reports whether a read just after an event has found no change. A replica may
// have caught up.
func (s *store) wasReadTooEarly(e *entry) bool {
	c, r := s.claims.get(e.Key()), resultOf(e)
	if c == nil || !isFromOrigin(e) || e.Verified >= s.lag().CaughtUp(c.At) {
		return false
	}
	verdict := s.lag().Judge(&c.Claim, new(r.seen()))
	return c.IsMissedBy(r.statement(), &verdict)
}
