package hot

import (
	"math/rand/v2"
	"slices"
)

// use says who needs a copy. A full store evicts in this order.
type use int

const (
	forReads     use = iota // only plain reads
	forDecisions            // plain reads use these copies too
	uses
)

// pool has the slots of one tenant and one use. The hub's lock guards all but the account.
type pool struct {
	account account
	tenant  *Tenant
	use     use
	slots   []*slot
	bytes   int64
}

func (p *pool) add(s *slot) {
	s.pool = p
	s.index = len(p.slots)
	p.slots = append(p.slots, s)
	p.tenant.store.slotsOf[p.use]++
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
	p.tenant.store.slotsOf[p.use]--
	p.charge(-s.bytes)
}

// take moves a slot of the same tenant into this pool.
func (p *pool) take(s *slot) {
	s.pool.remove(s)
	p.add(s)
}

func (p *pool) charge(bytes int64) {
	p.bytes += bytes
	p.tenant.charge(bytes)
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
	p.account.waste.Add(1)
	p.tenant.store.metrics.evictions.Inc()
}

// fit evicts until the store is within its budget. The inputs of decisions go last. Large tenants
// lose their copies first, so none can keep the others out.
func (s *Store) fit(grown *Tenant) {
	for s.bytes.Load() > s.budget() && s.slots.Size() > 0 {
		u := forReads
		if s.slotsOf[forReads] == 0 {
			u = forDecisions
		}
		victim := larger(&grown.pools[u], s.largest[u])
		for range samples {
			victim = larger(victim, &s.tenants[rand.IntN(len(s.tenants))].pools[u])
		}
		victim.evict()
	}
}

// larger returns the pool that has more memory. The second one may be nil.
func larger(a, b *pool) *pool {
	if b != nil && b.bytes > a.bytes {
		return b
	}
	return a
}
