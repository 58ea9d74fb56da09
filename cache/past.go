package cache

import (
	"slices"
	"sync/atomic"
	"unsafe"
)

// This file says when a value was last known to be right. MaxStale and the grace count from there.

// pastGeneration records the last proof before the doubt that ended a generation.
type pastGeneration struct {
	generation generation
	until      instant
}

// pastGenerations has the newest ones, in order. A value of a forgotten generation was known to be
// right only when it was verified.
type pastGenerations []pastGeneration

// The number of past generations that a connection and a store remember. Those without a proof or
// without a value do not count, so a series of doubts during an outage displaces nothing.
const (
	busGenerations   = 16
	storeGenerations = 4
)

func (all *pastGenerations) add(p pastGeneration, limit int) {
	if len(*all) == limit {
		*all = slices.Delete(*all, 0, 1)
	}
	*all = append(*all, p)
}

// past is a store's memory of its doubts and failures. Most stores need none.
type past struct {
	generations  pastGenerations
	change       atomic.Pointer[kindChange] // the last one, or nil
	failedAt     instant                    // the end of the last origin read if it failed, or else 0
	distrustedAt atomic.Int64               // an instant; see [Tenant.Distrust]
}

// bytes returns the size of a past, which may be nil.
func (p *past) bytes() int64 {
	if p == nil {
		return 0
	}
	const parts = storeGenerations*unsafe.Sizeof(pastGeneration{}) + unsafe.Sizeof(kindChange{})
	return int64(unsafe.Sizeof(*p) + parts)
}

func (s *store) ensurePast() *past {
	p := s.past.Load()
	if p == nil {
		p = new(past)
		s.past.Store(p)
		s.tenant.account.Charge(p.bytes())
	}
	return p
}

// noteFilled records that the store has got a value or a list of a generation.
func (s *store) noteFilled(g generation) {
	if !s.isFilled && g.Started() && g.OfKind() == s.doubts.Load() {
		s.isFilled = true
	}
}

// nextGeneration begins a generation of the store.
func (s *store) nextGeneration() {
	proof := s.bus.lastProof() // first: a proof must not count for an earlier generation
	if s.isFilled {
		s.ensurePast().generations.add(pastGeneration{s.generation(), proof}, storeGenerations)
	}
	s.isFilled = false
	s.doubtedAt.Store(int64(s.now()))
	s.doubts.Add(1)
}

// lastKnownRight returns the last time at which a valid entry was known to be current.
func (s *store) lastKnownRight(e *entry) instant { return max(e.Verified, s.lastProven(e)) }

// lastProven returns the last proof that covers a valid entry, or 0. The TTL covers changes without
// an event, so no proof counts beyond it.
func (s *store) lastProven(e *entry) instant { return min(s.lastProofIn(e.Generation), e.Expires) }

// lastProofIn returns the last proof before the first doubt that followed g, or 0.
func (s *store) lastProofIn(g generation) instant {
	if !g.Started() {
		return 0
	}
	if g.OfKind() == s.doubts.Load() {
		return s.bus.lastProofIn(g)
	}
	known := s.past.Load()
	if known == nil {
		return 0
	}
	for _, p := range known.generations {
		switch {
		case p.generation == g:
			return p.until
		case p.generation.OfKind() == g.OfKind(): // the connection had the first doubt
			return s.bus.lastProofIn(g)
		}
	}
	return 0
}

// lastProofIn returns the last proof in the connection's half of a generation, or 0.
func (b *BusState) lastProofIn(g generation) instant {
	b.mu.Lock()
	defer b.mu.Unlock()
	if g.OfBus() == b.generation.Load() {
		return b.lastProof()
	}
	for _, p := range *b.past {
		if p.generation.OfBus() == g.OfBus() {
			return p.until
		}
	}
	return 0
}
