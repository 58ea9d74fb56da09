package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/shard/internal/duty"
)

// A leaving node hands over everything, including entries that only it has read. It is
// drained when every tenant is live on its owners.
func TestLeaveReadsNothingFromOrigin(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		leaving, rest := c.nodes[0], c.nodes[1:]
		c.wait(time.Second)
		tenants := tenantNames(200)
		c.load(tenants, c.nodes...)
		items, _ := c.originReads()
		c.startLeave(leaving)
		took := c.waitFor(5*time.Second, "drained", leaving.node.Drained)
		t.Logf("after %v", took)
		if !c.liveOnOwners(tenants, rest...) {
			t.Error("the node is drained, but a tenant is not live on an owner")
		}
		c.checkHeldByOwners(tenants, rest...)
		c.checkMoved(tenants, c.nodes, rest)
		c.checkNoOriginReads(items)
	})
}

// Handing over many tenants takes longer than releaseTimeout. The node must not give up any
// of them.
func TestLongLeaveGivesUpNothing(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		leaving, rest := c.nodes[0], c.nodes[1:]
		c.wait(time.Second)
		tenants := tenantNames(900)
		c.load(tenants, c.nodes...)
		c.originReads()
		for _, n := range c.nodes {
			c.network.setDelay(n.peer.ID, 150*time.Millisecond)
		}
		c.startLeave(leaving)
		took := c.waitFor(5*time.Minute, "drained", leaving.node.Drained)
		if took < releaseTimeout+time.Second {
			t.Fatalf("%v is too short for this test", took)
		}
		if !c.liveOnOwners(tenants, rest...) {
			t.Error("the node is drained, but a tenant is not live on an owner")
		}
		c.checkHeldByOwners(tenants, rest...)
		if _, lists := c.originReads(); lists > 0 {
			t.Errorf("the nodes read %d lists from the origin", lists)
		}
	}, withoutLag)
}

func TestAllNodesLeaveAtOnce(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		c.load(tenantNames(20), c.nodes...)
		for _, n := range c.nodes {
			n.node.Drain()
		}
		c.setNotReady(c.nodes...)
		c.wait(time.Second)
		for _, n := range c.nodes {
			if !n.node.Drained() {
				t.Errorf("%s waits for an owner that does not exist", n.peer.Name)
			}
		}
	})
}

// After a crash, the second owner hands over the tenants of the crashed node.
func TestCrashReadsNothingFromOrigin(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		tenants := tenantNames(100)
		c.load(tenants, c.nodes...)
		c.originReads()
		rest := c.nodes[1:]
		c.network.disconnect(c.nodes[0].peer.ID)
		for _, n := range rest {
			n.seeRing(rest...)
		}
		c.waitFor(3*time.Second, "all owners are live",
			func() bool { return c.liveOnOwners(tenants, rest...) })
		for _, n := range rest {
			if lists := n.origin.takeLists(); lists != nil {
				t.Errorf("%s read %d lists from the origin", n.peer.Name, len(lists))
			}
		}
	})
}

// While one node joins and leaves again and again, every tenant is live somewhere all the
// time. In the end, the owners hold their tenants.
func TestFlappingNode(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		tenants := tenantNames(60)
		c.load(tenants, c.nodes...)
		items, _ := c.originReads()
		for i := range 20 {
			if i%2 == 0 {
				c.setNotReady(c.nodes[3])
			} else {
				c.setNotReady()
			}
			for start := time.Now(); time.Since(start) < 3*time.Second; c.wait(50 * time.Millisecond) {
				c.checkLiveSomewhere(tenants)
			}
		}
		c.wait(5 * time.Second)
		c.checkHeldByOwners(tenants, c.nodes...)
		c.checkNoOriginReads(items)
	}, withoutLag)
}

func TestLostTenantsAreReleased(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		old := c.nodes[:3]
		c.setRing(old...)
		c.wait(time.Second)
		tenants := tenantNames(200)
		for _, tenant := range tenants {
			c.byName(c.owners(tenant, old...)[0]).read(tenant, "cost", "a")
		}
		c.wait(2 * time.Second)
		c.checkHeldByOwners(tenants, old...)
		c.setRing(c.nodes...)
		took := c.waitFor(5*time.Second, "each tenant is held by its owners", func() bool {
			return !slices.ContainsFunc(tenants, func(tenant string) bool {
				return !slices.Equal(c.holders(tenant), sorted(c.owners(tenant, c.nodes...)))
			})
		})
		t.Logf("after %v", took)
		c.wait(2 * time.Second)
		c.checkHeldByOwners(tenants, c.nodes...)
	})
}

