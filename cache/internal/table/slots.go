package table

import (
	"sync/atomic"
	"unsafe"
)

// slots is an open-addressing hash table with linear probing. Reads take no lock. A removed entry
// leaves a tombstone, so that a concurrent reader never misses a key that is present.
type slots struct {
	at       []atomic.Pointer[Entry]
	used     uint32 // slots with an entry or a tombstone
	absences uint32
	entries  int
	hand     int // the slot that eviction examined last
}

// minSlots is the size of a new table: one cache line.
const minSlots = 8

// tombstone has the empty key, which no item has.
var tombstone = &Entry{} //nolint:gochecknoglobals // never written; only its address matters

func newSlots(n int) *slots { return &slots{at: make([]atomic.Pointer[Entry], n)} }

// slotsSize returns the bytes of n slots.
func slotsSize(n int) int64 {
	return int64(unsafe.Sizeof(slots{})) + int64(n)*int64(unsafe.Sizeof(atomic.Pointer[Entry]{}))
}

// find returns the entry of a key and its slot. Without one, it returns the first free slot.
func (s *slots) find(hash uint32, key string) (e *Entry, slot int) {
	all, free := s.at, -1
	mask := uint32(len(all) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		e := all[i].Load()
		switch {
		case e == nil && free >= 0:
			return nil, free
		case e == nil:
			return nil, int(i)
		case e.hash == hash && e.Key() == key:
			return e, int(i)
		case e == tombstone && free < 0:
			free = int(i)
		}
	}
}

// put stores an entry in the slot that find has returned.
func (s *slots) put(slot int, e *Entry) {
	old := s.at[slot].Swap(e)
	if old.isAbsence() {
		s.absences--
	}
	if e.isAbsence() {
		s.absences++
	}
	switch old {
	case nil:
		s.used++
		s.entries++
	case tombstone:
		s.entries++
	}
}

// nextSize returns the number of slots for one more entry, or 0 if these will do. Beyond three
// quarters, searches grow quadratically. The size stays if tombstones take most of the space.
func (s *slots) nextSize() int {
	switch {
	case (int(s.used)+1)*4 <= len(s.at)*3:
		return 0
	case (s.entries+1)*2 > len(s.at):
		return len(s.at) * 2
	}
	return len(s.at)
}

// growth returns the bytes that nextSize adds.
func (s *slots) growth() int64 { return max(0, slotsSize(s.nextSize())-slotsSize(len(s.at))) }

// next returns the first entry from a slot on and the slot after it, or nil.
func (s *slots) next(slot int) (e *Entry, after int) {
	for ; slot < len(s.at); slot++ {
		if e := s.at[slot].Load(); e != nil && e != tombstone {
			return e, slot + 1
		}
	}
	return nil, 0
}
