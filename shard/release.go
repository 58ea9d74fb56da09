package shard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// A tenant is lost if this node holds it and only other nodes own it. The node keeps
// serving it until every owner is live for it. It asks the owners instead of waiting for a
// message from them, so that no lost message leaks a subscription. The question is also an
// offer: it makes an owner take over the tenant.
const (
	// releaseInterval is the time between two passes of questions.
	releaseInterval = 100 * time.Millisecond
	// releaseBatchSize is the number of lost tenants in a pass, the most read first.
	releaseBatchSize = 200
	// A lost tenant stays in the first half of the passes for loadTimeout while an owner
	// loads it, and for subscribeTimeout while an owner subscribes. Then it is the turn of
	// others.
	loadTimeout      = 5 * time.Second
	subscribeTimeout = time.Second
	// unresponsiveBackoff is how long an owner that did not answer is not asked. It may be
	// frozen, and waiting for it delays the tenants of other owners.
	unresponsiveBackoff = 2 * time.Second
	// releaseTimeout is how long a lost tenant is kept while no owner works on it. An owner
	// may have reached a limit, for example.
	releaseTimeout = 30 * time.Second
)

// releaser hands over lost tenants to their owners. Only runReleaser uses it.
type releaser struct {
	*handoff

	lostTenants  []*lostTenant            // in the order of the questions
	unresponsive map[string]time.Duration // when owners did not answer, by ID
}

// lostTenant is a lost tenant and the progress of its owners.
type lostTenant struct {
	*tenant

	offeredAt    time.Duration // first question; 0: none yet
	askedAt      time.Duration // last question
	stalledSince time.Duration // no owner has worked on it since; 0: one does
}

// offeredFor returns the time since the owners were first asked.
func (t *lostTenant) offeredFor(now time.Duration) time.Duration {
	if t.offeredAt == 0 {
		return 0
	}
	return now - t.offeredAt
}

