package shard

import (
	"context"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/duty"
	"github.com/tenantry/tenantry/subscriber"
)

func withTables(c *cache.Config) {
	for _, k := range c.Kinds {
		k.Relayed = true
	}
}

// startWithoutBus returns a ready member with tenants, and a joining node that has never had a bus.
func (c *testCluster) startWithoutBus() (member, joining *clusterNode) {
	old, joining, _ := c.startJoin(5)
	joining.bus.setStatus(subscriber.ConnStatus{})
	joining.peer.BusLive = false
	return old[0], joining
}

func TestStartWithoutBus(t *testing.T) {
	oneWithTopics := func(c *cache.Config) {
		withTables(c)
		c.Kinds[1].Relayed = false
	}
	for name, test := range map[string]struct {
		kinds        func(*cache.Config)
		memberOutage time.Duration
		want         bool
	}{
		"Redis is down":             {withTables, time.Minute, true},
		"the member has its bus":    {withTables, 0, false},
		"the member reconnects":     {withTables, time.Second, false},
		"a kind has only its topic": {oneWithTopics, time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, Config{}, func(c *testCluster) {
				member, joining := c.startWithoutBus()
				ctx, cancel := context.WithTimeout(c.Context(), 2*duty.BusPatience)
				defer cancel()
				go joining.node.Warm(ctx, time.Minute)

				member.peer.BusLive = false
				c.setNotReady(joining)
				c.wait(test.memberOutage)
				member.peer.BusLive = true
				c.setNotReady(joining)
				c.wait(time.Minute)
				if got := joining.node.ReadyToOwn(); got != test.want {
					c.Errorf("ready to own tenants: %t, want %t", got, test.want)
				}
			}, test.kinds)
		})
	}
}

func TestRedisReturnsForAnotherMember(t *testing.T) {
	runCluster(t, 2, Config{}, func(c *testCluster) {
		noBus := []string{"bus connection 0 is not live"}
		member, joining := c.startWithoutBus()
		member.peer.BusLive = false
		c.setNotReady(joining)
		joining.node.Warm(c.Context(), time.Minute)
		c.setRing(c.nodes...)
		c.wait(time.Minute)
		joining.checkReadiness(true, nil, noBus)

		member.peer.BusLive = true
		c.setRing(c.nodes...)
		c.wait(duty.GossipDelay)
		joining.checkReadiness(true, nil, noBus)
		c.wait(time.Second)
		joining.checkReadiness(false, noBus, nil)
	}, withTables)
}

func TestDrainWaitsForNoOwnerWithoutBus(t *testing.T) {
	runCluster(t, 2, Config{}, func(c *testCluster) {
		leaving, owner := c.startWithoutBus()
		owner.loseBus()
		c.startLeave(leaving)
		c.waitFor(time.Second, "the node has drained", leaving.node.Drained)
		if leaving.node.Active() == 0 {
			c.Error("an owner without a bus has taken the tenants")
		}
	}, withTables)
}
