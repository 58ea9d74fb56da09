package cache

import (
	"cmp"
	"context"
	"fmt"
	"time"
	"unsafe"

	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file answers the reads of an item in dispute (C3). A plain read gets the event's value as
// PROVISIONAL, or else the origin's as STALE. A decision gets both sides, or waits for agreement.

// Side is a state of an item that a yes needs besides the event's.
type Side struct {
	// Value is the canonical JSON value. The cache shares the slice: do not modify it.
	Value []byte
	// Parsed is as in [Answer].
	Parsed string
	// Absent is set if the item does not exist. Value is then empty.
	Absent bool
	// Earlier is set if the origin has not contradicted the event, and this side only precedes it. So
	// a no of the event counts at once.
	Earlier bool
	// Unknown is set in place of a value. Such a side gives no yes.
	Unknown bool
}

// size returns the bytes of a side, which may be nil.
func (s *Side) size() int64 {
	if s == nil {
		return 0
	}
	return int64(unsafe.Sizeof(*s)) + int64(len(s.Value)+len(s.Parsed))
}

// ErrBehind means that the origin still shows a value that an event has replaced, so that no
// decision is possible. Retry later. It matches [ErrTooOld].
var ErrBehind error = behindError{}

type behindError struct{}

func (behindError) Error() string {
	return "the origin still shows a value that an event has replaced"
}

func (behindError) Is(target error) bool { return target == ErrTooOld }

// addSide completes the answer from a valid entry, and reports whether the read may have it.
func (m *miss) addSide(a *Answer, isDisputed bool, origin *Side) bool {
	if !isDisputed || !m.options.Decision {
		return true
	}
	a.Origin = origin
	return m.options.BothSides && origin != nil
}

// rememberSides answers a decision about an item in dispute from memory. Callers hold the tenant's
// mutex.
func (m *miss) rememberSides(s *store) (a Answer, ok bool) {
	e := s.table.Get(m.key)
	if !m.options.BothSides || !e.InDispute() {
		return a, false
	}
	plain := m.options
	plain.Decision = false
	a, ok = s.readUncounted(m.key, &plain)
	a.TTL = 0
	return a, ok && m.addSide(&a, true, s.otherSide(e))
}

// While the origin is behind, readers ask it again after a quarter of the time since the event,
// within these limits. A decision polls more often while it waits.
const (
	minDisputePause = 20 * time.Millisecond
	maxDisputePause = time.Second
	decisionPause   = 100 * time.Millisecond
)

// mayAskAgain reports whether the origin's last contradiction is old enough for another read.
func (m *miss) mayAskAgain(c *openClaim, now instant) bool {
	pause := min(max(now.Sub(c.Last())/4, minDisputePause), maxDisputePause)
	hasBothSides := m.options.BothSides && c.other != nil
	if m.options.Decision && !hasBothSides && !c.pastMaxLag {
		pause = min(pause, decisionPause)
	}
	return now.Sub(c.contradictedAt) >= pause
}

// recall returns the last result of an origin that is behind, as a flight that has landed. It
// returns nil if it is time to ask again. Callers hold the tenant's mutex.
func (m *miss) recall() *flight {
	t, s := m.tenant, m.tenant.stores.get(m.kind)
	if s == nil || m.options.wantsCurrent() {
		return nil
	}
	c, e, now := s.claims.get(m.key), s.table.Get(m.key), t.cache.clock.Now()
	if c == nil || !e.InDispute() || !m.options.acceptEntry(e, now) ||
		m.mayAskAgain(c, now) {
		return nil
	}
	f := &flight{done: make(chan struct{}), start: e.Verified}
	close(f.done)
	if e.IsValid() {
		if !m.options.Decision || m.options.BothSides {
			return nil
		}
		f.verdict = late.Verdict{Finding: late.Contradicts, KnownOld: true, PastMaxLag: c.pastMaxLag}
		f.sides.grants = c.grant.version > 0
		return f
	}
	r := resultOf(e)
	r.cached = r.start < c.Last()
	f.answer, f.cached, f.outdated = r.answer(), r.cached, true
	f.answer.Source, f.verdict = SourceMemory, s.lag().Judge(&c.Claim, new(r.seen()))
	f.floor = e.HighestVersion()
	f.claim = new(c.Claim)
	f.noteSides(s, e, &r)
	return f
}

// sides holds both values of a dispute for the readers of a flight.
type sides struct {
	event    *entry  // with the event's value, or nil
	eventAt  instant // the arrival of that event
	expected bool    // only decisions may use that value
	disputed bool
	grants   bool  // the event has a version, and may allow more than the origin shows
	origin   *Side // nil if it is unknown
}

// noteSides records the event that a result is behind. The entry may be nil.
func (f *flight) noteSides(s *store, e *entry, r *result) {
	c := s.claims.get(r.key)
	switch {
	case !f.verdict.IsBehind():
	case e.IsUnconfirmed(), e.IsValid() && e.Source == table.FromEvent:
		f.sides = sides{event: e, disputed: e.InDispute(), origin: s.otherSide(e)}
		f.sides.eventAt = e.Verified
		f.sides.grants = c != nil && c.grant.version > 0
		if c != nil && e.Absent { // an evicted deletion has a new entry
			f.sides.eventAt = min(e.Verified, c.At)
		}
		if f.verdict.Finding == late.Contradicts {
			f.sides.disputed, f.sides.origin = true, r.side()
		}
	case c != nil && c.Says.Value == late.Unknown && c.other != nil:
		d := table.Draft{Value: c.other.Value, Parsed: c.other.Parsed, Head: table.Head{
			State: table.Provisional, Source: table.FromEvent,
			Version: c.Says.Version, Versioned: true, Verified: c.At,
		}}
		f.sides = sides{event: d.Entry(), eventAt: c.At, expected: true, disputed: true, origin: r.side()}
	}
}

// announced returns the event's value in place of a result that is behind.
func (m *miss) announced(f *flight) (a Answer, ok bool) {
	e, now := f.sides.event, m.tenant.cache.clock.Now()
	if e == nil || (f.sides.expected && !m.options.Decision) {
		return a, false
	}
	if m.options.wantsCurrent() && !m.isCurrentDispute(f) {
		return a, false
	}
	a.fill(e, now)
	a.State = Provisional
	if s := m.tenant.stores.get(m.kind); s != nil {
		a.Span = s.span(e, 0, now)
		a.Read = f.answer.Read // of the origin's side
	}
	if !m.addSide(&a, f.sides.disputed, f.sides.origin) {
		return a, false
	}
	if m.options.acceptEntry(e, now) {
		return a, true
	}
	// A higher version that the origin has yet to show is at least as recent as the result. An origin
	// that has shown it may have been restored since.
	isAhead := f.hasHigherEvent()
	// A span needs only the origin's side to be recent, because a yes needs that side too.
	hasReadSide := m.options.ExtendsSpan && a.Origin != nil && f.verdict.Finding == late.Contradicts
	a.Age = now.Sub(f.start)
	return a, (isAhead || hasReadSide) && !f.cached && m.options.AsOf == 0 &&
		a.Version >= m.options.MinVersion
}

// hasHigherEvent reports whether the event's side has a higher version than the result.
func (f *flight) hasHigherEvent() bool {
	e := f.sides.event
	return e.Source == table.FromEvent && e.Versioned && f.answer.Versioned &&
		e.Version > f.answer.Version
}

// mustWait reports whether a decision or a current read cannot use a result. It waits only for the
// version that it first found, because a late origin never catches up with an item that changes all
// the time.
func (m *miss) mustWait(f *flight) bool {
	isStrict := m.options.Decision || m.options.wantsCurrent()
	if !isStrict || !f.verdict.KnownOld {
		return false
	}
	if _, ok := m.announced(f); ok {
		return false
	}
	if m.awaited == 0 && f.floor > f.answer.Version {
		m.awaited = f.floor
		m.claim = f.claim
	}
	return m.awaited == 0 || f.answer.Version < m.awaited
}

// showsAwaited reports whether a result lacks only events that came while the read was waiting.
func (m *miss) showsAwaited(f *flight) bool {
	a := &f.answer
	if m.claim == nil || f.cached || a.Version < m.awaited {
		return false
	}
	r := result{value: a.Value, version: a.Version, versioned: true, start: instant(a.AsOf)}
	verdict := m.tenant.cache.lag.Judge(m.claim, new(r.seen()))
	return verdict.Finding == late.Agrees && !m.mayLag(&verdict)
}

// pause lets a decision wait before it asks the origin again. It does not wait for an origin that
// is behind by more than MaxLag.
func (m *miss) pause(ctx context.Context, f *flight) error {
	if f.verdict.IsBehind() && f.verdict.PastMaxLag {
		return m.giveUp(ctx)
	}
	m.waited = true
	if m.deadline == nil {
		patience := m.tenant.cache.cfg.DecisionTimeout
		if f.sides.grants { // a customer who has just paid would rather wait than be denied
			patience *= 2
		}
		m.deadline = time.After(patience - m.tenant.cache.clock.Now().Sub(m.arrival))
	}
	select {
	case <-time.After(decisionPause):
		return nil
	case <-m.deadline:
	case <-ctx.Done():
	}
	return m.giveUp(ctx)
}

// giveUp returns the error of a read whose context or deadline has ended.
func (m *miss) giveUp(ctx context.Context) error {
	m.count(resultFailed)
	return cmp.Or[error](ctx.Err(), &UnavailableError{RetryAfter: defaultRetryAfter, Err: ErrBehind})
}

// checkAge fails if an answer from an HTTP cache is too old for the read.
func (c *Cache) checkAge(k *Kind, a *Answer, o *ReadOptions, cached bool) error {
	tooStale := a.State == Stale && k.Class != OnDemand && a.Age > c.staleLimits(k, o).maxStale
	isAccepted := o.accept(instant(a.AsOf), instant(a.ReadBy)) && c.isRecentEnough(instant(a.AsOf), o)
	if !cached || (!tooStale && isAccepted) {
		return nil
	}
	return &FaultError{
		Reason: reasonCached,
		Err:    fmt.Errorf("an HTTP cache sent a response that is %v old", a.Age.Round(time.Second)),
	}
}
