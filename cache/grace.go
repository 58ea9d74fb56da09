package cache

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// SetGrace lets a STALE value be PROVISIONAL while the origin fails, for this long after it was
// last known to be right. [Kind.MaxStale] stays the limit. Default: no grace.
func (c *Cache) SetGrace(d time.Duration) { c.grace.Store(int64(d)) }

// HasGrace reports whether there is any grace.
func (c *Cache) HasGrace() bool { return c.grace.Load() > 0 }

// grace returns the grace of the read. A caller who names a maximum age gets none.
func (m *miss) grace() time.Duration {
	if m.options.HasMaxAge {
		return 0
	}
	return time.Duration(m.tenant.cache.grace.Load())
}

// isInGrace reports whether a grace covers an entry that may be served as STALE.
func (s *store) isInGrace(grace time.Duration, e *entry, now instant) bool {
	if grace == 0 || s.isKnownOld(e) {
		return false
	}
	rightAt := s.lastKnownRight(e)
	if e.Source == table.FromEvent { // a frozen node applies old events late (C0)
		rightAt = s.lastProven(e)
	}
	return now.Sub(rightAt) <= grace
}
