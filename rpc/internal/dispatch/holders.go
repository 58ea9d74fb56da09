package dispatch

import (
	"context"
	"slices"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// This file reads from the previous holders of a tenant that this node is still loading.

// holdersToAsk returns the previous holders of a tenant that is not current here. It leaves out an
// owner that has sent the read, or will get it, since that one looks into its memory anyway.
func (f *finder) holdersToAsk(ctx context.Context, k request.Key, opts cache.ReadOptions,
	mayForward bool) []shard.Peer {
	holders := slices.Clone(f.node.PreviousHolders(k.Tenant))
	if len(holders) == 0 {
		return nil
	}
	defers := mayForward && f.node.DefersToLeader(k.Tenant, k.Kind, k.Key, opts)
	for i, owner := range f.node.OtherOwners(k.Tenant) {
		if (defers && i == 0) || request.IsFromNode(ctx, owner.Name) {
			holders = slices.DeleteFunc(holders, func(p shard.Peer) bool { return p.ID == owner.ID })
		}
	}
	return holders
}

// askHolders asks other nodes, which answer from memory or not at all.
func (f *finder) askHolders(ctx context.Context, holders []shard.Peer, k request.Key,
	opts cache.ReadOptions) (a cache.Answer, ok bool) {
	definition, known := f.node.Definition(k.Kind)
	if len(holders) == 0 || !known || opts.HasMaxAge && opts.MaxAge == 0 {
		return a, false
	}
	sent := f.node.Now()
	if a, ok = f.peers.Peek(ctx, holders, k.Tenant, definition, k.Key); !ok {
		return a, false
	}
	a.AsOf, a.ReadBy = max(1, sent-a.Age), f.node.Now()
	a.Span = peers.LocalSpan(a.Span, sent, a.ReadBy)
	return a, satisfies(&a, &opts)
}

// satisfies reports whether an answer is within the bounds of a read. A provisional answer
// does not satisfy a token.
func satisfies(a *cache.Answer, opts *cache.ReadOptions) bool {
	switch {
	case opts.MinVersion > 0 && (!a.Versioned || a.Version < opts.MinVersion),
		opts.HasMaxAge && a.Age > opts.MaxAge,
		opts.AsOf > 0 && a.State == cache.Provisional:
		return false
	}
	return a.AsOf >= opts.ReadBy
}
