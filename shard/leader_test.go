package shard

import (
	"maps"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/duty"
	"github.com/tenantry/tenantry/subscriber"
)

// runOwners runs a test with the two owners of a tenant, whose origins may lag.
func runOwners(t *testing.T, test func(c *testCluster, tenant string, leader, other *clusterNode)) {
	t.Helper()
	runCluster(t, 2, Config{IdleTimeout: 100 * time.Hour}, func(c *testCluster) {
		c.wait(time.Second)
		tenant, leader, other := c.sharedTenant()
		test(c, tenant, leader, other)
	})
}

// reconnectOwners lets the leader notice first. Before that, it would offer its old lists, and the
// other owner might have to read new ones itself.
func (c *testCluster) reconnectOwners(leader, other *clusterNode) {
	leader.bus.reconnect()
	c.wait(time.Microsecond)
	other.bus.reconnect()
}

func (n *clusterNode) wantLists(want map[string]int) {
	n.Helper()
	if got := n.origin.countLists(); !maps.Equal(got, want) || n.origin.countItems() > 0 {
		n.Errorf("%s read the lists %v and %d items, want %v", n.peer.Name, got,
			n.origin.countItems(), want)
	}
}

func TestLeaderReadsForBothOwners(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		check := func(lists map[string]int) {
			t.Helper()
			leader.wantLists(lists)
			other.wantLists(nil)
			other.want(tenant, "cost", "a", "1 fresh memory")
			other.want(tenant, "cost", "none", "absent fresh memory")
		}
		leader.read(tenant, "cost", "a")
		c.wait(time.Minute)
		check(map[string]int{"cost": 2, "role": 2}) // the first lists, and their second read

		for range 5 { // reads at any owner keep the lists from lapsing
			c.wait(13 * time.Minute)
			other.read(tenant, "cost", "a")
		}
		check(map[string]int{"cost": 1, "role": 1}) // the refresh

		c.reconnectOwners(leader, other)
		c.wait(time.Minute)
		leader.wantLists(map[string]int{"cost": 2}) // nobody reads roles
		other.wantLists(nil)
		other.want(tenant, "cost", "a", "1 fresh memory")
		if leader.node.Recovery() != (Recovery{}) || other.node.Recovery() != (Recovery{}) {
			t.Errorf("%+v and %+v are left", leader.node.Recovery(), other.node.Recovery())
		}
	})
}

func TestLeaderReadsAListThatIsWantedDuringARecovery(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.read(tenant, "cost", "a")
		other.read(tenant, "cost", "a")
		c.wait(time.Minute)
		leader.origin.countLists()
		other.origin.countLists()
		leader.origin.mu.Lock()
		leader.origin.delay = 800 * time.Millisecond
		leader.origin.mu.Unlock()

		c.reconnectOwners(leader, other)
		c.wait(500 * time.Millisecond) // the other owner waits for the costs
		if !other.node.DefersToLeader(tenant, "role", "a", cache.ReadOptions{}) {
			t.Error("both owners would read the roles")
		}
		c.wait(time.Minute)
		leader.wantLists(map[string]int{"cost": 2, "role": 2})
		other.wantLists(nil)
	})
}

func TestOwnerWaitsForALeaderThatStillSubscribes(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.read(tenant, "cost", "a")
		other.read(tenant, "cost", "a")
		second := c.findTenant("of the same owners", func(name string) bool {
			return name != tenant && c.owners(name, c.nodes...)[0] == leader.peer.Name
		})
		leader.read(second, "cost", "a")
		c.wait(time.Minute)
		other.origin.countLists()

		leader.bus.setSilent(true)
		leader.bus.call(func() { leader.node.Doubt(0, subscriber.CauseConnection) })
		other.bus.reconnect()
		for range 3 * duty.BusPatience / time.Second { // the second tenant stands for many
			c.wait(time.Second)
			leader.bus.call(func() { leader.node.Confirmed(0, second) })
		}
		leader.bus.call(func() { leader.node.Confirmed(0, tenant) })
		leader.bus.setSilent(false)
		c.wait(time.Minute)
		other.wantLists(nil)
		other.want(tenant, "cost", "a", "1 fresh memory")
	})
}