// runReleaser hands over lost tenants until ctx ends.
func (h *handoff) runReleaser(ctx context.Context) {
	scan := time.NewTicker(announceScanInterval)
	defer scan.Stop()
	ask := time.NewTicker(releaseInterval)
	defer ask.Stop()
	r := releaser{handoff: h, unresponsive: make(map[string]time.Duration)}
	for {
		var passes <-chan time.Time // a ticker that nobody awaits wakes no thread
		if len(r.lostTenants) > 0 {
			passes = ask.C
		}
		select {
		case <-h.lost:
			r.findLost()
		case <-scan.C:
			r.findLost()
		case <-passes:
			r.askNext(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// findLost finds the lost tenants and sorts them by reads. Those that their owners have not
// taken over in time come last, in turn.
func (r *releaser) findLost() {
	v, now := r.placement.view.Load(), r.now()
	known := make(map[*tenant]*lostTenant, len(r.lostTenants))
	for _, t := range r.lostTenants {
		known[t.tenant] = t
	}
	r.lostTenants = nil
	var late []*lostTenant
	for _, t := range r.tenants.byReads(func(t *tenant) bool { return !v.shouldHold(t.name) }) {
		lost := cmp.Or(known[t], &lostTenant{tenant: t})
		if lost.offeredFor(now) >= loadTimeout {
			late = append(late, lost)
		} else {
			r.lostTenants = append(r.lostTenants, lost)
		}
	}
	byAskedAt := func(a, b *lostTenant) int { return cmp.Compare(a.askedAt, b.askedAt) }
	slices.SortStableFunc(late, byAskedAt)
	r.lostTenants = append(r.lostTenants, late...)
}

// askNext asks the owners of the next lost tenants, and releases those that have been taken
// over. Tenants in progress take up to half of the next pass. The others wait for their
// next turn.
func (r *releaser) askNext(ctx context.Context) {
	v, now := r.placement.view.Load(), r.now()
	n := min(len(r.lostTenants), releaseBatchSize)
	batch, others := r.lostTenants[:n], r.lostTenants[n:]
	answers := r.askOwners(ctx, v, batch)
	var front, back []*lostTenant
	for _, t := range batch {
		if v.shouldHold(t.name) || r.tenants.lookup(t.name) != t.tenant {
			continue
		}
		states, offeredFor := answers[t], t.offeredFor(now)
		switch {
		case r.tryRelease(t, len(v.otherOwners(t.name)), states, now):
		case offeredFor < states.timeout() && len(front) < releaseBatchSize/2:
			front = append(front, t)
		default:
			back = append(back, t)
		}
	}
	r.lostTenants = slices.Concat(front, others, back)
}

// tryRelease deactivates a tenant if every owner is live for it, or if no owner has worked
// on it for releaseTimeout. A denied tenant has nothing to hand over. It reports whether it did.
func (r *releaser) tryRelease(t *lostTenant, owners int, s ownerStates, now time.Duration) bool {
	t.offeredAt, t.askedAt = cmp.Or(t.offeredAt, now), now
	if s.loading+s.subscribing > 0 {
		t.stalledSince = 0
	} else {
		t.stalledSince = cmp.Or(t.stalledSince, now)
	}
	switch {
	case owners > 0 && s.live >= owners:
		r.metrics.handoff(outcomeHandedOver)
	case t.isDenied(), t.stalledSince != 0 && now-t.stalledSince >= releaseTimeout:
		r.metrics.handoff(outcomeGivenUp)
	default:
		return false
	}
	r.tenants.release(t.tenant)
	return true
}

// ownerStates counts the owners of a tenant by their state.
type ownerStates struct{ live, loading, subscribing int }

// timeout returns how long a tenant may stay in the first half of the passes.
func (s ownerStates) timeout() time.Duration {
	switch {
	case s.loading > 0:
		return loadTimeout
	case s.subscribing > 0:
		return subscribeTimeout
	}
	return 0
}

// ownerQuery is a question to one owner, with its answer.
type ownerQuery struct {
	to      Peer
	tenants []*lostTenant
	states  []State // nil: no answer
}

// askOwners asks the owners of some tenants in parallel, and returns their states.
func (r *releaser) askOwners(ctx context.Context, v *view,
	tenants []*lostTenant) map[*lostTenant]ownerStates {
	queries := r.ownerQueries(v, tenants)
	var calls sync.WaitGroup
	for _, q := range queries {
		calls.Go(func() { r.askOwner(ctx, q) })
	}
	calls.Wait()
	all := make(map[*lostTenant]ownerStates)
	for id, q := range queries {
		if q.states == nil {
			r.unresponsive[id] = r.now()
		}
		for i, state := range q.states {
			s := all[q.tenants[i]]
			switch state {
			case Live:
				s.live++
			case Loading:
				s.loading++
			case Subscribing:
				s.subscribing++
			}
			all[q.tenants[i]] = s
		}
	}
	return all
}

// ownerQueries returns one query for each responsive owner, by ID.
func (r *releaser) ownerQueries(v *view, tenants []*lostTenant) map[string]*ownerQuery {
	now := r.now()
	maps.DeleteFunc(r.unresponsive, func(_ string, since time.Duration) bool {
		return now-since >= unresponsiveBackoff
	})
	queries := make(map[string]*ownerQuery)
	for _, t := range tenants {
		for _, owner := range v.otherOwners(t.name) {
			if _, silent := r.unresponsive[owner.ID]; silent {
				continue
			}
			if queries[owner.ID] == nil {
				queries[owner.ID] = &ownerQuery{to: owner}
			}
			queries[owner.ID].tenants = append(queries[owner.ID].tenants, t)
		}
	}
	return queries
}

// askOwner offers tenants to an owner, and records their states there.
func (r *releaser) askOwner(ctx context.Context, q *ownerQuery) {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	offers := make([]Activity, len(q.tenants))
	for i, t := range q.tenants {
		offers[i] = Activity{
			Tenant: t.name, Idle: t.cache.LastRead(), InDoubt: !t.isCurrent(),
			OnlyListedKinds: !t.cache.HasEntries(r.kinds.Load().unlisted),
			Watches:         int(t.allWatches.Load()),
		}
	}
	states, err := r.peers.States(ctx, q.to, offers)
	if err != nil || len(states) != len(offers) {
		r.log.Debug("cannot offer tenants to an owner, retrying", "node", q.to.Name,
			"tenants", len(offers), "error", err)
		return
	}
	q.states = states
}

// Drained reports whether a leaving node has left the ring and handed over its tenants. If
// no member of the ring has a live bus, none can take them.
func (h *handoff) Drained() bool {
	v := h.placement.view.Load()
	return !v.inRing && (!v.hasLiveBus() || h.tenants.Active() == 0)
}
