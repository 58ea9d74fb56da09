package shard

import (
	"context"
	"sync"
	"time"
)

// Activity describes a tenant that is active on another node.
type Activity struct {
	Tenant string
	// Idle is the time since the last read.
	Idle time.Duration
	// OnlyListedKinds reports that the holder has no unlisted entries. An owner that is live
	// then needs nothing from it. Only offers set this field and InDoubt.
	OnlyListedKinds bool
	// Watches is the number of open watches there. The other owners then keep the changes of the
	// tenant, so that a watch can go on here.
	Watches int
	// InDoubt reports that the holder cannot hand over the tenant, because its entries or
	// its bus connection are in doubt.
	InDoubt bool
}

// The owners of a tenant activate it together and let it idle together. A node announces a
// tenant to the other owners within announceInterval of its activation. While reads
// continue, it announces the tenant again after a quarter of the idle timeout, or after
// maxAnnounceAge. Failed announcements are repeated with the next scan of all tenants.
const (
	announceInterval     = 200 * time.Millisecond
	announceScanInterval = 5 * time.Second
	maxAnnounceAge       = time.Minute
)

// announcements are the tenants to announce to other owners.
type announcements struct {
	mu        sync.Mutex
	activated []*tenant // by reads here, since the last announcement
	scanAll   bool      // the ring has changed
	// outboxes are the tenants that each node has not learned of yet, by node ID. Each
	// outbox has one goroutine, which sends one call after the other. So a slow node delays
	// no other node.
	outboxes map[string]*outbox
}

type outbox struct {
	to      Peer
	waiting []*tenant
}

func (a *announcements) add(t *tenant) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.activated = append(a.activated, t)
}

// scan requests a scan of all tenants.
func (a *announcements) scan() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.scanAll = true
}

func (a *announcements) take() (activated []*tenant, scanAll bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	activated, scanAll = a.activated, a.scanAll
	a.activated, a.scanAll = nil, false
	return activated, scanAll
}

// enqueue adds tenants to the outbox of a node. It reports whether the outbox is new and
// needs a goroutine.
func (a *announcements) enqueue(added *outbox) (isNew bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if o := a.outboxes[added.to.ID]; o != nil {
		o.waiting = append(o.waiting, added.waiting...)
		return false
	}
	if a.outboxes == nil {
		a.outboxes = make(map[string]*outbox)
	}
	a.outboxes[added.to.ID] = added
	return true
}

// nextBatch removes the tenants for one call from an outbox. If the outbox is empty, it
// deletes the outbox and returns nil.
func (a *announcements) nextBatch(id string) []*tenant {
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.outboxes[id]
	n := min(len(o.waiting), MaxTenantsPerCall)
	if n == 0 {
		delete(a.outboxes, id)
		return nil
	}
	batch := o.waiting[:n:n]
	o.waiting = o.waiting[n:]
	return batch
}

// dropOutbox deletes an outbox and returns its tenants.
func (a *announcements) dropOutbox(id string) []*tenant {
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.outboxes[id]
	delete(a.outboxes, id)
	return o.waiting
}

// announce tells the other owners soon that a read has activated a tenant.
func (h *handoff) announce(t *tenant) {
	if h.placement.members != nil {
		h.announcements.add(t)
	}
}

// runAnnouncer announces the tenants that are read here to their other owners, until ctx
// ends. Tenants that this node no longer owns are left to runReleaser.
func (h *handoff) runAnnouncer(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	ticker := time.NewTicker(announceInterval)
	defer ticker.Stop()
	scanInterval, scannedAt := min(announceScanInterval, h.idleTimeout/4), h.now()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		tenants, scanAll := h.announcements.take()
		if now := h.now(); scanAll || now-scannedAt >= scanInterval {
			scannedAt = now
			h.pending.sweep(now)
			ringGeneration := h.placement.view.Load().ringGeneration
			tenants = h.tenants.byReads(func(t *tenant) bool {
				t.mu.Lock()
				defer t.mu.Unlock()
				return t.needsAnnouncement(now, h.announceAge(), ringGeneration)
			})
		}
		for _, o := range h.newOutboxes(tenants) {
			if h.announcements.enqueue(o) {
				senders.Go(func() { h.flushOutbox(ctx, o.to) })
			}
		}
	}
}

// announceAge returns the time after which a tenant in use is announced again.
func (h *handoff) announceAge() time.Duration { return min(h.idleTimeout/4, maxAnnounceAge) }

// newOutboxes returns the announcements that are due, by node ID.
func (h *handoff) newOutboxes(tenants []*tenant) map[string]*outbox {
	all := make(map[string]*outbox)
	v := h.placement.view.Load()
	if v.ring == nil {
		return all
	}
	minAge := h.announceAge()
	for _, t := range tenants {
		if !v.shouldHold(t.name) || !t.startAnnouncement(h.now(), minAge, v.ringGeneration) {
			continue
		}
		for _, owner := range v.otherOwners(t.name) {
			if all[owner.ID] == nil {
				all[owner.ID] = &outbox{to: owner}
			}
			all[owner.ID].waiting = append(all[owner.ID].waiting, t)
		}
	}
	return all
}

// flushOutbox sends the outbox of a node until it is empty or a call fails.
func (h *handoff) flushOutbox(ctx context.Context, to Peer) {
	for {
		batch := h.announcements.nextBatch(to.ID)
		if batch == nil {
			return
		}
		if err := h.sendActivity(ctx, to, batch); err != nil {
			batch = append(batch, h.announcements.dropOutbox(to.ID)...)
			h.log.Debug("cannot announce tenants, retrying", "node", to.Name, "tenants", len(batch),
				"error", err)
			for _, t := range batch {
				t.announceAgain()
			}
			return
		}
	}
}

