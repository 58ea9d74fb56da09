package hot

import (
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file turns the answers of owners into copies, and ends the copies that they overtake.

// refillAfter is the time until a fill without a copy is tried again.
const refillAfter = 250 * time.Millisecond

// fill is the read of an input at an owner.
type fill struct {
	tenant *Tenant
	slot   *slot
	start  time.Time
	isNew  bool
}

// Claim implements [dispatch.Copies]. It returns nil if the input has a copy or a fill, or if the
// tenant's fills do not pay.
func (s *Store) Claim(k request.Key) dispatch.Fill {
	t := s.proven(k.Tenant, time.Now())
	name := feed.Entry{Kind: k.Kind, Key: k.Key}
	if t == nil || !t.AllowsFill() || t.slot(name).inputAt(time.Now()) != nil {
		return nil
	}
	s.hub.Lock()
	defer s.hub.Unlock()
	if t.hasEnded {
		return nil
	}
	now := time.Now()
	f := &fill{tenant: t, slot: t.slot(name), start: now}
	if f.slot == nil {
		f.slot = t.addSlot(name, now)
		f.isNew = true
	}
	if now.Sub(f.slot.askedAt) < refillAfter {
		return nil
	}
	f.slot.askedAt = now
	t.pools[forDecisions].take(f.slot)
	s.fit(t)
	return f
}

// Finish keeps the answer of the read, if there is one and the feed covers it.
func (f *fill) Finish(res dispatch.Result, isAnswered bool) {
	t, s := f.tenant, f.slot
	account := &t.pools[forDecisions].account
	t.store.hub.Lock()
	defer t.store.hub.Unlock()
	if !isAnswered || t.slot(s.name) != s || !t.mayKeep(s, &res, f.start) {
		account.waste.Add(1)
		t.store.metrics.refused.Inc()
		return
	}
	if f.isNew {
		t.changes.firstFills.Add(1)
	}
	t.keep(s, &res, f.start, forDecisions)
}

// Observe implements [dispatch.Copies]. The first plain read of a value gives it a slot, and the
// next answer becomes its copy. So a key that is read once costs little, and an unknown one nothing.
func (s *Store) Observe(k request.Key, res dispatch.Result, start time.Time, isPlain bool) {
	wantsCopy := isPlain && res.Remote != nil && res.State == cache.Fresh && res.TTL > 0 && !res.Absent
	t, isHot := s.byName.Load(k.Tenant)
	if !isHot {
		if wantsCopy && s.budget() > 0 && s.repeats.has(k) {
			s.warm(k.Tenant)
		}
		return
	}
	account := &t.pools[forReads].account
	if isPlain {
		account.forwards.Add(1)
	}
	name := feed.Entry{Kind: k.Kind, Key: k.Key}
	wantsSlot := wantsCopy && account.allowsFill()
	if !wantsSlot && t.slot(name) == nil {
		return
	}
	digest := digestOf(&res)
	s.hub.Lock()
	defer s.hub.Unlock()
	switch slot := t.slot(name); {
	case slot != nil:
		t.learn(slot, &res, digest, start)
	case wantsSlot && !t.hasEnded:
		t.addSlot(name, time.Now()).digest = digest
		s.fit(t)
	}
}

// learn takes an answer that a caller gets. It can overtake the feed, and the caller must not get an
// older copy next:
//
//  1. An event changes Ann's profile. The owner applies it, and sends the change.
//  2. A current read gets the new profile.
//  3. A plain read finds the copy, because the change is still on its way.
func (t *Tenant) learn(s *slot, res *dispatch.Result, digest uint64, start time.Time) {
	now := time.Now()
	if digest == s.digest && s.copyAt(now) != nil {
		return
	}
	isKept := t.pools[forReads].account.allowsFill() && t.mayKeep(s, res, start)
	if digest != s.digest {
		t.drop(s, now)
		s.digest = digest
	}
	if !isKept {
		return
	}
	if s.setAt.IsZero() {
		t.changes.firstFills.Add(1)
	}
	t.keep(s, res, start, forReads)
}

// mayKeep reports whether an answer may become a copy. Its read began after start.
func (t *Tenant) mayKeep(s *slot, res *dispatch.Result, start time.Time) bool {
	isSmall := int64(len(res.Value)) <= t.store.budget()/tenantsShare
	isLatest := !start.Before(s.learnedAt)
	return res.Remote != nil && isSmall && isLatest && t.feed.Covers(s.name, res, start, time.Now())
}

func (t *Tenant) keep(s *slot, res *dispatch.Result, start time.Time, u use) {
	s.learnedAt = time.Now()
	t.set(s, &entry{res.ToCopy(), start, u})
	t.store.fit(t)
	t.store.metrics.kept.Inc()
}

// drop ends the copy of a slot, and its fills in progress.
func (t *Tenant) drop(s *slot, now time.Time) {
	t.feed.Outdate(s.name, now)
	s.learnedAt = now
	if s.copy.Load() != nil {
		s.askedAt = time.Time{}
		t.set(s, nil)
	}
}

// Drop ends the copies of some entries, and their fills in progress. It is for an owner's answer
// that has overtaken the feed. If until is not zero, later copies stay.
func (t *Tenant) Drop(keys []request.Key, until time.Time) {
	t.store.hub.Lock()
	defer t.store.hub.Unlock()
	now := time.Now()
	for _, k := range keys {
		s := t.slot(feed.Entry{Kind: k.Kind, Key: k.Key})
		if s != nil && (until.IsZero() || !s.setAt.After(until)) {
			t.drop(s, now)
		}
	}
}

// Forget ends the copies of some entries of a tenant, or without keys all of them. The store may be
// nil.
func (s *Store) Forget(tenant string, keys ...request.Key) {
	if s == nil {
		return
	}
	t, isHot := s.byName.Load(tenant)
	if !isHot {
		return
	}
	if len(keys) > 0 {
		t.Drop(keys, time.Time{})
		return
	}
	s.hub.Lock()
	defer s.hub.Unlock()
	t.Reset()
}
