package cache

import (
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file answers a miss without the origin (C9). An entry whose only fault is its TTL outlasts
// an outage as PROVISIONAL. Others are STALE for a while, or PROVISIONAL within the grace.

// trouble says why a miss has no answer from the origin.
type trouble uint8

const (
	unusable trouble = iota // the response for this item is of no use
	slow                    // the soft timeout has passed
	refusing                // an error that is no outage, such as a missing right or column
	failing                 // an outage
)

// isOfOrigin reports whether the grace applies.
func (t trouble) isOfOrigin() bool { return t == refusing || t == failing }

func troubleOf(fault error) trouble {
	switch {
	case isOutage(fault):
		return failing
	case isDown(fault), hasReason(fault, reasonStatus):
		return refusing
	}
	return unusable
}

// standIn is a value from memory in place of the origin's.
type standIn struct {
	Answer
	isGrace bool
}

// fallBack answers from memory after an origin fault.
func (m *miss) fallBack(fault error) (Answer, error) {
	m.isDown = isDown(fault)
	if a, ok := m.substitute(troubleOf(fault)); ok {
		return a, nil
	}
	m.count(resultFailed)
	return Answer{}, m.unavailable(fault)
}

// unavailable returns the error of a miss that has no substitute.
func (m *miss) unavailable(fault error) error {
	err := &UnavailableError{RetryAfter: retryAfter(fault), Err: fault}
	oldest := Answer{State: Provisional, Age: m.kind.MaxStale} // that another node could have
	if m.tenant.IsKnownOld(m.kind, m.key, oldest) {
		err.ChangeAge, err.KnowsChange = m.tenant.changeAge(m.kind, m.key)
	}
	return err
}

var errNotAsked = errors.New("the origin was not asked")

// LastResort returns what [Tenant.Read] would return in an outage of the origin, and never waits.
// It does not count as a read. The error is an [*UnavailableError].
func (t *Tenant) LastResort(kind *Kind, key string, o ReadOptions) (Answer, error) {
	if kind.Items != nil {
		return t.readItem(kind, key, &o)
	}
	m := &miss{tenant: t, kind: kind, key: key, options: o, isDown: true}
	if a, ok := m.lastResort(failing); ok {
		return a.Answer, nil
	}
	return Answer{}, m.unavailable(errNotAsked)
}

// substitute returns the best value that memory may serve in place of the origin's, and counts it.
func (m *miss) substitute(why trouble) (Answer, bool) {
	a, ok := m.lastResort(why)
	if ok {
		m.countSubstitute(&a)
	}
	return a.Answer, ok
}

func (m *miss) countSubstitute(a *standIn) {
	if a.isGrace {
		m.tenant.cache.metrics.grace.WithLabelValues(m.kind.Name).Inc()
	}
	switch a.State {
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
// STALE, if it may be served, unless the grace covers it. A current read takes none of these.
func (m *miss) lastResort(why trouble) (a standIn, ok bool) {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(m.kind)
	if s == nil {
		return a, false
	}
	m.checkFence(s)
	a.Answer, ok = s.readUncounted(m.key, &m.options)
	if ok {
		return a, true
	}
	proof, e, now := s.bus.lastProof(), s.lookup(m.key), s.now()
	if e == nil || m.options.wantsCurrent() || !m.options.acceptEntry(e, now) {
		return a, false
	}
	a.fill(e, now)
	a.StandsIn = why.isOfOrigin() && !e.Is(table.Disputed, table.Behind)
	hasSides := m.addSide(&a.Answer, e.InDispute(), s.otherSide(e))
	if a.StandsIn {
		a.Silence = s.silence(e, now)
	}
	outage := why == slow || why == failing
	outlasts := outage && s.outlasts(e, now) && s.isProven(e.Generation, proof, now)
	if !outlasts {
		a.State = Stale
		limits := t.cache.staleLimits(m.kind, &m.options)
		lacksCheck := now >= s.overdueAt(e) && !m.isDown && !limits.knownOld
		ok = !lacksCheck && s.canServeStale(limits, e, now)
		originFails := why.isOfOrigin()
		a.isGrace = ok && originFails && s.isInGrace(m.grace(), e, now)
		if !a.isGrace {
			return a, ok && hasSides
		}
	}
	a.State = Provisional
	hasEventAge := a.isGrace && a.Source == SourceEvent // no origin read stands behind it
	if m.waited && !hasEventAge {
		a.Source = SourceOrigin
	}
	return a, hasSides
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
	if !e.IsValid() || e.State == table.Disputed || e.AwaitsRecheck() || now >= s.overdueAt(e) {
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
	if m.hasSoftTimeout() {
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

func (m *miss) hasSoftTimeout() bool { return m.kind.Class == Reference && !m.options.Decision }

// afterSoftTimeout returns the substitute for a read that [miss.softTimeout] has ended.
func (m *miss) afterSoftTimeout() (Answer, bool) {
	isOnlySlow := m.hasSoftTimeout() && !m.expectsFailure()
	if isOnlySlow {
		return m.substitute(slow)
	}
	return m.substitute(failing)
}
