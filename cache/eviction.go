package cache

import (
	"math/rand/v2"
	"sync/atomic"
	"unsafe"
)

// evictor chooses the entries that a store evicts. A store has one since its first eviction, so
// that small tenants need no memory for it.
//
// Each eviction compares a few entries, either by recency or by frequency; see [evictionRank].
// Recency suits reads of the latest items. Frequency suits scans, loops, and stable favorites. The
// evictor learns how often to use each: it counts the reads that would have had another result if
// recency alone decided.
type evictor struct {
	ghosts  []uint32 // history of evicted entries, by hash
	added   int      // new entries in the current epoch
	recency float64  // share of the evictions that recency decides, from 0 to 1
	// horizon is the age in epochs up to which an entry would still be in memory if recency alone
	// decided.
	horizon atomic.Uint32
	// lateReads counts the entries that were read after the horizon.
	lateReads atomic.Uint32
}

// The sizes of an evictor and of each of its ghosts in bytes.
const (
	evictorSize = int64(unsafe.Sizeof(evictor{}))
	ghostSize   = int64(unsafe.Sizeof(uint32(0)))
)

const (
	// comparedEntries is the number of entries that an eviction compares.
	comparedEntries = 64
	// turnEpochs is the number of epochs in which a store adds as many entries as it holds.
	turnEpochs = 64
	// halfLife is the number of epochs after which a frequency counts half.
	halfLife = 2048
	// learningRate is the change of recency for as many signals as there are entries.
	learningRate = 16
	// earlyMiss is the number of signals for a miss that recency would have avoided. A late read is
	// one signal against recency.
	earlyMiss = 3
	// forgetting lowers recency with each new entry, in signals. Without it, a store that evicts
	// only by recency would see few signs against it.
	forgetting = 0.1
	// doublingReads is the frequency at which recency keeps an entry twice as long.
	doublingReads = 5
)

// The history of an entry is a part of entry.refBits, so that a read changes only one word.
const (
	ghostTag       = 1<<frequencyShift - 1 // in a ghost: bits of the hash
	frequencyShift = 13
	maxFrequency   = 1<<(epochShift-frequencyShift) - 1
	epochShift     = 16
	maxEpoch       = 1<<(32-epochShift) - 1
	historyBits    = ^uint32(ghostTag)
)

// newHistory returns the history of an entry that was read in the given epoch.
func newHistory(frequency, epoch uint32) uint32 {
	return min(frequency, maxFrequency)<<frequencyShift | epoch<<epochShift
}

// age returns the number of epochs since the last read.
func age(history, epoch uint32) uint32 { return (epoch - history>>epochShift) & maxEpoch }

// frequency returns the number of epochs with a read. Old reads count less.
func frequency(history, epoch uint32) uint32 {
	halvings := (epoch/halfLife - history>>epochShift/halfLife) & (maxEpoch / halfLife)
	return history >> frequencyShift & maxFrequency >> halvings
}

// markRead records a read. It writes only once in an epoch, so that the cache line of a hot entry
// stays shared.
func (s *store) markRead(e *entry) {
	if b := e.refBits.Load(); b&usedBit == 0 || b>>epochShift != s.epoch.Load() {
		s.markFirstRead(e, b)
	}
}

// markFirstRead is markRead for the first read in an epoch. If another one overtakes it, that one
// counts.
func (s *store) markFirstRead(e *entry, b uint32) {
	epoch, next := s.epoch.Load(), b|usedBit
	since := age(b, epoch)
	if since > 0 {
		next = next&^historyBits | newHistory(frequency(b, epoch)+1, epoch)
	}
	if !e.refBits.CompareAndSwap(b, next) {
		return
	}
	if v := s.evictor.Load(); v != nil && since > v.horizon.Load() {
		v.lateReads.Add(1)
	}
}

// wasReadLately reports whether an entry was read in about the last turn of the store. Before the
// first eviction, every read counts.
func (s *store) wasReadLately(e *entry) bool {
	b := e.refBits.Load()
	return b&usedBit != 0 && (s.evictor.Load() == nil || age(b, s.epoch.Load()) <= turnEpochs)
}

// noteNew gives a new entry the history that it had before its eviction. Callers hold the tenant's
// mutex.
func (s *store) noteNew(e *entry, entries int) {
	v, epoch, reads := s.evictor.Load(), s.epoch.Load(), uint32(0)
	if v.countNew(entries) {
		epoch = (epoch + 1) & maxEpoch
		s.epoch.Store(epoch)
	}
	if v != nil {
		reads = v.learn(e.hash, epoch, entries)
	}
	e.refBits.Store(e.refBits.Load()&^historyBits | newHistory(reads, epoch))
}

