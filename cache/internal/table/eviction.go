package table

import (
	"math/rand/v2"
	"sync/atomic"
	"unsafe"
)

// evictor chooses the entries that a table evicts. A table has one since its first eviction, so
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
	// turnEpochs is the number of epochs in which a table adds as many entries as it holds.
	turnEpochs = 64
	// halfLife is the number of epochs after which a frequency counts half.
	halfLife = 2048
	// learningRate is the change of recency for as many signals as there are entries.
	learningRate = 16
	// earlyMiss is the number of signals for a miss that recency would have avoided. A late read is
	// one signal against recency.
	earlyMiss = 3
	// forgetting lowers recency with each new entry, in signals. Without it, a table that evicts
	// only by recency would see few signs against it.
	forgetting = 0.1
	// doublingReads is the frequency at which recency keeps an entry twice as long.
	doublingReads = 5
)

// The parts of Entry.use, so that a read changes only one word. Its history is a frequency and an
// epoch.
const (
	usedBit        = 1 // read since it is in memory
	refreshUnit    = 2 // multiplied by the number of refresh attempts; see also asked.go
	refreshBits    = ghostTag &^ usedBit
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

// MarkRead records a read. It writes only once in an epoch, so that the cache line of a hot entry
// stays shared. It needs no lock.
func (t *Table) MarkRead(e *Entry) {
	if b := e.use.Load(); b&usedBit == 0 || b>>epochShift != t.epoch.Load() {
		t.markFirstRead(e, b)
	}
}

// markFirstRead is MarkRead for the first read in an epoch. If another one overtakes it, that one
// counts.
func (t *Table) markFirstRead(e *Entry, b uint32) {
	epoch, next := t.epoch.Load(), b|usedBit
	since := age(b, epoch)
	if since > 0 {
		next = next&^historyBits | newHistory(frequency(b, epoch)+1, epoch)
	}
	if !e.use.CompareAndSwap(b, next) {
		return
	}
	if v := t.evictor.Load(); v != nil && since > v.horizon.Load() {
		v.lateReads.Add(1)
	}
}

// WasReadLately reports whether an entry was read in about the last turn of the table. Before the
// first eviction, every read counts. It needs no lock.
func (t *Table) WasReadLately(e *Entry) bool {
	b := e.use.Load()
	return b&usedBit != 0 && (t.evictor.Load() == nil || age(b, t.epoch.Load()) <= turnEpochs)
}

// ClaimRefresh reports whether the caller is the first to make an attempt, of at most 64.
func (e *Entry) ClaimRefresh(attempt uint32) bool {
	b := e.use.Load()
	return b&refreshBits/refreshUnit < attempt &&
		e.use.CompareAndSwap(b, b&^refreshBits|attempt*refreshUnit)
}

// inherit gives an entry the history of the one that it replaces. The result of an origin read
// counts as unread, so that no background read is the reason for the next one.
func (e *Entry) inherit(old *Entry) {
	kept := historyBits
	if e.Source == FromEvent || e.Verified == old.Verified {
		kept |= usedBit
	}
	e.use.Store(old.use.Load() & kept)
}

// noteNew gives a new entry the history that it had before its eviction.
func (t *Table) noteNew(e *Entry) {
	v, epoch, reads := t.evictor.Load(), t.epoch.Load(), uint32(0)
	if v.countNew(t.Len(), t.account.budget.random) {
		epoch = (epoch + 1) & maxEpoch
		t.epoch.Store(epoch)
	}
	if v != nil {
		reads = v.learn(e.hash, epoch, t.Len())
	}
	e.use.Store(newHistory(reads, epoch))
}

// countNew counts a new entry and reports whether it ends the epoch. A nil evictor has no counter
// and ends epochs at random, so that the first evictions can already tell the entries apart.
func (v *evictor) countNew(entries int, random *rand.Rand) bool {
	if v == nil {
		return entries > 0 && random.IntN(entries) < turnEpochs
	}
	v.added++
	if v.added*turnEpochs >= entries {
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

// victim returns the next entry to evict from a table that has some.
func (t *Table) victim() (worst *Entry) {
	if t.surplus() > 0 {
		return t.nextAbsence()
	}
	all := t.slots.Load()
	v, epoch := t.ensureEvictor(len(all.at)), t.epoch.Load()
	byRecency := t.account.budget.random.Float64() < v.recency
	var worstRank uint32
	recent, compared := 0, min(comparedEntries, all.entries)
	for n := 0; n < compared; {
		var e *Entry
		e, all.hand = all.next(all.hand)
		if e == nil { // the hand starts again
			continue
		}
		n++
		h := e.use.Load()
		reads, since := frequency(h, epoch), age(h, epoch)
		if since < v.horizon.Load() {
			recent += all.entries
		}
		if rank := evictionRank(reads, since, byRecency); worst == nil || rank > worstRank {
			worst, worstRank = e, rank
		}
	}
	v.adjustHorizon(all, recent, compared, epoch)
	*v.ghost(worst.hash) = worst.use.Load()&historyBits | worst.hash>>(32-frequencyShift)
	return worst
}

// adjustHorizon moves the horizon to the age at which as many items were read since as the table
// has entries. Recent is the sum over the compared entries.
func (v *evictor) adjustHorizon(t *slots, recent, compared int, epoch uint32) {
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
func (t *Table) ensureEvictor(size int) *evictor {
	v := t.evictor.Load()
	if v != nil && len(v.ghosts) == size {
		return v
	}
	if v == nil {
		v = &evictor{recency: 0.5}
		v.horizon.Store(turnEpochs)
		t.evictor.Store(v)
		t.account.Charge(evictorSize)
	}
	old := v.ghosts
	v.ghosts = make([]uint32, size)
	t.account.Charge(ghostSize * int64(len(v.ghosts)-len(old)))
	for i := range v.ghosts {
		if len(old) > 0 {
			v.ghosts[i] = old[i%len(old)]
		}
	}
	return v
}
