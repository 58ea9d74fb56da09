package cache

import (
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// If the events of an item come faster than the origin answers, they revoke each of its reads (C2).
// Such a read fills no entry and ends no dispute. But it still answers its callers, and shows the
// origin's side:
//
//  1. An item is in dispute, and the origin's side is a balance of 1.
//  2. The customer pays, and debits follow without a pause.
//  3. A revoked read finds 990. With that side, both cover the cost.

// landRevoked handles a judged result that an event has overtaken.
func (f *flight) landRevoked(s *store, r *result) {
	f.floor = f.startFloor
	isBelow := r.versioned && r.version < f.floor
	f.outdated = isBelow && r.verdict.Finding != late.Restored

	c := s.claims.get(r.key)
	if c == nil || r.start < c.readAt {
		return
	}
	if r.failsCheck(s, c) {
		s.beginDispute(r.key, c)
	}
	c.readAt = r.start
	c.lastRevoked = r.statement().Value
	e := s.table.Get(r.key)
	if !e.HasTwoSides() || (r.start < c.grant.at && c.other != nil) { // it may lack a revocation
		return
	}
	if s.widensOtherSide(e, r) {
		d := e.Draft()
		s.restartSpan(&d)
		s.put(&d)
	}
	s.claims.keepSide(r.key, r.side())
	c.grant.noteShown(r)
}

// failsCheck reports whether a revoked result contradicts the events before it, which wait for a
// check. It may just be ahead of them, so it must contradict the latest event too.
//
// A healthy wallet is seldom exactly at either event, and its dispute would last until the debits
// pause. So unless the kind grants access, the origin must also stand still between two reads.
func (r *result) failsCheck(s *store, c *openClaim) bool {
	if r.verdict.Finding != late.Contradicts || !s.table.Get(r.key).AwaitsCheck() {
		return false
	}
	seen := r.seen()
	if !s.kind.CheckEvents && seen.Value != c.lastRevoked {
		return false
	}
	return s.lag().Judge(&c.Claim, &seen).Finding == late.Contradicts
}

// beginDispute puts the value of an event in dispute, or else the value of the next one.
func (s *store) beginDispute(key string, c *openClaim) {
	c.isContested = true
	e := s.table.Get(key)
	if !e.Is(table.Trusted, table.Provisional, table.Granting) || e.Source != table.FromEvent {
		return
	}
	d := e.Draft()
	d.State = table.Disputed
	d.Next = due.Recheck
	s.put(&d)
	if e.State == table.Trusted {
		s.noteChange(key) // near caches hold it as FRESH
	}
}
