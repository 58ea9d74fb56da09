package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// TestClusterChangesMembers starts, drains, crashes, and restarts nodes under load.
func TestClusterChangesMembers(t *testing.T) {
	forEachSize(t, func(c *testCluster, size int) {
		tenants := manyTenants()
		stop := c.startReaders(tenants)
		c.awaitOwners()

		c.start(size + 1)
		c.awaitRing(5 * time.Second)
		c.awaitOwners()

		c.leave(c.nodes[1])
		c.awaitRing(5 * time.Second)
		c.awaitOwners()

		c.crash(c.nodes[size])
		c.awaitRing(10 * time.Second)
		c.awaitOwners()

		c.start(size + 1)
		c.start(2)
		c.awaitRing(10 * time.Second)
		c.awaitOwners()
		stop()
		if n := len(c.bus.followers()); n != len(tenants) {
			c.Errorf("%d of %d tenants are active", n, len(tenants))
		}
	})
}

// TestClusterSurvivesPartition splits the cluster in half. Each side forms a ring of its own and
// answers all reads. They form one ring again when the network heals.
func TestClusterSurvivesPartition(t *testing.T) {
	forEachSize(t, func(c *testCluster, size int) {
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		a, b := c.nodes[:(size+1)/2], c.nodes[(size+1)/2:]
		c.network.Partition(addresses(a...), addresses(b...))
		c.awaitRing(30*time.Second, a...)
		c.awaitRing(30*time.Second, b...)
		time.Sleep(10 * time.Second)
		for _, side := range [][]*testNode{a, b} {
			for _, n := range side {
				if n.RingMembers() != len(side) {
					c.Errorf("%s has a ring of %d", n.name, n.RingMembers())
				}
			}
		}
		c.network.Heal()
		c.awaitRing(30 * time.Second)
		c.awaitOwners()
		stop()
	})
}

// TestRollingRestart restarts every node, half of them without waiting for the ring.
func TestRollingRestart(t *testing.T) {
	forEachSize(t, func(c *testCluster, size int) {
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		for i := range size {
			c.leave(c.nodes[i])
			c.start(i + 1)
			if i%2 == 0 {
				c.awaitRing(10 * time.Second)
			}
		}
		c.awaitRing(10 * time.Second)
		c.awaitOwners()
		stop()
	})
}

// Even without cluster.drain_linger, a node serves until the other nodes have a ring without it.
func TestLeaveWithoutLinger(t *testing.T) {
	withoutLinger := func(cfg *config.Config) { cfg.Cluster.DrainLinger = 0 }
	inBubble(t, 4, func(c *testCluster) {
		c.leave(c.nodes[3]) // without tenants, whose handoff would take the time
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		c.leave(c.nodes[1])
		stop()
	}, withoutLinger)
}

// TestRestartAfterUnnoticedCrash restarts a crashed node before the others notice the crash. The
// node has lost its tenants, and gets them back although no client asks for them.
func TestRestartAfterUnnoticedCrash(t *testing.T) {
	forEachSize(t, func(c *testCluster, size int) {
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		c.crash(c.nodes[size-1])
		restarted := c.start(size)
		stop()
		time.Sleep(3 * time.Second)
		c.awaitRing(10 * time.Second)
		c.awaitOwners()
		if restarted.shard.Active() == 0 {
			c.Error("the restarted node has no tenants")
		}
	})
}

// TestClusterSurvivesCrashOfMostNodes crashes most nodes at once. The remaining ones answer all
// reads.
func TestClusterSurvivesCrashOfMostNodes(t *testing.T) {
	t.Parallel()
	all := []int{2, 1, 4}
	if small() {
		all = all[:1]
	}
	for _, remaining := range all {
		t.Run(fmt.Sprint(remaining, " of 9 remain"), func(t *testing.T) {
			inBubble(t, 9, func(c *testCluster) {
				stop := c.startReaders(manyTenants())
				c.awaitOwners()
				for _, n := range c.nodes[remaining:] {
					c.crash(n)
				}
				c.awaitRing(30 * time.Second)
				c.awaitOwners()
				stop()
			})
		})
	}
}

