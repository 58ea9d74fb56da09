package cache

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// State tells how far an answer can be trusted (C0, C4, C9).
type State uint8

const (
	// Fresh answers are known to be current.
	Fresh State = iota
	// Provisional answers come from an unversioned event that the origin has not confirmed yet, or
	// have outlived their TTL while the origin fails; see [Config.MaxOutage].
	Provisional
	// Stale answers may be out of date.
	Stale
)

// String returns the state as the Tenantry-Freshness header spells it.
func (s State) String() string { return [...]string{"fresh", "provisional", "stale"}[s] }

// Source is the place that an answer came from.
type Source uint8

const (
	// SourceMemory is a value in memory that an origin read has verified.
	SourceMemory Source = iota
	// SourceEvent is a value in memory that an event has set.
	SourceEvent
	// SourcePeer is a value from another node.
	SourcePeer
	// SourceOrigin is a value that this read fetched from the origin, or revalidated there. It also
	// marks a value from memory after the origin has failed the waiting read.
	SourceOrigin
)

// Answer is the result of a read.
type Answer struct {
	// Value is the canonical JSON value. The cache shares the slice: do not modify it.
	Value  []byte
	State  State
	Source Source
	// Age is the time since the value was last verified.
	Age time.Duration
	// Version is valid only if Versioned is set.
	Version   uint64
	Versioned bool
	// AsOf is an instant at which the value was current, on the clock of [Cache.Now]: the start of
	// the verifying origin read, or the arrival of the event. It identifies the answer among all
	// answers of this node for the entry.
	AsOf time.Duration
	// ReadBy is an instant by which the value had been read or announced. An origin read that begins
	// later returns the same value or a newer one.
	ReadBy time.Duration
	// Absent is set if the item does not exist. Value is then empty.
	Absent bool
	// TTL is the time until the entry expires, or until its second read is due. It is 0 unless events
	// keep the value current: a copy would not learn of a change.
	TTL time.Duration
	// Origin is nil unless the origin contradicts the value, and the read has
	// [ReadOptions.BothSides]. The state is then never FRESH.
	Origin *Side
}

// ReadOptions restrict the answers that a read accepts. The zero value accepts any.
type ReadOptions struct {
	// MaxAge limits the time since the value was verified. It is valid only if HasMaxAge is set. Zero
	// always reads the origin.
	MaxAge    time.Duration
	HasMaxAge bool
	// MinVersion rejects lower versions.
	MinVersion uint64
	// AsOf and ReadBy identify an earlier answer. The read rejects a value that may be older than
	// that answer: one whose origin read began before ReadBy, so that the two reads may have
	// overlapped, or one from an event of unknown order.
	AsOf, ReadBy time.Duration
	// Decision marks a read on which a yes or no depends. It treats every kind as critical: it never
	// gets a value that an event declared old, it has no soft timeout, and it accepts a STALE value no
	// longer than any critical kind does. While the origin contradicts an event, it waits for them to
	// agree, and then fails with [ErrBehind].
	Decision bool
	// BothSides lets a Decision go on in a dispute. The caller must say yes only if it would also say
	// so with [Answer.Origin].
	BothSides bool
	// NoActivation tells a node to leave an inactive tenant as it is, and to use [Cache.ReadThrough].
	NoActivation bool
}

// tooOld reports whether the origin's answer may precede MinVersion. An absence has no version. It
// is the latest state, unless it comes from an HTTP cache.
func (o *ReadOptions) tooOld(a *Answer, cached bool) bool {
	if a.Absent {
		return o.MinVersion > 0 && cached
	}
	return o.MinVersion > 0 && (!a.Versioned || a.Version < o.MinVersion)
}

// accept reports whether the options accept a value by the time of its verification.
func (o *ReadOptions) accept(verified, now instant) bool {
	if o.HasMaxAge && (now.sub(verified) > o.MaxAge || o.MaxAge == 0) {
		return false
	}
	return verified >= instant(o.ReadBy) || verified == instant(o.AsOf)
}

// followsEvent reports whether the earlier answer came from an event without a version. An origin
// read that began later may still lack that change.
func (o *ReadOptions) followsEvent() bool {
	return o.AsOf > 0 && o.AsOf == o.ReadBy && o.MinVersion == 0
}

