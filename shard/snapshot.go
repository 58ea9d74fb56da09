package shard

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/duty"
)

// This file gathers the facts from which package duty decides who reads a list.

// snapshot is a [duty.Snapshot], with the details that the loader needs to act on it.
type snapshot struct {
	duty.Snapshot

	generation uint64 // of the tenant, before the lists were looked at
	leaders    []Peer
}

// snapshot describes a tenant now. It is not atomic. The generation comes first, so that a doubt or
// a change of the kinds meanwhile leaves the tenant unverified.
func (l *loader) snapshot(t *tenant) snapshot {
	s := snapshot{generation: t.cache.Generation()}
	s.Now = l.now()
	listed := l.kinds.Load().listed
	s.Lists = make([]duty.List, len(listed))
	for i, k := range listed {
		s.Lists[i] = duty.List{Kind: k, ListState: t.cache.ListState(k)}
	}
	s.Bus = t.conn.snapshot(s.Now)
	s.leaders = l.leaders(t, s.Bus)
	s.Leaders = len(s.leaders)
	s.Tenant = t.snapshot(s.generation, s.Now)
	return s
}

// leaders returns the owners that come before this node, and may be able to read for it.
func (l *loader) leaders(t *tenant, bus duty.Bus) []Peer {
	owners := l.placement.view.Load().earlierOwners(t.name)
	return slices.DeleteFunc(owners, func(p Peer) bool { return !bus.MayFollow(p.BusLive) })
}

func (c *busConn) snapshot(now time.Duration) duty.Bus {
	status := c.status()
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

// listsTo returns the lists with an action.
func (w *work) listsTo(a duty.Action) (lists []duty.List) {
	for i, action := range w.Actions {
		if action == a {
			lists = append(lists, w.Lists[i])
		}
	}
	return lists
}

func kindsOf(lists []duty.List) []*cache.Kind {
	kinds := make([]*cache.Kind, len(lists))
	for i := range lists {
		kinds[i] = lists[i].Kind
	}
	return kinds
}
