package peers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

// A node answers a peek from memory. The alternative, an origin read, takes about as long as
// these timeouts.
const (
	peekTimeout    = 150 * time.Millisecond // for one node
	allPeekTimeout = 300 * time.Millisecond // for all nodes
)

// Peek asks nodes, one after the other, for an entry that they have in memory and know to be
// current. The age of the answer includes the duration of the call. AsOf and ReadBy are not
// set, and the span needs [LocalSpan].
func (p *Peers) Peek(ctx context.Context, from []shard.Peer, tenant string, d shard.KindVersion,
	key string) (a cache.Answer, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, allPeekTimeout)
	defer cancel()
	item := &tenantryv1.PeekItem{Kind: d.Kind, Key: key, DefinitionHash: d.Hash}
	for i := range from {
		to := p.peer(&from[i])
		if !to.health.up() || ctx.Err() != nil || to.peeks.isFutile(tenant) {
			continue
		}
		if a, ok := to.peek(ctx, tenant, item); ok {
			if a.State == cache.Fresh {
				a.Source = cache.SourcePeer
			}
			p.metrics.peeks.WithLabelValues("answered").Inc()
			return a, true
		}
	}
	p.metrics.peeks.WithLabelValues("not_held").Inc()
	return a, false
}

// PeekLeader is [Peers.Peek] for one node. The source of the answer tells whether only an event has
// set it.
func (p *Peers) PeekLeader(ctx context.Context, at shard.Peer, tenant string, d shard.KindVersion,
	key string) (a cache.Answer, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, allPeekTimeout)
	defer cancel()
	to := p.peer(&at)
	if !to.health.up() {
		return a, false
	}
	return to.peek(ctx, tenant, &tenantryv1.PeekItem{Kind: d.Kind, Key: key, DefinitionHash: d.Hash})
}

// peekBatchers has a batcher for each tenant with peeks in flight. While a tenant moves, all
// of its reads may need a peek.
type peekBatchers struct {
	mu       sync.Mutex
	byTenant map[string]*peekBatcher
	timedOut bool // the last call
}

// isFutile reports whether the node has been too slow for a peek, and is asked about another
// tenant. A further call would only cost both nodes CPU time, and delay the read of the origin.
func (b *peekBatchers) isFutile(tenant string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.timedOut && len(b.byTenant) > 0 && b.byTenant[tenant] == nil
}

func (b *peekBatchers) record(timedOut bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timedOut = timedOut
}

type peekBatcher struct {
	batcher[pendingPeek]
	users int // guarded by peekBatchers.mu; the last one removes the batcher
}

// pendingPeek is a peek that waits for its outcome. The channel has a capacity of 1.
type pendingPeek struct {
	item    *tenantryv1.PeekItem
	outcome chan<- peekOutcome
}

type peekOutcome struct {
	result *tenantryv1.PeekResult // nil if the call failed
	took   time.Duration
}

// peek requests one entry. The peek shares a call with others for the same tenant.
func (p *peer) peek(ctx context.Context, tenant string,
	item *tenantryv1.PeekItem) (a cache.Answer, ok bool) {
	b := p.acquirePeeks(tenant)
	defer p.releasePeeks(tenant, b)
	outcome := make(chan peekOutcome, 1)
	if !b.add(pendingPeek{item, outcome}) {
		return a, false
	}
	select {
	case o := <-outcome:
		if o.result.GetEntry() != nil {
			return peekFromProto(o.result, o.took)
		}
	case <-ctx.Done():
	}
	return a, false
}

func (p *peer) acquirePeeks(tenant string) *peekBatcher {
	p.peeks.mu.Lock()
	defer p.peeks.mu.Unlock()
	b := p.peeks.byTenant[tenant]
	if b == nil {
		b = &peekBatcher{batcher: batcher[pendingPeek]{
			call:  func(pending []pendingPeek) { p.callPeek(tenant, pending) },
			tasks: p.peers.tasks, maxCalls: 1, maxQueued: maxBatch,
		}}
		if p.peeks.byTenant == nil {
			p.peeks.byTenant = make(map[string]*peekBatcher)
		}
		p.peeks.byTenant[tenant] = b
	}
	b.users++
	return b
}

func (p *peer) releasePeeks(tenant string, b *peekBatcher) {
	p.peeks.mu.Lock()
	defer p.peeks.mu.Unlock()
	if b.users--; b.users == 0 {
		delete(p.peeks.byTenant, tenant)
	}
}

// callPeek makes one call for peeks at entries of one tenant.
func (p *peer) callPeek(tenant string, pending []pendingPeek) {
	req := &tenantryv1.PeekRequest{Node: p.peers.cfg.Self, Tenant: tenant}
	for _, peek := range pending {
		req.Items = append(req.Items, peek.item)
	}
	ctx, cancel := context.WithTimeout(p.peers.tasks.ctx, peekTimeout)
	defer cancel()
	ctx, stop := p.health.watch(ctx)
	defer stop()
	start := time.Now()
	res, err := p.client.Peek(ctx, req)
	p.peeks.record(err != nil && ctx.Err() != nil)
	switch {
	case err == nil:
	case ctx.Err() == nil:
		p.health.callFailed(err)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		p.health.deadlineMissed()
	}
	results := res.GetResults()
	if len(results) != len(pending) {
		results = make([]*tenantryv1.PeekResult, len(pending))
	}
	took := time.Since(start)
	for i, peek := range pending {
		peek.outcome <- peekOutcome{results[i], took}
	}
}

// peekFromProto converts a result. It reports false if the result is not known to be current.
func peekFromProto(r *tenantryv1.PeekResult, took time.Duration) (a cache.Answer, ok bool) {
	e, err := entryFromProto(r.GetEntry())
	state := r.GetState()
	isCurrent := state == tenantryv1.Freshness_FRESH || state == tenantryv1.Freshness_PROVISIONAL
	if err != nil || e.Form == cache.FormStub || !isCurrent {
		return a, false
	}
	a = cache.Answer{
		Value: e.Value, Absent: e.Form == cache.FormAbsent,
		State: cache.State(state - 1), Source: cache.SourcePeer,
		Age: e.Age + took, Version: e.Version, Versioned: e.Versioned,
		Span: spanFromProto(r.GetSpan()),
	}
	if e.FromEvent || a.State == cache.Provisional { // only events make a value provisional
		a.Source = cache.SourceEvent
	}
	return a, true
}

// PeekToProto converts an answer to the result of a peek. Now is on the clock of its span.
func PeekToProto(key string, a *cache.Answer, now time.Duration) *tenantryv1.PeekResult {
	e := cache.ExportedEntry{
		Key: key, Value: a.Value, Age: max(0, a.Age), Version: a.Version, Versioned: a.Versioned,
		FromEvent: a.Source == cache.SourceEvent,
	}
	if a.Absent {
		e.Form, e.Value = cache.FormAbsent, nil
	}
	return &tenantryv1.PeekResult{
		Entry: EntryToProto(&e), State: tenantryv1.Freshness_State(a.State) + 1,
		Span: SpanToProto(a, now),
	}
}