func (e *entry) satisfies(o *ReadOptions, now instant) bool {
	if o.MinVersion > 0 && (!e.has(versioned) || e.version < o.MinVersion) {
		return false
	}
	if o.AsOf > 0 && e.verified != instant(o.AsOf) {
		mayLackEvent := o.followsEvent() && e.has(disputed|recheck)
		if e.has(provisional) || mayLackEvent {
			return false
		}
	}
	return o.accept(e.verified, now)
}

func (c *completeness) satisfies(o *ReadOptions, now instant) bool {
	return o.MinVersion == 0 && o.accept(c.verified, now)
}

// ErrTooOld means that the origin's own value has a lower version than the read's MinVersion. Retry
// later, or read without MinVersion.
var ErrTooOld = errors.New("the origin's value is older than the requested minimum version")

// UnavailableError means that the origin is unreachable and that memory has no value that may be
// served.
type UnavailableError struct {
	// RetryAfter is the suggested delay before the next try.
	RetryAfter time.Duration
	// Err is the fault of the origin read.
	Err error
}

func (e *UnavailableError) Error() string { return "no usable value: " + e.Err.Error() }

// Unwrap returns the fault of the origin read.
func (e *UnavailableError) Unwrap() error { return e.Err }

// Read returns the value of a key. It reads the origin if memory has no suitable answer. An item
// that does not exist is an answer, not an error.
//
// Errors: [*UnavailableError] if neither memory nor the origin has an answer (C9), [ErrTooOld], or
// the error of ctx.
func (t *Tenant) Read(ctx context.Context, kind *Kind, key string,
	o ReadOptions) (a Answer, err error) {
	if kind.Class == OnDemand {
		return t.cache.ReadThrough(ctx, t.name, kind, key, o)
	}
	if t.readCached(kind, key, &o, &a) {
		return a, nil
	}
	return t.readOrigin(ctx, kind, key, o)
}

// ReadCached is [Tenant.Read] without the origin. It reports whether memory has an answer.
func (t *Tenant) ReadCached(kind *Kind, key string, o ReadOptions) (a Answer, ok bool) {
	if kind.Class == OnDemand {
		return a, false
	}
	ok = t.readCached(kind, key, &o, &a)
	return a, ok
}

// readCached reads memory without a lock. It fills the caller's answer in place, because a copy
// would take as long as the search for the entry.
func (t *Tenant) readCached(kind *Kind, key string, o *ReadOptions, a *Answer) bool {
	s := t.store(kind)
	if s == nil {
		return false
	}
	start := s.reads.begin(&t.cache.clock)
	proof := s.bus.lastProof() // load the proof before the value, and now after it (C0)
	hash := t.cache.hash(key)
	e, c := s.find(hash, key)
	now := t.cache.clock.now()
	t.touch(now)
	if e == nil {
		s.needCompleteness()
	}
	switch {
	case e != nil && s.isKnownCurrent(e, o, proof, now):
		s.markRead(e)
		e.fillAnswer(a, now)
		a.TTL = s.copyTTL(e, proof, now)
		if e.shouldRefresh(kind, now) {
			t.refresh(kind, e, now)
		}
	case e == nil && c != nil && s.isKnownAbsent(c, o, proof, now):
		*a = c.answer(now)
		if !s.isProven(c.generation, proof, now) {
			a.TTL = 0
		}
	default:
		return false
	}
	s.reads.countHit(a.Absent, start, now)
	if bit, ok := t.cache.observation.wants(s, hash); ok {
		t.cache.observation.report(s, key, bit)
	}
	return true
}

// Peek returns a FRESH or PROVISIONAL value from memory. It does not count as a read, and it has no
// influence on eviction, refreshes, or [Tenant.LastRead].
func (t *Tenant) Peek(kind *Kind, key string) (a Answer, ok bool) {
	s := t.store(kind)
	if s == nil {
		return a, false
	}
	return s.peek(key, &ReadOptions{})
}

func (s *store) peek(key string, o *ReadOptions) (a Answer, ok bool) {
	proof := s.bus.lastProof()
	e, c := s.find(s.tenant.cache.hash(key), key)
	now := s.tenant.cache.clock.now()
	switch {
	case e != nil && s.isKnownCurrent(e, o, proof, now):
		e.fillAnswer(&a, now)
		a.TTL = s.copyTTL(e, proof, now)
	case e == nil && c != nil && s.isKnownAbsent(c, o, proof, now):
		if a = c.answer(now); !s.isProven(c.generation, proof, now) {
			a.TTL = 0
		}
	default:
		return a, false
	}
	return a, true
}

