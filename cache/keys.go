package cache

import (
	"cmp"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Keys returns a page with about n keys of a kind, and the cursor of the next page, or 0 if there
// is none. The cursor of the first page is 0. A key that exists during the whole listing is in one
// of the pages. Keys returns ok false unless the cache knows all items of the kind.
//
// The pages follow a hash of the keys that is the same in each process, so that any node can
// continue a listing.
func (t *Tenant) Keys(kind *Kind, cursor uint64, n int) (page []string, next uint64, ok bool) {
	s := t.store(kind)
	if s == nil {
		return nil, 0, false
	}
	s.growth.matters.Store(true)
	s.needCompleteness()
	proof, c := t.bus.lastProof(), s.complete.Load()
	p := keyPage{size: n, last: math.MaxUint64}
	for _, e := range s.table.Load().all {
		if at := e.position(); at > cursor && at <= p.last && !e.has(negative) {
			p.add(listedKey{at, e})
		}
	}
	now := t.cache.clock.now()
	t.touch(now)
	if c == nil || c != s.complete.Load() || !t.isKnownAbsent(c, &ReadOptions{}, proof, now) {
		return nil, 0, false
	}
	p.cut()
	for _, k := range p.keys {
		page = append(page, k.entry.key())
	}
	if p.more {
		next = p.last
	}
	return page, next, true
}

// listedKey is an entry and its position in a listing.
type listedKey struct {
	position uint64
	entry    *entry
}

// position returns the position of the key among all keys. It has at most 53 bits, because
// JavaScript has no larger integers, and is never 0.
func (e *entry) position() uint64 {
	return max(1, xxhash.Sum64(e.bytes()[:e.keyLen])>>11)
}

// keyPage collects the entries with the lowest positions.
type keyPage struct {
	size int
	keys []listedKey
	last uint64 // the highest position that can be in the page
	more bool   // some entries are not in the page
}

func (p *keyPage) add(k listedKey) {
	if p.keys = append(p.keys, k); len(p.keys) >= 2*p.size {
		p.cut()
	}
}

// cut drops the entries beyond the page. Entries with the same position stay together.
func (p *keyPage) cut() {
	slices.SortFunc(p.keys, func(a, b listedKey) int { return cmp.Compare(a.position, b.position) })
	end := p.size
	for end < len(p.keys) && p.keys[end].position == p.keys[end-1].position {
		end++
	}
	if end < len(p.keys) {
		p.keys, p.last, p.more = p.keys[:end], p.keys[end-1].position, true
	}
}
