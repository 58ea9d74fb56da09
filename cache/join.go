package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// A miss takes the cheapest way to its item. If many entries of its kind are cold, in doubt, or
// invalidated, one small list heals them all, and the miss joins that list. A large kind keeps
// reading items while its list loads.

const (
	// smallList is the most entries of a list that a miss waits for. It must also have one page.
	smallList = 4 * listedPerRead
	// patience limits the wait for a request that may hang. The miss then reads its item in place of a
	// list, or takes a value from memory.
	patience = 500 * time.Millisecond
)

// PrefersList reports whether a miss would start a list. Another owner may have that list already,
// or read it for both. The call counts as interest in the kind.
func (t *Tenant) PrefersList(kind *Kind, key string, o ReadOptions) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.storeForMiss(kind, &o)
	if s == nil || s.schedule.fetch != nil || s.growth.isWanted() {
		return false
	}
	return s.isSmall() && s.prefersListFor(key, t.cache.clock.now())
}

// storeForMiss returns the store of a kind if its list can answer a read. Callers hold mu.
func (t *Tenant) storeForMiss(kind *Kind, o *ReadOptions) *store {
	if !t.scheduled || kind.Class != Critical || !kind.Listed {
		return nil
	}
	s := t.ensureStore(kind)
	if s == nil {
		return nil
	}
	s.want()
	if o.HasMaxAge || o.MinVersion > 0 || o.AsOf > 0 || o.ReadBy > 0 {
		return nil
	}
	return s
}

// isSmall reports whether the list is small, or may be.
func (s *store) isSmall() bool {
	f := s.schedule.fetch
	return s.schedule.pages <= 1 && s.table.Load().entries <= smallList && (f == nil || !f.isPaged)
}

// prefersListFor reports whether a small list is the best way to an item.
func (s *store) prefersListFor(key string, now instant) bool {
	r := &s.schedule
	if e := s.entry(key); e != nil && e.has(disputed) {
		return false
	}
	if s.load != nil && s.load.hasChanged(key) {
		return false
	}
	switch {
	case isRefusal(r.err): // an item would have no better chance
		return true
	case r.err != nil && !isTransient(r.err), s.retryAt() > now:
		return false
	case s.listDueAt() <= now:
		return true
	}
	// A second list right after the first would leave the same entries unusable.
	return now.sub(r.readAt) >= s.cfg.Bound/4 && s.isMany(s.countUnusable(now))
}

// countUnusable counts the items whose next read needs the origin.
func (s *store) countUnusable(now instant) (n int) {
	proof := s.bus.lastProof()
	for _, e := range s.table.Load().all {
		if !e.has(negative|disputed) && !s.isKnownCurrent(e, &ReadOptions{}, proof, now) {
			n++
		}
	}
	return n
}

// joinList returns the list that the miss should wait for, or nil.
func (m *miss) joinList(ctx context.Context) *listFetch {
	t := m.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	s, now := t.storeForMiss(m.kind, &m.options), t.cache.clock.now()
	if s == nil {
		return nil
	}
	if _, ok := s.peek(m.key, &m.options); ok {
		return nil
	}
	if !s.isSmall() {
		if s.listDueAt() <= now {
			s.schedule.awaited = true
			s.raiseList(demand.List)
		}
		return nil
	}
	if !s.prefersListFor(m.key, now) {
		return nil
	}
	f := s.shareFetch(context.WithoutCancel(ctx), demand.List, noWait)
	if s.schedule.readAt == 0 {
		t.fetchFirstLists(now)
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
	if delete(t.joiners, m.ended); len(t.joiners) == 0 {
		t.joiners = nil
	}
}

// fetchFirstLists starts the other lists of a new tenant, so that a decision finds its roles when
// it knows their names. Without a bus they would last only for the bound. Callers hold mu.
func (t *Tenant) fetchFirstLists(now instant) {
	isProven := t.hasBegun() && now.sub(t.bus.lastProof()) <= t.cfg.ProofTTL
	if !isProven && !t.isSubscribing(now) {
		return
	}
	for _, k := range t.cache.kinds.Load().inUse {
		if k.Class != Critical || !k.Listed {
			continue
		}
		s := t.ensureStore(k)
		if s != nil && s.schedule.readAt == 0 && s.schedule.err == nil {
			s.shareFetch(context.Background(), demand.Background, noWait)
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
	m.list, m.waited = f.done, true
	for left := m.patienceFor(f); left > 0; left = m.patienceFor(f) {
		select {
		case <-f.done:
			m.list, m.waited = nil, !hasReason(f.err, reasonOpen)
			if isRefusal(f.err) {
				return f.err
			}
			return nil
		case <-f.paged:
			return nil
		case <-ctx.Done():
			return nil
		case <-time.After(left):
		}
	}
	return nil
}

// patienceFor returns how much longer the miss waits for a list. The time in the queue does not
// count, because an item would wait there too. The time of an import that holds the list up does:
// the exporter may have frozen, and the miss may have waited for that node already.
//
// A congested origin gets twice the time. Its queue may delay every list beyond the patience, and
// the items would lengthen that queue.
func (m *miss) patienceFor(f *listFetch) time.Duration {
	t := m.tenant
	isCongested := t.cache.Congested()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cache.clock.now()
	if f.queued {
		return min(patience, t.cfg.OriginTimeout-now.sub(m.arrival))
	}
	if s := t.store(m.kind); s != nil && s.load != nil && s.load.isImport() {
		return patience - now.sub(min(f.sentAt, s.load.sentAt))
	}
	if isCongested {
		return 2*patience - now.sub(f.sentAt)
	}
	return patience - now.sub(f.sentAt)
}
