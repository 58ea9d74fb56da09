package shard

import "context"

// enqueueUnsettled queues a tenant whose first reads are due for their second verification; see
// [cache.Tenant.Settle]. Without a proof it waits, because a reconnect reads everything again.
func (l *loader) enqueueUnsettled(t *tenant) {
	if t.cache.NeedsSettling() && t.conn.isProven() && t.settling.CompareAndSwap(false, true) {
		l.unsettled.add(task{tenant: t})
	}
}

func (l *loader) handleUnsettled(ctx context.Context, todo task) {
	defer todo.tenant.settling.Store(false)
	todo.tenant.cache.Settle(ctx, l.pace.wait)
}

// HasRecentEvent reports whether the origin may still lag behind an event that this node has
// received for an item; see [cache.Tenant.HasRecentEvent].
func (n *Node) HasRecentEvent(tenant, kind, key string) bool {
	k, t := n.kinds.Load().byName[kind], n.lookup(tenant)
	return k != nil && t != nil && t.cache.HasRecentEvent(k, key)
}
