package hot

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Tenant is a hot tenant.
type Tenant struct {
	store       *Store
	name        string
	feed        *feed.Feed
	definitions definition.Set // when it became hot
	began       time.Time
	reads       reads
	// newInputs rises before an input other than a balance gets a copy; see [Reader.IsValid].
	newInputs atomic.Uint64

	decisions, plainReads account
	changes               changeAccount

	// The hub's lock guards the rest.
	pools         [ranks]pool
	index         int // in Store.tenants
	bytes         int64
	agedAt, hitAt time.Time
	hasEnded      bool
}

// IsValid reports whether the configuration still permits the copies. A decision checks it again
// at its end, or it could mix the settings after a reload with the copies from before.
func (t *Tenant) IsValid() bool {
	return t.store.budget() > 0 && t.definitions.Equal(t.store.dispatcher.Definitions())
}

// AllowsFill reports whether the tenant's decisions pay for another fill.
func (t *Tenant) AllowsFill() bool { return t.decisions.allowsFill() }

// hits returns the recent requests that copies have answered.
func (t *Tenant) hits() int64 { return t.decisions.hits.Load() + t.plainReads.hits.Load() }

func (t *Tenant) accountOf(s *slot) *account {
	if s.isInput {
		return &t.decisions
	}
	return &t.plainReads
}

func (t *Tenant) key(e feed.Entry) request.Key {
	return request.Key{Tenant: t.name, Kind: e.Kind, Key: e.Key}
}

// slot returns the slot of one of the tenant's entries, or nil.
func (t *Tenant) slot(k request.Key) *slot {
	s, ok := t.store.slots.Load(dispatch.EntryID(k))
	if !ok || s.tenant != t || s.name != (feed.Entry{Kind: k.Kind, Key: k.Key}) {
		return nil
	}
	return s
}

func (t *Tenant) addSlot(k request.Key, now time.Time) *slot {
	id := dispatch.EntryID(k)
	if other, collides := t.store.slots.Load(id); collides {
		other.tenant.release(other)
	}
	// The names may be parts of a large request.
	name := feed.Entry{Kind: strings.Clone(k.Kind), Key: strings.Clone(k.Key)}
	s := &slot{tenant: t, name: name, floor: unknownFloor(now)}
	s.reportAt.Store(int64(now.Sub(t.began)))
	t.pools[forReads].add(s)
	t.resize(s, 0)
	t.store.slots.Store(id, s)
	return s
}

// set gives a slot a copy. That may evict any slot.
func (t *Tenant) set(s *slot, e *entry) {
	s.isInput = s.isInput || e.isInput
	s.setAt = time.Now()
	if e.isInput && s.name.Kind != decision.KindCreditBalance {
		t.newInputs.Add(1)
	}
	if e.isInput && !e.Absent {
		e.Parsed = string(decision.Parse(s.name.Kind, e.Value))
	}
	s.copy.Store(e)
	t.resize(s, cap(e.Value)+len(e.Parsed))
	t.pools[rankOf(s, e)].take(s)
	t.store.fit(t)
}

// rankOf ranks a copy. Anybody can invent a user, but all users may need the absence of a cost.
func rankOf(s *slot, e *entry) rank {
	isOfUser := s.name.Kind == decision.KindUserStatus || s.name.Kind == decision.KindCreditBalance
	switch {
	case e.Absent && (isOfUser || !s.isInput):
		return valueless
	case s.isInput:
		return forDecisions
	}
	return forReads
}

// drop ends the copy of a slot.
func (t *Tenant) drop(s *slot) {
	s.askedAt = time.Time{}
	s.copy.Store(nil)
	t.resize(s, 0)
}

func (t *Tenant) resize(s *slot, valueBytes int) {
	bytes := int64(slotBytes + len(s.name.Key) + valueBytes)
	s.pool.charge(bytes - s.bytes)
	s.bytes = bytes
}

func (t *Tenant) charge(bytes int64) {
	t.bytes += bytes
	t.store.bytes.Add(bytes)
}

// Change implements [feed.Follower].
func (t *Tenant) Change(c *feed.Change) {
	t.changes.count.Add(1)
	s := t.slot(t.key(c.Entry))
	if s == nil {
		return
	}
	if c.Fresh != nil {
		res, ok := dispatch.ResultOfChange(c.Fresh, c.TTL)
		if ok && s.floor.admits(res.OwnerState(), c.At) {
			t.set(s, &entry{res.ToCopy(), c.At, s.isInput})
			return
		}
	}
	if c.Follows {
		return
	}
	if s.copy.Load() != nil {
		t.accountOf(s).waste.Add(1)
	}
	t.drop(s)
}

// Reset implements [feed.Follower].
func (t *Tenant) Reset() {
	for r := range ranks {
		for _, s := range slices.Backward(t.pools[r].slots) {
			t.release(s)
		}
	}
}

func (t *Tenant) release(s *slot) {
	t.store.slots.Delete(dispatch.EntryID(t.key(s.name)))
	s.copy.Store(nil)
	s.pool.remove(s)
}

// review reports the tenant's reads, and brings its accounts and its memory up to date.
func (t *Tenant) review(now time.Time) {
	if reads := t.reads.take(); len(reads) > 0 {
		t.feed.ReportReads(reads)
		t.hitAt = now
	}
	if now.Sub(t.agedAt) >= idleTime {
		t.age(now)
	}
	bytes := tenantBytes + t.feed.Bytes()
	for r := range ranks {
		bytes += t.pools[r].bytes
	}
	t.charge(bytes - t.bytes)
}

// age lets the past count less. An input whose copy has ended no longer keeps other copies out.
func (t *Tenant) age(now time.Time) {
	t.agedAt = now
	t.decisions.age()
	t.plainReads.age()
	t.changes.age()
	for _, s := range slices.Backward(t.pools[forDecisions].slots) {
		if s.inputAt(now) == nil {
			s.isInput = false
			t.pools[forReads].take(s)
		}
	}
}
