package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// An event with a value and a version needs no read to be FRESH. But its transaction may have been
// rolled back. So with [Kind.CheckEvents], it gets a check when the origin has caught up, which
// later events share. The leader of the tenant reads the origin, and other owners ask the leader.
// They do the same for a grant with a version.

// Leader is the first owner of a tenant, which reads the origin for the others.
type Leader interface {
	// Exists reports whether another node leads a tenant. It runs with the tenant locked, and must
	// not wait.
	Exists(tenant string) bool
	// Peek returns that node's answer from memory. It must not wait for the origin.
	Peek(ctx context.Context, tenant string, kind *Kind, key string) (a Answer, ok bool)
}

// Follow sets the leader of a node in a cluster. Call it before the first event.
func (c *Cache) Follow(l Leader) { c.leader = l }

// checkCommit gives the trusted draft of an event its check. It puts off no earlier one, because a
// failing transaction may be retried for hours. Any other recheck is never left to the leader.
func (s *store) checkCommit(d *table.Draft) {
	lag := s.lag()
	if !s.kind.CheckEvents || lag.MaxLag <= 0 {
		return
	}
	at := lag.CaughtUp(d.Verified)
	switch {
	case d.Next == due.Rollback:
	case d.Next == due.Recheck, d.Next == due.Expiry:
		d.Next, d.Due = due.Recheck, min(d.Due, at)
	case s.asksLeader(d.Key):
		d.Next, d.Due = due.Rollback, at.Add(lag.Promised/2) // after the leader's own read
	default:
		d.Next, d.Due = due.Rollback, at
	}
}

// leaveToLeader puts off the first check of a grant until the leader has read the origin.
func (s *store) leaveToLeader(d *table.Draft, old *entry) {
	if leaderConfirms(&d.Head) && s.asksLeader(d.Key) && !old.AwaitsCheck() {
		d.Due = d.Due.Add(s.lag().Promised / 4)
	}
}

// leaderConfirms reports whether the leader may do an entry's check.
func leaderConfirms(h *table.Head) bool {
	isGrant := h.Next == due.Confirm && h.State == table.Granting && h.Versioned
	return isGrant || h.Next == due.Rollback
}

func (s *store) asksLeader(key string) bool {
	return s.claims.get(key) != nil && s.tenant.cache.leader.Exists(s.tenant.name)
}

// maxPeeks limits the questions to leaders, which pass no guard. Further checks wait.
const maxPeeks = 16

// tryLeader asks the leader in place of the origin. A check that is late has no time for that.
func (r rereader) tryLeader(turn *due.Turn, e *entry) (started bool) {
	s := r.store
	isLate := s.now().Sub(e.Due()) > s.bound()/4
	if !leaderConfirms(&e.Head) || isLate || !s.asksLeader(turn.Key) {
		return false
	}
	c, release := s.tenant.cache, turn.Release
	c.reads.start(func() {
		c.peeks <- struct{}{} // each question has a timeout
		defer func() { <-c.peeks }()
		release()
		r.askLeader(e)
	})
	return true
}

// askLeader ends the check of an entry if the leader has found the same at the origin. Otherwise
// this node reads the origin. Callers hold no lock.
func (r rereader) askLeader(e *entry) {
	s, t, key := r.store, r.store.tenant, e.Key()
	ctx, cancel := context.WithTimeout(t.cache.running, s.bound()/4)
	defer cancel()
	sent := s.now()
	a, ok := t.cache.leader.Peek(ctx, t.name, s.kind, key)

	t.mu.Lock()
	defer t.mu.Unlock()
	d := e.Draft()
	switch c, now := s.claims.get(key), s.table.Get(key); {
	case s.isClosed():
	case now != e && now.Is(table.Granting): // a busy item outruns questions
		s.recheck(now, now.Due())
	case now != e:
		r.followUp(&result{key: key}, nil)
	case ok && c != nil && confirms(&a, e, sent, s.lag().Promised):
		c.Accept(statementOf(e), late.Agrees)
		c.endDispute()
		s.observeProvisional(e)
		d.State, d.Next, d.FloorFromEvent = table.Trusted, due.None, false
		if s.isEarly(e) {
			d.Next = due.Second
		}
		s.put(&d)
	default:
		d.Next = due.Recheck
		s.put(&d)
	}
}

// confirms reports whether another node has read the value of an event from the origin. Only a read
// after the event counts: the origin may have been restored since an earlier one.
func confirms(a *Answer, e *entry, sent instant, promised time.Duration) bool {
	after := e.Verified
	if e.Next == due.Rollback {
		after = after.Add(promised / 2)
	}
	wasRead := a.Source != SourceEvent && sent.Add(-a.Age) > after
	isSame := a.Versioned && a.Version == e.Version && !a.Absent &&
		late.DigestOf(a.Value, false).Resembles(statementOf(e).Value)
	return a.State == Fresh && wasRead && isSame
}
