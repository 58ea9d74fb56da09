package table

import (
	"sync/atomic"
	"time"
)

// Table holds the entries of one kind of one tenant. [Account.Add] makes it usable.
type Table struct {
	slots     atomic.Pointer[slots]
	rest      atomic.Pointer[Entry]
	evictor   atomic.Pointer[evictor]
	epoch     atomic.Uint32 // of the evictor
	edits     uint32
	losses    uint32
	priority  Priority
	isFlooded bool // from a refused absence until a sweep leaves no surplus
	user      User
	account   *Account
	next      *Table // of the account
}

// User is the user of a table.
type User interface {
	// KeptFor returns how long the table keeps an expired entry.
	KeptFor() time.Duration
	// Evicted reports an eviction.
	Evicted(key string)
}

// EmptyBytes returns the bytes that a table without entries is charged with.
func EmptyBytes() int64 { return slotsSize(minSlots) + int64(entrySize) }

// Get returns the entry of a key, or nil. It needs no lock.
func (t *Table) Get(key string) *Entry {
	e, _ := t.slots.Load().find(t.account.budget.Hash(key), key)
	return e
}

// Lookup returns the entry of a key, or else the rest, or nil. It needs no lock. The rest counts
// only if it is the same before and after the search:
//
//  1. The search finds no entry, because it was evicted, or has not arrived yet.
//  2. A list stores that entry, and sets the rest.
//  3. The reader loads the rest, which would call the item absent.
func (t *Table) Lookup(hash uint32, key string) (e *Entry, isOwn bool) {
	rest := t.rest.Load()
	if e, _ := t.slots.Load().find(hash, key); e != nil {
		return e, true
	}
	if rest != t.rest.Load() {
		return nil, false
	}
	return rest, false
}

// Rest returns the entry that stands for all missing keys, or nil unless the table is complete. It
// is an absence, or a stub if the list may lack items. It needs no lock.
func (t *Table) Rest() *Entry { return t.rest.Load() }

// SetRest replaces the result of Rest.
func (t *Table) SetRest(e *Entry) { t.rest.Store(e) }

// NoteLoss records that a missing key may exist (C10).
func (t *Table) NoteLoss() {
	t.losses++
	t.rest.Store(nil)
}

// Losses changes with each NoteLoss.
func (t *Table) Losses() uint32 { return t.losses }

// NoteEdit records that the entries may no longer match their last list.
func (t *Table) NoteEdit() { t.edits++ }

// Edits changes with each NoteEdit, and with each change of a key, value, version, or state.
func (t *Table) Edits() uint32 { return t.edits }

// Len returns the number of entries.
func (t *Table) Len() int { return t.slots.Load().entries }

// All yields the entries. It needs no lock, and may miss changes during the loop.
func (t *Table) All(yield func(*Entry) bool) {
	s := t.slots.Load()
	for e, after := s.next(0); e != nil && yield(e); {
		e, after = s.next(after)
	}
}

// Search returns the next entry that matches, and the cursor after it. The first cursor is 0. It
// needs no lock. A walk may miss entries if the table grows meanwhile.
func (t *Table) Search(cursor int, matches func(*Entry) bool) (e *Entry, after int) {
	s := t.slots.Load()
	e, after = s.next(cursor)
	for e != nil && !matches(e) {
		e, after = s.next(after)
	}
	return e, after
}

// Count returns the number of entries that match. It needs no lock.
func (t *Table) Count(matches func(*Entry) bool) (n int) {
	for e := range t.All {
		if matches(e) {
			n++
		}
	}
	return n
}

// Bytes returns the size of the entries and their slots. It needs no lock.
func (t *Table) Bytes() int64 {
	n := slotsSize(len(t.slots.Load().at))
	for e := range t.All {
		n += e.Bytes()
	}
	return n
}

// Charged returns all bytes that the account is charged with for the table.
func (t *Table) Charged() int64 { return t.Bytes() + int64(entrySize) + t.evictor.Load().charge() }

