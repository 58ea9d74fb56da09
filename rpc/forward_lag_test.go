package rpc_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// afterEvent is a node that has just received an event for each item.
type afterEvent struct{ rpc.Node }

func (afterEvent) HasRecentEvent(_, _, _ string) bool { return true }

// The other owner has missed the event. It may only help out if the origin fails.
func TestDecisionBehindLateOriginAsksNoOtherOwner(t *testing.T) {
	informed := func(name string, c *rpc.Config) {
		if name == "n2" {
			c.Node = afterEvent{c.Node}
		}
	}
	for fault, allowed := range map[error]bool{down: true, cache.ErrBehind: false} {
		bubbleWith(t, 3, informed, func(t *testing.T, ms *members) {
			seedAuthorize(ms.all[1].node)
			seedAuthorize(ms.all[2].node)
			ms.all[1].node.Fail("t", "credit-balance", "ann", fault)
			a, err := ms.all[1].client(t).Authorize(t.Context(), "t", createLead, "ann")
			if a.Allowed != allowed || (err == nil) != allowed {
				t.Errorf("%v: got %+v, %v", fault, a, err)
			}
		})
	}
}

// afterChange is a node that knows all its values to be old.
type afterChange struct{ rpc.Node }

func (afterChange) IsKnownOld(_, _, _ string, _ cache.Answer) bool { return true }

func TestAnotherOwnerStandsInForNoKnownChange(t *testing.T) {
	for _, knowsChange := range []bool{false, true} {
		configure := func(name string, c *rpc.Config) {
			if name == "n2" && knowsChange {
				c.Node = afterChange{c.Node}
			}
		}
		bubbleWith(t, 3, configure, func(t *testing.T, ms *members) {
			asked := ms.all[1]
			other := ms.all[2]
			seedAuthorize(asked.node)
			seedAuthorize(other.node)
			graceStatus(t, other.node)
			asked.node.Fail("t", "user-status", "ann", down)
			a, err := asked.client(t).Authorize(t.Context(), "t", createLead, "ann")
			if a.Allowed == knowsChange || (err != nil) != knowsChange {
				t.Errorf("knows the change: %v; got %+v, %v", knowsChange, a, err)
			}

			other.node.Set("t", "user-status", "ann", cache.Answer{Value: []byte("{}"), State: cache.Stale})
			_, err = asked.client(t).Get(t.Context(), "t", "user-status", "ann")
			if (err != nil) != knowsChange {
				t.Errorf("knows the change: %v; a stale value gives %v", knowsChange, err)
			}
		})
	}
}

// formerOwner loses a tenant during its first read, but still holds it.
type formerOwner struct {
	afterChange

	hasLost *atomic.Bool
}

func (n formerOwner) Owns(string) bool { return !n.hasLost.Load() }

func (formerOwner) Holds(string) bool { return true }

func (n formerOwner) Read(ctx context.Context, tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	n.hasLost.Store(true)
	return n.Node.Read(ctx, tenant, kind, key, o)
}

// The former owner knows of a change, so it refuses the owners' provisional value. Its own origin
// read still counts.
func TestFormerOwnerAnswersAfterItsKnownChange(t *testing.T) {
	configure := func(name string, c *rpc.Config) {
		if name == "n1" {
			c.Node = formerOwner{afterChange{c.Node}, new(atomic.Bool)}
		}
	}
	bubbleWith(t, 3, configure, func(t *testing.T, ms *members) {
		asked := ms.all[0]
		role := cache.Answer{Value: []byte(`{"permissions":["crm.leads.*"]}`), State: cache.Provisional}
		for _, m := range ms.all {
			seedAuthorize(m.node)
			m.node.Set("t", "role", "rep", role)
		}
		status := fresh(`{"status":"active","roles":["rep"]}`)
		status.Source = cache.SourceOrigin
		asked.node.Set("t", "user-status", "ann", status)
		role.Source = cache.SourceOrigin
		asked.node.Set("t", "role", "rep", role)

		a, err := asked.client(t).Authorize(t.Context(), "t", createLead, "ann")
		if !a.Allowed || err != nil {
			t.Errorf("got %+v, %v", a, err)
		}
		if _, err := asked.client(t).Get(t.Context(), "t", "role", "rep"); err != nil {
			t.Error(err)
		}

		asked.node.Fail("t", "role", "rep", down)
		if _, err := asked.client(t).Get(t.Context(), "t", "role", "rep"); err == nil {
			t.Error("without the origin, it took the value of an owner")
		}
	})
}

// graceStatus lets a node answer with Ann's status as it does under the grace.
func graceStatus(t *testing.T, n *rpctest.Node) {
	t.Helper()
	status, _ := n.Read(t.Context(), "t", "user-status", "ann", cache.ReadOptions{})
	status.State = cache.Provisional
	status.Source = cache.SourceMemory
	n.Set("t", "user-status", "ann", status)
}

// slowFollower is a node whose origin takes a second to say that Ann is gone.
type slowFollower struct {
	rpc.Node
	defers bool
}

func (n slowFollower) DefersToLeader(_, _, _ string, _ cache.ReadOptions) bool { return n.defers }

func (slowFollower) Congested() bool { return false }

func (slowFollower) ReadCached(_, _, _ string, _ cache.ReadOptions) (cache.Answer, bool, error) {
	return cache.Answer{}, false, nil
}

func (n slowFollower) Read(ctx context.Context, tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	if kind != "user-status" {
		return n.Node.Read(ctx, tenant, kind, key, o)
	}
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return cache.Answer{Absent: true, Source: cache.SourceOrigin}, ctx.Err()
}

func TestOriginBeatsTheGraceOfAnotherOwner(t *testing.T) {
	for _, defers := range []bool{false, true} {
		configure := func(name string, c *rpc.Config) {
			if name == "n2" {
				c.Node = slowFollower{c.Node, defers}
			}
		}
		bubbleWith(t, 3, configure, func(t *testing.T, ms *members) {
			seedAuthorize(ms.all[1].node)
			seedAuthorize(ms.all[2].node)
			graceStatus(t, ms.all[2].node)
			a, err := ms.all[1].client(t).Authorize(t.Context(), "t", createLead, "ann")
			if a.Allowed || err != nil {
				t.Errorf("asks the leader first: %v; got %+v, %v", defers, a, err)
			}
		})
	}
}
