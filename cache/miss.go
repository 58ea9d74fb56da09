package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/late"
)

// miss is a read that memory could not answer.
type miss struct {
	tenant  *Tenant
	kind    *Kind
	key     string
	options ReadOptions
	arrival instant
	waited  bool             // for the origin
	isDown  bool             // the origin has failed its read
	list    <-chan struct{}  // closed at the end of a slow list that may answer the read, or nil
	ended   chan struct{}    // closed at the end of a miss that has joined a list, or nil
	soft    <-chan time.Time // see [miss.softTimeout]
	peeked  <-chan Answer    // see [miss.peekLeader]

	// A decision sets these when it begins to wait for an origin that is behind.
	deadline <-chan time.Time
	awaited  uint64      // a version, or 0
	claim    *late.Claim // the events up to that version, or nil
}

// read answers a miss from the origin. If the origin fails or is too slow, it answers with a STALE
// value, if one may be served.
func (m *miss) read(ctx context.Context) (Answer, error) {
	m.tenant.touch(m.arrival)
	m.noteExpiry()
	m.tenant.noteAsked(m.kind, m.key)
	a, err := m.resolve(ctx)
	m.tenant.noteAsked(m.kind, m.key) // the entry may be new
	switch {
	case err != nil || !m.waited || a.Source != SourceMemory:
	case a.State == Provisional: // the origin contradicts it
		a.Source = SourceEvent
	default:
		a.Source = SourceOrigin
	}
	return a, err
}

// resolve waits for a list or for flights until one of them, or memory, has an answer.
func (m *miss) resolve(ctx context.Context) (Answer, error) {
	if a, ok := m.skipOrigin(); ok {
		m.countSubstitute(&a)
		return a.Answer, nil
	}
	// A second try is not worth a failing read, because its caller already has an answer.
	if m.options.NeedsProof && m.grace() > 0 && m.tenant.cache.outages.isGeneral(m.kind, m.arrival) {
		return Answer{}, m.giveUp(ctx)
	}
	item := itemKey{m.kind, m.key}
	if refusal := m.tenant.cache.probeAlone(ctx, m.tenant.name, item, &m.options); refusal != nil {
		return m.fallBack(refusal)
	}
	defer m.leaveList()
	if refusal := m.awaitList(ctx); refusal != nil {
		return m.fallBack(refusal)
	}
	if fault := m.checkListed(); fault != nil {
		return m.fallBack(fault)
	}
	m.spaceSecondTry(ctx)
	if m.waited && ctx.Err() != nil {
		return Answer{}, m.giveUp(ctx)
	}
	return m.awaitFlights(ctx)
}

// awaitFlights reads the item, until a flight or memory has an answer.
func (m *miss) awaitFlights(ctx context.Context) (Answer, error) {
	m.soft = m.softTimeout()
	m.peeked = m.peekLeader()
	for {
		f, joined, a := m.join(ctx)
		if f == nil {
			return a, nil
		}
		a, done, err := m.await(ctx, f)
		switch {
		case done:
			return a, err
		case !f.hasLanded(): // a list has ended
		case !joined: // it only waited for the flight to end
		case f.err != nil:
			return m.fallBack(f.err)
		case m.mustWait(f):
			if err := m.pause(ctx, f); err != nil {
				return Answer{}, err
			}
		default:
			return m.answer(f)
		}
	}
}

// await waits for the end of a flight, or of the list. It is done if the read ends before that.
func (m *miss) await(ctx context.Context, f *flight) (_ Answer, done bool, _ error) {
	grace := m.graceTimer(f)
	for {
		select {
		case <-f.done:
			m.waited = m.waited || f.askedOrigin()
			return Answer{}, false, nil
		case <-m.list:
			m.list = nil
			m.soft = m.softTimeout()
			return Answer{}, false, nil
		case a := <-m.peeked: // the flight goes on, and confirms the entry
			m.count(resultMiss)
			return a, true, nil
		case <-m.soft:
			m.waited = true
			if a, ok := m.afterSoftTimeout(); ok {
				return a, true, nil
			}
		case <-grace:
			m.waited = true
			if a, ok := m.earlyGrace(); ok {
				m.countSubstitute(&a)
				return a.Answer, true, nil
			}
			if m.options.NeedsProof && m.expectsFailure() {
				return Answer{}, true, m.giveUp(ctx)
			}
			grace = time.After(gracePatience)
		case <-m.deadline:
			return Answer{}, true, m.giveUp(ctx)
		case <-ctx.Done():
			return Answer{}, true, m.giveUp(ctx)
		}
	}
}

// noteExpiry counts the miss for the adaptive TTL if its cause is an expired entry. Absent items
// do not count, because their TTLs do not adapt.
func (m *miss) noteExpiry() {
	t, s := m.tenant, m.tenant.stores.get(m.kind)
	if s == nil || m.kind.Class != Reference || t.cache.adaptiveTTL.Load().Max == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := s.table.Get(m.key)
	hasExpired := e.IsValid() && !e.Absent && m.arrival >= e.Expires
	if s.adaptive != nil && hasExpired {
		s.adaptive.misses++
	}
}

