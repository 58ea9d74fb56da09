package hot

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// slotBytes is about the memory of a slot and its copy, besides the key and the value.
	slotBytes = 480
	// refillAfter is the time until a fill without a copy is tried again.
	refillAfter = 250 * time.Millisecond
)

// Tenant is a hot tenant.
type Tenant struct {
	store       *Store
	name        string
	feed        *feed.Feed
	definitions definition.Hash // of decisions, when it became hot
	began       time.Time
	account     account
	reads       reads

	// The hub's lock guards the rest.
	index            int // in Store.tenants
	slots            []*slot
	bytes, copyBytes int64 // of all, and of the slots
	agedAt, hitAt    time.Time
	hasEnded         bool
}

// slotName identifies a slot in the store.
type slotName struct {
	tenant *Tenant
	feed.Entry
}

// slot is the place for the copy of an entry that a decision has needed. It outlasts its copies, so
// that a change can bring the next one. A busy wallet changes during each read, and could get a
// copy in no other way.
type slot struct {
	name feed.Entry
	copy atomic.Pointer[entry] // nil: none
	// reportAt is the time from which the next read is reported with its key, in nanoseconds since
	// the tenant began. It also tells evictions how long ago the slot was in use.
	reportAt atomic.Int64

	// The hub's lock guards the rest.
	bytes   int64
	askedAt time.Time // for a fill; zero after a change
	setAt   time.Time // when it got its copy
	// learnedAt is when this node last learned of the entry in another way than from the feed. A
	// change that the owner sent earlier may have an older value.
	learnedAt time.Time
}

// entry is a copy. Its age and its TTL count from the time at.
type entry struct {
	dispatch.Result

	at time.Time
}

// IsValid reports whether the configuration still permits the copies. A decision checks it again
// at its end, or it could mix the settings after a reload with the copies from before.
func (t *Tenant) IsValid() bool {
	return t.store.budget() > 0 && t.definitions == t.store.dispatcher.Definitions().Decisions()
}

// AllowsFill reports whether the tenant's hits pay for another fill.
func (t *Tenant) AllowsFill() bool { return t.account.allowsFill() }

func (t *Tenant) slot(e feed.Entry) *slot {
	s, _ := t.store.slots.Load(slotName{t, e})
	return s
}

// Fill is a read at an owner whose answer may become a copy.
type Fill struct {
	tenant *Tenant
	slot   *slot
	start  time.Time
	isNew  bool
}

// Claim returns a fill for an entry. Call it before the read. It returns nil if the entry has a
// copy or a fill, or if the tenant's fills do not pay. Calls may be concurrent.
func (r *Reader) Claim(k request.Key) *Fill {
	t := r.Tenant
	name := feed.Entry{Kind: k.Kind, Key: k.Key}
	if !t.AllowsFill() || t.slot(name).copyAt(r.now) != nil {
		return nil
	}
	t.store.hub.Lock()
	defer t.store.hub.Unlock()
	if t.hasEnded {
		return nil
	}
	now := time.Now()
	f := &Fill{tenant: t, slot: t.slot(name), start: now}
	if f.slot == nil {
		f.slot = t.addSlot(name, now)
		f.isNew = true
	}
	if now.Sub(f.slot.askedAt) < refillAfter {
		return nil
	}
	f.slot.askedAt = now
	t.store.fit(t)
	return f
}

func (t *Tenant) addSlot(name feed.Entry, now time.Time) *slot {
	name.Key = strings.Clone(name.Key) // it may be a part of a large request
	s := &slot{name: name, learnedAt: now}
	s.reportAt.Store(int64(now.Sub(t.began)))
	t.slots = append(t.slots, s)
	t.store.slots.Store(slotName{t, name}, s)
	t.set(s, nil)
	return s
}

// Finish keeps the answer of the read, if there is one and the feed covers it.
func (f *Fill) Finish(res *dispatch.Result, isAnswered bool) {
	t := f.tenant
	isKept := isAnswered && f.keep(res)
	if !isKept {
		t.account.waste.Add(1)
		t.store.metrics.refused.Inc()
		return
	}
	if f.isNew {
		t.account.firstFills.Add(1)
	}
	t.store.metrics.kept.Inc()
}

