package shard

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

func TestRingDecidesOwnership(t *testing.T) {
	runCluster(t, 4, Config{}, func(c *testCluster) {
		members, outside := c.nodes[:3], c.nodes[3]
		c.setRing(members...)
		c.wait(time.Second)
		primaries := map[string]int{}
		for _, tenant := range tenantNames(300) {
			owners := c.owners(tenant, members...)
			primaries[owners[0]]++
			for _, n := range c.nodes {
				if want := slices.Contains(owners, n.peer.Name); n.node.Owns(tenant) != want {
					c.Fatalf("%s owns %s: %v, owners are %v", n.peer.Name, tenant, !want, owners)
				}
				if want := n.peer.Name == owners[0]; n.node.Leads(tenant) != want {
					c.Fatalf("%s leads %s: %v, owners are %v", n.peer.Name, tenant, !want, owners)
				}
				var others []string
				for _, p := range n.node.OtherOwners(tenant) {
					others = append(others, p.Name)
				}
				want := slices.DeleteFunc(slices.Clone(owners),
					func(name string) bool { return name == n.peer.Name })
				if !slices.Equal(others, want) {
					c.Fatalf("%s: the other owners of %s are %v, want %v", n.peer.Name, tenant, others, want)
				}
			}
		}
		for _, n := range members {
			count := primaries[n.peer.Name]
			if count < 70 || count > 135 || !n.node.InRing() || len(n.node.Peers()) != 2 {
				t.Errorf("%s is the primary of %d of 300 tenants, in the ring: %v, peers %v", n.peer.Name,
					count, n.node.InRing(), n.node.Peers())
			}
		}
		if outside.node.InRing() || len(outside.node.Peers()) != 3 ||
			outside.node.Epoch() != members[0].node.Epoch() {
			t.Errorf("outside: in the ring %v, peers %v", outside.node.InRing(), outside.node.Peers())
		}
	})
}

// Ownership is advice (C8), so a node serves every tenant while no member is ready.
func TestWithoutRingNodeOwnsEverything(t *testing.T) {
	runCluster(t, 1, Config{}, func(c *testCluster) {
		n := c.nodes[0]
		n.seeRing()
		c.wait(time.Second)
		r, members, _ := n.node.Ring()
		if !n.node.Owns("t1") || n.node.OtherOwners("t1") != nil || r != nil || members != nil ||
			n.node.Epoch() != 0 {
			t.Error("there is a ring without members")
		}
		n.want("t1", "cost", "a", "1 fresh origin")
		c.wait(time.Second)
		n.wantState("t1", Live)
	})
}

// A node reads the tenants of other nodes from the origin, and caches nothing.
func TestTenantsOfOthersAreNotActivated(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		c.wait(time.Second)
		first := c.nodes[0]
		tenant := c.findTenant("of other nodes",
			func(name string) bool { return !c.owns(first, name, c.nodes...) })
		for range 5 {
			first.want(tenant, "cost", "a", "1 fresh origin")
			first.want(tenant, "user", "u", "1 fresh origin")
			first.want(tenant, "cost", "none", "absent fresh origin")
			_, ok, err := first.node.ReadCached(tenant, "cost", "a", cache.ReadOptions{})
			if ok || err != nil {
				t.Errorf("ReadCached returns %v, %v", ok, err)
			}
		}
		c.wait(10 * time.Second)
		if n := first.origin.countItems(); n != 15 {
			t.Errorf("%d items read from the origin, want 15", n)
		}
		if lists := first.origin.takeLists(); lists != nil {
			t.Errorf("lists %v", lists)
		}
		first.checkEmpty()
		if announced := c.network.takeAnnouncements(); announced != nil {
			t.Errorf("announced %v", announced)
		}
	})
}