func TestMissesGoToTheLeader(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.read(tenant, "cost", "a")
		c.wait(time.Minute)
		leader.loseBus()
		other.loseBus()
		c.wait(5 * time.Second)
		defers := func(n *clusterNode, kind string, o cache.ReadOptions) bool {
			return n.node.DefersToLeader(tenant, kind, "a", o)
		}
		if !defers(other, "cost", cache.ReadOptions{}) {
			t.Error("both owners would read the list")
		}
		if defers(leader, "cost", cache.ReadOptions{}) || defers(other, "user", cache.ReadOptions{}) ||
			defers(other, "cost", cache.ReadOptions{HasMaxAge: true}) {
			t.Error("a read that no list of another node answers leaves the node")
		}
	})
}

func TestImporterDoesTheSecondReadIfTheLeaderDies(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.read(tenant, "cost", "a")
		c.wait(5 * time.Second)
		other.want(tenant, "cost", "a", "1 fresh memory")
		c.network.setDelay(leader.peer.ID, -1)
		other.origin.setValue("2")
		c.wait(9 * time.Second)
		other.want(tenant, "cost", "a", "2 fresh memory")
	})
}

func TestOwnerReadsItselfIfTheLeaderCannot(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.origin.fail(errDown, "cost", "role", "")
		leader.read(tenant, "cost", "a")
		c.wait(time.Minute)
		other.want(tenant, "role", "none", "absent fresh memory")
		leader.wantState(tenant, Live)
	})
}

// Subscribing keeps both owners busy, and the importer has no fence until it ends.
func TestOwnerThatStillSubscribesAsksTheLeaderAgain(t *testing.T) {
	for _, tc := range []struct {
		name    string
		returns bool
		lists   map[string]int // the other owner reads these lists from the origin
	}{
		{"the leader returns", true, nil},
		{"the leader is dead", false, map[string]int{"cost": 2}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
				other.read(tenant, "cost", "a")
				c.wait(time.Minute)
				other.origin.countLists()
				other.origin.countItems()

				reconnect := c.network.disconnect(leader.peer.ID)
				other.bus.setSilent(true)
				other.bus.call(func() { other.node.Doubt(0, subscriber.CauseConnection) })
				other.bus.call(func() { other.node.Confirmed(0, tenant) })
				c.wait(duty.BusPatience / 2)
				other.wantLists(nil)

				if tc.returns {
					reconnect()
					c.network.setDelay(leader.peer.ID, 0) // ends the suspicion
				}
				other.bus.setSilent(false)
				c.wait(time.Minute)
				other.wantLists(tc.lists)
				other.want(tenant, "cost", "a", "1 fresh memory")
			})
		})
	}
}

func TestSecondReadThatBecomesDueDuringTheImportIsTheLeaders(t *testing.T) {
	const maxLag = 10 * time.Second
	for early := time.Duration(0); early < time.Second; early += 100 * time.Millisecond {
		runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
			leader.read(tenant, "cost", "a")
			other.read(tenant, "cost", "a")
			c.wait(time.Minute)
			other.origin.countLists()
			other.origin.countItems()
			leader.origin.mu.Lock()
			leader.origin.delay = 800 * time.Millisecond
			leader.origin.mu.Unlock()

			other.bus.setSilent(true)
			other.bus.call(func() { other.node.Doubt(0, subscriber.CauseConnection) })
			leader.bus.reconnect()
			c.wait(maxLag - early)
			c.network.setDelay(leader.peer.ID, 300*time.Millisecond)
			other.bus.reconnect()
			other.bus.setSilent(false)
			c.wait(time.Minute)
			other.wantLists(nil)
			other.want(tenant, "cost", "a", "1 fresh memory")
		})
	}
}

func TestTaskThatMeetsADoubtDoesNotHoldUpTheNextOne(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		other.read(tenant, "cost", "a")
		c.wait(time.Minute)
		c.network.setDelay(leader.peer.ID, 100*time.Millisecond)
		other.bus.reconnect()
		c.wait(150 * time.Millisecond) // the import has begun

		other.bus.setSilent(true)
		other.bus.call(func() { other.node.Doubt(0, subscriber.CauseOverflow) })
		c.wait(100 * time.Millisecond)
		other.bus.call(func() { other.node.Confirmed(0, tenant) })
		c.wait(250 * time.Millisecond)
		if !other.node.lookup(tenant).isVerified() {
			t.Error("the confirmation has started no import")
		}
	})
}
