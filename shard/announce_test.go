package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func TestOwnersActivateTenantTogether(t *testing.T) {
	runCluster(t, 5, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		tenant, _, second := c.sharedTenant()
		second.want(tenant, "cost", "a", "1 fresh origin")
		took := c.waitFor(500*time.Millisecond, "both owners hold the tenant",
			func() bool { return len(c.holders(tenant)) == 2 })
		t.Logf("after %v", took)
		c.wait(time.Minute)
		c.checkHeldByOwners([]string{tenant}, c.nodes...)
		for _, n := range c.nodes[:2] {
			n.wantState(tenant, Live)
			n.want(tenant, "role", "none", "absent fresh memory")
		}
	})
}

// Reads on one owner keep a tenant active on all owners. After the last read, the owners
// deactivate it together. Few announcements are enough for that.
func TestOwnersIdleTogether(t *testing.T) {
	for _, idle := range []time.Duration{
		4 * time.Second, 10 * time.Second, time.Minute, 15 * time.Minute,
	} {
		t.Run(fmt.Sprint(idle), func(t *testing.T) {
			runCluster(t, 3, Config{IdleTimeout: idle}, func(c *testCluster) {
				c.wait(time.Second)
				tenant, first, second := c.sharedTenant()
				for start := time.Now(); time.Since(start) < 5*idle; c.wait(idle / 20) {
					first.read(tenant, "cost", "a")
					if time.Since(start) > time.Second && len(c.holders(tenant)) != 2 {
						c.Fatalf("after %v, only %v hold the tenant", time.Since(start), c.holders(tenant))
					}
				}
				if n := len(c.network.takeAnnouncements()); n > 1+int(5*idle/min(idle/4, time.Minute)) {
					t.Errorf("%d announcements", n)
				}
				c.wait(idle*3/4 - 2*time.Second)
				if len(c.holders(tenant)) != 2 && idle > 4*time.Second {
					c.Fatalf("only %v hold the tenant before it is idle", c.holders(tenant))
				}
				c.wait(idle/2 + 2*time.Second)
				if holders := c.holders(tenant); holders != nil {
					t.Errorf("%v still hold the tenant", holders)
				}
				if n := len(c.network.takeAnnouncements()); n > 1 {
					t.Errorf("%d announcements after the last read", n)
				}
				c.wait(3 * idle)
				c.checkForgotten(tenant)
				second.checkEmpty()
			})
		})
	}
}

// checkForgotten checks that no node holds or announces a tenant.
func (c *testCluster) checkForgotten(tenant string) {
	c.Helper()
	announced, holders := c.network.takeAnnouncements(), c.holders(tenant)
	if announced != nil || holders != nil {
		c.Errorf("%v hold %s again, announced %v", holders, tenant, announced)
	}
}

// If clients read a tenant on both owners, both announce it. After the last read, the owners
// do not keep it active for each other.
func TestAnnouncementsDoNotKeepTenantActive(t *testing.T) {
	const idle = time.Minute
	runCluster(t, 3, Config{IdleTimeout: idle}, func(c *testCluster) {
		c.wait(time.Second)
		// A delayed announcement makes the last read look younger than it is.
		c.network.setDelay("n1-1", 300*time.Millisecond)
		c.network.setDelay("n2-1", 300*time.Millisecond)
		tenant, first, second := c.sharedTenant()
		for range 100 {
			first.read(tenant, "cost", "a")
			c.wait(1300 * time.Millisecond)
			second.read(tenant, "cost", "a")
			c.wait(1100 * time.Millisecond)
		}
		for i := range 20 { // each ring change causes announcements
			c.setRing(c.nodes[:2+i%2]...)
			c.wait(idle / 4 / 5)
		}
		c.wait(idle / 4)
		if holders := c.holders(tenant); holders != nil {
			t.Errorf("%v hold the tenant after 1.25 idle timeouts", holders)
		}
		c.network.takeAnnouncements()
		c.wait(3 * idle)
		c.checkForgotten(tenant)
	})
}

