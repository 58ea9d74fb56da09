package cache

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

type (
	entry      = table.Entry
	generation = table.Generation
	instant    = clock.Instant
)

// store connects the parts of one kind of one tenant. Reads from memory use table, freshness,
// reads, and past.change without a lock. The tenant's mutex guards all writes and the other fields.
// Unless they say otherwise, the methods of a store and of its parts expect that callers hold it.
type store struct {
	// A read needs the first cache line before it can search for its entry.
	kind   *Kind
	tenant *Tenant
	freshness
	table table.Table

	list     listState
	claims   claimSet
	past     atomic.Pointer[past] // nil until it is needed
	adaptive *ttlState            // nil until the TTL adapts
	// importedAt is the start of the last import with data that needs a second read, as an instant.
	importedAt atomic.Int64

	// reads is more than a cache line away from table, which every read loads first. Cores that
	// count reads therefore do not slow down other readers of the table.
	reads readCounters
}

const (
	storeSize = int64(unsafe.Sizeof(store{}))
	slotSize  = int64(unsafe.Sizeof(atomic.Pointer[store]{})) // in a storeSet
)

func newStore(t *Tenant, k *Kind) *store {
	s := &store{tenant: t, kind: k}
	s.list.store, s.claims.store, s.bus = s, s, t.bus
	s.optionalEvents = k.OptionalEvents
	if k.Relayed {
		s.bus = t.cache.commits
	}
	s.doubtedAt.Store(int64(t.doubtedAt))
	s.doubts.Store(t.doubts.Load())
	s.reads.totals = t.cache.readTotals(k)
	t.account.Add(&s.table, k.priority(), s)
	t.account.Charge(storeSize)
	return s
}

// isClosed reports whether the tenant is closed or the kind replaced. Then nothing is kept.
func (s *store) isClosed() bool { return s.tenant.stores.get(s.kind) != s }

// lag returns the rule for the origin of the kind.
func (s *store) lag() late.Rule {
	if s.kind.NoLag {
		return late.NewRule(0, s.bound())
	}
	return s.tenant.cache.lag
}

// put stores an entry, tells the watches, and plans the read that the entry waits for. It is the
// only way into the table. It returns nil if the entry does not fit.
func (s *store) put(d *table.Draft) *entry {
	s.addParsed(d)
	s.date(d)
	old, e := s.table.Put(d)
	s.inheritAsk(old, e)
	if e.IsValid() {
		s.noteSpelling(d.Key)
	}
	s.noteFilled(d.Generation)
	s.tenant.watchers.noteReplaced(s.kind, old, d)
	s.tenant.watchers.noteVerified(s, old, d)
	if e != nil {
		rereader{s}.track(old, e)
	}
	return e
}

// needsStub reports whether an event for a missing key must leave a stub. Without it, completeness
// or the list in flight would make the key absent.
func (s *store) needsStub() bool { return s.table.Rest() != nil || s.list.load != nil }

// putStub records that an item without an entry may exist.
func (s *store) putStub(key string, floor uint64, fromEvent bool) {
	d := table.Draft{Key: key}
	d.State, d.Floor, d.FloorFromEvent = table.Stub, floor, fromEvent
	d.Verified = s.now()
	d.Expires = s.expiry(d.Verified, false)
	s.put(&d)
}

// noteChange tells the watches and near caches that an item has changed.
func (s *store) noteChange(key string) { s.tenant.watchers.note(s.kind, key, false) }

// KeptFor implements [table.User].
func (s *store) KeptFor() time.Duration { return max(s.kind.MaxStale, s.maxOutage()) }

// Evicted implements [table.User].
func (s *store) Evicted(key string) {
	s.tenant.watchers.dropCopies(s.kind, key)
	s.tenant.cache.metrics.evictions.Inc()
}

// storeSet has the stores of a tenant. Only get and all need no lock.
type storeSet struct {
	tenant *Tenant
	byID   atomic.Pointer[[]atomic.Pointer[store]] // a longer slice replaces it
	// spellings stands here because few stores have any, and a store has no room for a pointer.
	spellings map[*store]*spellings
}

// get returns the store of a kind, or nil if it does not exist yet or no longer.
func (set *storeSet) get(k *Kind) *store {
	stores := *set.byID.Load()
	if k.ID >= len(stores) {
		return nil
	}
	if s := stores[k.ID].Load(); s != nil && s.kind == k {
		return s
	}
	return nil
}

func (set *storeSet) all(yield func(*store) bool) {
	stores := *set.byID.Load()
	for i := range stores {
		if s := stores[i].Load(); s != nil && !yield(s) {
			return
		}
	}
}

// ensure is get, but creates the store unless the tenant is closed or the kind no longer in use.
func (set *storeSet) ensure(k *Kind) *store {
	t := set.tenant
	kinds := t.cache.kinds.Load()
	if s := set.get(k); s != nil || t.closed || !kinds.has(k) {
		return s
	}
	if old := *set.byID.Load(); k.ID >= len(old) {
		stores := make([]atomic.Pointer[store], len(kinds.byID))
		for i := range old {
			stores[i].Store(old[i].Load())
		}
		t.account.Charge(int64(len(stores)-len(old)) * slotSize)
		set.byID.Store(&stores)
	}
	s := newStore(t, k)
	(*set.byID.Load())[k.ID].Store(s)
	return s
}

// remove frees a store. Reads that have found it earlier may still use it, and keep nothing.
func (set *storeSet) remove(s *store) {
	t := set.tenant
	(*set.byID.Load())[s.kind.ID].Store(nil)
	t.account.Remove(&s.table)
	t.account.Charge(-storeSize - int64(len(s.list.tag.ETag)) - s.claims.bytes)
	t.account.Charge(-s.past.Load().bytes())
	s.dropSpellings()
	delete(set.spellings, s)
	rereader{s}.cancel("", due.Doubt) // all other reads are due soon
}
