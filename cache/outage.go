package cache

import (
	"sync"
	"time"
)

// This file spares the callers in a grace the wait for an origin that is known to fail. The circuit
// breakers are not enough: they open late for a locked table, and never for a refused query.

const (
	// gracePatience is the time that a read still gets. A recovered origin answers within it.
	gracePatience = 250 * time.Millisecond
	// failureMemory is how long a failure counts, unless a later read gets an answer.
	failureMemory = 10 * time.Second
	// outageTenants is the number of tenants whose failures count for all others. The callers in a
	// grace then cause only one read of the kind in each probeInterval.
	outageTenants = 3
	probeInterval = 100 * time.Millisecond
)

// outages has the kinds whose last read, of any tenant, has failed.
type outages struct {
	mu     sync.Mutex
	byKind map[int]kindOutage // by ID
}

type kindOutage struct {
	tenants  int // that have begun to fail since the last answer
	failedAt instant
	probedAt instant
}

// isGeneral reports whether a kind fails for all tenants, as far as the node knows.
func (all *outages) isGeneral(k *Kind, now instant) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	o := all.byKind[k.ID]
	return o.tenants >= outageTenants && now.Sub(o.failedAt) <= failureMemory
}

// claimProbe reports whether it is the caller's turn to ask the origin.
func (all *outages) claimProbe(k *Kind, now instant) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	o := all.byKind[k.ID]
	if now.Sub(o.probedAt) < probeInterval {
		return false
	}
	o.probedAt = now
	all.byKind[k.ID] = o
	return true
}

// noteOutcome remembers whether the origin has failed a read.
func (s *store) noteOutcome(err error) {
	if isNotSent(err) {
		return
	}
	now := s.now()
	if hasReason(err, reasonTimeout) {
		s.tenant.timedOutAt.Store(int64(now))
	}
	all := &s.tenant.cache.outages
	all.mu.Lock()
	defer all.mu.Unlock()
	if !troubleOf(err).isOfOrigin() {
		if p := s.past.Load(); p != nil {
			p.failedAt = 0
		}
		delete(all.byKind, s.kind.ID)
		return
	}
	o := all.byKind[s.kind.ID]
	if now.Sub(o.failedAt) > failureMemory {
		o.tenants = 0
	}
	o.failedAt = now
	if !s.hasFailed() {
		o.tenants++
	}
	all.byKind[s.kind.ID] = o
	s.ensurePast().failedAt = now
}

func (s *store) hasFailed() bool {
	p := s.past.Load()
	return p != nil && s.now().Sub(p.failedAt) <= failureMemory
}

// expectsFailure reports whether the origin is likely to fail the read.
func (m *miss) expectsFailure() bool {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.stores.get(m.kind); s != nil && s.hasFailed() {
		return true
	}
	return t.cache.outages.isGeneral(m.kind, t.cache.clock.Now())
}

// earlyGrace returns the value that the grace gives the read before the origin has failed it.
func (m *miss) earlyGrace() (a standIn, ok bool) {
	if m.grace() == 0 || !m.expectsFailure() {
		return a, false
	}
	a, ok = m.lastResort(failing)
	return a, ok && a.isGrace
}

// skipOrigin returns that value during a general outage, unless the miss is to be a probe.
func (m *miss) skipOrigin() (a standIn, ok bool) {
	all := &m.tenant.cache.outages
	a, ok = m.earlyGrace()
	if !ok || !all.isGeneral(m.kind, m.arrival) {
		return a, false
	}
	isProbe := all.claimProbe(m.kind, m.arrival)
	return a, !isProbe
}

// graceTimer returns a channel that receives when the miss should try [miss.earlyGrace], or nil.
// Callers who join a flight that is already late do not wait at all.
func (m *miss) graceTimer(f *flight) <-chan time.Time {
	if m.grace() == 0 || f.tenant == nil { // a recalled flight has landed
		return nil
	}
	return time.After(gracePatience - m.tenant.cache.clock.Now().Sub(f.wantedAt))
}
