package shard

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/duty"
	"github.com/tenantry/tenantry/subscriber"
)

// This file gathers the facts from which package duty decides who reads a list.

// snapshot is a [duty.Snapshot], with the details that the loader needs to act on it.
type snapshot struct {
	duty.Snapshot

	generation uint64 // of the tenant, before the lists were looked at
	kinds      *kindSet
	leaders    []Peer
}

// snapshot describes a tenant now.
func (l *loader) snapshot(t *tenant) (s snapshot) {
	status := t.conn.status()
	l.retake(&s, t, &status)
	return s
}

// retake overwrites a snapshot, so that a scan needs only one, and one status of the bus. It is not
// atomic. The generation comes first, so that a doubt meanwhile leaves the tenant unverified.
func (l *loader) retake(s *snapshot, t *tenant, status *subscriber.ConnStatus) {
	s.generation = t.cache.Generation()
	s.Now = l.now()
	s.kinds = l.kinds.Load()
	s.Lists = slices.Grow(s.Lists[:0], len(s.kinds.listed))
	for _, k := range s.kinds.listed {
		s.Lists = append(s.Lists, duty.List{Kind: k, ListState: t.cache.ListState(k)})
	}
	s.Bus = t.conn.snapshot(status, s.Now)
	s.leaders = leadersAmong(l.placement.view.Load().earlierOwners(t.name), s.Bus)
	s.Leaders = len(s.leaders)
	s.Tenant = t.snapshot(s.generation, s.Now)
}

// hasLeader reports whether a snapshot would have leaders. At a first owner it takes no lock.
func (l *loader) hasLeader(t *tenant) bool {
	owners := l.placement.view.Load().earlierOwners(t.name)
	if len(owners) == 0 {
		return false
	}
	status := t.conn.status()
	bus := t.conn.snapshot(&status, l.now())
	return len(leadersAmong(owners, bus)) > 0
}

func leadersAmong(earlierOwners []Peer, bus duty.Bus) []Peer {
	return slices.DeleteFunc(earlierOwners, func(p Peer) bool { return !bus.MayFollow(p.BusLive) })
}

func (c *busConn) snapshot(status *subscriber.ConnStatus, now time.Duration) duty.Bus {
	b := duty.Bus{Replicated: status.Replicated}
	b.Proven = c.isProven() // first, because a doubt sets progressAt before it ends the proof
	b.Stalled = now - time.Duration(c.progressAt.Load())
	if status.Live {
		b.LiveFor = time.Since(status.Since)
	}
	return b
}

func (t *tenant) snapshot(generation uint64, now time.Duration) duty.Tenant {
	states := [...]duty.State{
		Subscribing: duty.Subscribing, Loading: duty.Loading, Live: duty.Live, Draining: duty.Draining,
	}
	t.mu.Lock()
	s := duty.Tenant{
		State:     states[t.state],
		InState:   now - t.stateSince,
		Confirmed: t.load.confirmed == generation,
		Denied:    t.denied,
		Verified:  t.load.verified == generation,
	}
	beganAsStandby := t.state == Loading && t.announced.isStandby
	t.mu.Unlock()
	s.Standby = beganAsStandby && t.cache.Reads() == 0 && t.watches.Load() == 0
	return s
}

// work is a snapshot, and the decision that follows from it.
type work struct {
	snapshot
	duty.Plan
}

// review takes a snapshot and decides. Outside of a task there are no attempts.
func (l *loader) review(t *tenant, attempts duty.Attempts) work {
	s := l.snapshot(t)
	s.Attempts = attempts
	return t.decide(&s)
}

// decide returns the work of the tenant, and records how many lists it lacks.
func (t *tenant) decide(s *snapshot) work {
	plan := duty.Decide(&s.Snapshot)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.load.left = uint16(plan.Left)
	return work{*s, plan}
}

func (w *work) listsTo(a duty.Action) []duty.List { return w.Select(w.Lists, a) }

func kindsOf(lists []duty.List) []*cache.Kind {
	kinds := make([]*cache.Kind, len(lists))
	for i := range lists {
		kinds[i] = lists[i].Kind
	}
	return kinds
}