func (f *Fill) keep(res *dispatch.Result) bool {
	t, s := f.tenant, f.slot
	t.store.hub.Lock()
	defer t.store.hub.Unlock()
	now := time.Now()
	isSmall := int64(len(res.Value)) <= t.store.budget()/tenantsShare
	isWanted := t.slot(s.name) == s && res.Remote != nil && isSmall
	if !isWanted || !t.feed.Covers(s.name, res, f.start, now) {
		return false
	}
	s.learnedAt = now
	t.set(s, &entry{res.ToCopy(), f.start})
	t.store.fit(t)
	return true
}

// set replaces the copy of a slot. It may be nil.
func (t *Tenant) set(s *slot, e *entry) {
	bytes := int64(slotBytes + len(s.name.Key))
	if e != nil {
		bytes += int64(cap(e.Value))
		s.setAt = time.Now()
	}
	s.copy.Store(e)
	t.resize(s, bytes)
}

func (t *Tenant) resize(s *slot, bytes int64) {
	t.copyBytes += bytes - s.bytes
	t.charge(bytes - s.bytes)
	s.bytes = bytes
}

func (t *Tenant) charge(bytes int64) {
	t.bytes += bytes
	t.store.bytes.Add(bytes)
}

// Drop ends the copies of some entries, and their fills in progress. It is for an owner's answer
// that has overtaken the feed. Copies that arrived after the given time stay.
func (t *Tenant) Drop(keys []request.Key, until time.Time) {
	t.store.hub.Lock()
	defer t.store.hub.Unlock()
	now := time.Now()
	for _, k := range keys {
		s := t.slot(feed.Entry{Kind: k.Kind, Key: k.Key})
		if s == nil || s.setAt.After(until) {
			continue
		}
		t.feed.Outdate(s.name, now)
		s.learnedAt = now
		s.askedAt = time.Time{}
		t.set(s, nil)
	}
}

// Change implements [feed.Follower].
func (t *Tenant) Change(c *feed.Change) {
	t.account.changes.Add(1)
	s := t.slot(c.Entry)
	if s == nil {
		return
	}
	if c.Fresh != nil && !c.At.Before(s.learnedAt) {
		res, ok := dispatch.ResultOfChange(c.Fresh, c.TTL)
		if ok {
			t.set(s, &entry{res.ToCopy(), c.At})
			t.store.fit(t)
			return
		}
	}
	if c.Follows {
		return
	}
	if s.copy.Load() != nil {
		t.account.waste.Add(1)
	}
	s.askedAt = time.Time{}
	t.set(s, nil)
}

// Reset implements [feed.Follower].
func (t *Tenant) Reset() {
	for _, s := range t.slots {
		t.release(s)
	}
	t.slots = nil
}

func (t *Tenant) release(s *slot) {
	t.store.slots.Delete(slotName{t, s.name})
	s.copy.Store(nil)
	t.resize(s, 0)
}

// evict removes the slot that was unused longest among a few, if the tenant has any.
func (t *Tenant) evict() {
	if len(t.slots) == 0 {
		return
	}
	victim := rand.IntN(len(t.slots))
	for range samples - 1 {
		i := rand.IntN(len(t.slots))
		if t.slots[i].reportAt.Load() < t.slots[victim].reportAt.Load() {
			victim = i
		}
	}
	t.release(t.slots[victim])
	last := len(t.slots) - 1
	t.slots[victim] = t.slots[last]
	t.slots = slices.Delete(t.slots, last, last+1)
	t.account.waste.Add(1)
	t.store.metrics.evictions.Inc()
}

// review reports the tenant's reads, and brings its account and its memory up to date.
func (t *Tenant) review(now time.Time) {
	if reads := t.reads.take(); len(reads) > 0 {
		t.feed.ReportReads(reads)
		t.hitAt = now
	}
	if now.Sub(t.agedAt) >= idleTime {
		t.account.age()
		t.agedAt = now
	}
	t.charge(tenantBytes + t.feed.Bytes() + t.copyBytes - t.bytes)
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
