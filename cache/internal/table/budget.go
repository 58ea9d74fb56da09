package table

import (
	"hash/maphash"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
)

// Budget counts and limits the memory of all accounts of a node. Its methods need no lock.
type Budget struct {
	seed    maphash.Seed
	random  *rand.Rand
	limitOf func(tenant string) int64
	noSlots *slots // of each table until its first entry; never changed

	_       [64]byte // each read loads the seed, so the counters get another cache line
	limit   atomic.Int64
	bytes   atomic.Int64
	entries [Critical + 1]atomic.Int64
	// lastSurplus is the account that has last added to a surplus of absences, or nil.
	lastSurplus atomic.Pointer[Account]

	mu       sync.Mutex
	accounts []*Account // unordered
}

// NewBudget returns a budget with limits for the node and for each tenant.
func NewBudget(limit int64, limitOf func(tenant string) int64, random *rand.Rand) *Budget {
	b := &Budget{
		seed: maphash.MakeSeed(), random: random, limitOf: limitOf, noSlots: newSlots(minSlots),
	}
	b.SetLimit(limit)
	return b
}

// Hash returns the hash of a key. The seed is secret, so clients cannot choose keys that collide.
func (b *Budget) Hash(key string) uint32 { return uint32(maphash.String(b.seed, key)) }

// Bytes returns the bytes charged to all accounts.
func (b *Budget) Bytes() int64 { return b.bytes.Load() }

// Entries returns the number of entries of a priority.
func (b *Budget) Entries(p Priority) int64 { return b.entries[p].Load() }

// Limit returns the most bytes of the node.
func (b *Budget) Limit() int64 { return b.limit.Load() }

// SetLimit replaces the limit; see [Budget.Trim].
func (b *Budget) SetLimit(n int64) { b.limit.Store(n) }

// Open adds an account, which mu guards.
func (b *Budget) Open(a *Account, owner Owner, mu *sync.Mutex) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a.Owner, a.budget, a.mu, a.index = owner, b, mu, len(b.accounts)
	b.accounts = append(b.accounts, a)
}

// Close removes an account without tables, and frees its charges. Call it once.
func (b *Budget) Close(a *Account) {
	a.Charge(-a.Bytes())
	b.lastSurplus.CompareAndSwap(a, nil)
	b.mu.Lock()
	defer b.mu.Unlock()
	last := len(b.accounts) - 1
	b.accounts[a.index] = b.accounts[last]
	b.accounts[a.index].index = a.index
	b.accounts = slices.Delete(b.accounts, last, last+1)
}

// Accounts returns all accounts.
func (b *Budget) Accounts() []*Account {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.accounts)
}

// sampleSize is enough to find a large account, because the order does not depend on the size.
const sampleSize = 8

// Sample yields a few accounts from a random place. The loop must not lock them.
func (b *Budget) Sample(yield func(*Account) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.random.IntN(len(b.accounts) + 1)
	for i := range min(sampleSize, len(b.accounts)) {
		if !yield(b.accounts[(first+i)%len(b.accounts)]) {
			return
		}
	}
}

// evictionTries limits the evictions for one new entry.
const evictionTries = 64

// reserve charges n bytes to the node, and evicts entries of large accounts if needed. The caller
// holds the mutex of own.
func (b *Budget) reserve(n int64, own *Account, p Priority) bool {
	if p == spare && b.Bytes()+n > b.Limit()/8*7 { // a fuller node may deactivate cold tenants
		return false
	}
	b.evictSurplus(n, own)
	for range evictionTries {
		used := b.bytes.Load()
		if used+n > b.limit.Load() {
			b.evictFromLarge(own, p)
		} else if b.bytes.CompareAndSwap(used, used+n) {
			return true
		}
	}
	return false
}

func (b *Budget) evictFromLarge(own *Account, p Priority) {
	largest := own
	for a := range b.Sample {
		if a.Bytes() > largest.Bytes() {
			largest = a
		}
	}
	if largest != own {
		if !largest.mu.TryLock() {
			return
		}
		defer largest.mu.Unlock()
	}
	largest.Evict(p)
}

// Trim evicts entries until all budgets hold, first from large accounts. Callers hold no lock.
func (b *Budget) Trim() {
	all := b.Accounts()
	share := largestShare(all, b.Limit())
	for _, a := range all {
		for more := true; more; {
			more = a.trim(min(share, a.Limit()))
		}
	}
}

// largestShare returns the size to which larger accounts must shrink so that all fit into total.
func largestShare(all []*Account, total int64) int64 {
	sizes := make([]int64, len(all))
	for i, a := range all {
		sizes[i] = a.Bytes()
	}
	slices.Sort(sizes)
	for i, size := range sizes {
		if share := total / int64(len(sizes)-i); size > share {
			return share
		}
		total -= size
	}
	return math.MaxInt64
}
