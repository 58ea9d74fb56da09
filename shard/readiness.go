package shard

import (
	"fmt"
	"slices"
	"time"

	"github.com/tenantry/tenantry/shard/internal/duty"
	"github.com/tenantry/tenantry/subscriber"
)

// MemberState is the state of a node as a member of the cluster.
type MemberState uint8

// The states of a member, in their order.
const (
	Joining MemberState = iota // not ready for requests yet
	Ready
	Leaving // about to end
)

// String returns the state as metrics show it.
func (s MemberState) String() string { return [...]string{"joining", "ready", "draining"}[s] }

// Member describes a node as a member of the cluster.
type Member struct {
	State MemberState
	// BusLive reports whether every connection of the bus is live.
	BusLive bool
	// LoadingTenants counts the active tenants that are not live yet.
	ActiveTenants, LoadingTenants int
}

// Member describes this node.
func (n *Node) Member() Member {
	m := Member{BusLive: n.BusLive(), ActiveTenants: n.Active()}
	m.LoadingTenants, _ = n.counts()
	switch ready, _, _ := n.Readiness(); {
	case n.Leaving():
		m.State = Leaving
	case ready:
		m.State = Ready
	}
	return m
}

// isLoading reports whether a tenant is not live.
func isLoading(t *tenant) bool { return t.currentState() != Live }

// BusLive reports whether every connection of the bus is live.
func (s *tenantSet) BusLive() bool { return subscriber.AllLive(s.bus.Status()) }

// busWasLive reports whether every connection of the bus is live or has been.
func (s *tenantSet) busWasLive() bool {
	return !slices.ContainsFunc(s.bus.Status(),
		func(c subscriber.ConnStatus) bool { return c.Since.IsZero() })
}

// Readiness reports whether the node should get requests, with the reasons if not. A node
// is ready when it is in the ring and every bus connection has been live, until it drains.
// [Node.Warm] may let it start without the bus.
//
// Degraded lists the faults of a node that stays ready. A missing bus after the start is one
// of them, because the node can still read from the origin. But if the bus of another node
// is live, requests should go there, and the fault becomes a reason. A live bus with weak
// proofs is always just degraded.
func (n *Node) Readiness() (ready bool, reasons, degraded []string) {
	if n.Leaving() {
		reasons = append(reasons, "draining")
	}
	v := n.view.Load()
	if n.members != nil && !v.inRing {
		reasons = append(reasons, "not in the ring yet")
	}
	for i, c := range n.bus.Status() {
		if c.Live && c.Weakness != nil {
			degraded = append(degraded, fmt.Sprintf("bus connection %d: %v", i, c.Weakness))
		}
		if c.Live {
			continue
		}
		text := fmt.Sprintf("bus connection %d is not live", i)
		if c.Err != nil {
			text += ": " + c.Err.Error()
		}
		isAwaited := c.Since.IsZero() && !n.hasReached(phaseReady)
		otherIsLive := !v.busLiveSince.IsZero() && time.Since(v.busLiveSince) > duty.GossipDelay
		if isAwaited || (otherIsLive && time.Since(c.Since) > duty.GossipDelay) {
			reasons = append(reasons, text)
		} else {
			degraded = append(degraded, text)
		}
	}
	return len(reasons) == 0, reasons, degraded
}