func TestMovesDoNotKeepTenantActive(t *testing.T) {
	const idle = time.Minute
	runCluster(t, 4, Config{IdleTimeout: idle}, func(c *testCluster) {
		c.wait(time.Second)
		tenants := tenantNames(50)
		for _, tenant := range tenants {
			for _, n := range c.nodes[:3] {
				n.node.activate(tenant)
			}
		}
		for i := range 15 {
			c.setRing(slices.Concat(c.nodes[:i%4], c.nodes[i%4+1:])...)
			c.wait(idle / 12)
		}
		for _, tenant := range tenants {
			if holders := c.holders(tenant); holders != nil {
				t.Errorf("%v hold %s after 1.25 idle timeouts", holders, tenant)
			}
		}
	})
}

// Owners must not announce a tenant to each other forever if the origin does not know it.
func TestUnknownTenantIsAnnouncedOnce(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		for _, n := range c.nodes {
			n.origin.fail(cache.ErrAbsent, "cost", "role")
		}
		c.nodes[1].origin.delay = 700 * time.Millisecond // n2 learns it later
		c.wait(time.Second)
		tenant, first, _ := c.sharedTenant()
		for range 100 {
			first.read(tenant, "cost", "none")
			c.wait(100 * time.Millisecond)
		}
		if announced := c.network.takeAnnouncements(); len(announced) > 1 || c.holders(tenant) != nil {
			t.Errorf("%v hold the tenant, announced %v", c.holders(tenant), announced)
		}
		c.wait(5 * time.Minute)
		c.checkForgotten(tenant)
		if _, lists := c.originReads(); lists > 4 {
			t.Errorf("%d lists", lists)
		}
	})
}

func TestFailedAnnouncementIsRepeated(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		tenant, first, second := c.sharedTenant()
		reconnect := c.network.disconnect(second.peer.ID)
		first.read(tenant, "cost", "a")
		c.wait(30 * time.Second)
		if n := len(c.network.takeAnnouncements()); n < 4 || n > 8 {
			t.Errorf("%d announcements in 30 s", n)
		}
		reconnect()
		c.waitFor(6*time.Second, "both owners hold the tenant",
			func() bool { return len(c.holders(tenant)) == 2 })
		c.wait(30 * time.Second)
		if announced := c.network.takeAnnouncements(); len(announced) != 1 {
			t.Errorf("announced %v", announced)
		}
	})
}

// A restarted node has the same name and ring, but no tenants.
func TestTenantsAreAnnouncedToRestartedNode(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		tenant, first, second := c.sharedTenant()
		first.read(tenant, "cost", "a")
		c.wait(2 * time.Second)
		c.network.takeAnnouncements()
		second.node.Drop(tenant)
		c.network.disconnect(second.peer.ID)
		second.peer.ID = "n2-2"
		c.network.nodes["n2-2"] = second.node
		epoch := first.node.Epoch()
		c.setRing(c.nodes...)
		c.waitFor(time.Second, "both owners hold the tenant",
			func() bool { return len(c.holders(tenant)) == 2 })
		if first.node.Epoch() != epoch {
			t.Error("the ring has changed")
		}
		c.wait(10 * time.Second)
		if announced := c.network.takeAnnouncements(); len(announced) > 2 { // one by each owner
			t.Errorf("announced %v", announced)
		}
	})
}

