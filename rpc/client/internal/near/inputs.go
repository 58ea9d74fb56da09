package near

import (
	"strings"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// rosterKey is the key of a kind's roster in a table. No item has it.
const rosterKey = "\n"

// HasRoom reports whether the store takes copies that nobody has asked for. They leave a quarter of
// it to the others.
func (s *Store) HasRoom() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasRoomFor(0)
}

func (s *Store) hasRoomFor(bytes int64) bool { return s.stats.Bytes+bytes < s.size/4*3 }

// AddInputs adds the inputs of which a tenant has no copies, if there is room for all. Asker names
// the tenant of the open read that asked for them, or is nil.
func (s *Shelf) AddInputs(m *tenantryv1.SessionInputs, asker *Key) {
	lease := s.Lease()
	if lease == nil {
		return
	}
	inputs, bytes := make([]record, len(m.GetCopies())), int64(tenantBytes)
	for i, c := range m.GetCopies() {
		e := entry{c.GetKind(), c.GetKey()}
		if e.key == "" {
			e.key = rosterKey
		}
		age, keep := milliseconds(c.GetAgeMs()), milliseconds(c.GetKeepMs())
		inputs[i] = pack(e, c, nil, "", termOf(lease.Since, age, keep))
		bytes += inputs[i].size()
	}

	now := s.store.Now()
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if asker != nil && s.store.hasRoomFor(bytes) {
		s.open(name{asker.Scope, asker.Tenant}, s.feed(m.GetTenant()))
	}
	for _, t := range s.tenants(m.GetTenant()) {
		if s.store.hasRoomFor(bytes) {
			s.store.removeExpired(t, now, 0)
			s.store.change(t, func() { t.addMissing(inputs) })
		}
	}
	s.store.makeRoom(nil) // the sizes were estimates
}

// addMissing adds each copy whose entry is not in the table, unless callers have seen another
// value. The caller holds mu.
func (t *tenant) addMissing(copies []record) {
	if t.table.headBytes > maxHeadBytes {
		return
	}
	headBytes := 0
	for _, c := range copies {
		headBytes += c.head.size()
	}
	t.table.reserve(len(copies), headBytes)
	for _, c := range copies {
		e := c.entry()
		if t.table.index(e) < 0 && t.shelf.vacancies[place{t, e}].admits(c.digest) {
			t.add(c, 0)
		}
	}
	t.table.rebuild(t.table.count, t.table.headBytes) // puts the heads in the order of their slots
}

// rosterWithout returns the slot of a roster by which an item does not exist, or -1.
func (t *table) rosterWithout(e entry) int {
	i := t.index(entry{e.kind, rosterKey})
	if i < 0 {
		return -1
	}
	for key := range strings.SplitSeq(t.at(i).part(valuePart), "\n") {
		if key == e.key {
			return -1
		}
	}
	return i
}

// doubtAbsence deletes a roster by which an item does not exist.
func (s *Store) doubtAbsence(t *tenant, e entry) {
	if i := t.table.rosterWithout(e); i >= 0 {
		s.change(t, func() { t.remove(i) })
	}
}
