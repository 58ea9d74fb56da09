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
	// Value is the canonical JSON value of a Set. The cache copies it.
	Value []byte
	// Version is valid only if Versioned is set.
	Version   uint64
	Versioned bool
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
	if !a.isRival() {
		outcome = s.apply(&c)
	} else if news {
		s.challenge(c.Key, &a)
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
		return OutcomeIgnoredOld
	}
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

// repeats reports whether the entry already reflects the change. The same version with another
// value is no repetition. One of the two is wrong, and the origin must decide.
func (c *Change) repeats(e *entry) bool {
	if !c.Versioned || e == nil || c.Version != e.highestVersion() {
		return false
	}
	switch c.Effect {
	case Set:
		return e.isValid() && !e.has(negative) && e.sameValue(c.Value)
	case Remove:
		return e.isValid() && e.has(negative)
	default: // the invalidation announces the version in memory, or came before
		return !e.isValid() || e.has(versioned) && e.version == c.Version
	}
}

// applySet stores the value of an event. It is FRESH if it succeeds a version that is known to be
// current. Otherwise it is PROVISIONAL until the origin confirms it (C4).
func (s *store) applySet(old *entry, c *Change) {
	e := s.newFromEvent(old, c).withPayload(payload{key: c.Key, value: c.Value})
	contradicts := old != nil && c.Version == old.highestVersion() && !old.has(invalidated|stub)
	if c.Versioned && !contradicts {
		e.flags |= versioned
	}
	switch {
	case e.succeeds(old):
		e.expires = min(e.expires, old.expires)
		e.flags |= old.flags & (recheck | unsettled)
	case s.kind.ConfirmAfter > 0:
		e.flags |= provisional
	}
	if s.put(e) && e.has(provisional) {
		s.scheduleConfirm(c.Key, s.kind.ConfirmAfter)
	}
}

// succeeds reports whether an event's version is the latest. This is so if the version before it
// was verified in the current generation, because no event has been lost since. The version number
// alone proves nothing: the event may be late, and a later one may be lost.
//
// An event does not extend the TTL, which counts from the last origin read (C10).
func (e *entry) succeeds(old *entry) bool {
	return old != nil && e.has(versioned) && old.has(versioned) && !old.has(provisional|stub) &&
		old.generation == e.generation && e.generation.started() && e.verified < old.expires
}

// applyRemove makes the item absent until the origin confirms it.
func (s *store) applyRemove(old *entry, c *Change) {
	e := s.newFromEvent(old, c).withPayload(payload{key: c.Key})
	e.flags |= negative | provisional
	if c.Versioned {
		e.flags |= versioned
	}
	if s.put(e) {
		s.scheduleConfirm(c.Key, s.kind.ConfirmAfter)
	}
}

// applyInvalidate marks the entry as out of date. For a missing key it may leave a stub, which
// keeps the floor and stops completeness from making the key absent. An unversioned invalidation
// may announce any version, so no later event can succeed the entry.
func (s *store) applyInvalidate(old *entry, c *Change) {
	switch {
	case old != nil:
		e := old.with(invalidated, unconfirmed)
		e.floor = max(old.highestVersion(), c.Version)
		if !c.Versioned || old.has(provisional) {
			e.generation = 0
		}
		s.put(e)
	case c.Versioned || s.needsStub():
		s.putStub(c.Key, c.Version)
	}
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
		version: c.Version, floor: max(old.highestVersion(), c.Version), generation: t.generation(),
		verified: now, expires: now.add(jitter(s.ttl())), hash: t.cache.hash(c.Key), flags: fromEvent,
	}
	if old != nil {
		e.refBits.Store(old.refBits.Load() &^ refreshBits)
	}
	return e
}