// A node keeps announcements of tenants that it does not own yet, for five seconds.
func TestAnnouncementBeforeRingChange(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		old, joined := c.nodes[:3], c.nodes[3]
		c.setRing(old...)
		c.wait(time.Second)
		tenant := c.findTenant("whose second owner becomes n4", func(name string) bool {
			now := c.owners(name, c.nodes...)
			return now[0] == "n1" && now[1] == "n4" && c.owners(name, old...)[0] == "n1"
		})
		c.nodes[0].read(tenant, "cost", "a")
		c.wait(2 * time.Second)
		for _, n := range old {
			n.seeRing(c.nodes...)
		}
		c.wait(2 * time.Second)
		if joined.node.State(tenant) != Cold {
			c.Fatal("the node has activated a tenant that it does not own")
		}
		joined.seeRing(c.nodes...)
		c.wait(500 * time.Millisecond)
		c.checkHeldByOwners([]string{tenant}, c.nodes...)

		c.setRing(old...)
		c.wait(time.Second)
		joined.node.ReceiveActivity([]Activity{{Tenant: tenant, Idle: time.Second}})
		c.wait(30 * time.Second)
		joined.seeRing(c.nodes...)
		c.wait(time.Second)
		if joined.node.State(tenant) != Cold {
			t.Error("the node has used an announcement that was 30 s old")
		}
	})
}

func TestFrozenNodeDoesNotDelayAnnouncements(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		c.network.setDelay("n3-1", -1)
		newTenantOf := func(owners ...string) string {
			return c.findTenant(fmt.Sprint("of ", owners), func(name string) bool {
				return slices.Equal(sorted(c.owners(name, c.nodes...)), owners) && c.holders(name) == nil
			})
		}
		c.nodes[0].read(newTenantOf("n1", "n3"), "cost", "a")
		c.wait(300 * time.Millisecond) // the call to n3 has started
		for i := range 10 {
			tenant := newTenantOf("n1", "n2")
			c.nodes[0].read(tenant, "cost", "a")
			c.wait(500 * time.Millisecond)
			if len(c.holders(tenant)) != 2 {
				c.Fatalf("announcement %d was delayed", i)
			}
		}
	})
}

// Each call has at most MaxTenantsPerCall tenants, and announces each tenant once.
func TestOutboxBatches(t *testing.T) {
	tenants := make([]*tenant, 2*MaxTenantsPerCall+5000)
	for i := range tenants {
		tenants[i] = new(tenant)
	}
	var a announcements
	if !a.enqueue(&outbox{to: newPeer(2), waiting: tenants[:12_000]}) {
		t.Error("the first outbox is not new")
	}
	if a.enqueue(&outbox{to: newPeer(2), waiting: tenants[12_000:]}) {
		t.Error("a node has two outboxes")
	}
	if !a.enqueue(&outbox{to: newPeer(3), waiting: tenants[:1]}) {
		t.Error("the outbox of another node is not new")
	}
	var sizes []int
	announced := make(map[*tenant]bool)
	for batch := a.nextBatch("n2-1"); batch != nil; batch = a.nextBatch("n2-1") {
		sizes = append(sizes, len(batch))
		for _, t := range batch {
			announced[t] = true
		}
	}
	if !slices.Equal(sizes, []int{MaxTenantsPerCall, MaxTenantsPerCall, 5000}) ||
		len(announced) != len(tenants) {
		t.Errorf("batches of %v tenants, %d different", sizes, len(announced))
	}
	if !a.enqueue(&outbox{to: newPeer(2), waiting: tenants[:3]}) {
		t.Error("the empty outbox still exists")
	}
	if left := a.dropOutbox("n2-1"); len(left) != 3 || a.outboxes["n2-1"] != nil {
		t.Errorf("%d tenants were in the dropped outbox", len(left))
	}
}

func TestManyTenantsAreAnnouncedTogether(t *testing.T) {
	const tenants = 1500
	runCluster(t, 2, Config{Limits: Limits{ActivationsPerSecond: 1_000_000}}, func(c *testCluster) {
		c.wait(time.Second)
		for _, tenant := range tenantNames(tenants) {
			c.nodes[0].node.tenantForRead(tenant)
		}
		c.wait(time.Second)
		announced, active := c.network.takeAnnouncements(), c.nodes[1].node.Active()
		if len(announced) != 1 || len(announced[0].tenants) != tenants || active != tenants {
			t.Errorf("%d announcements, the other node has %d tenants", len(announced), active)
		}
	})
}
