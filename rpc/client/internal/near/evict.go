package near

import (
	"hash/maphash"
	"math"
	"math/rand/v2"
	"time"
)

// A decision needs all of its inputs, so half of two tenants answers far fewer decisions than one
// whole tenant. The store therefore evicts the tenants with the fewest calls. It remembers their
// counts, so a tenant returns when it has more calls than another.
const (
	// candidates is the size of the random sample that has the next victim.
	candidates = 128
	// A victim loses up to one part in steps of the store. A larger tenant keeps its hot copies.
	steps = 64
	// The history takes historyBytes for a tenant, and up to one part in historyShare of the store.
	historyBytes, historyShare = 32, 16
	// The counts of calls halve after this many evictions for each copy, and after agingTime.
	agingEvictions = 4
	agingTime      = 10 * time.Minute
)

// history has the counts of tenants that have left the store.
type history struct {
	calls     map[uint64]uint64 // by the hash of the name
	aged      Instant           // when time last halved all counts
	evictions uint64            // of the store, when it last halved them
}

func (s *Store) remember(t *tenant) {
	calls := s.history.calls
	calls[s.hash(t.name)] = t.calls.Load()
	for hash := range calls {
		if int64(len(calls))*historyBytes <= s.size/historyShare {
			break
		}
		delete(calls, hash)
	}
}

func (s *Store) recall(n name) uint64 {
	hash := s.hash(n)
	calls := s.history.calls[hash]
	delete(s.history.calls, hash)
	return calls
}

// makeRoom evicts until the store is within its size. It spares a tenant, which may be nil, if it
// can: a decision is probably about to read its new copies.
func (s *Store) makeRoom(spared *tenant) {
	for s.stats.Bytes+int64(len(s.history.calls))*historyBytes > s.size {
		t := s.victim(spared)
		goal := t.size() - s.size/steps
		for t.size() >= goal && t.table.count > 0 {
			s.evictOne(t)
		}
		if t.table.count == 0 {
			s.close(t)
		}
		if s.stats.Evictions-s.history.evictions > agingEvictions*uint64(s.stats.Copies) {
			s.halveCalls()
		}
	}
}

// victim returns the tenant of a sample with the fewest calls for its size. Tenants of the usual
// size count alike, or one that has just come in with a few copies would look valuable.
func (s *Store) victim(spared *tenant) *tenant {
	usual := min(4*s.size/int64(len(s.list)), s.size/steps)
	victim, lowest := s.list[0], math.Inf(1)
	for range candidates {
		t := s.list[rand.N(len(s.list))]
		if t == spared && t.size() <= max(usual, MinSize) {
			continue
		}
		if value := float64(t.calls.Load()) / float64(max(t.size(), usual)); value < lowest {
			victim, lowest = t, value
		}
	}
	return victim
}

// evictOne evicts a random copy. A copy with hits pays with one of them instead.
func (s *Store) evictOne(t *tenant) {
	s.change(t, func() {
		for {
			i := rand.N(len(t.table.slots))
			switch {
			case t.table.isFree(i):
			case t.table.hits(i) > 0:
				t.table.slots[i].mark--
			default:
				c := t.table.at(i)
				s.evicted(t, c, c.size())
				t.remove(i)
				return
			}
		}
	})
}

// evicted counts a copy that lacks room of some bytes.
func (s *Store) evicted(t *tenant, c record, room int64) {
	s.stats.Evictions++
	s.shortage.evicted(s.identify(t, c), room, s.stats.Bytes)
}

// identify returns a hash of all names of a copy.
func (s *Store) identify(t *tenant, c record) uint64 {
	e := c.entry()
	return maphash.Comparable(s.seed, Key{t.name.scope, t.name.tenant, e.kind, e.key})
}

func (s *Store) halveCalls() {
	s.history.evictions = s.stats.Evictions
	for _, t := range s.list {
		t.calls.Store(t.calls.Load() / 2) // it may lose a call
	}
	for hash, calls := range s.history.calls {
		s.history.calls[hash] = calls / 2
		if calls < 2 {
			delete(s.history.calls, hash)
		}
	}
}

// ageWithTime forgets old calls and old evictions.
func (s *Store) ageWithTime(now Instant) {
	if now.Sub(s.history.aged) >= agingTime {
		s.history.aged = now
		s.halveCalls()
		s.shortage.restart()
	}
}

// Needed returns a size that would hold all copies in use. It is 0 unless eviction is steady.
func (s *Store) Needed() int64 { return s.shortage.needed.Load() }
