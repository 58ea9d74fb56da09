package near

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Estimates of the heap. A test compares them with the runtime's figures.
const (
	tenantBytes   = 416 // with its places in the store and on the shelf
	aliasBytes    = 192
	aliasMapBytes = 448
)

// maxSpellings bounds the copies of an entry in a tenant, and so the work of a drop.
const maxSpellings = 8

// name names a tenant as a caller spells it. Each token has a scope of its own.
type name struct {
	scope  uint64
	tenant string
}

// tenant holds the copies of one tenant, in one spelling, from one session. Only the holder of the
// store's lock changes it, and takes mu for a change of the table.
type tenant struct {
	name   name
	shelf  *Shelf
	calls  atomic.Uint64 // recent ones, with or without a hit
	called atomic.Int64  // the monotonic clock at the last one

	mu    sync.RWMutex
	table table

	feed    *feed
	place   int           // in the store's list
	data    int64         // the memory of its copies outside of the table
	longest time.Duration // life of any copy so far
	// absences is the sum of [record.absenceBytes] of its copies.
	absences int64
	// aliases has the keys that callers spell differently, by the node's spelling. It is mostly nil.
	aliases map[entry][]string
}

func (t *tenant) size() int64 {
	size := tenantBytes + len(t.name.tenant) + t.table.size()
	if t.aliases != nil {
		size += aliasMapBytes
	}
	return int64(size) + t.data
}

// get returns the copy of an entry, and counts a hit.
func (t *tenant) get(e entry) (_ record, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	i := t.table.index(e)
	if i < 0 {
		return record{}, false
	}
	t.table.hit(i)
	return t.table.at(i), true
}

// spellings returns the keys that may have a copy of an entry in the node's spelling.
func (t *tenant) spellings(e entry) []string { return append([]string{e.key}, t.aliases[e]...) }

// add adds the first copy of an entry. The caller holds mu.
func (t *tenant) add(c record, hits uint32) {
	t.table.add(c, hits)
	t.data += c.ownBytes()
	t.absences += c.absenceBytes()
	t.longest = max(t.longest, c.term().life)
	e, spelling := c.entry(), c.part(spellingPart)
	if spelling == "" {
		return
	}
	if t.aliases == nil {
		t.aliases = make(map[entry][]string)
	}
	node := entry{strings.Clone(e.kind), strings.Clone(spelling)}
	t.aliases[node] = append(t.aliases[node], strings.Clone(e.key))
}

// remove deletes the copy in a slot. The caller holds mu.
func (t *tenant) remove(i int) {
	c := t.table.at(i)
	t.table.remove(i)
	t.data -= c.ownBytes()
	t.absences -= c.absenceBytes()
	e, spelling := c.entry(), c.part(spellingPart)
	if spelling == "" {
		return
	}
	node := entry{e.kind, spelling}
	others := slices.DeleteFunc(t.aliases[node], func(key string) bool { return key == e.key })
	delete(t.aliases, node)
	if len(others) > 0 {
		t.aliases[entry{strings.Clone(e.kind), strings.Clone(spelling)}] = others
	}
	if len(t.aliases) == 0 {
		t.aliases = nil
	}
}