// After concurrent reads, deletions, and ring changes, each node holds and follows the
// tenants that it owns, and no others.
func TestActivationsDuringRingChanges(t *testing.T) {
	cfg := Config{Limits: Limits{ActivationsPerSecond: 1_000_000}, IdleTimeout: time.Hour}
	runCluster(t, 4, cfg, func(c *testCluster) {
		tenants := tenantNames(100)
		randomNode := func() *clusterNode { return c.nodes[rand.IntN(len(c.nodes))] }
		randomTenant := func() string { return tenants[rand.IntN(len(tenants))] }
		var callers sync.WaitGroup
		ctx, cancel := context.WithCancel(c.Context())
		for range 6 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_, _ = randomNode().node.Read(ctx, randomTenant(), "cost", "a", cache.ReadOptions{})
					time.Sleep(rand.N(20 * time.Millisecond))
				}
			})
		}
		callers.Go(func() {
			for ctx.Err() == nil {
				n, deletion := randomNode(), &subscriber.Event{Tenant: randomTenant(), TenantDeleted: true}
				n.bus.call(func() { n.node.Event(deletion) })
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
		for range 20 {
			members := slices.Clone(c.nodes)
			rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
			for _, n := range c.nodes { // they see different rings for a while
				n.seeRing(members[:1+rand.IntN(len(members))]...)
				time.Sleep(rand.N(100 * time.Millisecond))
			}
			time.Sleep(rand.N(400 * time.Millisecond))
		}
		cancel()
		callers.Wait()
		c.setRing(c.nodes[2:]...) // so that the next ring is new for every node
		c.wait(2 * time.Second)
		c.setRing(c.nodes[:3]...)
		c.wait(20 * time.Second)
		for _, n := range c.nodes {
			n.checkFollowed()
			for tenant := range n.node.all() {
				if !n.node.Owns(tenant.name) {
					t.Errorf("%s holds %s, which it does not own", n.peer.Name, tenant.name)
				}
			}
		}
		if n := c.nodes[3].node.Active(); n != 0 {
			t.Errorf("a node outside the ring holds %d tenants", n)
		}
		active := slices.DeleteFunc(tenants, func(name string) bool { return c.holders(name) == nil })
		if len(active) < 75 {
			t.Errorf("%d of 100 tenants are active", len(active))
		}
		c.checkHeldByOwners(active, c.nodes[:3]...)
	})
}

func TestOwnersPreloadTenants(t *testing.T) {
	tenants := tenantNames(60)
	runCluster(t, 3, Config{Preload: tenants, IdleTimeout: 10 * time.Second}, func(c *testCluster) {
		c.wait(3 * time.Second)
		c.checkHeldByOwners(tenants, c.nodes...)
		for _, n := range c.nodes {
			for _, l := range n.origin.takeLists() {
				if !c.owns(n, l.tenant, c.nodes...) {
					c.Fatalf("%s read the lists of %s, which it does not own", n.peer.Name, l.tenant)
				}
			}
		}
		c.setRing(c.nodes[:2]...)
		c.wait(15 * time.Second)
		c.checkHeldByOwners(tenants, c.nodes[:2]...)
		c.setRing(c.nodes...)
		c.wait(15 * time.Second)
		c.checkHeldByOwners(tenants, c.nodes...)
		c.wait(time.Minute) // preloaded tenants are never idle
		c.checkHeldByOwners(tenants, c.nodes...)
	})
}

func TestPreloadWaitsForRing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, smallRing)
		n := c.add(newPeer(1), Config{Preload: tenantNames(10)})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stopped := n.start(ctx)
		c.wait(10 * time.Second)
		if active := n.node.Active(); active != 0 {
			t.Errorf("%d tenants are active before there is a ring", active)
		}
		n.seeRing(n)
		c.wait(time.Second)
		if active := n.node.Active(); active != 10 {
			t.Errorf("%d tenants are active, want 10", active)
		}
		cancel()
		<-stopped
	})
}

// A node that has lost its bus is not ready if the bus of another node is live.
func TestReadinessInCluster(t *testing.T) {
	runCluster(t, 2, Config{}, func(c *testCluster) {
		n, other := c.nodes[0], c.nodes[1]
		check := func(ready bool, reasons, degraded []string) {
			t.Helper()
			n.checkReadiness(ready, reasons, degraded)
		}
		setBus := func(live bool) {
			n.bus.setStatus(subscriber.ConnStatus{Live: live, Since: time.Now()})
		}
		setOtherBus := func(live bool) {
			other.peer.BusLive = live
			c.setRing(c.nodes...)
		}
		lost := []string{"bus connection 0 is not live"}
		n.node.advance(phaseReady)
		c.wait(time.Second)
		check(true, nil, nil)
		c.setRing(other)
		c.wait(time.Second)
		check(false, []string{"not in the ring yet"}, nil)
		c.setRing(c.nodes...)
		c.wait(time.Second)
		check(true, nil, nil)

		setBus(false)
		c.wait(4 * time.Second)
		check(true, nil, lost)
		c.wait(2 * time.Second)
		check(false, lost, nil)
		if !n.node.ReadyToOwn() {
			t.Error("the node leaves the ring because it has lost its bus")
		}
		setBus(true)
		check(true, nil, nil)

		setBus(false)
		setOtherBus(false)
		c.wait(time.Minute)
		check(true, nil, lost)
		setOtherBus(true)
		c.wait(4 * time.Second)
		check(true, nil, lost)
		c.wait(2 * time.Second)
		check(false, lost, nil)
		c.setRing(n) // no other node can serve
		c.wait(time.Second)
		check(true, nil, lost)
	})
}