// While an owner does not answer, the old holders keep its tenants, so that no lost message
// loses a tenant or leaks a subscription.
func TestLostTenantsWaitForFrozenOwner(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		old, joining, tenants := c.startJoin(50)
		c.network.setDelay(joining.peer.ID, -1)
		c.setNotReady()
		c.wait(releaseTimeout - 5*time.Second)
		for _, tenant := range tenants {
			holders, before := c.holders(tenant), sorted(c.owners(tenant, old...))
			if c.owns(joining, tenant, c.nodes...) && !slices.Equal(holders, before) {
				c.Fatalf("%s is active on %v, before on %v", tenant, holders, before)
			}
		}
		c.network.setDelay(joining.peer.ID, 0)
		c.waitFor(3*time.Second, "all owners are live",
			func() bool { return c.liveOnOwners(tenants, c.nodes...) })
		c.wait(3 * time.Second) // the last calls to the frozen node time out
		c.checkHeldByOwners(tenants, c.nodes...)
	})
}

// After releaseTimeout, the old holders give up the tenants of an owner that never answers.
func TestLostTenantsAreGivenUp(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		old, joining, tenants := c.startJoin(20)
		c.network.setDelay(joining.peer.ID, -1)
		c.setNotReady()
		c.wait(releaseTimeout + 5*time.Second)
		for _, n := range old {
			for _, tenant := range tenants {
				if !n.node.Owns(tenant) && n.node.State(tenant) != Cold {
					t.Errorf("%s still holds %s", n.peer.Name, tenant)
				}
			}
		}
	})
}

func TestReleaseTimeout(t *testing.T) {
	for _, failure := range []string{"disconnected", "frozen"} {
		t.Run(failure, func(t *testing.T) {
			runCluster(t, 3, Config{}, func(c *testCluster) {
				c.setRing(c.nodes[:2]...)
				c.wait(time.Second)
				first, third := c.nodes[0], c.nodes[2]
				tenant := c.findTenant("that n1 loses",
					func(name string) bool { return !c.owns(first, name, c.nodes...) })
				first.want(tenant, "cost", "a", "1 fresh origin")
				c.wait(2 * time.Second)
				if failure == "frozen" {
					c.network.setDelay(third.peer.ID, -1)
				} else {
					c.network.disconnect(third.peer.ID)
				}
				c.setRing(c.nodes...)
				c.wait(releaseTimeout - 500*time.Millisecond)
				first.wantState(tenant, Live)
				c.waitFor(4*time.Second, "the tenant is given up",
					func() bool { return first.node.State(tenant) == Cold })
				first.checkFollowed()
			})
		})
	}
}

// A node that owns a tenant again starts the release from the beginning the next time.
func TestReleaseStartsAgainAfterRingChange(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.setRing(c.nodes[:2]...)
		c.wait(time.Second)
		first := c.nodes[0]
		tenant := c.findTenant("that n1 loses",
			func(name string) bool { return !c.owns(first, name, c.nodes...) })
		first.want(tenant, "cost", "a", "1 fresh origin")
		c.wait(2 * time.Second)
		c.network.disconnect(c.nodes[2].peer.ID)
		for range 5 {
			c.setRing(c.nodes...)
			c.wait(3 * time.Second)
			first.wantState(tenant, Live)
			c.setRing(c.nodes[:2]...)
			c.wait(3 * time.Second)
			first.wantState(tenant, Live)
		}
	})
}