// TestPausedNodeReturns pauses the process of a node. The other nodes declare it dead only after
// the longer pause. It is a member again in both cases.
func TestPausedNodeReturns(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{2 * time.Second, 20 * time.Second} {
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			inBubble(t, 5, func(c *testCluster) {
				stop := c.startReaders(manyTenants())
				c.awaitOwners()
				c.nodes[2].setServing(false)
				c.pause(c.nodes[2], pause)
				c.nodes[2].setServing(true)
				c.awaitRing(30 * time.Second)
				c.awaitOwners()
				stop()
			})
		})
	}
}

// TestReadsWithoutOrigin stops the origin. Every ready node answers for all tenants, also while
// another node joins and takes over some of them. The outage prevents the second reads of the new
// tenants, so their entries become STALE meanwhile.
func TestReadsWithoutOrigin(t *testing.T) {
	forEachSize(t, func(c *testCluster, size int) {
		tenants := manyTenants()
		stats, random := &readStats{}, c.random("reader")
		for _, tenant := range tenants {
			c.read(random, stats, tenant)
		}
		time.Sleep(5 * time.Second)
		c.origin.setDown(true)
		time.Sleep(2 * defaults.Coherence.Bound)
		c.readAll("before the join", c.ready(), tenants, "cost")
		c.start(size + 1)
		for range 10 {
			c.readAll("during the join", c.ready(), tenants, "cost")
			time.Sleep(100 * time.Millisecond)
		}
		c.awaitRing(5 * time.Second)
		c.readAll("after the join", c.ready(), tenants, "cost")
		c.origin.setDown(false)
		c.awaitOwners()
	})
}

// ready returns the serving nodes that are ready.
func (c *testCluster) ready() (all []*testNode) {
	for _, n := range c.serving() {
		if ready, _, _ := n.Readiness(); ready {
			all = append(all, n)
		}
	}
	return all
}

// TestLostBusKeepsRing disconnects nodes from the bus. A node that is the only one without a bus
// becomes unready after a while. If all are, they stay ready. The ring never changes.
func TestLostBusKeepsRing(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		epoch := c.nodes[0].shard.Epoch()
		expectReady := func(want ...bool) {
			c.Helper()
			for i, n := range c.nodes {
				if got, reasons, _ := n.Readiness(); got != want[i] {
					c.Errorf("%s: ready is %v, reasons %v", n.name, got, reasons)
				}
			}
		}
		c.bus.refuse(c.nodes[0])
		time.Sleep(4 * time.Second)
		expectReady(true, true, true)
		time.Sleep(3 * time.Second)
		expectReady(false, true, true)
		c.bus.refuse(c.nodes[1])
		c.bus.refuse(c.nodes[2])
		time.Sleep(3 * time.Second)
		expectReady(true, true, true)
		time.Sleep(20 * time.Second) // several times the grace period of a lost bus
		expectReady(true, true, true)
		for _, n := range c.nodes {
			c.bus.admit(n)
			time.Sleep(2 * time.Second)
			expectReady(true, true, true)
		}
		if c.nodes[0].shard.Epoch() != epoch {
			c.Error("the ring has changed")
		}
		c.awaitOwners()
		stop()
	})
}

// TestDuplicateNameStaysOutOfRing starts a second node with the name of another. It must not enter
// the ring or disturb the cluster.
func TestDuplicateNameStaysOutOfRing(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		stop := c.startReaders(manyTenants())
		c.awaitOwners()
		second := c.startNamed("n2", 7)
		second.setServing(false)
		time.Sleep(30 * time.Second)
		if second.shard.InRing() {
			c.Error("the second node is in the ring")
		}
		c.awaitRing(time.Second)
		c.awaitOwners()
		stop()
	})
}

func TestSeedDecidesTheJitter(t *testing.T) {
	t.Parallel()
	ttlWith := func(seed uint64) (ttl time.Duration) {
		simulate(t, seed, 1, func(c *testCluster) {
			c.cost(c.nodes[0], "t0")
			time.Sleep(time.Minute) // until nothing else draws numbers
			c.readAll("warming", c.nodes, []string{"t0"}, "user")
			a, _, _ := c.nodes[0].shard.ReadCached("t0", "user", "a", cache.ReadOptions{})
			ttl = a.TTL
		}, WithoutAudits)
		return ttl
	}
	first, again, other := ttlWith(1), ttlWith(1), ttlWith(2)
	if first != again || first == other {
		t.Errorf("TTLs of %v and %v with one seed, and %v with another", first, again, other)
	}
}
