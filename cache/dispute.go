package cache

import (
	"cmp"
	"fmt"

	"github.com/tenantry/tenantry/cache/faults"
)

// This file applies the verdicts of lag.go to entries. Callers of the methods of a store hold the
// tenant's mutex.

// statement returns the state of the item, which is unknown for nil and after an invalidation.
func (e *entry) statement() statement {
	if !e.isValid() {
		return statement{}
	}
	return statement{digestOf(e.value(), e.has(negative)), e.version, e.has(versioned)}
}

// isValid reports whether there is an entry with a value or absence that no event has declared old.
func (e *entry) isValid() bool { return e != nil && !e.has(invalidated|stub) }

func (r *originResult) statement() statement {
	return statement{digestOf(r.payload.value, r.absent), r.version, r.versioned}
}

// judge sets the verdict of a result. A cached response from before a generation does not count for
// it, because the node may have missed events in between.
func (s *store) judge(r *originResult) {
	if r.cached && r.start < s.generationStart() {
		r.generation = 0
	}
	if c := cmp.Or(s.reopenClaim(r), s.claimAt(r)); c != nil {
		r.verdict = s.lag().judge(c, r)
		if o, ok := s.tenant.cfg.Origin.(MovingOrigin); ok && c.isMissedBy(r) {
			o.Contradicted()
		}
	}
}

// isMissedBy reports whether a judged result lacks the change of the latest event. After an event
// without a value, the only sign is a result that has not changed.
func (c *claim) isMissedBy(r *originResult) bool {
	if r.verdict.finding == undecided && r.verdict.recheckAt != 0 {
		return r.statement().value == c.replaced.value
	}
	return r.verdict.finding == contradicts
}

// isBlind reports whether a result may lack a change without showing it.
func (s *store) isBlind(r *originResult) bool {
	c := s.claimAt(r)
	return r.cached || c != nil && s.lag().mayLag(c.blindAt, r.start)
}

// dispute handles a result that is behind. The event's value becomes PROVISIONAL. Without one, the
// result is kept as out of date.
func (s *store) dispute(old *entry, r *originResult) {
	key, now := r.payload.key, s.tenant.cache.clock.now()
	c := s.claims.byKey[key]
	if r.verdict.overdue {
		s.tenant.cache.metrics.missingVersions.Inc()
	}
	if c != nil {
		c.contradictedAt, c.overdue = now, r.verdict.overdue
	}
	if old == nil && c != nil && c.says.value == absence { // evicted
		s.applyRemove(nil, &Change{Key: key, Version: c.says.version, Versioned: c.says.versioned})
		old = s.entry(key)
	}
	var e *entry
	switch {
	case !old.isValid(), r.verdict.knownOld && old.statement() == r.statement():
		e = s.newEntry(r, max(old.highestVersion(), r.version))
		e.flags, e.generation = e.flags|invalidated|disputed, 0
		if old != nil {
			e.flags |= old.flags & unshown
		}
		if old.isValid() {
			s.keepSide(c, nil)
		}
	case r.verdict.finding == predates: // the node knows which one is behind
		return
	default:
		e = old.with(provisional|disputed, 0)
		e.generation = r.generation
		// The claim asks again, so readers need not, even if a lower event has ended the entry early.
		e.expires = max(e.expires, r.start.add(s.tenant.cfg.Bound))
		s.keepSide(c, r.side())
	}
	if old.isValid() && !old.has(provisional) {
		s.tenant.noteChange(s.kind, key, false) // near caches hold it as FRESH
	}
	s.put(e)
}

// accept limits the new entry of a result that has won. An entry of a reference kind simply ends
// early, unless a near cache must learn of a change, or readers would wait because of a late event.
//
// An entry that a list brings back after an invalidation ends early too. One more list renews all
// of them, where a second read of each would multiply the load of an import.
func (s *store) accept(old, e *entry, r *originResult) {
	c, v := s.claims.byKey[r.payload.key], &r.verdict
	s.limitEarly(e, r.start)
	if v.finding == agrees {
		e.flags |= agreed
	}
	if c != nil {
		c.accept(r.statement(), v.finding)
		c.contradictedAt, c.recheckAt, c.askAt, c.asksLeader = 0, v.recheckAt, 0, false
		c.lapses = r.listed && s.isScheduled() && (c.lapses || !old.isValid())
	}
	if v.recheckAt == 0 {
		return
	}
	e.expires = min(e.expires, v.freshUntil)
	switch {
	case c != nil && c.lapses:
		e.flags, e.expires = e.flags|recheck, min(e.expires, v.recheckAt)
		s.renewAfter(c.last())
	case c != nil && (s.kind.Class == Critical || s.tenant.history != nil || c.lower.versioned):
		e.flags |= recheck
	default:
		e.expires = min(e.expires, v.recheckAt)
		e.dropETag()
	}
}

// postpone leaves the next origin read of an entry to its claim, and reports whether it did.
func (s *store) postpone(key string, e *entry) bool {
	c, now := s.claims.byKey[key], s.tenant.cache.clock.now()
	var at instant
	switch {
	case c == nil:
	case c.contradictedAt != 0:
		at = s.lag().nextTry(&c.claim, now, c.overdue)
		at = min(at, cmp.Or(c.askAt, at))
	case e.flags&unconfirmed == recheck:
		at = c.recheckAt
	}
	if at <= now {
		return false
	}
	c.askAt = at
	s.scheduleReview(at)
	return true
}

// recheck requests a postponed origin read. If the entry is evicted or has ended, near caches drop
// their copies.
func (s *store) recheck(key string, c *openClaim) {
	if e := s.entry(key); e == nil || c.lapses && e.flags&unconfirmed == recheck {
		s.tenant.noteChange(s.kind, key, false)
	} else if e.has(unconfirmed) {
		s.scheduleConfirm(key, 0)
		if c.asksLeader {
			s.confirms.oneByOne[key] = struct{}{}
		}
	}
}

// warn tells operators that the origin hides a change of a kind. Callers hold no lock.
func (t *Tenant) warn(kind *Kind, reason, text string) {
	cfg := t.cfg
	fault := faults.Fault{Tenant: t.name, Kind: kind.Name, Reason: reason, Text: text}
	if known, log := cfg.Faults.Failed(fault); log {
		cfg.Logger.Warn("origin may be behind its events", "tenant", t.name, "kind", kind.Name,
			"reason", reason, "error", text, "left_out", known.LeftOut)
	}
}

// reportLag tells operators about an origin that is later than the configuration allows.
func (f *flight) reportLag() {
	t, kind, key := f.tenant, f.item.kind, f.item.key
	switch {
	case f.cached && (f.verdict.isBehind() || f.start.sub(instant(f.answer.AsOf)) > t.cfg.Bound):
		text := fmt.Sprintf("an HTTP cache sent an old response for %.100s; "+
			"let requests with the User-Agent tenantry pass it", key)
		t.warn(kind, reasonCached, text)
	case f.verdict.isBehind() && f.verdict.overdue:
		t.reportMissingVersion(kind, key)
	case f.overruled:
		text := fmt.Sprintf("the origin contradicted an event of %.100s for %v and has won; "+
			"raise origin.max_lag if the event was right", key, t.cfg.MaxLag)
		t.warn(kind, "event_overruled", text)
	}
}

func (t *Tenant) reportMissingVersion(kind *Kind, key string) {
	text := fmt.Sprintf("the origin has not shown the version of the last event of %.100s; "+
		"repair the replica, or invalidate the item if the event was wrong", key)
	t.warn(kind, "version_missing", text)
}
