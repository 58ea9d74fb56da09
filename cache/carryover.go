package cache

import "strings"

// A changed kind loses its entries, because its values may have a new shape. But the origin may
// still lag behind an event:
//
//  1. An event suspends a user.
//  2. A reload changes the kind, and the node reads the user again.
//  3. A late replica says "active". Without the claim of step 1, that would be FRESH.
//
// So the new store begins like one whose entries were all evicted. The digests in a claim may no
// longer match any value. Versions then decide, and without them the dispute ends after MaxLag.

// carryover is a store's knowledge of changes, without its values.
type carryover struct {
	claims    map[string]*openClaim
	forgotten instant
	// floors has the versions that only an event has shown. They outlast their claims.
	floors map[string]uint64
	past   *past // may be nil
}

func (s *store) carryover() carryover {
	c := carryover{
		claims: s.claims.byKey, forgotten: s.claims.forgotten, floors: make(map[string]uint64),
		past: s.past.Load(),
	}
	for e := range s.table.All {
		if e.FloorFromEvent {
			c.floors[strings.Clone(e.Key())] = e.HighestVersion()
		}
	}
	return c
}

// inherit passes a carryover to the store of a kind. Callers hold mu.
func (t *Tenant) inherit(k *Kind, from *carryover) {
	s := t.stores.ensure(k)
	if s == nil {
		return
	}
	s.claims.forgotten = from.forgotten
	for key, old := range from.claims {
		c := s.claims.open(key, old.Last())
		if c == nil {
			s.claims.forgotten = max(s.claims.forgotten, old.Last())
			continue
		}
		*c = *old
		c.other, c.earlier = nil, nil // values of the old kind
	}
	for key, floor := range from.floors {
		s.putStub(key, floor, true)
	}
	if from.past != nil {
		p := s.ensurePast()
		p.change.Store(from.past.change.Load())
		p.distrustedAt.Store(from.past.distrustedAt.Load())
	}
}
