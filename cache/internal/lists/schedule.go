package lists

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// Schedule is the history of one list. Lists from the origin and imports both update it.
type Schedule struct {
	// The last list that needs no retry began in this generation, at this time. 0: never.
	generation table.Generation
	ReadAt     clock.Instant
	// SecondAt is when that list needs its second read. 0: never.
	SecondAt clock.Instant
	// quietAt is when the origin has caught up with many invalidations. 0: there were only a few.
	quietAt clock.Instant

	Err      error            // of the last list; without Failures, a retry would end in the same way
	failedIn table.Generation // a later generation does not wait for retryAt
	retryAt  clock.Instant
	Failures uint16 // in a row
	Pages    uint16 // of the last list from the origin; 0: unknown
	Outdated int32  // entries that events have invalidated since

	Growth  Growth
	Asked   bool // somebody needs the kind, though perhaps no read has counted yet
	Awaited bool // callers read single items until the next list has arrived
	Served  bool // the origin has served the list, and has not said since that it is gone
	refused bool // the guard had no room for the last list
}

// IsCurrent reports whether a list was read in the given generation.
func (s *Schedule) IsCurrent(g table.Generation) bool { return s.ReadAt != 0 && s.generation == g }

// NeedsSecond reports whether a current list waits for its second read.
func (s *Schedule) NeedsSecond(g table.Generation) bool {
	return s.SecondAt != 0 && s.IsCurrent(g) && g.Started()
}

// RetryAt returns the end of the delay after a failed list, or 0.
func (s *Schedule) RetryAt(g table.Generation) clock.Instant {
	if s.failedIn != g {
		return 0
	}
	return s.retryAt
}

// quietMargin lets another owner, whose events arrived a little later, accept the list too.
const quietMargin = time.Second

// DueAt returns when the list must be read. 0 means at once. Unless clients read the kind, neither
// a doubt nor invalidations make it due.
func (s *Schedule) DueAt(g table.Generation, refreshAge time.Duration, isRead bool) clock.Instant {
	due := s.ReadAt.Add(refreshAge)
	switch {
	case s.ReadAt == 0, s.Growth.IsWanted(), !s.IsCurrent(g) && isRead:
		due = 0
	case s.IsCurrent(g):
		if s.SecondAt != 0 {
			due = min(due, s.SecondAt)
		}
		if s.quietAt != 0 && isRead {
			due = min(due, s.quietAt.Add(quietMargin))
		}
	}
	return max(due, s.RetryAt(g))
}

// OverdueAt returns when the second read is one bound late, or the first entries expire.
func (s *Schedule) OverdueAt(g table.Generation, ttl, bound time.Duration) clock.Instant {
	if s.NeedsSecond(g) {
		return s.SecondAt.Add(bound)
	}
	return s.ReadAt.Add(ttl / 10 * 9)
}

// Lists are refreshed after 6/10 to 8/10 of their TTL. The TTL has a jitter of a tenth, so no read
// ever waits for an expired list. If 100,000 tenants with four lists and a TTL of one hour are
// activated together, they ask the origin for 555 lists per second, over 12 minutes.
const (
	MinRefreshTenths = 6
	MaxRefreshTenths = 8
)

// RefreshAge returns the age at which a list is refreshed. It differs between tenants, so that
// those activated together drift apart. All owners of a tenant compute the same age.
func RefreshAge(tenant string, ttl time.Duration) time.Duration {
	const steps = 1 << 16
	least, most := ttl/10*MinRefreshTenths, ttl/10*MaxRefreshTenths
	step := xxhash.Sum64String(tenant) >> 48
	return least + (most-least)/steps*time.Duration(step)
}

// NoteListed records a list or an import that needs no retry.
func (s *Schedule) NoteListed(g table.Generation, start, secondAt clock.Instant, err error) {
	s.generation, s.ReadAt, s.SecondAt = g, start, secondAt
	s.Err, s.Failures, s.retryAt, s.refused = err, 0, 0, false
	s.Awaited, s.Outdated = false, 0
	if start >= s.quietAt || err != nil {
		s.quietAt = 0
	}
}

// The delay before a failed list is retried doubles within these bounds.
const minRetryDelay, maxRetryDelay = 500 * time.Millisecond, 30 * time.Second

// NoteFailure records a list that must be retried.
func (s *Schedule) NoteFailure(g table.Generation, now clock.Instant, ttl time.Duration,
	err error, refused bool) {
	delay := min(minRetryDelay<<min(s.Failures, 10), maxRetryDelay)
	if s.ReadAt != 0 { // several tries must fit in before the entries expire
		delay = min(delay, max(ttl/30, minRetryDelay))
	}
	s.Err, s.failedIn, s.retryAt, s.refused = err, g, now.Add(delay), refused
	s.Failures = min(s.Failures+1, 1<<15)
}

// RenewAfter makes the list due when the origin has caught up. It returns the due time.
func (s *Schedule) RenewAfter(caughtUp clock.Instant) clock.Instant {
	s.quietAt = max(s.quietAt, caughtUp)
	return s.quietAt.Add(quietMargin)
}

// Growth tracks whether a list may have gained a second page. The ETag of a full page stays the
// same then, so a 304 verifies the items on it, but does not make other keys absent. The node reads
// such a list without an ETag as soon as a reader needs to know. It needs no lock.
type Growth struct{ bits atomic.Uint32 }

const (
	possible = 1 << iota // the last list or import has left it open
	wanted               // a reader has needed to know since
	matters              // a reader has needed to know at any time
)

// IsPossible reports whether the list may have grown.
func (g *Growth) IsPossible() bool { return g.bits.Load()&possible != 0 }

// IsWanted reports whether that makes the list due.
func (g *Growth) IsWanted() bool { return g.bits.Load()&(possible|wanted) == possible|wanted }

// Matters reports whether a full page gets no validator.
func (g *Growth) Matters() bool { return g.bits.Load()&matters != 0 }

// Want records that a reader needs to know, and reports whether that has just made the list due.
func (g *Growth) Want() bool { return g.bits.Or(matters|wanted)&(possible|wanted) == possible }

// Reset records the result of a list or an import.
func (g *Growth) Reset(isPossible bool) {
	g.bits.And(matters)
	if isPossible {
		g.bits.Or(possible)
	}
}
