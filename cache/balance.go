package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// Each owner gets the events of all balances, but its callers use few of them. So the check of a
// balance waits until somebody asks for it (C4):
//
//  1. An event sets a balance that nobody has asked for lately. It is Provisional, or Granting.
//  2. After 0.2 s its check is due. The node reads nothing.
//  3. A caller within 4 s gets the event's value, and starts the check.
//  4. For a later caller the check is overdue (C4), so that caller waits for the origin. If the
//     leader has the same value as FRESH, the caller takes that answer.

const (
	// askWindow is how long a balance is in use after a read. A debit soon follows its decision.
	askWindow = 10 * time.Second
	// watchedAskWindow replaces it while the tenant is watched. A hot cache reports a key only
	// every 10 s, and a watch must see the last recheck of an event.
	watchedAskWindow = 30 * time.Second
)

// checksOnDemand reports whether the checks of a kind wait for a caller. Critical balances are
// checked at once, because they must outlast an outage.
func (k *Kind) checksOnDemand() bool { return k.Debited && k.Class == Reference }

// NoteWatched records that a watch has passed on a change of an item. If that is a balance, the
// node confirms it as if a caller had asked for it.
func (t *Tenant) NoteWatched(kind *Kind, key string) { t.noteAsked(kind, key) }

// noteAsked is [store.noteAsked] for a key. It needs no lock.
func (t *Tenant) noteAsked(kind *Kind, key string) {
	s := t.stores.get(kind)
	if s == nil || !kind.checksOnDemand() {
		return
	}
	if e := s.table.Get(key); e != nil {
		s.noteAsked(e, s.now())
	}
}

// noteAsked records that somebody uses a balance, and resumes its check. It needs no lock.
func (s *store) noteAsked(e *entry, now instant) {
	isFirst := e.MarkAsked(now)
	if isFirst && e.AwaitsCheck() {
		r := rereader{s}
		r.queue().PlanBy(r.read(e.Key(), due.Resume, now))
	}
}

// resume plans the check of an entry again. If it has waited for a caller, it is due only now, so
// that the next event can share it.
func (r rereader) resume(key string) {
	s := r.store
	switch e := s.table.Get(key); {
	case !e.AwaitsCheck():
	case e.Due() < s.now() && s.now() < s.overdueAt(e):
		d := e.Draft()
		d.Due = s.now()
		s.put(&d)
	default:
		r.planCheck(e, e.Due())
	}
}

// inheritAsk keeps a balance in use when an entry replaces another. Each may be nil. No copy
// outlasts the old entry, so its use ends soon after its TTL.
func (s *store) inheritAsk(old, e *entry) {
	if !s.kind.checksOnDemand() || old == nil || e == nil {
		return
	}
	if e.Verified < old.Expires.Add(watchedAskWindow) {
		e.InheritAsk(old)
	}
}

// isUnused reports whether an entry is a balance that nobody has asked for lately.
func (s *store) isUnused(e *entry) bool {
	if !s.kind.checksOnDemand() {
		return false
	}
	w := &s.tenant.watchers
	switch {
	case !e.WasAsked():
		return true
	case w.hidesReads():
		return false
	case w.history != nil:
		return e.SinceAsked(s.now()) > watchedAskWindow
	}
	return e.SinceAsked(s.now()) > askWindow
}

// deferCheck leaves the due check of an unused balance to its next caller.
func (s *store) deferCheck(e *entry) {
	e.ForgetAsk()
	if e.State == table.Disputed { // nothing keeps the origin's side current
		s.claims.keepSide(e.Key(), nil)
	}
}

// hasWaited reports whether the check of a balance is so late that it has waited for a caller.
func (s *store) hasWaited(e *entry) bool {
	return s.kind.checksOnDemand() && s.now().Sub(e.Verified) > s.bound()
}

// peekLeader spares the caller of an overdue balance the wait for the origin, if the leader knows
// that the value is right. The channel may be nil, and receives at most one answer.
func (m *miss) peekLeader() <-chan Answer {
	t, c := m.tenant, m.tenant.cache
	s := t.stores.get(m.kind)
	if s == nil || !m.kind.checksOnDemand() || m.options.hasBounds() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := s.table.Get(m.key)
	sent := s.now()
	if !e.Is(table.Provisional, table.Granting) || sent < s.overdueAt(e) || !c.leader.Exists(t.name) {
		return nil
	}
	select {
	case c.peeks <- struct{}{}:
	default:
		return nil
	}
	answer := make(chan Answer, 1)
	c.reads.start(func() {
		defer func() { <-c.peeks }()
		ctx, cancel := context.WithTimeout(c.running, s.bound()/4)
		defer cancel()
		a, ok := c.leader.Peek(ctx, t.name, s.kind, e.Key())
		isOlder := a.Versioned && a.Version < e.HighestVersion()
		isShown := e.State != table.Granting || a.Source != SourceEvent
		if !ok || a.State != Fresh || isOlder || !isShown || !e.Has(a.Value, a.Absent) {
			return
		}
		a.Source = SourcePeer
		a.AsOf = max(1, time.Duration(sent)-a.Age)
		a.ReadBy = c.Now()
		a.TTL = 0 // the events of this node do not keep it current
		answer <- a
	})
	return answer
}
