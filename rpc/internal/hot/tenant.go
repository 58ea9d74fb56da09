package hot

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
)

// slotBytes is about the memory of a slot and its copy, besides the key and the value.
const slotBytes = 520

// Tenant is a hot tenant.
type Tenant struct {
	store       *Store
	name        string
	feed        *feed.Feed
	definitions definition.Set // when it became hot
	began       time.Time
	pools       [uses]pool
	changes     changeAccount
	reads       reads

	// The hub's lock guards the rest.
	index         int // in Store.tenants
	bytes         int64
	agedAt, hitAt time.Time
	hasEnded      bool
}

// slotName identifies a slot in the store.
type slotName struct {
	tenant *Tenant
	feed.Entry
}

// slot is the place for the copy of an entry that a caller has needed. It outlasts its copies, so
// that a change can bring the next one. A busy wallet changes during each read, and could get a
// copy in no other way.
type slot struct {
	name feed.Entry
	copy atomic.Pointer[entry] // nil: none
	// reportAt is the time from which the next read is reported with its key, in nanoseconds since
	// the tenant began. It also tells evictions how long ago the slot was in use.
	reportAt atomic.Int64

	// The hub's lock guards the rest.
	pool    *pool
	index   int // in its pool
	bytes   int64
	digest  uint64    // of the latest copy, or of a later answer
	askedAt time.Time // for a fill; zero after a change
	setAt   time.Time // when it got its copy
	// learnedAt is when this node last learned of the entry in another way than from the feed. A
	// change or a read that began earlier may have an older value.
	learnedAt time.Time
}

// entry is a copy. Its age and its TTL count from the time at.
type entry struct {
	dispatch.Result

	at  time.Time
	use use // a plain read can be FRESH where the read of an input is not
}

// IsValid reports whether the configuration still permits the copies. A decision checks it again
// at its end, or it could mix the settings after a reload with the copies from before.
func (t *Tenant) IsValid() bool {
	return t.store.budget() > 0 && t.definitions.Equal(t.store.dispatcher.Definitions())
}

// AllowsFill reports whether the tenant's decisions pay for another fill.
func (t *Tenant) AllowsFill() bool { return t.pools[forDecisions].account.allowsFill() }

// hits returns the recent requests that copies have answered.
func (t *Tenant) hits() int64 {
	return t.pools[forReads].account.hits.Load() + t.pools[forDecisions].account.hits.Load()
}

func (t *Tenant) slot(e feed.Entry) *slot {
	s, _ := t.store.slots.Load(slotName{t, e})
	return s
}

func (t *Tenant) addSlot(name feed.Entry, now time.Time) *slot {
	// They may be parts of a large request.
	name.Kind = strings.Clone(name.Kind)
	name.Key = strings.Clone(name.Key)
	s := &slot{name: name, learnedAt: now}
	s.reportAt.Store(int64(now.Sub(t.began)))
	t.pools[forReads].add(s)
	t.store.slots.Store(slotName{t, name}, s)
	t.set(s, nil)
	return s
}

// set replaces the copy of a slot. It may be nil.
func (t *Tenant) set(s *slot, e *entry) {
	bytes := int64(slotBytes + len(s.name.Key))
	if e != nil {
		bytes += int64(cap(e.Value))
		s.setAt = time.Now()
		s.digest = digestOf(&e.Result)
	}
	s.copy.Store(e)
	s.pool.charge(bytes - s.bytes)
	s.bytes = bytes
}

var seed = maphash.MakeSeed()

// digestOf tells the states of an entry apart.
func digestOf(res *dispatch.Result) uint64 { return maphash.Bytes(seed, res.Value) + res.Version }

func (t *Tenant) charge(bytes int64) {
	t.bytes += bytes
	t.store.bytes.Add(bytes)
}

// Change implements [feed.Follower].
func (t *Tenant) Change(c *feed.Change) {
	t.changes.count.Add(1)
	s := t.slot(c.Entry)
	if s == nil {
		return
	}
	if c.Fresh != nil && !c.At.Before(s.learnedAt) {
		res, ok := dispatch.ResultOfChange(c.Fresh, c.TTL)
		if ok {
			t.set(s, &entry{res.ToCopy(), c.At, s.pool.use})
			t.store.fit(t)
			return
		}
	}
	if c.Follows {
		return
	}
	if s.copy.Load() != nil {
		s.pool.account.waste.Add(1)
	}
	s.askedAt = time.Time{}
	t.set(s, nil)
}

// Reset implements [feed.Follower].
func (t *Tenant) Reset() {
	for u := range t.pools {
		for _, s := range slices.Backward(t.pools[u].slots) {
			t.release(s)
		}
	}
}

func (t *Tenant) release(s *slot) {
	t.store.slots.Delete(slotName{t, s.name})
	s.copy.Store(nil)
	s.pool.remove(s)
}

// review reports the tenant's reads, and brings its account and its memory up to date.
func (t *Tenant) review(now time.Time) {
	if reads := t.reads.take(); len(reads) > 0 {
		t.feed.ReportReads(reads)
		t.hitAt = now
	}
	if now.Sub(t.agedAt) >= idleTime {
		t.age(now)
	}
	copies := t.pools[forReads].bytes + t.pools[forDecisions].bytes
	t.charge(tenantBytes + t.feed.Bytes() + copies - t.bytes)
}

// age lets the past count less. An input whose copy has ended no longer keeps other copies out.
func (t *Tenant) age(now time.Time) {
	t.agedAt = now
	t.changes.age()
	for u := range t.pools {
		t.pools[u].account.age()
	}
	for _, s := range slices.Backward(t.pools[forDecisions].slots) {
		if s.inputAt(now) == nil {
			t.pools[forReads].take(s)
		}
	}
}

// copyAt returns the copy of a slot, or nil if it has expired. The slot may be nil.
func (s *slot) copyAt(now time.Time) *entry {
	if s == nil {
		return nil
	}
	e := s.copy.Load()
	if e == nil || now.Sub(e.at) >= e.TTL {
		return nil
	}
	return e
}

// inputAt is copyAt for a decision.
func (s *slot) inputAt(now time.Time) *entry {
	if e := s.copyAt(now); e != nil && e.use == forDecisions {
		return e
	}
	return nil
}