// countNew counts a new entry and reports whether it ends the epoch. A nil evictor has no counter
// and ends epochs at random, so that the first evictions can already tell the entries apart.
func (v *evictor) countNew(entries int) bool {
	if v == nil {
		return entries > 0 && rand.IntN(entries) < turnEpochs
	}
	if v.added++; v.added*turnEpochs >= entries {
		v.added = 0
	}
	return v.added == 0
}

// charge returns the bytes of the ghosts. The evictor may be nil.
func (v *evictor) charge() int64 {
	if v == nil {
		return 0
	}
	return evictorSize + ghostSize*int64(len(v.ghosts))
}

func (v *evictor) ghost(hash uint32) *uint32 { return &v.ghosts[hash&uint32(len(v.ghosts)-1)] }

// learn adjusts recency after a miss. It returns the frequency of the item, or 0 without a ghost.
func (v *evictor) learn(hash, epoch uint32, entries int) (reads uint32) {
	signals := -forgetting - float64(v.lateReads.Swap(0))
	if ghost := v.ghost(hash); *ghost&ghostTag == hash>>(32-frequencyShift) {
		reads = frequency(*ghost, epoch) + 1
		if age(*ghost, epoch) < v.horizon.Load() {
			signals += earlyMiss
		}
		*ghost = 0
	}
	v.recency = min(1, max(0, v.recency+learningRate*signals/float64(entries+1)))
	return reads
}

// evictionRank orders entries by their frequency and age. The highest rank goes first.
func evictionRank(reads, since uint32, byRecency bool) uint32 {
	switch {
	case since == 0: // A new entry needs time for its second read.
		return maxFrequency - reads
	case byRecency:
		return since << epochShift / (doublingReads + reads)
	default: // At equal frequency the latest entry goes, so that the others survive a loop.
		return (maxFrequency-reads)<<epochShift | maxEpoch - since
	}
}

// victim returns the slot of the next entry to evict.
func (s *store) victim(t *table) (at int, found bool) {
	v, epoch := s.ensureEvictor(t), s.epoch.Load()
	byRecency := rand.Float64() < v.recency
	var worst uint32
	recent, compared := 0, min(comparedEntries, t.entries)
	for n := 0; n < compared; {
		t.hand = (t.hand + 1) % len(t.slots)
		e := t.slots[t.hand].Load()
		if e == nil || e == tombstone {
			continue
		}
		n++
		h := e.refBits.Load()
		reads, since := frequency(h, epoch), age(h, epoch)
		if since < v.horizon.Load() {
			recent += t.entries
		}
		if rank := evictionRank(reads, since, byRecency); !found || rank > worst {
			at, worst, found = t.hand, rank, true
		}
	}
	if found {
		v.adjustHorizon(t, recent, compared, epoch)
		e := t.slots[at].Load()
		*v.ghost(e.hash) = e.refBits.Load()&historyBits | e.hash>>(32-frequencyShift)
	}
	return at, found
}

// adjustHorizon moves the horizon to the age at which as many items were read since as the store
// has entries. Recent is the sum over the compared entries.
func (v *evictor) adjustHorizon(t *table, recent, compared int, epoch uint32) {
	for i := range compared {
		g := v.ghosts[(t.hand+i)%len(v.ghosts)]
		if g != 0 && age(g, epoch) < v.horizon.Load() {
			recent += len(v.ghosts)
		}
	}
	switch horizon := v.horizon.Load(); {
	case recent < t.entries*compared && horizon < maxEpoch/2:
		v.horizon.Store(horizon + 1)
	case recent > t.entries*compared && horizon > 1:
		v.horizon.Store(horizon - 1)
	}
}

// ensureEvictor returns the evictor, with as many ghosts as the table has slots.
func (s *store) ensureEvictor(t *table) *evictor {
	v := s.evictor.Load()
	if v != nil && len(v.ghosts) == len(t.slots) {
		return v
	}
	if v == nil {
		v = &evictor{recency: 0.5}
		v.horizon.Store(turnEpochs)
		s.evictor.Store(v)
		s.tenant.charge(evictorSize)
	}
	old := v.ghosts
	v.ghosts = make([]uint32, len(t.slots))
	s.tenant.charge(ghostSize * int64(len(v.ghosts)-len(old)))
	for i := range v.ghosts {
		if len(old) > 0 {
			v.ghosts[i] = old[i%len(old)]
		}
	}
	return v
}