// A node may own tenants once its bus has been live, even if it loses the bus later.
func TestReadyToOwnNeedsBusOnce(t *testing.T) {
	for _, test := range []struct {
		status subscriber.ConnStatus
		want   bool
	}{
		{subscriber.ConnStatus{}, false},
		{subscriber.ConnStatus{Err: errDown}, false},
		{subscriber.ConnStatus{Live: true, Since: time.Unix(1, 0)}, true},
		{subscriber.ConnStatus{Since: time.Unix(1, 0), Err: errDown}, true},
	} {
		runCluster(t, 1, Config{}, func(c *testCluster) {
			n := c.nodes[0]
			n.bus.setStatus(test.status)
			ctx, cancel := context.WithCancel(c.Context())
			var warming sync.WaitGroup
			warming.Go(func() { n.node.Warm(ctx, time.Second) })
			c.wait(time.Minute)
			if n.node.ReadyToOwn() != test.want {
				t.Errorf("%+v: %v", test.status, !test.want)
			}
			cancel()
			warming.Wait()
			if n.node.Drain(); n.node.ReadyToOwn() {
				t.Error("a leaving node is ready to own tenants")
			}
		})
	}
}

// recordRings records when the ring of a node changes, until stop is called.
func (n *clusterNode) recordRings(changes *[]time.Duration) (stop func()) {
	start, end := time.Now(), make(chan struct{})
	var recorder sync.WaitGroup
	recorder.Go(func() {
		epoch := n.node.Epoch()
		for {
			_, _, changed := n.node.Ring()
			if now := n.node.Epoch(); now != epoch {
				epoch = now
				*changes = append(*changes, time.Since(start))
			}
			select {
			case <-changed:
			case <-end:
				return
			}
		}
	})
	return func() { close(end); recorder.Wait() }
}

// A burst of changes makes one ring, 100 ms after the last change. A long burst makes one
// ring per second.
func TestBurstOfChangesMakesOneRing(t *testing.T) {
	runCluster(t, 5, Config{}, func(c *testCluster) {
		n := c.nodes[0]
		c.wait(time.Second)
		for _, test := range []struct {
			changes int
			want    []time.Duration
		}{
			{1, []time.Duration{100 * time.Millisecond}},
			{10, []time.Duration{650 * time.Millisecond}},
			{45, []time.Duration{time.Second, 2 * time.Second, 2750 * time.Millisecond}},
		} {
			var got []time.Duration
			stop := n.recordRings(&got)
			for i := range test.changes {
				n.seeRing(slices.Concat(c.nodes[:1+i%4], c.nodes[2+i%4:])...)
				time.Sleep(60 * time.Millisecond)
			}
			c.wait(2 * time.Second)
			stop()
			for i, at := range got {
				got[i] = at.Round(50 * time.Millisecond)
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("%d changes: rings (-want +got):\n%s", test.changes, diff)
			}
			n.seeRing(c.nodes...)
			c.wait(time.Second)
		}
	})
}

// The order of the members does not matter. A new URL does not change the ring, but nodes
// learn of it.
func TestRingDependsOnNamesOnly(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		a, b := c.nodes[0], c.nodes[1]
		b.seeRing(c.nodes[2], c.nodes[1], c.nodes[0])
		c.wait(time.Second)
		if a.node.Epoch() != b.node.Epoch() {
			t.Error("the same members make different rings")
		}
		epoch := a.node.Epoch()
		c.nodes[2].peer.URL = "http://elsewhere"
		c.setRing(c.nodes...)
		c.wait(time.Second)
		_, members, _ := a.node.Ring()
		if a.node.Epoch() != epoch || len(members) != 3 || members[2].URL != "http://elsewhere" {
			t.Errorf("members %v", members)
		}
	})
}
