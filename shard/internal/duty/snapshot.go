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
	// Arriving is set if it has just been subscribed, and another node may hold it.
	Arriving bool
	// Standby is set if it loads only because clients have begun to use another owner.
	Standby bool
}

const (
	// BusPatience is how long owners wait for a node that reconnects or subscribes. It begins again
	// with each confirmed tenant, because a reconnect with many takes far longer.
	BusPatience = 2 * time.Second
	// GossipDelay is the time that gossip needs to report that other nodes have lost their bus too,
	// and that a bus needs to return after the first one has.
	GossipDelay = 5 * time.Second
)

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

// isUnread reports whether the list may stay in doubt, because no client of the node reads its kind.
func (l *List) isUnread(now time.Duration) bool {
	return l.isInDoubt() && l.Interest == cache.NoInterest && l.DueAt > now
}

// Result is the outcome of a question to other nodes.
type Result uint8

const (
	// Pending means that the node has not asked yet, or that the leader still loads.
	Pending Result = iota
	// NoAnswer means that each leader was silent, refused, or broke off its export.
	NoAnswer
	// Exhausted means that the other nodes have given all they have.
	Exhausted
)

// Attempts holds the last result for each need of a task.
type Attempts map[need]attempt

// need is one due read of a list. The answer to one says nothing about the next: a leader that has
// sent a list makes its second read too, and one that lacks an unread list reads it for a client.
type need struct {
	kind   *cache.Kind
	dueAt  time.Duration
	unread bool
}

func (s *Snapshot) need(l *List) need {
	return need{kind: l.Kind, dueAt: l.DueAt, unread: l.isUnread(s.Now)}
}

type attempt struct {
	result Result
	early  bool // the bus was reconnecting when the question left
}

// Record notes the result of a question for some lists of the snapshot that has led to it.
func (a Attempts) Record(s *Snapshot, lists []List, r Result) {
	for i := range lists {
		a[s.need(&lists[i])] = attempt{result: r, early: s.Bus.isReconnecting()}
	}
}
