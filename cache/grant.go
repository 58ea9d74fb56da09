package cache

import (
	"github.com/tenantry/tenantry/cache/internal/table"
)

// An event takes a right away at once, and grants one only when the origin agrees (C4). It may be
// rolled back, replayed, or forged:
//
//  1. An event adds a permission to a role. The entry is Granting, and the claim keeps the earlier
//     value as the other side.
//  2. Plain reads get the event's value. A yes that both sides give is an answer too.
//  3. A decision that needs the new permission waits for a read, which ends the state.

// Widening reports whether a new state of an item may allow a request that the earlier one does
// not. Each side with a value has its parsed form. It must be fast.
type Widening func(kind string, before, after Side) bool

func unknownSide() Side { return Side{Unknown: true} }

func sideOf(e *entry) Side { return Side{Value: e.Value(), Parsed: e.Parsed(), Absent: e.Absent} }

func sideOfDraft(d *table.Draft) Side {
	return Side{Value: d.Value, Parsed: d.Parsed, Absent: d.Absent}
}

func (s *store) widens(before, after Side) bool {
	return s.kind.IsInput &&
		s.tenant.cache.cfg.Widens(s.kind.Name, s.withParsed(before), s.withParsed(after))
}

// grantState describes the latest grant of a claim, until the origin has shown it.
type grantState struct {
	at      instant // the arrival of the event; 0 without a grant
	version uint64  // of the event, or 0

	// A revoked read has shown the grant in this generation, or else it is 0. The other side of the
	// claim is its result.
	shownIn      generation
	shownVersion uint64
}

// grants reports whether the value of an event may allow more than the entry, and then makes the
// claim keep the other side.
func (ev *event) grants(d *table.Draft) bool {
	s, before := ev.store, ev.before()
	if !s.widens(before, sideOfDraft(d)) {
		return false
	}
	// The item has one of three values now. So the other side must allow no more than the first two.
	if other := s.otherSide(ev.old); other != nil && !before.Unknown {
		switch {
		case !s.widens(before, *other):
			before = *other
		case s.widens(*other, before):
			before = unknownSide()
		}
	}
	if s.lag().MaxLag <= 0 && s.claims.get(ev.Key) == nil {
		s.claims.add(ev.Key, ev.at) // it hears no event, and only keeps the side
	}
	s.claims.keepSide(ev.Key, &before)
	if c := s.claims.get(ev.Key); c != nil {
		c.grant = grantState{at: ev.at, version: d.Version}
	}
	return true
}

// before returns the item before the event. An entry in doubt is unknown: it may have missed the
// revocation that a replayed event undoes.
func (ev *event) before() Side {
	s := ev.store
	e := s.lookup(ev.Key)
	isCurrent := e.IsValid() && e.Generation.Started() && e.Generation == s.generation()
	if !isCurrent || ev.at >= e.Expires || (e.HasTwoSides() && s.otherSide(e) == nil) {
		return unknownSide()
	}
	return sideOf(e)
}

// otherSide returns the second value that a yes needs. It returns nil without a dispute, and if
// the caller must read the origin. The entry may be nil.
func (s *store) otherSide(e *entry) *Side {
	if !e.InDispute() {
		return nil
	}
	side := s.claims.side(e.Key())
	switch {
	case side == nil:
		return nil
	case e.State == table.Granting:
		earlier := *side
		earlier.Earlier = true
		return &earlier
	case side.Unknown:
		return nil
	}
	return side
}

// noteShown records a revoked result that keepSide has just made the other side.
func (g *grantState) noteShown(r *result) {
	if g.at != 0 && r.start > g.at && r.version >= g.version {
		g.shownIn, g.shownVersion = r.generation, r.version
	}
}

// followsShownGrant reports whether an event only takes away from a result that has shown the
// latest grant. The debits of a busy wallet revoke each read, so no result could end its dispute.
func (ev *event) followsShownGrant(d *table.Draft) bool {
	s := ev.store
	c := s.claims.get(ev.Key)
	if c == nil || c.other == nil || !ev.old.HasTwoSides() {
		return false
	}
	isShown := c.grant.shownIn.Started() && c.grant.shownIn == d.Generation
	return isShown && d.Version >= c.grant.shownVersion && d.Versioned == (c.grant.version > 0) &&
		!s.widens(*c.other, sideOfDraft(d))
}
