package late

import (
	"cmp"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// Rule holds the times of the rule.
type Rule struct {
	MaxLag   time.Duration // 0: the origin never lags
	Promised time.Duration // the lag up to which FRESH answers are at most one bound behind
	bound    time.Duration
}

const (
	maxPromisedLag = 2 * time.Second
	// ageResolution is the error of the age of a response. HTTP counts whole seconds.
	ageResolution = time.Second
)

// The limits of the time between two checks of an item.
const (
	MinRetry = 200 * time.Millisecond
	MaxRetry = 30 * time.Second
)

// NewRule leaves half of the bound for the read that corrects a late result.
func NewRule(maxLag, bound time.Duration) Rule {
	return Rule{MaxLag: maxLag, Promised: min(maxPromisedLag, bound/2, maxLag), bound: bound}
}

// MayLack is MayLag for a response. One from an HTTP cache can precede an event without any lag.
func (l Rule) MayLack(event, at clock.Instant, cached bool) bool {
	return (cached || l.MaxLag > 0) && l.MayLag(event, at)
}

// MayLag reports whether the origin may still lack the change of an event at the given time.
func (l Rule) MayLag(event, at clock.Instant) bool { return at < event.Add(l.MaxLag) }

// CaughtUp returns when an origin with the promised lag has a change, with a margin for timers.
func (l Rule) CaughtUp(event clock.Instant) clock.Instant {
	return event.Add(l.Promised + l.Promised/20)
}

// Statement is the state of an item according to an event, an entry, or the origin.
type Statement struct {
	Value     Digest
	Version   uint64
	Versioned bool
}

// Claim is the summary of the recent events of an item.
type Claim struct {
	Says     Statement     // the latest event, not counting those with a lower version
	At       clock.Instant // its arrival
	expires  clock.Instant // the end of its TTL
	row      Digest        // the value in it, if it is a deletion
	replaced Statement     // the value and the highest version before it
	shown    bool          // the origin has agreed with it
	proven   bool          // and the state before the event would not have agreed

	Floor   uint64 // the highest version of an event
	floorAt clock.Instant

	origin  Statement     // the last state that the origin is known to have had
	lower   Statement     // a later event with a lower version: it is late, or the origin went back
	firstAt clock.Instant // arrival of the first event
	vagueAt clock.Instant // arrival of the last event that made the claim vague
	// published is an instant before the publication of all events within the promised lag.
	published clock.Instant
}

// Last returns the arrival of the last event.
func (c *Claim) Last() clock.Instant { return max(c.At, c.floorAt, c.vagueAt) }

// NoteVague records an event of which only the arrival is known.
func (c *Claim) NoteVague(at clock.Instant) { c.vagueAt = max(c.vagueAt, at) }

// HasLower reports whether a later event had a lower version.
func (c *Claim) HasLower() bool { return c.lower.Versioned }

// GiveUp stops waiting for a version beyond MaxLag.
func (c *Claim) GiveUp() { c.expires = 0 }

// IsVagueAt reports whether a result of that time may lack a change without showing it.
func (l Rule) IsVagueAt(c *Claim, at clock.Instant) bool { return l.MayLag(c.vagueAt, at) }

// FloorAt returns the floor of a claim while the origin may lag behind it, and else 0.
func (l Rule) FloorAt(c *Claim, at clock.Instant) uint64 {
	if l.MayLag(c.floorAt, at) {
		return c.Floor
	}
	return 0
}

// Event is an event, and the state of its item in memory before.
type Event struct {
	Says, Held Statement
	Row        Digest // the value in a deletion
	Floor      uint64 // the highest version known before
	// The event was published after the first instant, and arrived at the second.
	Published, At clock.Instant
}

// IsLower reports whether the event has a lower version than the node knows.
func (e *Event) IsLower() bool { return e.Says.Versioned && e.Says.Version < e.Floor }

// RepeatsValue reports whether the event has the value in memory.
func (e *Event) RepeatsValue() bool {
	return e.Says.Value != Unknown && e.Says.Value == e.Held.Value
}

// Hear adds an event to a claim, and reports whether it was more than a repetition. Without a
// value, the same version may announce another change.
func (l Rule) Hear(c *Claim, e *Event, ttl time.Duration) (news bool) {
	if c.Last() == 0 {
		c.origin, c.firstAt = e.Held, e.At
	}
	if e.At >= l.CaughtUp(c.Last()) {
		c.published = e.Published
	}
	switch {
	case e.IsLower():
		news = e.Says != c.lower
		if news {
			c.lower, c.vagueAt = e.Says, e.At
		}
		return news
	case e.Says.Versioned && e.Says == c.Says && e.Says.Value != Unknown:
		return false
	case l.isVague(c, e):
		c.vagueAt = e.At
	}
	if e.Says != c.Says || e.Held.Value != e.Says.Value {
		c.replaced = Statement{Value: e.Held.Value, Version: e.Floor}
	}
	c.Says, c.row, c.At, c.expires = e.Says, e.Row, e.At, e.At.Add(ttl)
	c.shown, c.proven = false, false
	if e.Says.Versioned {
		c.Floor, c.floorAt, c.lower = e.Says.Version, e.At, Statement{}
	}
	return true
}

// isVague reports whether an origin that agrees with an event may still be behind.
func (l Rule) isVague(c *Claim, e *Event) bool {
	switch {
	case e.Says.Value == Unknown && !e.hasNewVersion():
		return true
	case e.Says.Versioned && e.Says.Version == e.Floor && !e.RepeatsValue():
		return e.Says.Value != Absence // a deletion may have the last version of its row
	case e.Says == c.Says, e.Says.Versioned && c.Says.Versioned:
		return false
	}
	return !c.proven && l.MayLag(c.At, e.At) // the earlier event may be the newer one
}

// hasNewVersion reports whether the item is known not to have had the event's version before.
func (e *Event) hasNewVersion() bool {
	return e.Says.Version > e.Floor && (e.Floor > 0 || e.Held.Value == Absence)
}

// Differs reports whether both values are known and are not the same.
func (s Statement) Differs(o Statement) bool {
	return s.Value != Unknown && o.Value != Unknown && s.Value != o.Value
}

// Finding is the relation of a result to a claim.
type Finding uint8

// The findings.
const (
	Undecided   Finding = iota // no claim, or nothing to compare
	Agrees                     // with the latest event
	Restored                   // agrees with a lower event: a recreated row, a restored database
	Contradicts                // the origin or the event is behind
	Predates                   // a cached response from before the event
)

// Verdict says how far a result can be trusted. The zero value trusts it.
type Verdict struct {
	Finding Finding
	// KnownOld is set if an event has replaced this very state. No decision may use it.
	KnownOld bool
	// PastMaxLag is set if the result is from more than MaxLag after the event.
	PastMaxLag bool
	// If the claim is vague, the result is verified again at RecheckAt. Without that, it is FRESH
	// only until FreshUntil.
	RecheckAt, FreshUntil clock.Instant
}

// IsBehind reports whether the result must not be FRESH.
func (v *Verdict) IsBehind() bool { return v.Finding >= Contradicts }

// Result is the state of an item in a response, a list, or an import.
type Result struct {
	Statement
	At     clock.Instant // of the request, minus the age of the response
	Cached bool          // the response has an age
}

// Judge compares a result of the origin with a claim.
func (l Rule) Judge(c *Claim, r *Result) Verdict {
	got := r.Statement
	if r.Cached && r.At < c.Last() {
		return Verdict{Finding: Predates, KnownOld: !c.mayBeShownBy(got, r.At)}
	}
	v, vagueAt := Verdict{Finding: l.compare(c, got, r.At)}, c.vagueAt
	v.PastMaxLag = !l.MayLag(c.At, r.At)
	switch {
	case v.Finding == Contradicts && c.isRestored(got):
		v.Finding, vagueAt = Restored, c.Last()
	case v.Finding == Contradicts:
		v.KnownOld = c.hasReplaced(got)
		return v
	case v.Finding == Undecided:
		vagueAt = max(vagueAt, c.At)
	}
	switch {
	case !l.MayLag(vagueAt, r.At):
	case r.At < l.CaughtUp(vagueAt):
		v.RecheckAt = l.CaughtUp(vagueAt)
		v.FreshUntil = max(min(c.published, r.At), r.At.Add(-l.Promised)).Add(l.bound)
	default: // a later event must not put off the last read for an earlier one
		earliest := max(cmp.Or(c.firstAt, vagueAt).Add(l.MaxLag), r.At)
		v.RecheckAt = min(vagueAt.Add(l.MaxLag), earliest.Add(l.Promised))
		v.FreshUntil = earliest.Add(l.bound)
	}
	return v
}

// compare compares versions if there are any, and otherwise values.
func (l Rule) compare(c *Claim, got Statement, at clock.Instant) Finding {
	switch {
	case c.Says.Versioned && got.Value == c.Says.Value: // events may count differently
		return Agrees
	case got.Versioned && got.Version < l.FloorAt(c, at):
		return Contradicts
	case c.OutlastsLag(got, at):
		return Contradicts
	case !l.MayLag(c.At, at):
		return Undecided
	case !got.Versioned || !c.Says.Versioned:
		return c.compareValues(got)
	case got.Version == c.Says.Version:
		return c.compareAtVersion(got)
	}
	return Agrees
}

// AwaitsVersion reports whether the origin has yet to show the version of the latest event. Its
// replica may stand still, or the transaction was rolled back.
func (c *Claim) AwaitsVersion(at clock.Instant) bool {
	return c.Says.Versioned && !c.shown && at < c.expires
}

// OutlastsLag reports whether a state contradicts the claim even after MaxLag.
func (c *Claim) OutlastsLag(got Statement, at clock.Instant) bool {
	return c.AwaitsVersion(at) && c.isBelow(got)
}

// IsMissedBy reports whether a judged state lacks the change of the latest event. After an event
// without a value, the only sign is a state that has not changed.
func (c *Claim) IsMissedBy(got Statement, v *Verdict) bool {
	if v.Finding == Undecided && v.RecheckAt != 0 {
		return got.Value == c.replaced.Value
	}
	return v.Finding == Contradicts
}

// maxVersionGap is the largest distance between two small versions that count the same changes.
const maxVersionGap = 1000

// isBelow reports whether a state precedes the version of the latest event, and nothing else
// explains that: neither versions of another scale, such as times, nor a recreated row.
func (c *Claim) isBelow(got Statement) bool {
	if !got.Versioned || got.Version >= c.Says.Version {
		return false
	}
	sameScale := c.Says.Version-got.Version <= max(maxVersionGap, got.Version)
	showsLower := c.lower.Versioned && got.Version >= c.lower.Version
	mayBeRecreated := showsLower && (c.Says.Value == Absence || !c.origin.Versioned)
	return sameScale && !mayBeRecreated && c.hasReplaced(got)
}

// compareAtVersion compares a state that has the version of the event, but not its value.
//
// A deletion often has the last version and value of its row. With a new version, it has only
// removed a part, such as one of a user's roles, unless the node has missed that version.
func (c *Claim) compareAtVersion(got Statement) Finding {
	isNew := c.replaced.Version > 0 && c.Says.Version > c.replaced.Version
	switch {
	case c.Says.Value == Absence && isNew && got.Value.Resembles(c.row):
		return Undecided
	case c.Says.Value == Absence:
		return Contradicts
	case c.Says.Value == Unknown, got.Value.Resembles(c.Says.Value), got.Differs(c.replaced):
		return Agrees
	}
	return Contradicts // the version need not rise with each change
}

// compareValues allows for a further change: after the origin has agreed, a third value is newer,
// and so is a higher version. An event with only a version may announce a deletion.
func (c *Claim) compareValues(got Statement) Finding {
	changed := got.Differs(c.replaced) ||
		(got.Versioned && c.origin.Versioned && got.Version >= c.origin.Version)
	switch {
	case got.Value == c.Says.Value:
		return Agrees
	case got.Value.Resembles(c.Says.Value) && got.Value != c.replaced.Value: // perhaps a set
	case c.Says.Value != Unknown && !(c.shown && changed):
		return Contradicts
	case c.Says.Versioned && got.Value == Absence && !changed:
		return Contradicts
	}
	return Undecided
}

// isRestored reports whether the origin has gone back, as a lower event says. A late origin only
// moves forward.
func (c *Claim) isRestored(got Statement) bool {
	switch {
	case !c.lower.Versioned:
		return false
	case !got.Versioned:
		return c.shown && got.Value == c.lower.Value
	case got.Version < c.lower.Version:
		return false
	}
	return c.shown || got.Version < c.origin.Version ||
		(got.Version == c.origin.Version && got.Differs(c.origin))
}

// hasReplaced reports whether a contradicting state may have been replaced by events. Otherwise
// the origin has moved on since, and only counts versions differently from its events.
func (c *Claim) hasReplaced(got Statement) bool {
	return !got.Versioned || c.Says.Value != Unknown || c.replaced.Version == 0 ||
		got.Version <= c.replaced.Version || got.Version+1 == c.Floor
}

// mayBeShownBy reports whether a cached state seems to contain the change despite its age. The
// commit precedes the event, and the age is rounded up.
func (c *Claim) mayBeShownBy(got Statement, at clock.Instant) bool {
	switch {
	case c.Says.Value != Unknown:
		return got.Value == c.Says.Value
	case c.Says.Versioned && got.Versioned:
		return got.Version >= c.Says.Version
	}
	return at.Add(ageResolution) >= c.Last() && got.Differs(c.replaced)
}

// Accept updates a claim with a result that has won.
func (c *Claim) Accept(got Statement, f Finding) {
	c.origin = got
	switch f {
	case Agrees:
		c.shown = true
		c.proven = (c.Says.Versioned && got.Version >= c.Says.Version) || got.Differs(c.replaced)
	case Restored:
		*c = Claim{origin: got, lower: c.lower, vagueAt: c.Last(), published: c.published}
	}
}

// NextTry returns when to ask an origin again that contradicts a claim. The intervals double, but
// skip neither the promised lag nor the end of the dispute.
func (l Rule) NextTry(c *Claim, now clock.Instant, pastMaxLag bool) clock.Instant {
	end := c.At.Add(l.MaxLag)
	if pastMaxLag {
		end = c.expires
	}
	next := min(now.Add(min(max(MinRetry, now.Sub(c.At)), MaxRetry)), end)
	if promised := l.CaughtUp(c.At); now < promised {
		return min(next, promised)
	}
	return next
}