// join returns a flight that will answer the read, and starts one if needed. If too many are in
// flight, it returns one only to wait for its end, and joined is false. It returns no flight, but
// an answer, if another flight has filled the entry in the meantime.
func (m *miss) join(ctx context.Context) (f *flight, joined bool, a Answer) {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if a, ok := m.remember(); ok {
		return nil, false, a
	}
	if f := m.recall(); f != nil {
		return f, true, a
	}
	item, earliest := itemKey{m.kind, m.key}, m.earliestStart()
	s := t.stores.get(m.kind)
	f, joined = t.flights.find(item, func(f *flight) bool {
		isOvertaken := f.revoked || (s != nil && s.predatesChange(f.start, f.generation))
		return !isOvertaken && f.start >= earliest && t.cache.isRecentEnough(f.start, &m.options)
	})
	priority := demand.Item
	if m.isSecondTry() { // its caller already has an answer, so it must not hold up those without
		priority = demand.Background
	}
	if f == nil {
		f, joined = newFlight(t, item, priority), true
		f.launch(context.WithoutCancel(ctx))
	}
	f.request.demand.Raise(priority)
	return f, joined, Answer{}
}

// remember returns an answer that has arrived in memory since the miss, and counts it. Callers hold
// the tenant's mutex.
func (m *miss) remember() (a Answer, ok bool) {
	s := m.tenant.stores.get(m.kind)
	if s == nil {
		return a, false
	}
	m.checkFence(s)
	if !m.waited {
		ok = s.read(m.key, &m.options, &a)
	} else if a, ok = s.readUncounted(m.key, &m.options); ok {
		m.count(resultMiss)
	}
	if ok {
		return a, ok
	}
	if a, ok = m.rememberSides(s); ok {
		m.count(resultHit)
	}
	return a, ok
}

// earliestStart returns the earliest start of a flight that may answer the read. With a MinVersion
// or after an event, this is the arrival of the read, because the origin may just have caught up. A
// client cannot name an answer that is later than the arrival.
func (m *miss) earliestStart() instant {
	o, maxAge := &m.options, m.tenant.cache.cfg.Bound
	if o.HasMaxAge {
		maxAge = min(maxAge, o.MaxAge)
	}
	if o.MinVersion > 0 || o.followsEvent() {
		maxAge = 0
	}
	return max(m.arrival.Add(-maxAge), min(instant(o.ReadBy), m.arrival))
}

// answer returns the result of a flight, or a newer value from memory.
func (m *miss) answer(f *flight) (Answer, error) {
	if a, ok := m.announced(f); ok {
		m.count(resultMiss)
		return a, nil
	}
	a := m.grade(f)
	if f.cached && a.State == Stale {
		if newer, ok := m.lastResort(unusable); ok && newer.AsOf > a.AsOf {
			m.countSubstitute(&newer)
			return newer.Answer, nil
		}
	}
	if m.options.tooOld(&a, f.cached) {
		m.count(resultFailed)
		return Answer{}, ErrTooOld
	}
	if err := m.tenant.cache.checkAge(m.kind, &a, &m.options, f.cached); err != nil {
		return m.fallBack(err)
	}
	if a.State == Stale && m.options.wantsCurrent() {
		return m.fallBack(ErrBehind)
	}
	if f.revalidated {
		m.count(resultRevalidated)
	} else {
		m.count(resultMiss)
	}
	return a, nil
}

// grade returns the result of a flight with its age and state.
func (m *miss) grade(f *flight) Answer {
	a, t := f.answer, m.tenant
	now := t.cache.clock.Now()
	a.Age, a.ReadBy = now.Sub(instant(a.AsOf)), time.Duration(now)
	s := t.stores.get(m.kind)
	var proof instant
	if s != nil {
		proof = s.bus.lastProof()
	}
	isProven := s != nil && f.kept != nil && now < f.kept.Expires &&
		s.isProven(f.kept.Generation, proof, now)
	if isProven {
		a.TTL = s.copyTTL(f.kept, proof, now)
	}
	if s != nil && f.kept != nil {
		a.Span = s.span(f.kept, 0, now) // an event may have replaced it since, so no proof counts
	}
	isBehind := f.outdated && !m.showsAwaited(f)
	isSlow := a.Age > t.cache.cfg.Bound && !isProven && !m.options.wantsCurrent()
	if isBehind || isSlow || m.mayLag(&f.verdict) {
		a.State = Stale
	}
	return a
}

// mayLag reports whether the read came too late for the result of a vague claim.
func (m *miss) mayLag(v *late.Verdict) bool {
	return v.FreshUntil != 0 && m.arrival >= v.FreshUntil
}

// count counts the read and its duration.
func (m *miss) count(result int) {
	s := m.tenant.stores.get(m.kind)
	if s == nil { // the tenant is closed
		m.tenant.cache.readTotals(m.kind)[result].Add(1)
		return
	}
	s.reads.missTime.Add(int64(m.tenant.cache.clock.Now().Sub(m.arrival)))
	s.reads.count(result)
}
