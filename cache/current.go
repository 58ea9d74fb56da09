package cache

import (
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// A current read is C0 with a bound of 0 (C16). A fence alone is not enough for it:
//
//  1. The node reads a user from the origin.
//  2. One commit suspends 200 users. That causes a doubt, and no event for the user.
//  3. A fence passes. The entry is still FRESH, because its read is younger than the bound.

func (o *ReadOptions) wantsCurrent() bool { return !o.Current.IsZero() }

// isRecentEnough reports whether an origin read began late enough for [ReadOptions.Current].
func (c *Cache) isRecentEnough(start instant, o *ReadOptions) bool {
	return !o.wantsCurrent() || start >= c.clock.At(o.Current)
}

// isCurrentFor reports whether an entry satisfies [ReadOptions.Current]: the fence covers it, or
// its origin read began later.
func (f *freshness) isCurrentFor(e *entry, o *ReadOptions) bool {
	isCovered := o.Fenced && e.Generation.Started() && e.Generation == f.generation()
	wasReadLater := e.Source != table.FromEvent && e.Verified >= f.bus.clock.At(o.Current)
	return isCovered || wasReadLater
}

// mayLackLaterEvent reports whether a current read must distrust the event's side of a dispute. The
// origin may contradict it because the node has missed the next event.
func (m *miss) mayLackLaterEvent(e *entry) bool {
	s := m.tenant.stores.get(m.kind)
	return m.options.wantsCurrent() && (s == nil || !s.isCurrentFor(e, &m.options))
}

// ignoresEvent reports whether an entry has stayed FRESH after an event with a lower version. The
// row may have been recreated, so no fence covers the entry until its recheck.
func (s *store) ignoresEvent(key string) bool {
	e := s.table.Get(key)
	if !e.Is(table.Trusted) || e.Next != due.Recheck {
		return false
	}
	at, _ := s.claims.lastEvent(key)
	return at >= e.Verified
}
