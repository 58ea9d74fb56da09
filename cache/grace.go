package cache

import (
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// SetGrace lets a STALE value be PROVISIONAL while the origin fails, for this long after it was
// last known to be right. [Kind.MaxStale] stays the limit. Default: no grace.
func (c *Cache) SetGrace(d time.Duration) { c.grace.Store(int64(d)) }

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

// isKnownOld reports whether an event, the origin, or a change of the whole kind speaks against an
// entry. A mere doubt does not.
func (s *store) isKnownOld(e *entry) bool {
	if !e.Is(table.Trusted, table.Provisional) || s.hasUnshownEvent(e) {
		return true
	}
	if s.kind.Relayed && e.Generation == 0 { // an import that its exporter may have known to be old
		return true
	}
	return s.past != nil && s.lastKnownRight(e) <= s.past.changedAt
}

// IsKnownOld reports whether an item has changed, and the node lacks its new value. The grace of a
// node that has missed the change must not answer for it.
func (t *Tenant) IsKnownOld(kind *Kind, key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(kind)
	if s == nil {
		return false
	}
	e, isOwn := s.table.Lookup(t.cache.budget.Hash(key), key)
	return (isOwn || e.IsValid()) && s.isKnownOld(e)
}

// A failure that arrives at once needs no memory. But an origin that hangs would cost each caller a
// timeout, so the node remembers those.
const (
	// gracePatience is the time that a read still gets then. A recovered origin answers within it.
	gracePatience = 250 * time.Millisecond
	// hangMemory is how long a timeout counts, unless a later read gets an answer.
	hangMemory = 10 * time.Second
	// hangingTenants is the number of tenants whose timeouts count for all others.
	hangingTenants = 3
)

// hangs has the kinds whose last read, of any tenant, has timed out.
type hangs struct {
	mu     sync.Mutex
	byKind map[int]hang // by ID
}

type hang struct {
	tenants int     // that have begun to time out since the last answer
	at      instant // of the last timeout
}

// noteOutcome remembers whether an origin read has timed out.
func (s *store) noteOutcome(err error) {
	if isNotSent(err) {
		return
	}
	all := &s.tenant.cache.hangs
	all.mu.Lock()
	defer all.mu.Unlock()
	if !hasReason(err, reasonTimeout) {
		if s.past != nil {
			s.past.timedOutAt = 0
		}
		delete(all.byKind, s.kind.ID)
		return
	}
	h := all.byKind[s.kind.ID]
	h.at = s.now()
	if !s.hasTimedOut() {
		h.tenants++
	}
	all.byKind[s.kind.ID] = h
	s.ensurePast().timedOutAt = h.at
	s.tenant.timedOutAt.Store(int64(h.at))
}

func (s *store) hasTimedOut() bool {
	return s.past != nil && s.now().Sub(s.past.timedOutAt) <= hangMemory
}

// originHangs reports whether the next read of the kind is likely to time out.
func (m *miss) originHangs() bool {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.stores.get(m.kind); s != nil && s.hasTimedOut() {
		return true
	}
	all := &t.cache.hangs
	all.mu.Lock()
	defer all.mu.Unlock()
	h := all.byKind[m.kind.ID]
	return h.tenants >= hangingTenants && t.cache.clock.Now().Sub(h.at) <= hangMemory
}

// earlyGrace returns the value that the grace gives the read in place of a timeout.
func (m *miss) earlyGrace() (a standIn, ok bool) {
	if m.grace() == 0 || !m.originHangs() {
		return a, false
	}
	a, ok = m.lastResort(failing)
	return a, ok && a.isGrace
}

// graceTimer returns a channel that receives when the miss should try [miss.earlyGrace], or nil.
// Callers who join a flight that is already late do not wait at all.
func (m *miss) graceTimer(f *flight) <-chan time.Time {
	if m.grace() == 0 || f.tenant == nil { // a recalled flight has landed
		return nil
	}
	return time.After(gracePatience - m.tenant.cache.clock.Now().Sub(f.wantedAt))
}