func (h *handoff) sendActivity(ctx context.Context, to Peer, tenants []*tenant) error {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	return h.peers.Activity(ctx, to, toActivities(tenants))
}

func toActivities(tenants []*tenant) []Activity {
	list := make([]Activity, len(tenants))
	for i, t := range tenants {
		list[i] = Activity{
			Tenant: t.name, Idle: t.cache.LastRead(), Watches: int(t.allWatches.Load()),
		}
	}
	return list
}

// announced records the last announcement of a tenant to its other owners. tenant.mu
// guards it.
type announced struct {
	ringGeneration uint32 // whose owners know the tenant, or will soon; 0: none
	isStandby      bool   // another owner has announced it, and not because it moves
	at             time.Duration
}

// needsAnnouncement reports whether a tenant must be announced to its other owners. That is so if
// the ring has changed since the last announcement. It is also so if the tenant is watched or has
// been read since, and the announcement is older than minAge. The caller holds mu.
func (t *tenant) needsAnnouncement(now, minAge time.Duration, ringGeneration uint32) bool {
	a, inUse := &t.announced, t.wasRead.Load() || t.watches.Load() > 0
	return t.state != Draining && (a.ringGeneration != ringGeneration || inUse && now-a.at >= minAge)
}

// startAnnouncement reports whether a tenant needs an announcement, and records that it gets one.
func (t *tenant) startAnnouncement(now, minAge time.Duration, ringGeneration uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.needsAnnouncement(now, minAge, ringGeneration) {
		return false
	}
	t.announced = announced{ringGeneration: ringGeneration, at: now}
	t.wasRead.Store(false)
	return true
}

// announceAgain makes the next scan announce the tenant.
func (t *tenant) announceAgain() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.announced.ringGeneration = 0
}

// ReceiveActivity receives an announcement of another owner. It activates the tenants that
// this node should hold, and updates their last read.
func (h *handoff) ReceiveActivity(list []Activity) {
	p := h.placement
	v, ringKnown := p.view.Load(), p.ringKnown()
	var early []Activity
	for _, a := range list {
		switch {
		case a.Idle >= h.idleTimeout:
		case ringKnown && v.shouldHold(a.Tenant):
			h.applyActivity(a)
		default:
			early = append(early, a)
		}
	}
	h.pending.add(early, h.now())
	// A new view replays the pending activity, but it may have come before the add.
	if p.view.Load() != v || !ringKnown && p.ringKnown() {
		h.replayPending()
	}
}

func (h *handoff) applyActivity(a Activity) {
	t := h.tenants.lookup(a.Tenant)
	if t == nil {
		// One owner has announced the tenant to all the others.
		known := announced{ringGeneration: h.placement.view.Load().ringGeneration}
		known.isStandby = h.now()-time.Duration(h.ringChangedAt.Load()) > announceScanInterval
		t = h.tenants.activateIf(a.Tenant, a.Idle, known, h.arrivals.Allow)
		if t == nil {
			return
		}
	}
	t.cache.NoteRemoteRead(a.Idle)
	if a.Watches > 0 {
		t.cache.KeepChanges(keepChangesFor)
	}
}

// replayPending activates the tenants that were announced too early and that this node
// should hold now. The announcing node may no longer be an owner, so this node announces
// them to the others.
func (h *handoff) replayPending() {
	v := h.placement.view.Load()
	for _, a := range h.pending.take(v.shouldHold, h.now()) {
		if t := h.tenants.activateIf(a.Tenant, a.Idle, announced{}, h.arrivals.Allow); t != nil {
			t.cache.NoteRemoteRead(a.Idle)
		}
	}
}

// pendingActivity buffers announcements of tenants that this node does not own yet. The
// sender may have seen a change of the members earlier than this node.
type pendingActivity struct {
	mu       sync.Mutex
	byTenant map[string]pendingTenant
}

type pendingTenant struct{ receivedAt, readAt time.Duration }

const (
	// pendingTTL is how long an announcement is kept. The views of two nodes differ for one
	// or two seconds.
	pendingTTL = 5 * time.Second
	maxPending = 100_000
)

func (p *pendingActivity) add(list []Activity, now time.Duration) {
	if len(list) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byTenant == nil {
		p.byTenant = make(map[string]pendingTenant)
	}
	for _, a := range list {
		if len(p.byTenant) < maxPending {
			p.byTenant[a.Tenant] = pendingTenant{receivedAt: now, readAt: now - a.Idle}
		}
	}
}

// take removes and returns the announcements of owned tenants.
func (p *pendingActivity) take(owned func(tenant string) bool, now time.Duration) []Activity {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []Activity
	for tenant, t := range p.byTenant {
		if now-t.receivedAt < pendingTTL && owned(tenant) {
			list = append(list, Activity{Tenant: tenant, Idle: now - t.readAt})
			delete(p.byTenant, tenant)
		}
	}
	return list
}

// sweep removes expired announcements.
func (p *pendingActivity) sweep(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for tenant, t := range p.byTenant {
		if now-t.receivedAt >= pendingTTL {
			delete(p.byTenant, tenant)
		}
	}
	if len(p.byTenant) == 0 {
		p.byTenant = nil // a map never shrinks
	}
}
