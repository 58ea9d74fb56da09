package shard

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
)

// room counts cold tenants that were deactivated to make room for entries. Only the reconciler uses
// it.
type room struct {
	cold  int // deactivated since the last line in the log
	lines rate.Sometimes
}

const (
	// emptyTimeout is the time after which a live tenant must have an item.
	emptyTimeout = 30 * time.Second
	// coldLogInterval is the shortest time between two lines about cold tenants.
	coldLogInterval = time.Minute
)

// The reasons of tenantry_deactivations_total.
const (
	deactivatedIdle  = "idle"
	deactivatedCold  = "cold"
	deactivatedEmpty = "empty"
)

// smallTenant is the size up to which a tenant has hardly more than its fixed cost.
const smallTenant = 4 << 10

// deactivateCold deactivates small tenants that were not read for the longest time, if the memory
// is almost full and small tenants take over half of it. To evict entries would not help then: each
// tenant has only a few, and its fixed cost stays.
func (n *Node) deactivateCold() {
	budget, used := n.cache.Budget(), n.cache.Bytes()
	if used <= budget/8*7 || int64(n.Active())*smallTenant <= budget/2 {
		return
	}
	isSmall := func(t *tenant) bool { return !t.pinned && t.cache.Bytes() <= smallTenant }
	bytes := int64(0)
	for t := range n.all() {
		if isSmall(t) {
			bytes += t.cache.Bytes()
		}
	}
	if bytes <= budget/2 {
		return
	}
	for _, t := range n.byIdleTime(isSmall) {
		if n.cache.Bytes() <= budget/4*3 {
			break
		}
		if n.deactivate(t) {
			n.metrics.deactivated(deactivatedCold)
			n.room.cold++
		}
	}
	n.room.lines.Do(func() {
		n.log.Warn("cold tenants deactivated", "tenants", n.room.cold, "limit", "limits.node_bytes",
			"now", "keeping room for entries")
		n.room.cold = 0
	})
}

// mayNotExist reports whether a tenant has been live for a while without any item. Otherwise
// anybody could make a node hold tenants that do not exist, if the origin has empty lists for them.
func (n *Node) mayNotExist(t *tenant) bool {
	if t.pinned || t.watches.Load() > 0 || !t.isUnproven(n.Now()) {
		return false
	}
	exists := t.cache.HoldsItem(n.kinds.Load().cached)
	t.noteExists(exists)
	return !exists
}

// isUnproven reports whether the tenant has been live for some time, and nobody knows that it
// exists.
func (t *tenant) isUnproven(now time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.exists && t.state == Live && now-t.stateSince >= emptyTimeout
}

// noteExists records a sign that the tenant exists. A missing sign undoes no earlier one.
func (t *tenant) noteExists(exists bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.exists = t.exists || exists
}

// isNewAndExists reports whether the tenant is not live yet, but is known to exist.
func (t *tenant) isNewAndExists() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.exists && t.state != Live
}

// isKnown asks the origin whether a new tenant without any item exists. Without an answer, the
// tenant has some time to get an item.
func (l *loader) isKnown(ctx context.Context, t *tenant, kinds []*cache.Kind) bool {
	if l.exists == nil || t.pinned || t.currentState() == Live || t.cache.HoldsItem(kinds) {
		return true
	}
	exists, err := l.exists(ctx, t.name)
	t.noteExists(exists || t.cache.HoldsItem(kinds)) // a read may have found one meanwhile
	return t.isNewAndExists() || err != nil
}
