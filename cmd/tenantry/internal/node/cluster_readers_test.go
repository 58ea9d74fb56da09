package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

// tenantNames returns t0, t1, and so on.
func tenantNames(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("t", i)
	}
	return names
}

// manyTenants returns enough tenants that each change of the ring moves some.
func manyTenants() []string {
	if small() {
		return tenantNames(16)
	}
	return tenantNames(60)
}

// startReaders reads the tenants in turn through all serving nodes and changes them, until stop.
// Each read must succeed in time, and a FRESH answer must keep the coherence promise.
func (c *testCluster) startReaders(tenants []string) (stop func()) {
	readers, pause := 4, 100*time.Millisecond
	if small() {
		readers, pause = 2, 3*pause
	}
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	var turn atomic.Int64
	stats := &readStats{}
	for i := range readers {
		random := c.random(fmt.Sprint("reader ", i))
		running.Go(func() {
			for ctx.Err() == nil {
				c.read(random, stats, tenants[int(turn.Add(1))%len(tenants)])
				time.Sleep(time.Duration(random.Int64N(int64(pause))))
			}
		})
	}
	running.Go(func() {
		random := c.random("writer")
		for ctx.Err() == nil {
			c.change(tenants[random.IntN(len(tenants))])
			time.Sleep(time.Duration(random.Int64N(int64(pause))))
		}
	})
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		c.Logf("%d reads, %d forwarded, %d fresh, the longest %v", stats.reads, stats.forwarded,
			stats.fresh, stats.longest)
	})
	c.cleanups = append(c.cleanups, stop)
	c.await(10*time.Second, "all tenants are active", func() bool {
		return len(c.bus.followers()) == len(tenants)
	})
	return stop
}

// change changes a tenant at the origin and publishes the event.
func (c *testCluster) change(tenant string) {
	c.bus.announce(tenant, c.origin.change(tenant))
}

type readStats struct {
	mu                      sync.Mutex
	reads, forwarded, fresh int
	longest                 time.Duration
}

// read reads a tenant through a random node. It ignores the answer if clients were told to leave
// that node in the meantime.
func (c *testCluster) read(random *rand.Rand, stats *readStats, tenant string) {
	serving := c.serving()
	n := serving[random.IntN(len(serving))]
	kind := []string{"cost", "cost", "user"}[random.IntN(3)]
	ctx, cancel := context.WithTimeout(c.Context(), 5*time.Second)
	defer cancel()
	isServing, switches := n.isServing()
	if !isServing {
		return
	}
	began := time.Now()
	e, err := n.client.Get(ctx, tenant, kind, "a")
	took := time.Since(began)
	if _, now := n.isServing(); now != switches || c.Context().Err() != nil {
		return
	}
	stats.mu.Lock()
	defer stats.mu.Unlock()
	stats.reads++
	stats.longest = max(stats.longest, took)
	if err != nil || took > c.slowest() {
		c.Errorf("%s %s through %s took %v: %v", tenant, kind, n.name, took, err)
		return
	}
	if e.Freshness.GetNode() != n.name {
		stats.forwarded++
	}
	if e.Freshness.GetState() != tenantryv1.Freshness_FRESH {
		return
	}
	stats.fresh++
	v := e.Freshness.GetVersion()
	replaced, ok := c.origin.replacedAt(tenant, v)
	if ok && began.Sub(replaced) > defaults.Coherence.Bound {
		c.Errorf("%s %s through %s, answered by %s: version %d was replaced %v before the request",
			tenant, kind, n.name, e.Freshness.GetNode(), v, began.Sub(replaced))
	}
}

// slowest returns the time that a read may take. A frozen node can cost two waits of half a second:
// the node that forwards notices it, and then the next owner, which imports from it.
func (c *testCluster) slowest() time.Duration {
	if c.hasPaused.Load() {
		return 1250 * time.Millisecond
	}
	return time.Second
}

// readAll reads each tenant through each node. Every read must succeed within a second.
func (c *testCluster) readAll(when string, nodes []*testNode, tenants []string, kinds ...string) {
	c.Helper()
	for _, tenant := range tenants {
		for _, n := range nodes {
			for _, kind := range kinds {
				began := time.Now()
				_, err := n.client.Get(c.Context(), tenant, kind, "a")
				if took := time.Since(began); err != nil || took > time.Second {
					c.Errorf("%s: %s %s through %s took %v: %v", when, tenant, kind, n.name, took, err)
				}
			}
		}
	}
}

// awaitOwners waits until exactly the owners of each active tenant follow it.
func (c *testCluster) awaitOwners() {
	c.Helper()
	want := min(defaults.Ring.Replicas, len(c.serving()))
	condition := fmt.Sprint("each tenant is followed by exactly its ", want, " owners")
	ips := make(map[string]string)
	for _, n := range c.serving() {
		ips[n.name] = n.host.ip
	}
	took := c.await(15*time.Second, condition, func() bool {
		r, _, _ := c.serving()[0].shard.Ring()
		for tenant, followers := range c.bus.followers() {
			owners := r.Names(r.Lookup(tenant))
			for i, name := range owners {
				owners[i] = ips[name]
			}
			slices.Sort(owners)
			if len(owners) != want || !slices.Equal(owners, followers) {
				return false
			}
		}
		return true
	})
	c.Logf("%s after %v", condition, took)
}

// warm reads every tenant through every node, and waits until two nodes are live for it.
func (c *testCluster) warm(tenants []string) {
	c.Helper()
	c.readAll("warming", c.serving(), tenants, "cost", "user")
	c.await(10*time.Second, "two nodes are live for each tenant", func() bool {
		return !slices.ContainsFunc(tenants, func(tenant string) bool { return c.liveNodes(tenant) < 2 })
	})
}

// liveNodes returns the number of nodes that are live for a tenant.
func (c *testCluster) liveNodes(tenant string) (n int) {
	for _, node := range c.started() {
		if node.shard.State(tenant) == shard.Live {
			n++
		}
	}
	return n
}

// awaitSecondReads waits for the second reads of new tenants, which origin.max_lag causes. It
// returns the number of reads so far.
func (c *testCluster) awaitSecondReads() int {
	c.Helper()
	time.Sleep(defaults.Origin.MaxLag + defaults.Coherence.Bound)
	return c.awaitIdleOrigin()
}

// awaitIdleOrigin waits until no more reads arrive at the origin, and returns their number so far.
func (c *testCluster) awaitIdleOrigin() int {
	c.Helper()
	before := -1
	c.await(30*time.Second, "no more reads of the origin", func() bool {
		now := c.origin.readCount()
		idle := now == before
		before = now
		time.Sleep(500 * time.Millisecond)
		return idle
	})
	return before
}
