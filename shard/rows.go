package shard

import (
	"context"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// This file applies the changes of relayed kinds (C14). Kinds and keys come from a database whose
// triggers may serve another configuration too, so unknown kinds do not count.

// ItemsChanged invalidates items of a tenant, and reads the critical ones again.
func (n *Node) ItemsChanged(tenant, kind string, keys []string) {
	if len(n.relayed(kind)) == 0 {
		return
	}
	e := &subscriber.Event{Tenant: tenant, Topic: subscriber.RowsTopic, Type: "rows-changed"}
	for _, key := range keys {
		e.Changes = append(e.Changes,
			subscriber.Change{Kind: kind, Key: key, Effect: subscriber.Invalidate})
	}
	n.Event(e)
}

// KindChanged declares a kind of a tenant old, and reads its list again. The empty kind stands for
// all relayed kinds.
func (n *Node) KindChanged(tenant, kind string) {
	kinds := n.relayed(kind)
	if len(kinds) == 0 {
		return
	}
	n.doubtSpellings(tenant, kinds)
	if t := n.lookup(tenant); t != nil {
		t.changed(kinds)
		n.loader.enqueue(t, false)
	}
}

// ChangedEverywhere invalidates items in all tenants. Without keys, it declares the kind old, and
// the empty kind stands for all relayed kinds. It visits each tenant, so the handler of the bus
// must not call it. Unlike [Node.ItemsChanged], it starts no reads.
func (n *Node) ChangedEverywhere(kind string, keys []string) {
	kinds := n.relayed(kind)
	if len(kinds) == 0 {
		return
	}
	for t := range n.all() {
		if len(keys) == 0 {
			t.changed(kinds)
		}
		for _, key := range keys {
			t.cache.Apply(cache.Change{Kind: kinds[0], Key: key, Effect: cache.Invalidate})
		}
	}
}

// DoubtEverywhere is [Node.ChangedEverywhere] for a kind that may well be unchanged, as after a
// restart of the database. Its values may still stand in while the origin fails.
func (n *Node) DoubtEverywhere(kind string) {
	kinds := n.relayed(kind)
	if len(kinds) == 0 {
		return
	}
	for t := range n.all() {
		t.doubt(kinds)
	}
}

// LacksCommitProof is [cache.Cache.LacksCommitProof].
func (n *Node) LacksCommitProof() bool { return n.cache.LacksCommitProof() }

// HasGrace is [cache.Cache.HasGrace].
func (n *Node) HasGrace() bool { return n.cache.HasGrace() }

// MayHaveEvents reports whether the bus carries events of a kind, other than changed rows. Only the
// origin of such a kind can lag behind a change.
func (n *Node) MayHaveEvents(kind string) bool {
	k := n.kinds.Load().byName[kind]
	return k != nil && !k.NoEvents && (k.HasTopics || !k.Relayed)
}

// HearsOfChanges reports whether events or triggers announce the changes of a cached kind.
func (n *Node) HearsOfChanges(kind string) bool {
	k := n.kinds.Load().byName[kind]
	return k != nil && !k.NoEvents && k.Class != cache.OnDemand
}

// changed is [tenant.doubt] for kinds that are known to have changed.
func (t *tenant) changed(kinds []*cache.Kind) {
	t.cache.KindsChanged(kinds)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recount()
}

// relayed returns the relayed kind with a name, or all of them for the empty name.
func (n *Node) relayed(name string) (kinds []*cache.Kind) {
	for _, k := range n.kinds.Load().cached {
		if k.Relayed && (name == "" || k.Name == name) {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// fenceRelayed is the fence of an export for relayed kinds, and returns the kinds that may be
// exported. A fence of the bus is not enough: this node may have missed a round that the receiver
// has already put behind it.
func (h *handoff) fenceRelayed(ctx context.Context, kinds []*cache.Kind) []*cache.Kind {
	fence := h.fenceCommits
	if IsBackground(ctx) {
		fence = h.awaitCommits
	}
	isRelayed := func(k *cache.Kind) bool { return k.Relayed }
	if slices.ContainsFunc(kinds, isRelayed) && fence(ctx, time.Now()) != nil {
		return slices.DeleteFunc(kinds, isRelayed)
	}
	return kinds
}
