package cache

// Discard marks an entry or an absence as wrong, and tells the watches. Unlike an event, it also
// distrusts the ETag and the version, and it does not make the node wait for a late origin.
func (t *Tenant) Discard(kind *Kind, key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.ensure(kind)
	if s == nil {
		return
	}
	t.flights.revoke(itemKey{kind, key})
	s.list.load.NoteChange(key, false)
	s.discard(key)
	s.noteChange(key)
	t.watchers.fit()
}

// DiscardKind is [Tenant.Discard] for all keys of a kind. Watches get a reset, and the list is due
// again.
func (t *Tenant) DiscardKind(kind *Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.ensure(kind)
	if s == nil {
		return
	}
	for item := range t.flights {
		if item.kind == kind {
			t.flights.revoke(item)
		}
	}
	if s.list.load != nil {
		s.list.load.Overflow = true // it starts again
	}
	s.table.NoteLoss()
	s.table.NoteEdit()                 // the ETag of the list is void, even if it is empty
	for _, c := range s.claims.byKey { // also of evicted entries
		c.GiveUp()
	}
	for e := range s.table.All {
		s.discard(e.Key())
	}
	if h := t.watchers.history; h != nil { // near caches also have absences and evicted entries
		h.id = 0
		t.watchers.renew()
	}
	if kind.Listed && kind.Class == Critical {
		s.list.Growth.Reset(true)
		s.list.needCompleteness()
	}
}

// discard invalidates an entry. Only the version of a recent event stays as the floor, and no
// dispute about it outlasts MaxLag.
func (s *store) discard(key string) {
	c := s.claims.get(key)
	isRecent := c != nil && s.lag().MayLag(c.Last(), s.now())
	if c != nil {
		c.GiveUp()
	}
	old := s.table.Get(key)
	if old == nil {
		if s.needsStub() {
			s.putStub(key, 0, false)
		}
		return
	}
	d := s.outdated(old)
	d.ETag, d.FloorFromEvent = "", false
	if !isRecent {
		d.Versioned, d.Version, d.Floor = false, 0, 0
	}
	s.put(&d)
}
