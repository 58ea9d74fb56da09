package cache

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file says which values are known to be old (C9). A mere doubt makes none so.

// kindChange is a change of a whole kind. It touches no entry, so reads compare theirs with it.
type kindChange struct {
	at     instant
	doubts uint32 // of the store, before the change
}

// KindsChanged is [Tenant.DoubtKinds] for a change that has happened, but names no items. No later
// read gets a value from before it.
func (t *Tenant) KindsChanged(kinds []*Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range kinds {
		if s := t.stores.ensure(k); s != nil {
			s.ensurePast().change.Store(&kindChange{s.now(), s.doubts.Load()})
		}
	}
	t.doubtKinds(kinds)
}

// predatesChange reports whether an origin read may lack the last change of the whole kind. Its
// start alone does not tell, because an import can verify an earlier read. Nor does its generation,
// because the first one waits for the bus. It needs no lock.
func (s *store) predatesChange(start instant, g generation) bool {
	p := s.past.Load()
	if p == nil {
		return false
	}
	change := p.change.Load()
	return change != nil && start <= change.at && g.OfKind() <= change.doubts
}

// isVoid reports whether the outbox has declared an entry old. Such an entry is never served or
// exported, in any class. It needs no lock.
func (s *store) isVoid(e *entry) bool {
	// Its exporter may have missed a change that this node handled before it had the tenant.
	isUnverifiedImport := e.Generation == 0
	if s.kind.Relayed && (!e.IsValid() || isUnverifiedImport) {
		return true
	}
	return s.predatesChange(e.Verified, e.Generation)
}

// isKnownOld reports whether the outbox, an event, or the origin speaks against an entry. No grace
// covers it.
func (s *store) isKnownOld(e *entry) bool {
	return s.isVoid(e) || !e.IsValid() || e.State == table.Disputed || s.hasUnshownEvent(e)
}

// IsKnownOld reports whether this node knows of a change that rules out another node's answer,
// which is STALE or may rest on the grace. That node may have missed the change.
func (t *Tenant) IsKnownOld(kind *Kind, key string, a Answer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(kind)
	if s == nil {
		return false
	}
	e, isOwn := s.table.Lookup(t.cache.budget.Hash(key), key)
	if !isOwn && !e.IsValid() {
		readAt := s.now().Add(-a.Age)
		changedAt, hasChanged := s.claims.lastEvent(key)
		predatesRow := kind.Relayed && hasChanged && readAt <= changedAt
		return predatesRow || s.predatesChange(readAt, 0)
	}
	if a.State == Stale {
		return s.isVoid(e)
	}
	return s.isKnownOld(e)
}

// Floor returns a version of an item below which each one is known to be old, or 0.
func (t *Tenant) Floor(kind *Kind, key string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(kind)
	if s == nil {
		return 0
	}
	e := s.table.Get(key)
	floor := e.HighestVersion()
	isRemoved := floor > 0 && e.Absent && e.Is(table.Trusted, table.Provisional)
	if isRemoved { // a removal may have no version of its own, and ends the last one
		return max(floor, floor+1)
	}
	return floor
}

// changeAge returns the time since the last change of an item, at least. A dispute goes on, so it
// has no age. A stub or an unverified import alone is no sign of a change.
func (t *Tenant) changeAge(kind *Kind, key string) (age time.Duration, hasChanged bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(kind)
	if s == nil {
		return 0, false
	}
	e := s.table.Get(key)
	if e.Is(table.Disputed, table.Behind) {
		return 0, true
	}
	at, _ := s.claims.lastEvent(key)
	if p := s.past.Load(); p != nil && p.change.Load() != nil {
		at = max(at, p.change.Load().at)
	}
	if at == 0 && !e.Is(table.Outdated) { // an import may bring that state without its event
		return 0, false
	}
	return s.now().Sub(at), true
}

// silence returns [Answer.Silence] for an entry.
func (s *store) silence(e *entry, now instant) time.Duration {
	heardUntil := s.lastProofIn(e.Generation)
	if e.Source != table.FromEvent {
		heardUntil = max(heardUntil, e.Verified.Add(-s.lag().Promised))
	}
	return max(now.Sub(heardUntil), time.Nanosecond)
}