// Put stores a draft, and may evict entries for it. It returns the old entry and the new one. If
// that is nil, it did not fit, and the old one is gone too.
func (t *Table) Put(d *Draft) (old, e *Entry) {
	a := t.account
	e = d.Entry()
	e.hash = a.budget.Hash(d.Key)
	old, slot := t.slots.Load().find(e.hash, d.Key)
	replaced := old
	switch {
	case old != nil && e.Bytes() <= old.Bytes():
		a.Charge(e.Bytes() - old.Bytes())
	case t.admit(e, old == nil):
		replaced, slot = t.slots.Load().find(e.hash, d.Key) // it may have been evicted
		if replaced != nil {
			a.Charge(-replaced.Bytes())
		}
	default:
		t.NoteLoss()
		t.remove(e)
		return old, nil
	}
	if replaced == nil {
		t.noteNew(e)
		a.budget.entries[t.priority].Add(1)
	} else {
		e.inherit(replaced)
	}
	if !replaced.Matches(d) || replaced.State != d.State {
		t.edits++
	}
	a.sweepAt = min(a.sweepAt, e.Expires.Add(t.user.KeptFor()))
	t.slots.Load().put(slot, e)
	return old, e
}

// makeRoom charges an entry, and adds slots if it needs them. It reports whether both fit.
func (t *Table) makeRoom(e *Entry, p Priority) bool {
	a := t.account
	if !a.Reserve(e.Bytes(), p) {
		return false
	}
	s := t.slots.Load()
	if s == a.budget.noSlots { // the table has been charged for this size
		t.slots.Store(newSlots(minSlots))
		return true
	}
	size, growth := s.nextSize(), s.growth()
	if old, _ := s.find(e.hash, e.Key()); old != nil || size == 0 {
		return true
	}
	if !a.Reserve(growth, p) {
		a.Charge(-e.Bytes())
		return false
	}
	t.resize(size, growth)
	return true
}

// resize moves the entries to new slots, for which some bytes are reserved. The old slots do not
// change again, so their readers can finish.
func (t *Table) resize(size int, reserved int64) {
	old, next := t.slots.Load(), newSlots(size)
	next.hand = old.hand
	for e := range t.All {
		_, slot := next.find(e.hash, "")
		next.put(slot, e)
	}
	t.account.Charge(slotsSize(size) - slotsSize(len(old.at)) - reserved)
	t.slots.Store(next)
}

// EntryBytes returns the size of an entry with a payload of n bytes, without its slot.
func EntryBytes(n int) int64 { return int64(entrySize + n) }

// Crowds reports whether a new entry with a payload of n bytes would evict one of this table, or
// find none to evict. A surplus of absences does not count.
func (t *Table) Crowds(n int) bool {
	a, need := t.account, EntryBytes(n)
	need += need/4 + t.slots.Load().growth() // the allocator rounds up
	if limit := a.Limit(); a.Bytes()+need <= limit || need > limit {
		return false // Put evicts nothing for a value that is larger than the budget
	}
	victim := a.tableToEvict(t.priority)
	return victim == nil || (victim == t && t.surplus() <= 0)
}

// Delete removes the entry of an item that does not exist. The table stays complete.
func (t *Table) Delete(e *Entry) {
	t.remove(e)
	s := t.slots.Load()
	if size := len(s.at) / 2; size >= minSlots && s.entries*8 < len(s.at) {
		t.resize(size, 0)
	}
}

// remove removes the entry that has the key of e, if there is one.
func (t *Table) remove(e *Entry) {
	s := t.slots.Load()
	old, slot := s.find(e.hash, e.Key())
	if old == nil {
		return
	}
	t.account.Charge(-old.Bytes())
	t.account.budget.entries[t.priority].Add(-1)
	t.edits++
	s.put(slot, tombstone)
	s.entries--
}
