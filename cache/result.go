package cache

import (
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// result is the origin's answer for one item, from an item read or a list.
type result struct {
	key, etag  string
	value      []byte
	version    uint64
	versioned  bool
	absent     bool
	cached     bool    // the response has an age
	listed     bool    // it is part of a list
	revoked    bool    // an event has arrived since
	sent       instant // before the request left
	start      instant // sent, minus the age of the response
	generation generation
	verdict    late.Verdict
}

// newResult converts the result of [Origin.Get]. [ErrAbsent] is a result, not an error.
func newResult(key string, d *Document, err error, sent instant) (result, error) {
	r := result{key: key, sent: sent, start: sent.Add(-d.Age), cached: d.Age > 0}
	switch {
	case errors.Is(err, ErrAbsent):
		r.absent = true
		return r, nil
	case err != nil:
		return r, err
	}
	r.value, r.etag = d.Value, d.ETag
	if d.Versioned {
		r.version, r.versioned = d.Version, true
	}
	return r, nil
}

// resultOf returns the origin read that an entry came from.
func resultOf(e *entry) result {
	return result{
		key: e.Key(), value: e.Value(), etag: e.ETag(), start: e.Verified,
		version: e.Version, versioned: e.Versioned, absent: e.Absent,
	}
}

// statementOf returns the state of an item, which is unknown without a valid entry.
func statementOf(e *entry) late.Statement {
	if !e.IsValid() {
		return late.Statement{}
	}
	value := late.DigestOf(e.Value(), e.Absent)
	return late.Statement{Value: value, Version: e.Version, Versioned: e.Versioned}
}

func (r *result) statement() late.Statement {
	value := late.DigestOf(r.value, r.absent)
	return late.Statement{Value: value, Version: r.version, Versioned: r.versioned}
}

func (r *result) seen() late.Result {
	return late.Result{Statement: r.statement(), At: r.start, Cached: r.cached}
}

func (r *result) side() *Side { return &Side{Value: r.value, Absent: r.absent} }

// answer returns the result as an answer. The caller sets its age.
func (r *result) answer() Answer {
	return Answer{
		Value: r.value, Source: SourceOrigin, Version: r.version, Versioned: r.versioned,
		AsOf: time.Duration(r.start), Absent: r.absent,
	}
}

// isBelow reports whether an event or an earlier document had a higher version.
func (r *result) isBelow(e *entry) bool { return r.versioned && r.version < e.HighestVersion() }

// isAbove reports whether the result has a higher version than any known one.
func (r *result) isAbove(e *entry) bool { return r.versioned && r.version > e.HighestVersion() }

// lacksVersion reports whether the result is behind an event even after MaxLag.
func (r *result) lacksVersion() bool { return r.verdict.IsBehind() && r.verdict.PastMaxLag }

// fill applies a judged result to the entry of its item. Callers have checked the lease. It returns
// the new entry if the result has won, and says whether the result is known to be old.
func (r *result) fill(s *store) (kept *entry, outdated bool) {
	old := s.table.Get(r.key)
	isOvertaken := old != nil && old.Verified > r.start && !(old.Versioned && r.isAbove(old))
	switch {
	case isOvertaken && r.verdict.Finding != late.Predates:
		return nil, r.isBelow(old)
	case r.verdict.IsBehind():
		r.dispute(s, old)
		return nil, true
	case r.isBelow(old) && !r.lowersFloor(old):
		if !old.AwaitsRecheck() || old.Next == due.Expiry {
			// The result confirms nothing, so the entry lasts no longer than without it.
			s.recheckUntil(old, s.now().Add(s.kind.checkDelay()), s.overdueAt(old))
		}
		return nil, true
	}
	return r.accept(s, old), false
}

// lowersFloor reports whether a result below the floor wins, though no event explains it. One such
// result may come from a late replica, so it takes the end of a dispute, or a recheck (C3).
func (r *result) lowersFloor(old *entry) bool {
	isRecheck := old.AwaitsRecheck() && old.Next != due.Expiry && r.sent >= old.Due()
	return isRecheck || old.InDispute() || r.verdict.Finding == late.Restored
}

// recheck makes an entry wait for a recheck. Its copies do not know that, so they end.
func (s *store) recheck(e *entry, at instant) { s.recheckUntil(e, at, e.Expires) }

// recheckUntil is recheck for an entry that must also expire by the given end.
func (s *store) recheckUntil(e *entry, at, end instant) {
	d := e.Draft()
	d.Next, d.Due = due.Recheck, at
	d.Expires = min(d.Expires, end)
	s.put(&d)
	if e.State == table.Trusted {
		s.tenant.watchers.dropCopies(s.kind, d.Key)
	}
}

// draft returns the result as a trusted entry.
func (r *result) draft(s *store, old *entry) table.Draft {
	s.adaptTTL()
	return table.Draft{Key: r.key, Value: r.value, ETag: r.etag, Head: table.Head{
		Version: r.version, Versioned: r.versioned, Floor: max(old.HighestVersion(), r.version),
		Absent: r.absent, Generation: r.generation, Verified: r.start,
		Lag: table.LagSince(r.start, s.now()), Expires: s.expiry(r.start, r.absent),
	}}
}

// dispute handles a result that is behind. An entry with the event's value becomes Disputed, and
// a later version from the origin stays. In place of any other, the result is kept as Behind. The
// caller's followUp plans the next read.
func (r *result) dispute(s *store, old *entry) {
	if r.lacksVersion() {
		s.tenant.cache.metrics.missingVersions.Inc()
	}
	if c := s.claims.get(r.key); c != nil {
		c.contradictedAt, c.pastMaxLag = s.now(), r.verdict.PastMaxLag
		if r.verdict.Finding == late.Contradicts {
			c.isContested = true
			c.readAt = r.start
		}
		if old == nil && c.Says.Value == late.Absence { // evicted
			deletion := Change{Key: r.key, Version: c.Says.Version, Versioned: c.Says.Versioned}
			old = (&event{Change: deletion, store: s, at: s.now()}).remove()
		}
	}
	var d table.Draft
	switch {
	case !old.IsValid(), r.verdict.KnownOld && statementOf(old) == r.statement():
		d = r.draftBehind(s, old)
	case r.verdict.Finding == late.Predates: // the node knows which one is behind
		return
	case s.hasEventValue(old):
		d = old.Draft()
		d.State, d.Generation = table.Disputed, r.generation
		// The node asks again, so readers need not, even if a lower event has ended the entry early.
		d.Expires = max(d.Expires, r.start.Add(s.bound()))
		if s.widensOtherSide(old, r) {
			s.restartSpan(&d)
		}
		s.claims.keepSide(r.key, r.side())
	case r.versioned && old.Versioned && r.version < old.Version: // another replica, or a restore
		s.recheck(old, r.sent)
		return
	default:
		d = r.draftBehind(s, old)
	}
	d.Next, d.Due = due.Recheck, r.sent
	if old.InDispute() {
		d.Due = old.Due()
	}
	if old.Is(table.Trusted) {
		s.noteChange(r.key) // near caches hold it as FRESH
	}
	s.put(&d)
}

// draftBehind returns the result as an entry that is Behind. It has no other side.
func (r *result) draftBehind(s *store, old *entry) table.Draft {
	d := r.draft(s, old)
	d.State, d.Generation, d.FloorFromEvent = table.Behind, 0, old != nil && old.FloorFromEvent
	if old.IsValid() {
		s.claims.keepSide(r.key, nil)
	}
	return d
}

// hasEventValue reports whether an event carried the value of a valid entry.
func (s *store) hasEventValue(e *entry) bool {
	if !isFromOrigin(e) {
		return true
	}
	c, value := s.claims.get(e.Key()), statementOf(e).Value
	return c != nil && (value == c.Says.Value || value.Resembles(c.Says.Value))
}

// accept stores a result that has won.
func (r *result) accept(s *store, old *entry) *entry {
	s.observeProvisional(old)
	s.reportReplaced(old, r)
	rest := s.table.Rest()
	if old == nil && !r.absent && rest != nil && rest.Generation == r.generation {
		s.noteChange(r.key) // near caches hold its absence
	}
	if old != nil && !old.IsValid() {
		s.list.Outdated = max(0, s.list.Outdated-1)
	}
	d := r.draft(s, old)
	if r.isBelow(old) {
		s.tenant.cache.metrics.regressions.Inc()
		d.Floor = r.version
	}
	if r.verdict.Finding == late.Agrees {
		d.Source = table.FromBoth
	}
	if c := s.claims.get(r.key); c != nil {
		c.Accept(r.statement(), r.verdict.Finding)
		c.endDispute()
		c.readAt = r.start
	}
	if r.verdict.RecheckAt != 0 {
		r.limitVague(s, old, &d)
	}
	s.limitEarly(&d, r.start, s.settledAt())
	return s.put(&d)
}

// limitVague gives the draft of a result its recheck. In two cases the entry simply ends then:
//
//   - A list has brought it back after an invalidation. One more list renews all of them, where
//     a recheck of each would multiply the load of a bulk change.
//   - It is a reference entry, no near cache needs the news, and no late event is the cause.
func (r *result) limitVague(s *store, old *entry, d *table.Draft) {
	d.Next, d.Due = due.Recheck, r.verdict.RecheckAt
	d.Expires = min(d.Expires, r.verdict.FreshUntil)
	switch c := s.claims.get(r.key); {
	case c == nil:
	case r.listed && s.list.isScheduled() && (!old.IsValid() || old.Next == due.Expiry):
		s.list.renewAfter(c.Last())
	case s.kind.Class == Critical, s.tenant.watchers.history != nil, c.HasLower():
		return
	}
	d.Next, d.Expires = due.Expiry, min(d.Expires, d.Due)
}
