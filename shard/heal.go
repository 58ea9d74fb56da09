package shard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// Invalidation names entries that another node must read again.
type Invalidation struct {
	Tenant, Kind string
	// Keys has at most [MaxInvalidatedKeys] keys. None means the whole kind.
	Keys []string
	// Unconditional is set if the origin may confirm the old ETags, because no version has changed.
	Unconditional bool
	// Verify has the whole kind verified at the origin, in place of discarding it; see
	// [cache.Tenant.Distrust].
	Verify bool
}

// MaxInvalidatedKeys limits the keys of an [Invalidation].
const MaxInvalidatedKeys = 1000

const (
	// healInterval is the time between two passes of calls. Disagreements in between share a call.
	healInterval = 250 * time.Millisecond
	// healTimeout is how long a node is called again. After that, only its own auditor heals it.
	healTimeout = time.Minute
	// maxHeals limits the invalidations that wait for one node.
	maxHeals = 1024
)

type invalidateFunc = func(context.Context, Peer, Invalidation) ([]string, error)

// healer passes the findings of the audit on to the other holders of their tenants.
type healer struct {
	holders    func(tenant string) []Peer
	invalidate invalidateFunc
	log        *slog.Logger
	added      chan struct{} // capacity 1

	mu      sync.Mutex
	pending map[string][]*heal // by the ID of the node
}

type heal struct {
	Invalidation
	to    Peer
	since time.Time
}

func newHealer(holders func(string) []Peer, invalidate invalidateFunc, log *slog.Logger) *healer {
	return &healer{
		holders: holders, invalidate: invalidate, log: log, added: make(chan struct{}, 1),
		pending: make(map[string][]*heal),
	}
}

func (h *healer) add(what Invalidation) {
	for _, to := range h.holders(what.Tenant) {
		what.Keys = slices.Clone(what.Keys) // each call collects further keys
		h.enqueue(&heal{to: to, since: time.Now(), Invalidation: what})
	}
}

// enqueue adds an invalidation, if possible to a waiting one of the same kind.
func (h *healer) enqueue(next *heal) {
	h.mu.Lock()
	all := h.pending[next.to.ID]
	i := slices.IndexFunc(all, func(o *heal) bool {
		return o.Tenant == next.Tenant && o.Kind == next.Kind && o.Verify == next.Verify &&
			o.Unconditional == next.Unconditional && len(o.Keys)+len(next.Keys) <= MaxInvalidatedKeys
	})
	if i >= 0 {
		all[i].Keys = append(all[i].Keys, next.Keys...)
	} else if len(all) < maxHeals {
		h.pending[next.to.ID] = append(all, next)
	}
	h.mu.Unlock()
	wakeup.Poke(h.added)
}

func (h *healer) run(ctx context.Context) {
	for {
		select {
		case <-h.added:
		case <-ctx.Done():
			return
		}
		h.mu.Lock()
		pending := h.pending
		h.pending = make(map[string][]*heal)
		h.mu.Unlock()
		var running sync.WaitGroup
		for _, heals := range pending {
			running.Go(func() { h.send(ctx, heals) })
		}
		running.Wait()
		select {
		case <-time.After(healInterval):
		case <-ctx.Done():
		}
	}
}

// send calls one node. After a failure, the rest waits for the next pass. The failed call then
// comes last, so that it cannot block the others.
func (h *healer) send(ctx context.Context, heals []*heal) {
	for i, next := range heals {
		call, cancel := context.WithTimeout(ctx, peerCallTimeout)
		_, err := h.invalidate(call, next.to, next.Invalidation)
		cancel()
		if err == nil {
			continue
		}
		if time.Since(next.since) > healTimeout {
			h.log.Warn("cannot heal entries on another node", "node", next.to.Name,
				"tenant", next.Tenant, "kind", next.Kind, "error", err, "now", "leaving them to its audit")
		}
		for _, later := range append(heals[i+1:], next) {
			if time.Since(later.since) <= healTimeout {
				h.enqueue(later)
			}
		}
		return
	}
}
