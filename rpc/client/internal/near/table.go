package near

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// entry names an entry of a tenant.
type entry struct{ kind, key string }

// table is a hash table with linear probing. The heads of its copies lie side by side, so a lookup
// touches one slot and one head, both near the last ones. It is not safe for writes beside other
// calls.
type table struct {
	seed  maphash.Seed
	slots []slot // nil, or with a free one
	// heads is a [packed.List] after one unused byte. Removed heads stay until the next rebuild.
	heads strings.Builder

	tails     []tail // by slot
	count     int
	headBytes int // of the copies in the table
}

type slot struct {
	offset uint32 // in heads; 0 if the slot is free
	// mark is the hash, with a count of hits in its last bits. Lookups change it atomically.
	mark uint32
}

const (
	maxHits = 3
	// maxHeadBytes keeps each offset within its type.
	maxHeadBytes = 1 << 30
	// slotBytes is the memory of a slot, with its place in tails.
	slotBytes = 32
)

func (t *table) size() int { return slotBytes*len(t.slots) + t.heads.Cap() }

// hash takes only the length of the kind, because a key has few kinds. The kind hardly changes the
// home, so the status and the balance of a user share their cache lines.
func (t *table) hash(e entry) uint32 {
	return (uint32(maphash.String(t.seed, e.key)) + uint32(len(e.kind))*(maxHits+1)) &^ maxHits
}

// home returns the first slot to try for a hash or a mark.
func (t *table) home(mark uint32) int {
	return int(uint64(mark&^maxHits) * uint64(len(t.slots)) >> 32)
}

func (t *table) next(i int) int {
	if i+1 == len(t.slots) {
		return 0
	}
	return i + 1
}

func (t *table) isFree(i int) bool { return t.slots[i].offset == 0 }

func (t *table) head(i int) head {
	text, _ := packed.List(t.heads.String()[t.slots[i].offset:]).Cut()
	return head(text)
}

func (t *table) at(i int) record { return record{t.head(i), t.tails[i]} }

// index returns the slot of an entry, or -1.
func (t *table) index(e entry) int {
	i, _, _ := t.find(e)
	return i
}

// find is index, and also returns what it has read of the copy.
func (t *table) find(e entry) (int, head, decision.Fields) {
	if len(t.slots) == 0 {
		return -1, "", ""
	}
	hash := t.hash(e)
	for i := t.home(hash); !t.isFree(i); i = t.next(i) {
		if atomic.LoadUint32(&t.slots[i].mark)&^maxHits != hash {
			continue
		}
		h := t.head(i)
		if other, fields := h.split(); other == e {
			return i, h, fields
		}
	}
	return -1, "", ""
}

// hit counts a hit of a slot.
func (t *table) hit(i int) {
	mark := &t.slots[i].mark
	if old := atomic.LoadUint32(mark); old&maxHits < maxHits { // most lookups write nothing
		atomic.CompareAndSwapUint32(mark, old, old+1)
	}
}

func (t *table) hits(i int) uint32 { return atomic.LoadUint32(&t.slots[i].mark) & maxHits }

// add adds the first copy of an entry.
func (t *table) add(r record, hits uint32) {
	t.reserve(1, r.head.size())
	t.count++
	t.headBytes += r.head.size()
	t.place(r, t.hash(r.entry())|hits)
}

// reserve makes room for more copies.
func (t *table) reserve(count, headBytes int) {
	if 4*(t.count+count) > 3*len(t.slots) || t.heads.Len()+headBytes > t.heads.Cap() {
		t.rebuild(t.count+count, t.headBytes+headBytes)
	}
}

func (t *table) place(r record, mark uint32) {
	i := t.home(mark)
	for !t.isFree(i) {
		i = t.next(i)
	}
	t.slots[i], t.tails[i] = slot{uint32(t.heads.Len()), mark}, r.tail
	t.heads.Write(packed.Append(make([]byte, 0, 256), r.head))
}

// remove frees a slot. It may move all other copies.
func (t *table) remove(hole int) {
	t.count--
	t.headBytes -= t.head(hole).size()
	// A lookup ends at a free slot. So each later copy that has passed the hole moves into it.
	distance := func(from, to int) int { return (to - from + len(t.slots)) % len(t.slots) }
	for i := t.next(hole); !t.isFree(i); i = t.next(i) {
		if distance(t.home(t.slots[i].mark), i) >= distance(hole, i) {
			t.slots[hole], t.tails[hole], hole = t.slots[i], t.tails[i], i
		}
	}
	t.slots[hole], t.tails[hole] = slot{}, tail{}
	if 3*t.count < len(t.slots) || 2*t.headBytes < t.heads.Cap() {
		t.rebuild(t.count, t.headBytes)
	}
}

// rebuild moves the copies to new memory for count copies, with some room to grow.
func (t *table) rebuild(count, headBytes int) {
	old := *t
	t.slots, t.tails, t.heads = nil, nil, strings.Builder{}
	if count == 0 {
		return
	}
	length := 8*count/5 + 1
	t.slots, t.tails = make([]slot, length), make([]tail, length)
	t.heads.Grow(1 + headBytes + headBytes/8)
	t.heads.WriteByte(0)
	for i, s := range old.slots {
		if !old.isFree(i) {
			t.place(old.at(i), s.mark)
		}
	}
}
