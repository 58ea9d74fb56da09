package shard

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func TestUnusedListsLapse(t *testing.T) {
	cfg := Config{IdleTimeout: time.Hour, Preload: []string{"pinned"}}
	testNode(t, cfg, func(f *fixture) {
		defer f.proveCommits()()
		for _, tenant := range []string{"followed", "read", "a", "b", "c", "pinned"} {
			f.readLists(tenant)
		}
		f.wait(2 * time.Second)
		defer f.follow("followed")()
		f.origin.takeLists()
		for range 10 {
			f.wait(time.Minute)
			f.want("read", "cost", "a", "1 fresh memory")
		}
		f.wantListNames("followed/cost", "pinned/cost", "read/cost")
		f.want("followed", "cost", "a", "1 fresh memory")

		f.origin.setValue("2")
		f.origin.delay = time.Millisecond // or the list could arrive before the read looks
		f.want("a", "cost", "a", "2 fresh origin")
		f.want("b", "role", "a", "1 fresh memory") // any use brings the lists back
		if keys, _, ok, err := f.node.Keys("c", "cost", 0, 10); !ok || len(keys) != 1 {
			f.Errorf("the keys of a lapsed list are %v, %v", keys, err)
		}
		f.wait(100 * time.Millisecond)
		f.wantListNames("a/cost", "b/cost", "c/cost")
	}, withQueries)
}

func TestRefreshesLeaveTogether(t *testing.T) {
	tenants := tenantNames(100)
	testNode(t, Config{Preload: tenants}, func(f *fixture) {
		defer f.proveCommits()()
		for _, tenant := range tenants {
			f.readLists(tenant)
		}
		f.wait(time.Minute)
		f.origin.takeLists()
		f.wait(200 * time.Second)
		lists, seconds := f.origin.takeLists(), make(map[time.Duration]bool)
		for _, l := range lists {
			seconds[l.at.Truncate(time.Second)] = true
		}
		if len(lists) != len(tenants) || len(seconds) > 13 {
			f.Errorf("%d lists in %d different seconds", len(lists), len(seconds))
		}
	}, withQueries)
}

func TestOnlyUrgentImportsAskForAProof(t *testing.T) {
	var asked, awaited atomic.Int32
	cfg := Config{
		FenceCommits: func(context.Context, time.Time) error { asked.Add(1); return nil },
		AwaitCommits: func(context.Context, time.Time) error {
			awaited.Add(1)
			time.Sleep(500 * time.Millisecond)
			return nil
		},
	}
	runCluster(t, 2, cfg, func(c *testCluster) {
		tenant, leader, other := c.sharedTenant()
		defer leader.proveCommits()()
		defer other.proveCommits()()
		check := func(step string, wantAsked, wantAwaited int32) {
			if got, slow := asked.Swap(0), awaited.Swap(0); got != wantAsked || slow != wantAwaited {
				c.Errorf("%s: %d proofs on demand, and %d regular ones", step, got, slow)
			}
			other.wantLists(nil)
			other.want(tenant, "cost", "a", "1 fresh memory")
		}
		c.wait(time.Minute)
		defer leader.follow(tenant)()
		c.wait(2 * time.Second)
		check("first lists", 0, 1)
		c.wait(340 * time.Second)
		check("refresh", 0, 1)
		other.node.KindChanged(tenant, "cost")
		c.wait(100 * time.Millisecond)
		check("doubt", 1, 0)
	}, withQueries)
}

func TestMissOfAQueryWaitsForNoOtherOwner(t *testing.T) {
	var exporting atomic.Bool
	cfg := Config{
		FenceCommits: func(context.Context, time.Time) error { return nil },
		AwaitCommits: func(context.Context, time.Time) error {
			exporting.Store(true)
			time.Sleep(time.Second)
			return nil
		},
	}
	runCluster(t, 2, cfg, func(c *testCluster) {
		tenant, leader, other := c.sharedTenant()
		defer leader.proveCommits()()
		defer other.proveCommits()()
		c.wait(time.Minute)
		defer leader.follow(tenant)()
		c.waitFor(2*time.Second, "the export has begun", exporting.Load)
		if other.node.DefersToLeader(tenant, "cost", "a", cache.ReadOptions{}) {
			c.Error("the read leaves the node")
		}
		start := time.Now()
		other.want(tenant, "cost", "a", "1 fresh origin")
		if took := time.Since(start); took > other.origin.delay {
			c.Errorf("the read has waited %v for the import", took)
		}
		c.wait(5 * time.Second)
	}, withQueries)
}
