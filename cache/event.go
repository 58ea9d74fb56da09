package cache

import (
	"bytes"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// Effect is the kind of change that an event makes.
type Effect uint8

const (
	// Set replaces the value with the one in the event.
	Set Effect = iota
	// Invalidate records that the value has changed.
	Invalidate
	// Remove makes the item absent. The origin must confirm it.
	Remove
)

// Change is the effect of an event on one entry.
type Change struct {
	Kind   *Kind
	Key    string
	Effect Effect
	// Value is the canonical JSON value of a Set. The cache copies it. With another effect it is
	// optional, and no read returns it: a Remove may have the value of the item, and an Invalidate the
	// value that a decision can expect while the origin is behind.
	Value []byte
	// Version is valid only if Versioned is set.
	Version   uint64
	Versioned bool
	// Reread makes the node read an invalidated critical entry in the background, at once.
	Reread bool
}

// Outcome is the result of a [Change], as the events metric spells it.
type Outcome string

// The outcomes of [Tenant.Apply].
const (
	OutcomeSet         Outcome = "set"
	OutcomeInvalidated Outcome = "invalidated"
	OutcomeRemoved     Outcome = "removed"
	OutcomeIgnoredOld  Outcome = "ignored_old"
)

// Apply applies an event to an entry. It never waits and does not read the origin.
func (t *Tenant) Apply(c Change) Outcome {
	if !c.Versioned {
		c.Version = 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.ensure(c.Kind)
	if s == nil || c.Kind.Class == OnDemand {
		return OutcomeIgnoredOld
	}
	s.invalidateSpellings(c.Key)
	return s.apply(c)
}

func (s *store) apply(c Change) Outcome {
	t := s.tenant
	if s.liftsRestriction(&c) {
		c.Effect = Invalidate
		c.Value = nil
		c.Reread = true
	}
	ev := event{Change: c, store: s, at: s.now()}
	heard := ev.describe()
	news := s.claims.hear(c.Key, &heard)
	s.list.load.NoteChange(c.Key, c.Versioned)
	ev.old = s.table.Get(c.Key) // the claim may have evicted it
	outcome := OutcomeIgnoredOld
	if !heard.IsLower() {
		outcome = ev.apply()
	} else if news {
		ev.applyLower(&heard)
	}
	if ev.isReread() {
		if e := s.table.Get(c.Key); e != nil && !e.IsValid() {
			s.recheck(e, ev.at)
		}
	}
	if !heard.RepeatsValue() {
		s.table.NoteEdit() // the next list has no validator, even if the item has no entry
	}
	if news || outcome != OutcomeIgnoredOld { // even an old event may be newer than a read in flight
		t.flights.revoke(itemKey{c.Kind, c.Key})
	}
	s.noteChange(c.Key) // also an old event: a copy somewhere else may be older than the entry here
	t.watchers.fit()
	return outcome
}

// liftsRestriction reports whether the value of a change lacks the [Kind.Restriction] of the entry.
func (s *store) liftsRestriction(c *Change) bool {
	if c.Effect != Set || s.kind.Restriction == "" {
		return false
	}
	old, restriction := s.table.Get(c.Key), []byte(s.kind.Restriction)
	isRestricted := old != nil && bytes.Contains(old.Value(), restriction)
	return isRestricted && !bytes.Contains(c.Value, restriction)
}

// event is a change on its way into a store.
type event struct {
	Change
	store *store
	old   *entry // may be nil
	at    instant
}

// describe returns the event, and the state of its item before.
func (ev *event) describe() late.Event {
	s := ev.store
	old := s.table.Get(ev.Key)
	e := late.Event{
		Says: late.Statement{Version: ev.Version, Versioned: ev.Versioned},
		Held: statementOf(old), Floor: old.HighestVersion(),
		At: ev.at, Published: max(s.bus.lastProof(), ev.at.Add(-s.bus.cfg.ProofTTL)),
	}
	if ev.Effect != Invalidate {
		e.Says.Value = late.DigestOf(ev.Value, ev.Effect == Remove)
	}
	if ev.Effect == Remove && ev.Value != nil {
		e.Row = late.DigestOf(ev.Value, false)
	}
	if old == nil && s.table.Rest() != nil {
		e.Held.Value = late.Absence
	}
	if c := s.claims.get(ev.Key); c != nil {
		e.Floor = max(e.Floor, s.lag().FloorAt(&c.Claim, ev.at))
	}
	return e
}

func (ev *event) apply() Outcome {
	s := ev.store
	if ev.repeatsEntry() {
		if ev.old.InDispute() { // its transaction may have been tried again
			s.recheck(ev.old, dueBy(ev.old, ev.at.Add(late.MinRetry)))
		}
		return OutcomeIgnoredOld
	}
	if c := s.claims.get(ev.Key); c != nil && ev.before().Unknown {
		c.blindAt = ev.at
	}
	// A new value stays in dispute with the origin's side, until the origin agrees.
	switch {
	case ev.Effect == Invalidate && ev.Value != nil:
		s.claims.keepSide(ev.Key, &Side{Value: ev.Value})
	case ev.Effect == Invalidate, !ev.old.HasTwoSides():
		s.claims.keepSide(ev.Key, nil)
	}
	switch ev.Effect {
	case Set:
		ev.set()
		return OutcomeSet
	case Remove:
		ev.remove()
		return OutcomeRemoved
	default:
		ev.invalidate()
		return OutcomeInvalidated
	}
}

// repeatsEntry reports whether the event has the version and the value of the entry. The same
// version without that value is no repetition, because not every change raises a version.
func (ev *event) repeatsEntry() bool {
	old := ev.old
	if !ev.Versioned || !old.IsValid() || ev.Version != old.HighestVersion() {
		return false
	}
	if old.Absent {
		return ev.Effect == Remove
	}
	return ev.Effect == Set && old.Has(ev.Value, false)
}

// dueBy returns at, or the time of the entry's check if that is earlier. So further events do not
// put the check off. The entry may be nil.
func dueBy(e *entry, at instant) instant {
	if e.AwaitsCheck() && e.Next != due.Expiry {
		return min(at, e.Due())
	}
	return at
}

// checkAt returns the time of the event's confirmation. It shares an earlier check, unless that one
// waits for a caller. It may be long overdue, and a debit must count at once.
func (ev *event) checkAt() instant {
	at := ev.at.Add(ev.store.kind.ConfirmAfter)
	if s := ev.store; s.kind.checksOnDemand() && (!ev.old.WasAsked() || ev.at >= s.overdueAt(ev.old)) {
		return at
	}
	return dueBy(ev.old, at)
}

// floorFromEvent reports whether the origin has yet to show the version of an event.
func floorFromEvent(old *entry, version uint64) bool {
	return old == nil || old.FloorFromEvent || version > old.HighestVersion()
}

// draft returns the event as a Provisional entry without a value.
func (ev *event) draft() table.Draft {
	s := ev.store
	return table.Draft{
		Key: ev.Key, Due: ev.checkAt(),
		Head: table.Head{
			State: table.Provisional, Next: due.Confirm, Source: table.FromEvent,
			Version: ev.Version, Versioned: ev.Versioned, Floor: max(ev.old.HighestVersion(), ev.Version),
			FloorFromEvent: ev.Versioned && floorFromEvent(ev.old, ev.Version),
			Generation:     s.generation(), Verified: ev.at, Expires: s.expiry(ev.at, false),
		},
	}
}

// set stores the value of an event. It is Trusted if it grants nothing, and succeeds a version that
// is known to be current. Otherwise it waits for the origin to confirm it (C4).
func (ev *event) set() {
	s, old := ev.store, ev.old
	d := ev.draft()
	d.Value = ev.Value
	if old.IsValid() && ev.Version == old.HighestVersion() { // two values have this version
		d.Versioned = false
	}
	grants := ev.grants(&d)
	switch {
	case !grants && ev.followsShownGrant(&d):
		s.claims.get(ev.Key).endDispute()
		if d.Versioned {
			d.State, d.Next = table.Trusted, due.None
		}
	case ev.continuesDispute():
		d.State = table.Disputed
	case grants || old.Is(table.Granting):
		d.State = table.Granting
		s.leaveToLeader(&d, old)
	case succeeds(&d, old):
		d.State, d.Next, d.Due = table.Trusted, old.Next, old.Due()
		d.Expires = min(d.Expires, old.Expires) // the TTL counts from the last origin read (C10)
	case s.kind.ConfirmAfter == 0: // the publisher guarantees the order
		d.State, d.Next = table.Trusted, due.None
	}
	if d.State == table.Trusted && ev.Versioned {
		s.checkCommit(&d)
	}
	s.put(&d)
}

// continuesDispute reports whether the item is in dispute, or was so until it lost its value.
func (ev *event) continuesDispute() bool {
	if ev.old.IsValid() || ev.old.InDispute() {
		return ev.old.Is(table.Disputed, table.Behind)
	}
	c := ev.store.claims.get(ev.Key)
	return c != nil && c.isContested
}

// succeeds reports whether an event's version is the latest. That takes a lower version that was
// verified in the current generation. The number alone proves nothing:
//
//  1. Versions 6 and 7 are committed. The event of 7 is lost, which causes a doubt.
//  2. The event of 6 arrives late, and is higher than the entry's 5.
func succeeds(d *table.Draft, old *entry) bool {
	if !old.Is(table.Trusted, table.Outdated) || !d.Versioned || !old.Versioned {
		return false
	}
	return d.Version > old.HighestVersion() && d.Verified < old.Expires &&
		old.Generation == d.Generation && d.Generation.Started()
}

// remove makes the item absent until the origin confirms it. With a new version and a value, the
// event may have removed only a part of the item, so a decision asks the origin first.
func (ev *event) remove() *entry {
	s, old := ev.store, ev.old
	d := ev.draft()
	d.Absent = true
	mayExist := ev.Value != nil && old != nil && old.Versioned && ev.Version > old.HighestVersion()
	grants := ev.grants(&d) // an operation without a price may be free
	switch {
	case s.claims.get(ev.Key) != nil && (mayExist || ev.continuesDispute()):
		d.State = table.Disputed
	case grants || old.Is(table.Granting):
		d.State = table.Granting
	}
	return s.put(&d)
}

// invalidate makes the entry Outdated. For a missing key it may leave a stub, which keeps the floor
// and stops completeness from making the key absent.
func (ev *event) invalidate() {
	s, old := ev.store, ev.old
	if old == nil {
		if ev.Versioned || s.needsStub() {
			s.putStub(ev.Key, ev.Version, ev.Versioned)
			ev.noteInvalidated()
		}
		return
	}
	d := s.outdated(old)
	rechecksEvent := old.Next == due.Recheck && old.Source == table.FromEvent
	if old.Next == due.Confirm || old.Next == due.Rollback || rechecksEvent {
		d.Next = old.Next // or events with and without values could put the check off in turns
	}
	d.Floor = max(old.HighestVersion(), ev.Version)
	d.FloorFromEvent = ev.Versioned && floorFromEvent(old, ev.Version)
	// Without a new version, the event may announce any, so no later event can succeed the entry.
	if ev.Version > old.HighestVersion() && !old.IsUnconfirmed() {
		d.Generation = old.Generation
	}
	s.put(&d)
	if old.IsValid() {
		ev.noteInvalidated()
	}
}

func (ev *event) isReread() bool { return ev.Reread && ev.Kind.Class == Critical }

// noteInvalidated tells the list, unless the item's own read will settle the matter.
func (ev *event) noteInvalidated() {
	isSettled := ev.isReread() && ev.Kind.NoLag
	if !isSettled {
		ev.store.list.noteInvalidated()
	}
}

// outdated returns the draft of an entry whose value is known to be old. It needs no check.
func (s *store) outdated(old *entry) table.Draft {
	d := old.Draft()
	d.Generation, d.Next = 0, due.None
	if d.State != table.Stub {
		d.State = table.Outdated
	}
	if s.isEarly(old) { // for an event that succeeds it
		d.Next = due.Second
	}
	return d
}

// applyLower handles an event with a lower version than the entry's. Usually the event is late, so
// the entry stays FRESH while the node asks the origin, but no longer than the bound.
func (ev *event) applyLower(heard *late.Event) {
	s, old := ev.store, ev.old
	if old == nil {
		if s.needsStub() {
			s.putStub(ev.Key, heard.Floor, false)
		}
		return
	}
	d := old.Draft()
	d.FloorFromEvent = false // the origin may have gone back
	if old.IsValid() && !heard.RepeatsValue() {
		d.Next, d.Due = due.Recheck, dueBy(old, ev.at.Add(late.MinRetry))
		d.Expires = min(d.Expires, heard.Published.Add(s.bound()))
	}
	s.put(&d)
}
