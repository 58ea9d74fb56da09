package cache

import (
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file finds entries for near caches that have not read them. That counts as no read, but a
// copied balance is in use. Only the reads that another node reports count.

const (
	// A tenant is small if the wanted kinds have at most smallEntries entries, with smallBytes of keys
	// and values.
	smallEntries, smallBytes = 256, 128 << 10
	// maxNoted limits the single entries that wait for their renewal, and maxRenewed the entries of
	// one renewal. The copies of others expire.
	maxNoted, maxRenewed = 1024, 1 << 15
)

// Copy is a FRESH answer that a near cache may keep for its TTL.
type Copy struct {
	Kind *Kind
	// Key is empty for the roster of a small and complete kind. Its value has each key whose item may
	// exist, with a line feed before the first and after each.
	Key string
	Answer
}

// Copies returns the copies of some kinds, or none unless the tenant is small. It reports false
// while it waits for one of their lists.
func (t *Tenant) Copies(kinds []*Kind) (copies []Copy, isLoaded bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entries := 0
	isLoaded = true
	for _, k := range kinds {
		if s := t.stores.get(k); s != nil {
			entries += s.table.Len()
		}
		if k.Items != nil && !k.Items.PerTenant {
			entries += len(k.Items.Values)
		}
		isLoaded = isLoaded && !t.awaitsList(k)
	}
	if entries > smallEntries {
		return nil, true
	}
	if !isLoaded {
		return nil, false
	}
	copies = make([]Copy, 0, entries+len(kinds))
	for _, k := range kinds {
		copies = t.appendKind(copies, k)
	}
	bytes := 0
	for i := range copies {
		bytes += len(copies[i].Key) + len(copies[i].Value)
	}
	if bytes > smallBytes {
		return nil, true
	}
	for i := range copies {
		t.noteAsked(copies[i].Kind, copies[i].Key)
	}
	return copies, true
}

// awaitsList reports whether the first list of a generation is due, and has not failed. Callers
// hold the tenant's mutex.
func (t *Tenant) awaitsList(k *Kind) bool {
	if !k.isScheduled() {
		return false
	}
	s := t.stores.get(k)
	return s == nil || (!s.list.isCurrent() && s.list.dueAt() == 0)
}

// appendKind appends the copies of a kind. Callers hold the tenant's mutex, so that the roster
// misses no key.
func (t *Tenant) appendKind(copies []Copy, k *Kind) []Copy {
	if k.Items != nil {
		return t.appendItems(copies, k)
	}
	s := t.stores.get(k)
	if s == nil {
		return copies
	}
	proof, now := s.bus.lastProof(), s.now()
	var keys []string
	for e := range s.table.All {
		if len(copies) >= maxRenewed {
			return copies
		}
		keys = append(keys, e.Key())
		if c, ok := s.copyOf(e, proof, now); ok {
			copies = append(copies, c)
		}
	}
	if c, ok := s.copyOf(s.table.Rest(), proof, now); ok && len(keys) <= smallEntries {
		c.Value, c.Absent = roster(keys), false
		copies = append(copies, c)
	}
	return copies
}

// appendItems appends the fixed items of a kind, if they are few.
func (t *Tenant) appendItems(copies []Copy, k *Kind) []Copy {
	var keys []string
	switch {
	case k.Items.PerTenant:
		keys = []string{t.name}
	case len(k.Items.Values) > smallEntries:
		return copies
	default:
		for key := range k.Items.Values {
			keys = append(keys, key)
		}
	}
	now := t.cache.clock.Now()
	for _, key := range keys {
		a, _ := t.cache.readItem(t.name, k, key, &ReadOptions{}, now) // only options make it fail
		a.TTL = k.TTL
		copies = append(copies, Copy{k, key, a})
	}
	return append(copies, Copy{Kind: k, Answer: Answer{Value: roster(keys), TTL: k.TTL}})
}

// roster sorts the keys, so that the same set gives the same value at each time and on each node.
func roster(keys []string) []byte {
	slices.Sort(keys)
	value := []byte{'\n'}
	for _, key := range keys {
		value = append(append(value, key...), '\n')
	}
	return value
}

// copyOf returns the copy of an entry, which may be nil. A read would get the same TTL (C13).
func (s *store) copyOf(e *entry, proof, now instant) (c Copy, ok bool) {
	if !e.Is(table.Trusted) || !s.isKnownCurrent(e, &ReadOptions{}, proof, now) {
		return c, false
	}
	c.Kind, c.Key = s.kind, e.Key()
	c.fill(e, now)
	c.TTL, c.Span = s.copyTTL(e, proof, now), s.span(e, proof, now)
	return c, c.TTL > 0
}

// NoteCopyReads counts reads that another node has answered from its copies. Keys has some of their
// keys. Eviction, refreshes, and audits treat those entries as read here.
func (t *Tenant) NoteCopyReads(kind *Kind, count uint64, keys []string) {
	s := t.stores.get(kind)
	if s == nil || kind.Items != nil {
		return
	}
	for _, key := range keys {
		isCounted := s.read(key, &ReadOptions{}, new(Answer))
		if isCounted && count > 0 {
			count--
		}
	}
	s.reads.countHits(count)
	t.touch(s.now())
}

// Renewals collects the entries that a tenant verifies again. Their copies may last longer.
type Renewals struct {
	tenant *Tenant
	wake   func()

	// The tenant's mutex guards the rest.
	lists   []*Kind
	entries map[itemKey]struct{}
}

// WatchRenewals collects renewals until [Renewals.Close]. It calls wake at the end of each list or
// import. The tenant is locked during the call, so wake must neither wait nor use it.
func (t *Tenant) WatchRenewals(wake func()) *Renewals {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &Renewals{tenant: t, wake: wake}
	t.watchers.renewals = append(t.watchers.renewals, r)
	return r
}

// Close stops collecting.
func (r *Renewals) Close() {
	r.tenant.mu.Lock()
	defer r.tenant.mu.Unlock()
	w := &r.tenant.watchers
	w.renewals = slices.DeleteFunc(w.renewals, func(other *Renewals) bool { return other == r })
}

// TakeLists returns the copies of the kinds whose lists have ended since the last call. Fixed items
// are never verified, so they come along.
func (r *Renewals) TakeLists() (copies []Copy) {
	t := r.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(r.lists) == 0 {
		return nil
	}
	for _, k := range t.cache.kinds.Load().inUse {
		if k.Items != nil || slices.Contains(r.lists, k) {
			copies = t.appendKind(copies, k)
		}
	}
	r.lists = nil
	return copies
}

// TakeEntries returns the copies of the entries that were verified alone since the last call.
func (r *Renewals) TakeEntries() (copies []Copy) {
	t := r.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	for item := range r.entries {
		s := t.stores.get(item.kind)
		if s == nil {
			continue
		}
		if c, ok := s.copyOf(s.table.Get(item.key), s.bus.lastProof(), s.now()); ok {
			copies = append(copies, c)
		}
	}
	r.entries = nil
	return copies
}

// noteVerified records that a draft repeats an entry that may still have copies. During a list,
// noteList covers it.
func (w *watchers) noteVerified(s *store, old *entry, d *table.Draft) {
	if len(w.renewals) == 0 || s.list.load != nil {
		return
	}
	if !old.Is(table.Trusted) || !old.Matches(d) || old.Expires < d.Verified {
		return
	}
	for _, r := range w.renewals {
		if r.entries == nil {
			r.entries = make(map[itemKey]struct{})
		}
		if len(r.entries) < maxNoted {
			r.entries[itemKey{s.kind, strings.Clone(d.Key)}] = struct{}{}
		}
	}
}

// noteList records the end of a list or an import.
func (w *watchers) noteList(s *store) {
	for _, r := range w.renewals {
		if s.list.Failures == 0 && !slices.Contains(r.lists, s.kind) {
			r.lists = append(r.lists, s.kind)
		}
		r.wake()
	}
}
