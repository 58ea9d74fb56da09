package cache

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file answers a miss without the origin (C9). An entry whose only fault is its TTL outlasts
// an outage as PROVISIONAL. Others are STALE for a while.

// fallBack answers from memory after an origin fault.
func (m *miss) fallBack(fault error) (Answer, error) {
	m.isDown = isDown(fault)
	if a, ok := m.substitute(isOutage(fault)); ok {
		return a, nil
	}
	m.count(resultFailed)
	return Answer{}, &UnavailableError{RetryAfter: retryAfter(fault), Err: fault}
}

// substitute returns the best value that memory may serve in place of the origin's, and counts it.
func (m *miss) substitute(outage bool) (a Answer, ok bool) {
	if a, ok = m.lastResort(outage); ok {
		m.countSubstitute(a.State)
	}
	return a, ok
}

func (m *miss) countSubstitute(state State) {
	switch state {
	case Stale:
		m.count(resultStale)
	case Fresh: // it has arrived since the miss
		m.count(resultMiss)
	default:
		m.count(resultHit)
	}
}

// lastResort returns the value in memory, which may have become current since the miss. In an
// outage, an expired one is PROVISIONAL if the bus proves that no event is missing. Any other is
// STALE, if it may be served. A current read takes neither.
func (m *miss) lastResort(outage bool) (a Answer, ok bool) {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(m.kind)
	if s == nil {
		return a, false
	}
	if a, ok = s.peek(m.key, &m.options); ok {
		return a, true
	}
	proof, e, now := s.bus.lastProof(), s.lookup(m.key), s.now()
	if e == nil || m.options.wantsCurrent() || !m.options.acceptEntry(e, now) {
		return a, false
	}
	a.fill(e, now)
	outlasts := outage && s.outlasts(e, now) && s.isProven(e.Generation, proof, now)
	if !outlasts {
		a.State = Stale
		limits := t.cache.staleLimits(m.kind, &m.options)
		lacksCheck := now >= s.overdueAt(e) && !m.isDown && !limits.knownOld
		ok = !lacksCheck && s.canServeStale(limits, e, now)
		return a, ok && m.addSide(&a, e.InDispute(), s.claims.side(m.key))
	}
	a.State = Provisional
	if m.waited {
		a.Source = SourceOrigin
	}
	return a, true
}

// maxOutage returns how long the entries of the kind outlast their TTL.
func (s *store) maxOutage() time.Duration {
	if s.kind.Class != Critical || s.kind.NoEvents {
		return 0
	}
	return s.bus.cfg.MaxOutage
}

// outlasts reports whether an entry has no fault but its TTL, which ended not too long ago.
func (s *store) outlasts(e *entry, now instant) bool {
	if !e.Is(table.Trusted, table.Provisional) || e.AwaitsRecheck() || now >= s.overdueAt(e) {
		return false
	}
	if s.isEarly(e) {
		// An import turns the recheck that follows an event into a second read.
		at, hadEvent := s.claims.lastEvent(e.Key())
		followsEvent := hadEvent && e.Source == table.FromOrigin && s.lag().MayLag(at, e.Verified)
		if followsEvent || s.hadDoubt() {
			return false
		}
	}
	return s.maxOutage() > 0 && now < e.Expires.Add(s.maxOutage())
}

// timeoutMemory is how long a timeout makes the misses of its tenant impatient.
const timeoutMemory = time.Second

// softTimeout returns a channel that receives when the miss prefers a substitute to a longer wait,
// or nil. That is soon if a read of the tenant has just timed out: a decision that has waited in
// vain for a status does not wait as long again for its roles.
func (m *miss) softTimeout() <-chan time.Time {
	t := m.tenant
	if m.kind.Class == Reference && !m.options.Decision {
		if t.cache.cfg.SoftTimeout <= 0 {
			return nil
		}
		return time.After(t.cache.cfg.SoftTimeout)
	}
	now := t.cache.clock.Now()
	if now.Sub(instant(t.timedOutAt.Load())) > timeoutMemory {
		return nil
	}
	return time.After(patience - now.Sub(m.arrival))
}

// noteFault remembers a read of the tenant that has timed out.
func (t *Tenant) noteFault(err error) {
	if hasReason(err, reasonTimeout) {
		t.timedOutAt.Store(int64(t.cache.clock.Now()))
	}
}
