package rpc_test

import (
	"testing"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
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

func (afterChange) IsKnownOld(_, _, _ string) bool { return true }

func TestGraceOfAnotherOwnerCoversNoKnownChange(t *testing.T) {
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
			status, _ := other.node.Read(t.Context(), "t", "user-status", "ann", cache.ReadOptions{})
			status.State = cache.Provisional
			status.Source = cache.SourceMemory
			other.node.Set("t", "user-status", "ann", status)
			asked.node.Fail("t", "user-status", "ann", down)
			a, err := asked.client(t).Authorize(t.Context(), "t", createLead, "ann")
			if a.Allowed == knowsChange || (err != nil) != knowsChange {
				t.Errorf("knows the change: %v; got %+v, %v", knowsChange, a, err)
			}
		})
	}
}
