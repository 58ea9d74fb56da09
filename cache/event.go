package cache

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
	s := t.ensureStore(c.Kind)
	if s == nil || c.Kind.Class == OnDemand {
		return OutcomeIgnoredOld
	}
	a := s.arrival(&c)
	news := s.hear(c.Key, &a)
	if s.load != nil {
		s.load.noteChange(c.Key, c.Versioned)
	}
	outcome := OutcomeIgnoredOld
	if !a.isLower() {
		outcome = s.apply(&c)
	} else if news {
		s.applyLower(c.Key, &a)
	}
	if c.Reread {
		s.reread(c.Key)
	}
	if !a.repeatsValue() {
		s.edits++ // the next list has no validator, even if the item has no entry
	}
	if news || outcome != OutcomeIgnoredOld { // even an old event may be newer than a read in flight
		t.flights.revoke(itemKey{c.Kind, c.Key})
	}
	// Also an old event: a copy somewhere else may be older than the entry here.
	t.noteChange(c.Kind, c.Key, false)
	t.fitHistory()
	return outcome
}

func (s *store) apply(c *Change) Outcome {
	old := s.entry(c.Key)
	if c.repeats(old) {
		if old.has(disputed) { // its transaction may have been tried again
			s.scheduleConfirm(c.Key, recheckAfter)
		}
		return OutcomeIgnoredOld
	}
	s.renewSide(old, c)
	switch c.Effect {
	case Set:
		s.applySet(old, c)
		return OutcomeSet
	case Remove:
		s.applyRemove(old, c)
		return OutcomeRemoved
	default:
		s.applyInvalidate(old, c)
		return OutcomeInvalidated
	}
}

// repeats reports whether the change has the version and the value of the entry. The same version
// without that value is no repetition, because not every change raises a version.
func (c *Change) repeats(e *entry) bool {
	if !c.Versioned || !e.isValid() || c.Version != e.highestVersion() {
		return false
	}
	if e.has(negative) {
		return c.Effect == Remove
	}
	return c.Effect == Set && e.sameValue(c.Value)
}

// renewSide updates the other side of the item's claim. A new value stays in dispute with the
// origin's side, until the origin agrees.
func (s *store) renewSide(old *entry, c *Change) {
	open := s.claims.byKey[c.Key]
	switch {
	case c.Effect == Invalidate && c.Value != nil:
		s.keepSide(open, &Side{Value: c.Value})
	case c.Effect == Invalidate, !old.isValid(), !old.has(disputed):
		s.keepSide(open, nil)
	}
}

// applySet stores the value of an event. It is FRESH if it succeeds a version that is known to be
// current. Otherwise it is PROVISIONAL until the origin confirms it (C4).
func (s *store) applySet(old *entry, c *Change) {
	e := s.newFromEvent(old, c).withPayload(payload{key: c.Key, value: c.Value})
	contradicts := old.isValid() && c.Version == old.highestVersion()
	if c.Versioned && !contradicts {
		e.flags |= versioned
	}
	switch {
	case old != nil && old.has(disputed):
		e.flags |= provisional | disputed
	case e.succeeds(old):
		e.expires = min(e.expires, old.expires)
		e.flags |= old.flags & (recheck | unsettled)
	case s.kind.ConfirmAfter > 0:
		e.flags |= provisional
	}
	switch {
	case e.has(provisional):
		if s.put(e) {
			s.scheduleConfirm(c.Key, s.kind.ConfirmAfter)
		}
	case c.Versioned && s.kind.CheckEvents && s.lag().maxLag > 0:
		s.putUnchecked(c.Key, e)
	default:
		s.put(e)
	}
}

// succeeds reports whether an event's version is the latest. This is so if a lower version was
// verified in the current generation, because no event has been lost since. The version number
// alone proves nothing: the event may be late, and a later one may be lost.
//
// An event does not extend the TTL, which counts from the last origin read (C10).
func (e *entry) succeeds(old *entry) bool {
	if old == nil || !e.has(versioned) || !old.has(versioned) || old.has(provisional|stub) {
		return false
	}
	return e.version > old.highestVersion() && e.verified < old.expires &&
		old.generation == e.generation && e.generation.started()
}

// applyRemove makes the item absent until the origin confirms it. With a new version and a value,
// the event may have removed only a part of the item, so a decision asks the origin first.
func (s *store) applyRemove(old *entry, c *Change) {
	e := s.newFromEvent(old, c).withPayload(payload{key: c.Key})
	e.flags |= negative | provisional
	if c.Versioned {
		e.flags |= versioned
	}
	mayExist := c.Value != nil && old != nil && old.has(versioned) && c.Version > old.highestVersion()
	if s.claims.byKey[c.Key] != nil && (mayExist || old != nil && old.has(disputed)) {
		e.flags |= disputed
	}
	if s.put(e) {
		s.scheduleConfirm(c.Key, s.kind.ConfirmAfter)
	}
}

// applyInvalidate marks the entry as out of date. For a missing key it may leave a stub, which
// keeps the floor and stops completeness from making the key absent. Without a new version, the
// invalidation may announce any, so no later event can succeed the entry.
func (s *store) applyInvalidate(old *entry, c *Change) {
	switch {
	case old != nil:
		e := old.with(invalidated|c.flagsAfter(old), unconfirmed|unshown)
		e.floor = max(old.highestVersion(), c.Version)
		if c.Version <= old.highestVersion() || old.has(provisional) {
			e.generation = 0
		}
		s.put(e)
		if old.isValid() {
			s.noteInvalidated()
		}
	case c.Versioned || s.needsStub():
		e := s.newFromEvent(nil, c).withPayload(payload{key: c.Key})
		e.flags |= stub
		s.put(e)
		s.noteInvalidated()
	}
}

// applyLower handles an event with a lower version than the entry's. Usually the event is late, so
// the entry stays FRESH while the node asks the origin, but no longer than the bound.
func (s *store) applyLower(key string, a *arrival) {
	old := s.entry(key)
	switch {
	case old == nil:
		if s.needsStub() {
			s.putStub(key, a.floor)
		}
	case old.isValid() && !a.repeatsValue():
		e := old.with(recheck, unshown)
		e.expires = min(e.expires, a.published.add(s.tenant.cfg.Bound))
		if s.put(e) {
			s.scheduleConfirm(key, recheckAfter)
		}
	case old.has(unshown): // the origin may have gone back
		s.put(old.with(0, unshown))
	}
}

// flagsAfter returns the flag unshown if the origin has yet to show the version of the change.
func (c *Change) flagsAfter(old *entry) flags {
	if c.Versioned && (old == nil || old.has(unshown) || c.Version > old.highestVersion()) {
		return unshown
	}
	return 0
}

// putStub records that an item without an entry may exist.
func (s *store) putStub(key string, floor uint64) {
	e := s.newFromEvent(nil, &Change{Key: key, Version: floor}).withPayload(payload{key: key})
	e.flags |= stub
	s.put(e)
}

// newFromEvent returns the entry that an event creates, without its payload.
func (s *store) newFromEvent(old *entry, c *Change) *entry {
	t := s.tenant
	now := t.cache.clock.now()
	e := &entry{
		version: c.Version, floor: max(old.highestVersion(), c.Version), generation: s.generation(),
		verified: now, expires: now.add(s.jitter(s.ttl())), hash: t.cache.hash(c.Key),
		flags: fromEvent | c.flagsAfter(old),
	}
	if old != nil {
		e.refBits.Store(old.refBits.Load() &^ refreshBits)
	}
	return e
}
