package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// A miss takes the cheapest way to its item. If many entries of its kind are cold, in doubt, or
// invalidated, one small list heals them all, and the miss joins that list. A large kind keeps
// reading items while its list loads.

// patience limits the wait for a request that may hang. The miss then reads its item in place of a
// list, or takes a value from memory.
const patience = 500 * time.Millisecond

// PrefersList reports whether a miss would start a list. Another owner may have that list already,
// or read it for both. The call counts as interest in the kind.
func (t *Tenant) PrefersList(kind *Kind, key string, o ReadOptions) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := listForMiss(t, kind, &o)
	return l != nil && l.fetch == nil && !l.Growth.IsWanted() && l.isSmall() && l.answers(key)
}

// listForMiss returns the list of a kind if it can answer a read. Callers hold the tenant's mutex.
func listForMiss(t *Tenant, kind *Kind, o *ReadOptions) *listState {
	if !kind.Listed {
		return nil
	}
	s := t.stores.ensure(kind)
	if s == nil || !s.list.isScheduled() {
		return nil
	}
	s.list.want()
	if o.hasBounds() {
		return nil
	}
	return &s.list
}

// isSmall reports whether the list is small, or may be.
func (l *listState) isSmall() bool {
	return l.IsSmall(l.store.table.Len()) && (l.fetch == nil || !l.fetch.IsPaged)
}

// answers reports whether a caller should wait for a small list in place of an item.
func (l *listState) answers(key string) bool {
	s := l.store
	if s.table.Get(key).InDispute() || (l.load != nil && l.load.HasChanged(key)) {
		return false
	}
	proof, now := s.bus.lastProof(), s.now()
	isUnusable := func(e *entry) bool {
		return !e.Absent && !e.InDispute() && !s.isKnownCurrent(e, &ReadOptions{}, proof, now)
	}
	return l.isPreferred(&lists.Need{
		Items: s.table.Count(isUnusable), Since: now.Add(-s.bound() / 4), At: now,
		OnDemand: true, HasCaller: true, IsDue: l.dueAt() <= now,
	})
}

// joinList returns the list that the miss should wait for, or nil.
func (m *miss) joinList(ctx context.Context) *lists.Fetch {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	l := listForMiss(t, m.kind, &m.options)
	if l == nil {
		return nil
	}
	if _, ok := l.store.readUncounted(m.key, &m.options); ok {
		return nil
	}
	if !l.isSmall() {
		if l.dueAt() <= l.store.now() {
			l.Awaited = true
			l.raise(demand.List)
		}
		return nil
	}
	if !l.answers(m.key) {
		return nil
	}
	f := l.shareFetch(context.WithoutCancel(ctx), demand.List, noWait)
	if l.ReadAt == 0 {
		fetchFirstLists(t)
	}
	if t.joiners == nil {
		t.joiners = make(map[chan struct{}]struct{})
	}
	m.ended = make(chan struct{})
	t.joiners[m.ended] = struct{}{}
	return f
}

// leaveList ends a miss for [Tenant.HasItem].
func (m *miss) leaveList() {
	if m.ended == nil {
		return
	}
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	close(m.ended)
	delete(t.joiners, m.ended)
	if len(t.joiners) == 0 {
		t.joiners = nil
	}
}

// fetchFirstLists starts the other lists of a new tenant, so that a decision finds its roles when
// it knows their names. Without a bus they would last only for the bound. Callers hold mu.
func fetchFirstLists(t *Tenant) {
	isProven := t.hasBegun() && t.cache.clock.Now().Sub(t.bus.lastProof()) <= t.cache.cfg.ProofTTL
	if !isProven && subscribingFor(t) <= 0 {
		return
	}
	for _, k := range t.cache.kinds.Load().inUse {
		if !k.isScheduled() {
			continue
		}
		s := t.stores.ensure(k)
		if s != nil && s.list.ReadAt == 0 && s.list.Err == nil {
			s.list.shareFetch(context.Background(), demand.Background, noWait)
		}
	}
}

// awaitList waits for a list that may answer the miss. It stops if the list has several pages, or
// is slow: the miss then reads its item too. The error says that the origin has no room for either.
func (m *miss) awaitList(ctx context.Context) (refusal error) {
	f := m.joinList(ctx)
	if f == nil {
		return nil
	}
	ended := f.Await(ctx, func() time.Duration { return m.patienceFor(f) })
	if !ended {
		m.list, m.waited = f.Done, true
		return nil
	}
	m.waited = !hasReason(f.Err, reasonOpen)
	if isRefusal(f.Err) {
		return f.Err
	}
	return nil
}

// patienceFor returns how much longer the miss waits for a list. The time in the queue does not
// count, because an item would wait there too. The time of an import that holds the list up does:
// the exporter may have frozen, and the miss may have waited for that node already.
//
// A congested origin gets twice the time. Its queue may delay every list beyond the patience, and
// the items would lengthen that queue.
func (m *miss) patienceFor(f *lists.Fetch) time.Duration {
	if _, ok := m.earlyGrace(); ok {
		return 0
	}
	t := m.tenant
	isCongested := t.cache.Congested()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cache.clock.Now()
	if f.IsQueued {
		return min(patience, t.cache.cfg.OriginTimeout-now.Sub(m.arrival))
	}
	if s := t.stores.get(m.kind); s != nil && s.list.load != nil && s.list.load.Fetch == nil {
		if m.kind.IsQueried() { // the exporter may wait for a regular proof
			return 0
		}
		return patience - now.Sub(min(f.SentAt, s.list.load.Sent.At))
	}
	if isCongested {
		return 2*patience - now.Sub(f.SentAt)
	}
	return patience - now.Sub(f.SentAt)
}