// If one owner cannot take its tenants, the tenants of the other owners are still released
// in time, however many and however often read the stuck tenants are.
func TestStuckOwnerDoesNotDelayOthers(t *testing.T) {
	for name, disturb := range map[string]func(c *testCluster, n *clusterNode){
		"frozen":   func(c *testCluster, n *clusterNode) { c.network.setDelay(n.peer.ID, -1) },
		"full":     func(_ *testCluster, n *clusterNode) { n.node.maxActive.Store(0) },
		"bus lost": func(_ *testCluster, n *clusterNode) { n.loseBus() },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 4, Config{}, func(c *testCluster) {
				leaving, bad, rest := c.nodes[0], c.nodes[3], c.nodes[1:]
				c.wait(time.Second)
				tenants := tenantNames(1000)
				c.load(tenants, c.nodes...)
				var stuck, free []string
				for _, tenant := range tenants {
					switch {
					case leaving.node.State(tenant) == Cold:
					case c.owns(bad, tenant, rest...):
						stuck = append(stuck, tenant)
						leaving.read(tenant, "cost", "a")
					default:
						free = append(free, tenant)
					}
				}
				if len(stuck) < 2*releaseBatchSize || len(free) < 50 {
					t.Fatalf("%d stuck and %d free tenants are too few", len(stuck), len(free))
				}
				disturb(c, bad)
				c.startLeave(leaving)
				took := c.waitFor(releaseTimeout/2, "the free tenants are released",
					func() bool { return leaving.countCold(free) == len(free) })
				released := leaving.countCold(stuck)
				t.Logf("%d free tenants released within %v, %d of %d stuck ones", len(free), took,
					released, len(stuck))
				if name == "frozen" && released > 0 {
					t.Errorf("%d tenants were released although their owner is frozen", released)
				}
			})
		})
	}
}

// A leaving node waits for an owner that is in doubt, unless it is in doubt itself and has
// nothing to give.
func TestReleaseWaitsForOwnerInDoubt(t *testing.T) {
	for _, bothInDoubt := range []bool{false, true} {
		runCluster(t, 3, Config{}, func(c *testCluster) {
			leaving, doubtful := c.nodes[0], c.nodes[1]
			c.wait(time.Second)
			tenants := slices.DeleteFunc(tenantNames(50),
				func(tenant string) bool { return !c.owns(leaving, tenant, c.nodes...) })
			c.load(tenants, c.nodes...)
			doubtful.loseBus()
			if bothInDoubt {
				leaving.loseBus()
			}
			c.startLeave(leaving)
			if bothInDoubt {
				c.waitFor(duty.BusPatience+2*time.Second, "drained", leaving.node.Drained)
				return
			}
			c.wait(2 * releaseTimeout)
			if cold := leaving.countCold(tenants); cold > 0 {
				t.Errorf("%d of %d tenants were released while an owner is in doubt", cold, len(tenants))
			}
			doubtful.bus.setSilent(false)
			doubtful.bus.reconnect()
			c.waitFor(5*time.Second, "drained", leaving.node.Drained)
			for _, tenant := range tenants {
				doubtful.want(tenant, "cost", "a", "1 fresh memory")
			}
		})
	}
}

// Nothing is exported twice. A new owner imports a tenant from its primary. An owner that
// was live before imports only if the leaving node has more entries.
func TestLeaveExportsOnlyMissingEntries(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		leaving, rest := c.nodes[0], c.nodes[1:]
		c.wait(time.Second)
		withUsers, listsOnly := tenantNames(60), []string{}
		c.load(withUsers, c.nodes...)
		for i := range 60 {
			tenant := fmt.Sprint("list", i)
			listsOnly = append(listsOnly, tenant)
			c.byName(c.owners(tenant, c.nodes...)[0]).read(tenant, "cost", "a")
		}
		c.waitFor(10*time.Second, "all owners are live",
			func() bool { return c.liveOnOwners(listsOnly, c.nodes...) })
		c.network.takeExports()
		c.startLeave(leaving)
		c.waitFor(10*time.Second, "drained", leaving.node.Drained)
		exports := make(map[string]int)
		for _, tenant := range c.network.takeExports() {
			exports[tenant]++
		}
		for _, tenant := range slices.Concat(withUsers, listsOnly) {
			want := 0
			switch owners := c.owners(tenant, c.nodes...); {
			case owners[0] == leaving.peer.Name && slices.Contains(withUsers, tenant):
				want = 2 // the new owner, and the old one for the user
			case slices.Contains(owners, leaving.peer.Name):
				want = 1
			}
			if exports[tenant] != want {
				c.Errorf("%s of %v was exported %d times, want %d", tenant, c.owners(tenant, c.nodes...),
					exports[tenant], want)
			}
		}
		c.checkMoved(withUsers, c.nodes, rest)
	})
}

func TestOfferBeginsAnImportOnlyForMissingLists(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		live := f.node.lookup("t")
		for left, want := range []bool{false, true} {
			loading := &tenant{cache: live.cache, conn: live.conn, state: Loading}
			loading.load.left = uint16(left)
			if _, todo := loading.offered(&Activity{}, &Peer{}, 0); (todo != nil) != want {
				f.Errorf("with %d lists left: %+v", left, todo)
			}
		}
	})
}
