package table

// Anybody can invent keys, so absences must not take the room of values. A few absences of a table
// count like its other entries, so that a full tenant still remembers a busy wrong key. The others
// are its surplus, which ranks just below the priority of the table:
//
//   - A new one evicts only lower priorities. Without room, it is not kept, and sweeps then free
//     the absences of its table as soon as they expire.
//   - They are evicted before all other entries of their priority.

const (
	// A table may have fewAbsences without a surplus, or one in absenceShare entries. The share bounds
	// the search for an absence to evict.
	fewAbsences  = 16
	absenceShare = 256
)

// isAbsence reports whether the origin has said that the item does not exist. The entry may be nil.
func (e *Entry) isAbsence() bool { return e.Is(Trusted) && e.Absent }

// surplus returns the number of absences beyond the few. It may be negative.
func (t *Table) surplus() int {
	s := t.slots.Load()
	return int(s.absences) - max(fewAbsences, s.entries/absenceShare)
}

// admit is makeRoom with the priority that an entry deserves.
func (t *Table) admit(e *Entry, isNew bool) bool {
	isSurplus := isNew && e.isAbsence() && t.surplus() >= 0
	if !isSurplus {
		return t.makeRoom(e, t.priority)
	}
	if !t.makeRoom(e, t.priority-1) {
		t.isFlooded = true
		t.account.sweepAt = 0
		return false
	}
	t.account.budget.lastSurplus.Store(t.account)
	return true
}

// nextAbsence returns an absence of a table that has some.
func (t *Table) nextAbsence() (e *Entry) {
	s := t.slots.Load()
	for !e.isAbsence() {
		e, s.hand = s.next(s.hand)
	}
	return e
}

// tableWithSurplus returns a table of a priority that has a surplus, or nil.
func (a *Account) tableWithSurplus(p Priority) *Table {
	for t := a.tables; t != nil; t = t.next {
		if t.priority == p && t.surplus() > 0 {
			return t
		}
	}
	return nil
}

// evictSurplus tries to free n bytes of the node from the latest surplus of a reference kind. A
// sample of large accounts would seldom find it. The caller holds the mutex of own.
func (b *Budget) evictSurplus(n int64, own *Account) {
	a := b.lastSurplus.Load()
	if a == nil || b.Bytes()+n <= b.Limit() {
		return
	}
	if a != own {
		if !a.mu.TryLock() {
			return
		}
		defer a.mu.Unlock()
	}
	for b.Bytes()+n > b.Limit() && a.tableWithSurplus(Reference) != nil {
		a.Evict(Reference)
	}
}