// copyTTL returns how long a copy of an entry may be kept. It ends when the second read is due,
// because this node may be gone by then.
func (s *store) copyTTL(e *entry, proof, now instant) time.Duration {
	if !s.isProven(e.generation, proof, now) {
		return 0
	}
	end := e.expires
	if e.has(unsettled) {
		end = min(end, s.settledFrom())
	}
	return max(0, end.sub(now))
}

// fillAnswer fills a zero answer with the entry, as FRESH or PROVISIONAL, and without a TTL.
func (e *entry) fillAnswer(a *Answer, now instant) {
	a.Value, a.Absent = e.value(), e.has(negative)
	a.Version, a.Versioned = e.version, e.has(versioned)
	a.Age, a.AsOf = now.sub(e.verified), time.Duration(e.verified)
	a.ReadBy = time.Duration(min(e.readBy(), now))
	if e.has(provisional) {
		a.State = Provisional
	}
	if e.has(fromEvent) {
		a.Source = SourceEvent
	}
}

// answer returns the answer for a key that is missing in a complete store.
func (c *completeness) answer(now instant) Answer {
	return Answer{
		Absent: true, Age: now.sub(c.verified),
		AsOf: time.Duration(c.verified), ReadBy: time.Duration(c.readBy),
		TTL: max(0, min(c.expires, cmp.Or(c.settleAt, c.expires)).sub(now)),
	}
}

// miss is a read that memory could not answer.
type miss struct {
	tenant  *Tenant
	kind    *Kind
	key     string
	options ReadOptions
	arrival instant
	waited  bool            // for the origin
	list    <-chan struct{} // closed at the end of a slow list that may answer the read, or nil
	ended   chan struct{}   // closed at the end of a miss that has joined a list, or nil

	// A decision sets these when it begins to wait for an origin that is behind.
	deadline <-chan time.Time
	awaited  uint64 // a version, or 0
}

// readOrigin answers a miss from the origin. If the origin fails or is too slow, it answers with a
// STALE value, if one may be served.
func (t *Tenant) readOrigin(ctx context.Context, kind *Kind, key string,
	o ReadOptions) (Answer, error) {
	m := &miss{tenant: t, kind: kind, key: key, options: o, arrival: t.cache.clock.now()}
	t.touch(m.arrival)
	m.noteExpiry()
	a, err := m.resolve(ctx)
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
	defer m.leaveList()
	if refusal := m.awaitList(ctx); refusal != nil {
		return m.fallBack(refusal)
	}
	if fault := m.checkListed(); fault != nil {
		return m.fallBack(fault)
	}
	if m.waited && ctx.Err() != nil {
		return Answer{}, m.giveUp(ctx)
	}
	return m.awaitFlights(ctx)
}

