package hot

import (
	"math/rand/v2"
	"slices"
)

// rank says what a slot is good for. A full store evicts in this order.
type rank int

const (
	valueless    rank = iota // an unknown user, or another item that may not exist
	forReads                 // only plain reads need it
	forDecisions             // plain reads use these copies too
	ranks
)

// pool has the slots of one tenant and one rank. The hub's lock guards it.
type pool struct {
	tenant *Tenant
	rank   rank
	slots  []*slot
	bytes  int64
}

func (p *pool) add(s *slot) {
	s.pool = p
	s.index = len(p.slots)
	p.slots = append(p.slots, s)
	p.charge(s.bytes)
}

func (p *pool) remove(s *slot) {
	last := len(p.slots) - 1
	p.slots[s.index] = p.slots[last]
	p.slots[s.index].index = s.index
	p.slots = slices.Delete(p.slots, last, last+1)
	if last == 0 {
		p.slots = nil
	}
	p.charge(-s.bytes)
}

// take moves a slot of the same tenant into this pool.
func (p *pool) take(s *slot) {
	if s.pool != p {
		s.pool.remove(s)
		p.add(s)
	}
}

func (p *pool) charge(bytes int64) {
	p.bytes += bytes
	p.tenant.charge(bytes)
	store := p.tenant.store
	store.bytesOf[p.rank].Add(bytes)
	store.largest[p.rank] = larger(p, store.largest[p.rank])
}

// evict removes the slot that was unused longest among a few, if the pool has any.
func (p *pool) evict() {
	if len(p.slots) == 0 {
		return
	}
	victim := p.slots[rand.IntN(len(p.slots))]
	for range samples - 1 {
		s := p.slots[rand.IntN(len(p.slots))]
		if s.reportAt.Load() < victim.reportAt.Load() {
			victim = s
		}
	}
	p.tenant.release(victim)
	p.tenant.accountOf(victim).waste.Add(1)
	p.tenant.store.metrics.evictions.Inc()
}

// fit evicts until the store is within its budget. Within a rank, large tenants lose their copies
// first, so none can keep the others out.
func (s *Store) fit(grown *Tenant) {
	for r := range ranks {
		for s.bytes.Load() > s.budget() && s.bytesOf[r].Load() > 0 {
			victim := larger(&grown.pools[r], s.largest[r])
			for range samples {
				victim = larger(victim, &s.tenants[rand.IntN(len(s.tenants))].pools[r])
			}
			victim.evict()
		}
	}
}

// hasRoomForReads reports whether one more tenant with a copy would evict no input of a decision.
func (s *Store) hasRoomForReads() bool {
	evictable := s.bytesOf[valueless].Load() + s.bytesOf[forReads].Load()
	return s.bytes.Load()-evictable+tenantBytes+slotBytes <= s.budget()
}

// larger returns the pool that has more memory. The second one may be nil.
func larger(a, b *pool) *pool {
	if b != nil && b.bytes > a.bytes {
		return b
	}
	return a
}
