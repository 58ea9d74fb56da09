package cache

import "strings"

// A changed kind loses its entries, because its values may have another shape. But the origin may
// still lag behind an event:
//
//  1. An event suspends a user.
//  2. A reload changes the kind, and the node reads the user again.
//  3. A late replica says "active". Without the claim of step 1, that would be FRESH.
//
// So the new store begins like one whose entries were all evicted. The digests in a claim may no
// longer match any value. Versions then decide, and without them the dispute ends after MaxLag.

// legacy is what a store knows of changes, apart from its values.
type legacy struct {
	claims    map[string]*openClaim
	forgotten instant
	// floors has the versions that only an event has shown. They outlast their claims.
	floors map[string]uint64
	past   *past // may be nil
}

func (s *store) legacy() legacy {
	l := legacy{claims: s.claims.byKey, forgotten: s.claims.forgotten, past: s.past.Load()}
	l.floors = make(map[string]uint64)
	for e := range s.table.All {
		if e.FloorFromEvent {
			l.floors[strings.Clone(e.Key())] = e.HighestVersion()
		}
	}
	return l
}

// inherit passes a legacy to the store of a kind. Callers hold mu.
func (t *Tenant) inherit(k *Kind, l *legacy) {
	s := t.stores.ensure(k)
	if s == nil {
		return
	}
	s.claims.forgotten = l.forgotten
	for key, old := range l.claims {
		c := s.claims.open(key, old.Last())
		if c == nil {
			s.claims.forgotten = max(s.claims.forgotten, old.Last())
			continue
		}
		*c = *old
		c.other = nil // a value of the old kind
	}
	for key, floor := range l.floors {
		s.putStub(key, floor, true)
	}
	if l.past != nil {
		p := s.ensurePast()
		p.change.Store(l.past.change.Load())
		p.distrustedAt.Store(l.past.distrustedAt.Load())
	}
}
