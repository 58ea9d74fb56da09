package shard

import (
	"slices"
	"testing"
	"time"
)

// If a joining node cannot import a tenant, it loads the tenant from the origin.
func TestFailedImportFallsBackToOrigin(t *testing.T) {
	for name, disturb := range map[string]func(c *testCluster){
		"broken exports": func(c *testCluster) { c.network.setBreaksExports(true, c.nodes...) },
		"frozen nodes": func(c *testCluster) {
			for _, n := range c.nodes {
				c.network.setDelay(n.peer.ID, -1)
			}
		},
		"nodes in doubt": func(c *testCluster) {
			for _, n := range c.nodes {
				n.loseBus()
			}
			c.wait(100 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, Config{}, func(c *testCluster) {
				_, joining, tenants := c.startJoin(20)
				disturb(c)
				c.network.setDelay(joining.peer.ID, 0)
				c.setNotReady()
				owned := slices.DeleteFunc(tenants,
					func(tenant string) bool { return !c.owns(joining, tenant, c.nodes...) })
				for _, tenant := range owned { // no frozen node announces it
					joining.read(tenant, "cost", "a")
				}
				c.wait(time.Second)
				c.waitFor(time.Minute, "all tenants are live", func() bool {
					return !slices.ContainsFunc(owned,
						func(tenant string) bool { return joining.node.State(tenant) != Live })
				})
				if lists := joining.origin.takeLists(); len(lists) == 0 {
					t.Error("the node read no list from the origin")
				}
			})
		})
	}
}

// If neither the origin nor the other nodes can give a tenant, the new owner imports it as
// soon as another node can.
func TestImportAfterFailedLoad(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		old, joining, tenants := c.startJoin(20)
		c.network.setBreaksExports(true, c.nodes...)
		joining.origin.fail(errDown, "cost", "role")
		joining.node.Warm(c.Context(), 10*time.Second)
		c.setNotReady()
		c.wait(time.Second)
		c.network.setBreaksExports(false, c.nodes...)
		c.waitFor(2*time.Minute, "all owners are live",
			func() bool { return c.liveOnOwners(tenants, c.nodes...) })
		c.checkMoved(tenants, old, c.nodes)
	})
}

// On a replicated bus, a fence proves too little. The new owner loads imported tenants from
// the origin again, but does not import them again.
func TestReplicatedBusNeedsOrigin(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		_, joining, tenants := c.startJoin(20)
		for _, n := range c.nodes {
			n.bus.setReplicated()
		}
		c.network.takeExports()
		joining.node.Warm(c.Context(), 10*time.Second)
		c.setNotReady()
		c.waitFor(time.Second, "all owners are live",
			func() bool { return c.liveOnOwners(tenants, c.nodes...) })
		owned := len(tenants) - joining.countCold(tenants)
		if lists := len(joining.origin.takeLists()); lists != 2*owned {
			t.Errorf("%d lists of %d tenants", lists, owned)
		}
		if n := len(c.network.takeExports()); n > owned {
			t.Errorf("%d exports of %d tenants", n, owned)
		}
	})
}

// An owner imports the unlisted entries of a leaving node even while its own refresh waits
// for a failing origin.
func TestImportWhileRefreshFails(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		leaving, rest := c.nodes[0], c.nodes[1:]
		c.wait(time.Second)
		tenants := tenantNames(50)
		c.load(tenants, c.nodes...)
		for _, n := range rest {
			n.origin.fail(errDown, "cost")
			for t := range n.node.all() { // as during a refresh that hangs
				t.mu.Lock()
				t.load.queued, t.load.working = true, true
				t.mu.Unlock()
			}
		}
		c.startLeave(leaving)
		c.waitFor(5*time.Second, "drained", leaving.node.Drained)
		c.checkMoved(tenants, c.nodes, rest)
	})
}

// The offers of a holder do not make an owner retry a failing origin more often.
func TestOffersDoNotRetryOrigin(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		_, joining, tenants := c.startJoin(20)
		for _, n := range c.nodes {
			n.bus.setReplicated() // so that the node needs the origin
		}
		joining.origin.fail(errDown, "cost", "role")
		c.setNotReady()
		c.wait(20 * time.Second)
		owned := len(tenants) - joining.countCold(tenants)
		if lists := len(joining.origin.takeLists()); owned == 0 || lists > 2*owned*12 {
			t.Errorf("%d lists of %d tenants", lists, owned)
		}
	})
}

// After a reconnect, a node refreshes its tenants from their other owners.
func TestReconnectReadsNothingFromOrigin(t *testing.T) {
	runCluster(t, 3, Config{Limits: Limits{ResyncPerSecond: 100_000}}, func(c *testCluster) {
		c.wait(time.Second)
		tenants := tenantNames(50)
		c.load(tenants, c.nodes...)
		c.wait(3 * time.Second)
		c.originReads()
		n := c.nodes[0]
		before := n.node.Describe(tenants[0]).Generation
		n.bus.reconnect()
		c.wait(5 * time.Second)
		if n.node.Describe(tenants[0]).Generation == before && n.node.Owns(tenants[0]) {
			t.Error("the reconnect did not raise the generation")
		}
		if doubtful := n.node.count((*tenant).isDoubtful); doubtful > 0 {
			t.Errorf("%d tenants are still in doubt", doubtful)
		}
		for _, tenant := range tenants {
			if n.node.Owns(tenant) {
				n.want(tenant, "cost", "a", "1 fresh memory")
				n.want(tenant, "role", "none", "absent fresh memory")
			}
		}
		if _, lists := c.originReads(); lists > 0 {
			t.Errorf("the nodes read %d lists from the origin", lists)
		}
	})
}
