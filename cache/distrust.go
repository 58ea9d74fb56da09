package cache

// An item that has changed without an event is seldom alone: a script has bypassed the publisher,
// or a batch of events is lost. So the audit distrusts the whole kind of that tenant (C11).

// Distrust is [Tenant.DoubtKinds] for a kind that has changed without events. Such a change may
// leave the ETags as they were, and the other nodes have missed it too. So no earlier read is
// confirmed by a 304 or by an import. Unlike [Tenant.DiscardKind], it forgets no event.
func (t *Tenant) Distrust(kind *Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.ensure(kind)
	if s == nil {
		return
	}
	s.ensurePast().distrustedAt.Store(int64(s.now()))
	s.table.NoteEdit() // the next list has no validator
	if t.hasBegun() {
		t.distrusts.Add(1)
		t.doubtKinds([]*Kind{kind})
	}
}

// isDistrusted reports whether a read began before the last [Tenant.Distrust]. It needs no lock.
func (s *store) isDistrusted(start instant) bool {
	p := s.past.Load()
	return p != nil && start < instant(p.distrustedAt.Load())
}

// EventGeneration is [Tenant.Generation] without the doubts of [Tenant.Distrust]. Those excuse no
// other wrong answer, so the audit goes on with its open cases. It needs no lock.
func (t *Tenant) EventGeneration() uint64 { return t.Generation() - uint64(t.distrusts.Load()) }
