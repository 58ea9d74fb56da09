package duty

import (
	"time"

	"github.com/tenantry/tenantry/cache"
)

// Snapshot is one node's knowledge of a tenant. Times use the clock of [cache.Cache.Now].
type Snapshot struct {
	Now    time.Duration
	Tenant Tenant
	Bus    Bus
	// Leaders counts the owners before this node in the ring that it may ask; see [Bus.MayFollow].
	// With 0, this node is the leader.
	Leaders int
	Lists   []List
	// Attempts are the questions that the current task has put to other nodes. It may be nil.
	Attempts Attempts
}

// State is the state of an active tenant. Package shard describes them.
type State uint8

// The states, in their order.
const (
	Subscribing State = iota
	Loading
	Live
	Draining
)

// Tenant is the progress of a tenant on this node.
type Tenant struct {
	State   State
	InState time.Duration
	// Confirmed is set if the bus has confirmed its channels since the last doubt.
	Confirmed bool
	// Denied is set if the bus does not permit its channels.
	Denied bool
	// Verified is set if all lists that somebody reads have been current since the last doubt.
	Verified bool
	// Arriving is set if it is loading, has just been subscribed, and another node may hold it.
	Arriving bool
	// Standby is set if it loads only because clients have begun to use another owner.
	Standby bool
}

// Bus is the state of the connection that carries the tenant.
type Bus struct {
	// Proven is set if a heartbeat has returned since the last doubt. After a reconnect, the first
	// one follows the subscriptions of all tenants.
	Proven bool
	// Stalled is the time since the proof was lost, or since the last tenant was confirmed after that.
	Stalled time.Duration
	// LiveFor is how long the connection has been live. 0: it is not.
	LiveFor time.Duration
	// Replicated is set if a fence proves too little for an import, as at a replica.
	Replicated bool
}

// MayFollow reports whether an earlier owner counts as a leader, given the gossip about its bus.
// That gossip lags, so it counts only when this node's own bus has been live for a while.
func (b *Bus) MayFollow(ownerHasBus bool) bool {
	return !b.Replicated && (ownerHasBus || b.LiveFor <= GossipDelay)
}

// isReconnecting reports whether the connection lacks a proof, and is on its way to one.
func (b *Bus) isReconnecting() bool { return !b.Proven && b.Stalled < BusPatience }

// List is the list of one critical kind.
type List struct {
	cache.ListState

	Kind *cache.Kind
}

// isInDoubt reports whether the list was read before the last doubt of its kind.
func (l *List) isInDoubt() bool { return !l.Current && l.ReadAt != 0 }

// isSpare reports whether the list is in doubt, and no client has read it for this tenant.
func (l *List) isSpare() bool { return l.isInDoubt() && l.Interest < cache.TenantInterest }

// isUnread reports whether the list may stay in doubt, because no client here reads its kind.
func (l *List) isUnread(now time.Duration) bool {
	return l.isInDoubt() && l.Interest == cache.NoInterest && l.DueAt > now
}
