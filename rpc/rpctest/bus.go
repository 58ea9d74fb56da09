package rpctest

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/subscriber"
)

// proofInterval is the time between two heartbeats.
const proofInterval = time.Second

// bus is one connection that never breaks. It also proves the kinds that are relayed from a
// database.
type bus struct {
	node     *shard.Node
	cache    *cache.Cache
	due      chan struct{} // capacity 1
	handling sync.Mutex    // held during each call of the node
	isSilent atomic.Bool

	mu                    sync.Mutex
	followed, unconfirmed map[string]bool
}

func newBus(node *shard.Node, c *cache.Cache) *bus {
	return &bus{
		node: node, cache: c, due: make(chan struct{}, 1),
		followed: make(map[string]bool), unconfirmed: make(map[string]bool),
	}
}

func (b *bus) run(ctx context.Context) error {
	heartbeats := time.NewTicker(proofInterval)
	defer heartbeats.Stop()
	for {
		b.handle(func() {})
		select {
		case <-b.due:
		case <-heartbeats.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// handle confirms the tenants that wait, delivers a message, and gives a proof.
func (b *bus) handle(deliver func()) {
	b.handling.Lock()
	defer b.handling.Unlock()
	b.mu.Lock()
	tenants := b.unconfirmed
	b.unconfirmed = make(map[string]bool)
	b.mu.Unlock()
	for tenant := range tenants {
		b.node.Confirmed(0, tenant)
	}
	deliver()
	if !b.isSilent.Load() {
		b.node.Proof(0, time.Now())
		b.cache.ProveCommits(time.Now())
	}
}

// replace acts like [subscriber.Subscriber.Replace].
func (b *bus) replace(replaceKinds func()) {
	b.handle(func() {
		b.node.Doubt(0, subscriber.CauseKinds)
		replaceKinds()
		b.mu.Lock()
		defer b.mu.Unlock()
		maps.Copy(b.unconfirmed, b.followed)
	})
	b.handle(func() {})
}

// Follow leaves the confirmation to run, because the node waits for the caller's activation.
func (b *bus) Follow(tenants ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, tenant := range tenants {
		b.followed[tenant] = true
		b.unconfirmed[tenant] = true
	}
	wakeup.Poke(b.due)
}

// Unfollow forgets tenants.
func (b *bus) Unfollow(tenants ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, tenant := range tenants {
		delete(b.followed, tenant)
		delete(b.unconfirmed, tenant)
	}
}

// Fence gives a proof.
func (b *bus) Fence(context.Context, int) error {
	b.handle(func() {})
	return nil
}

// Prove is Fence.
func (b *bus) Prove(ctx context.Context, conn int) error { return b.Fence(ctx, conn) }

// Conn returns the only connection.
func (*bus) Conn(string) int { return 0 }

// Status is always live.
func (*bus) Status() []subscriber.ConnStatus { return []subscriber.ConnStatus{{Live: true}} }

// Channels names none.
func (*bus) Channels(string) []string { return nil }
