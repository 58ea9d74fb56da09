package cache

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// The inputs of a yes must have held together (C15). A new value can arrive before the node has
// heard that another input is old:
//
//  1. One commit gives a role a permission, and takes Ann out of that role.
//  2. The node reads the role. Ann's change is still on its way.
//  3. Both entries are FRESH, and together they allow what the origin never has.
//
// So each input has a span, and a yes needs the spans of its inputs to overlap.

// Span is the time in which the origin is known to have allowed all that a value allows. Its
// instants are on the clock of [Cache.Now]. An answer that needs no span has the zero value.
type Span struct {
	// Since is an instant by which the value had been committed, or 0 if that is long ago.
	Since time.Duration
	// Settles is the earliest proof that covers all changes of that commit. The outbox proves whole
	// commits, so there it is Since. A service may still be publishing the other events.
	Settles time.Duration
	// The value still held at the start of an origin read, and at a proof. Each may be 0.
	Read, Proven time.Duration
}

// Reaches reports whether a value is known to have outlasted the commit of another.
func (s *Span) Reaches(other *Span) bool {
	return s.Read >= other.Since || s.Proven >= other.Settles
}

// Shift returns the span on a clock that is ahead by at least one duration, and at most another.
func (s *Span) Shift(least, most time.Duration) Span {
	shift := func(at, by time.Duration) time.Duration {
		if at == 0 {
			return 0
		}
		return at + by
	}
	return Span{
		Since: shift(s.Since, most), Settles: shift(s.Settles, most),
		Read: shift(s.Read, least), Proven: shift(s.Proven, least),
	}
}

// HasSpans reports whether the answers of a kind have a [Span]. A busy balance would never settle,
// and a decision reserves no credits anyway. Without events, no proof would say anything.
func (k *Kind) HasSpans() bool {
	return k.IsInput && !k.Debited && !k.NoEvents && k.Class != OnDemand
}

// settlesAfter returns when a service has published all events of a commit, given the first one.
// It has as long as a replica may lag, even if MaxLag says that none does.
func (s *store) settlesAfter(event instant) instant {
	if s.kind.Relayed {
		return 0
	}
	return late.NewRule(s.bound(), s.bound()).CaughtUp(event)
}

// date continues the span of an item in its draft, or begins a new one.
func (s *store) date(d *table.Draft) {
	if !s.kind.HasSpans() {
		return
	}
	old := s.lookup(d.Key)
	if old != nil {
		d.Since, d.Settles = max(d.Since, old.Since()), max(d.Settles, old.Settles())
	}
	if s.isLongAgo(d.Settles, s.now()) {
		d.Since, d.Settles = 0, 0
	}
	if d.State.IsValid() && !s.continuesSpan(d, old) {
		s.beginSpan(d, old)
	}
}

// continuesSpan reports whether a draft gives no yes that the entry before it did not. Only events
// show each step: before any other change, the item may have allowed less for a while.
func (s *store) continuesSpan(d *table.Draft, old *entry) bool {
	switch {
	case !old.IsValid() || s.predatesChange(old.Verified, old.Generation):
		return false
	case d.State.HasTwoSides(): // a yes needs the other side too
		return true
	case old.HasTwoSides():
		return false
	}
	hasOtherVersion := old.Versioned && d.Versioned && old.Version != d.Version
	if old.Has(d.Value, d.Absent) && !hasOtherVersion {
		return true
	}
	isAnnounced := d.Source == table.FromEvent || (old.Source == table.FromEvent && !hasOtherVersion)
	return isAnnounced && old.Generation == s.generation() && !s.widens(sideOf(old), sideOfDraft(d))
}

// beginSpan dates a new value. If that grants something, it settles only after its commit's events.
func (s *store) beginSpan(d *table.Draft, old *entry) {
	d.Since = s.now()
	if readBy := d.ReadBy(); d.Source != table.FromEvent && readBy != clock.End {
		d.Since = readBy // the entry needs no room for it
	}
	d.Settles = max(d.Settles, d.Since)
	settles, before := s.settlesAfter(s.announcedAt(d, old)), s.lastShown(old)
	if settles <= d.Since || !s.widens(before, sideOfDraft(d)) {
		return
	}
	d.Settles = max(d.Settles, settles)
	earlier := &before
	if before.Unknown || old.Settles() > s.bus.lastProof() {
		earlier = nil
	}
	s.claims.keepEarlier(d.Key, earlier)
}