// awaitFlights reads the item, until a flight or memory has an answer.
func (m *miss) awaitFlights(ctx context.Context) (Answer, error) {
	softTimeout := m.softTimeout()
	for {
		f, joined, a := m.join(ctx)
		if f == nil {
			return a, nil
		}
		select {
		case <-f.done:
			m.waited = m.waited || f.askedOrigin()
		case <-m.list:
			m.list, softTimeout = nil, m.softTimeout()
			continue
		case <-softTimeout:
			m.waited, softTimeout = true, nil
			if a, ok := m.substitute(true); ok {
				return a, nil
			}
			if !f.wait(ctx) {
				return Answer{}, m.giveUp(ctx)
			}
		case <-m.deadline:
			return Answer{}, m.giveUp(ctx)
		case <-ctx.Done():
			return Answer{}, m.giveUp(ctx)
		}
		switch {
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

// noteExpiry counts the miss for the adaptive TTL if its cause is an expired entry. Absent items do
// not count, because their TTL does not adapt.
func (m *miss) noteExpiry() {
	t, s := m.tenant, m.tenant.store(m.kind)
	if s == nil || m.kind.Class != Reference || t.cache.adaptiveTTL.Load().Max == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := s.entry(m.key)
	if e != nil && !e.has(negative|invalidated|stub) && m.arrival >= e.expires {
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
	f, joined = t.flights.find(item, func(f *flight) bool { return !f.revoked && f.start >= earliest })
	if f == nil {
		return t.startFlight(context.WithoutCancel(ctx), item, demand.Item, nil), true, Answer{}
	}
	f.request.demand.Raise(demand.Item)
	return f, joined, Answer{}
}

// remember returns an answer that has arrived in memory since the miss, and counts it. Callers hold
// the tenant's mutex.
func (m *miss) remember() (a Answer, ok bool) {
	s := m.tenant.store(m.kind)
	if s == nil || !m.waited {
		ok = m.tenant.readCached(m.kind, m.key, &m.options, &a)
	} else if a, ok = s.peek(m.key, &m.options); ok {
		m.count(resultMiss)
	}
	if ok || s == nil {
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
	o, maxAge := &m.options, m.tenant.cfg.Bound
	if o.HasMaxAge {
		maxAge = min(maxAge, o.MaxAge)
	}
	if o.MinVersion > 0 || o.followsEvent() {
		maxAge = 0
	}
	return max(m.arrival.add(-maxAge), min(instant(o.ReadBy), m.arrival))
}

// answer returns the result of a flight, or a newer value from memory.
func (m *miss) answer(f *flight) (Answer, error) {
	if a, ok := m.announced(f); ok {
		m.count(resultMiss)
		return a, nil
	}
	a := m.grade(f)
	if f.cached && a.State == Stale {
		if newer, ok := m.lastResort(false); ok && newer.AsOf > a.AsOf {
			m.countSubstitute(newer.State)
			return newer, nil
		}
	}
	if m.options.tooOld(&a, f.cached) {
		m.count(resultFailed)
		return Answer{}, ErrTooOld
	}
	if err := m.tenant.cache.checkAge(m.kind, &a, &m.options, f.cached); err != nil {
		return m.fallBack(err)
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
	now := t.cache.clock.now()
	a.Age, a.ReadBy = now.sub(instant(a.AsOf)), time.Duration(now)
	s := t.store(m.kind)
	var proof instant
	if s != nil {
		proof = s.bus.lastProof()
	}
	isProven := s != nil && f.kept != nil && now < f.kept.expires &&
		s.isProven(f.kept.generation, proof, now)
	if isProven {
		a.TTL = s.copyTTL(f.kept, proof, now)
	}
	mayLag := f.verdict.freshUntil != 0 && m.arrival >= f.verdict.freshUntil
	if f.outdated || mayLag || a.Age > t.cfg.Bound && !isProven {
		a.State = Stale
	}
	return a
}

// count counts the read and its duration.
func (m *miss) count(result int) {
	s := m.tenant.store(m.kind)
	if s == nil { // the tenant is closed
		m.tenant.cache.readTotals(m.kind)[result].Add(1)
		return
	}
	s.reads.missTime.Add(int64(m.tenant.cache.clock.now().sub(m.arrival)))
	s.reads.count(result)
}

// ReadThrough reads the origin and keeps nothing. It serves on-demand kinds and tenants that are
// not active on this node. It returns the same errors as [Tenant.Read].
func (c *Cache) ReadThrough(ctx context.Context, tenant string, kind *Kind, key string,
	o ReadOptions) (Answer, error) {
	a, err := c.readUncached(ctx, tenant, kind, key, &o)
	c.CountPassthrough(kind, err)
	return a, err
}

func (c *Cache) readUncached(ctx context.Context, tenant string, kind *Kind, key string,
	o *ReadOptions) (Answer, error) {
	request := c.newItemRequest(demand.Item)
	doc, err := request.get(ctx, tenant, itemKey{kind, key}, "")
	if errors.Is(err, ErrAbsent) {
		err = cmp.Or(c.checkStranger(tenant, kind), err)
	}
	r, err := newOriginResult(key, &doc, err, request.sentAt)
	switch {
	case err != nil && ctx.Err() != nil:
		return Answer{}, ctx.Err()
	case err != nil:
		return Answer{}, &UnavailableError{RetryAfter: retryAfter(err), Err: err}
	}
	a := r.answer()
	if o.tooOld(&a, r.cached) {
		return Answer{}, ErrTooOld
	}
	now := c.clock.now()
	a.Age, a.ReadBy = now.sub(r.start), time.Duration(now)
	if a.Age > c.cfg.Bound {
		a.State = Stale
	}
	if err := c.checkAge(kind, &a, o, r.cached); err != nil {
		return Answer{}, &UnavailableError{RetryAfter: defaultRetryAfter, Err: err}
	}
	return a, nil
}