// lastShown returns the state just before a change, if the origin has shown all that it allows. The
// entry may be nil.
func (s *store) lastShown(e *entry) Side {
	if e == nil || e.State == table.Stub {
		return unknownSide()
	}
	c := s.claims.get(e.Key())
	switch {
	case e.HasTwoSides() && c != nil && c.other != nil:
		return *c.other
	case e.HasTwoSides():
	case e.IsValid() && s.isProven(e.Generation, s.bus.lastProof(), s.now()):
		return sideOf(e)
	case !e.IsValid() && e.Source != table.FromEvent && c != nil && c.blindAt < e.Verified:
		return sideOf(e)
	}
	return unknownSide()
}

// announcedAt returns when the node learned that a draft's value is committed, or 0 for a first
// read.
func (s *store) announcedAt(d *table.Draft, old *entry) instant {
	if old.IsValid() { // the read may have overtaken the event, and a waiting one may be a replay
		return s.now()
	}
	if c := s.claims.get(d.Key); c != nil && c.Last() != 0 {
		return c.Last()
	}
	if s.settlesAfter(s.claims.forgotten) < s.now() { // each recent event has a claim
		return 0
	}
	at, _ := s.claims.lastEvent(d.Key)
	return min(at, s.claims.forgotten)
}

// isLongAgo reports whether each other input of a decision has a later proof or read. It was FRESH
// when the decision began, which may have waited for two reads since.
func (s *store) isLongAgo(settles, now instant) bool {
	return now.Sub(settles) > s.bound()+2*s.tenant.cache.cfg.OriginTimeout
}

// restartSpan begins a new span for the same value.
func (s *store) restartSpan(d *table.Draft) {
	if s.kind.HasSpans() {
		d.Since = s.now()
		d.Settles = max(d.Since, s.settlesAfter(d.Since))
	}
}

// widensOtherSide reports whether a result that becomes the other side of an entry needs a new
// span. The next value is compared with that side, so it would not count as a grant.
func (s *store) widensOtherSide(e *entry, r *result) bool {
	other := s.otherSide(e)
	return s.kind.HasSpans() && (other == nil || s.widens(*other, *r.side()))
}

// dateRemoval comes before a list removes an entry, whose item then shares the span of all
// absences.
func (s *store) dateRemoval(e *entry) {
	rest := s.table.Rest()
	if rest == nil || (e.IsValid() && e.Absent) || !s.widens(unknownSide(), Side{Absent: true}) {
		return
	}
	d := rest.Draft()
	s.restartSpan(&d)
	s.table.SetRest(d.Entry())
}

// span returns the span of an entry. The proof was loaded before it. It needs no lock.
func (s *store) span(e *entry, proof, now instant) (span Span) {
	if !s.kind.HasSpans() {
		return span
	}
	if settles := e.Settles(); settles != 0 && !s.isLongAgo(settles, now) {
		span.Since, span.Settles = time.Duration(e.Since()), time.Duration(settles)
	}
	if e.Source != table.FromEvent {
		span.Read = time.Duration(e.Verified)
	}
	if e.Generation.Started() && e.Generation == s.generation() {
		span.Proven = time.Duration(proof)
	}
	return span
}

// spanOfRead returns the span of a result that no entry has.
func spanOfRead(k *Kind, a *Answer) Span {
	if !k.HasSpans() {
		return Span{}
	}
	return Span{Since: a.ReadBy, Settles: a.ReadBy, Read: a.AsOf}
}

// settleRead lets the span of such a result settle no earlier than the events of its item.
func (s *store) settleRead(key string, span *Span) {
	if c := s.claims.get(key); c != nil && span.Since != 0 {
		span.Settles = max(span.Settles, time.Duration(s.settlesAfter(c.Last())))
	}
}

// addEarlier completes the answer to a decision. Callers hold no lock.
func (t *Tenant) addEarlier(kind *Kind, key string, a *Answer) {
	if a.Settles <= max(a.Since, a.Proven) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.stores.get(kind); s != nil && s.claims.get(key) != nil {
		a.Earlier = s.claims.get(key).earlier
	}
}

// InputsProof returns the newest proof that covers all kinds with spans.
func (t *Tenant) InputsProof() time.Duration {
	proof := t.cache.clock.Now()
	for _, k := range t.cache.kinds.Load().inUse {
		switch {
		case !k.HasSpans():
		case k.Relayed:
			proof = min(proof, t.cache.commits.lastProof())
		default:
			proof = min(proof, t.bus.lastProof())
		}
	}
	return time.Duration(proof)
}
