package shard

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
)

// withShortTTL gives costs the TTL of the balances of crm-live.
func withShortTTL(c *cache.Config) { c.Kinds[0].TTL = 5 * time.Minute }

func (f *fixture) wantListNames(want ...string) {
	f.Helper()
	if got := slices.Compact(f.takeListNames()); !slices.Equal(got, want) {
		f.Errorf("read the lists %v, want %v", got, want)
	}
}

func TestIdleTenantCostsTheOriginNothing(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("idle")
		f.wait(time.Minute)
		f.origin.takeLists()
		f.wait(40 * time.Minute)
		f.origin.setValue("2")
		f.bus.reconnect() // it has lost that change
		f.wait(time.Minute)
		f.wantListNames()
		f.checkReadiness(true, nil, nil)

		f.origin.delay = time.Millisecond // or the list could arrive before the read looks
		f.want("idle", "role", "a", "2 fresh origin")
		f.wait(time.Second)
		f.want("idle", "cost", "a", "2 fresh memory")
		f.wantListNames("idle/cost", "idle/role")

		f.wait(119 * time.Minute)
		f.wantState("idle", Live)
		if keys, _, ok, err := f.node.Keys("idle", "role", 0, 10); !ok || len(keys) != 1 {
			f.Errorf("the keys of a lapsed list are %v, %v", keys, err)
		}
		f.wait(121 * time.Minute)
		f.wantState("idle", Cold)
	}, withShortTTL)
}

func TestListsLapseLaterIfOutagesAreCovered(t *testing.T) {
	for _, tt := range []struct {
		name             string
		grace, maxOutage time.Duration
		want             string
	}{
		{"no cover", 0, 0, "*cache.UnavailableError"},
		{"a grace", time.Minute, 0, "1 fresh memory"},
		{"max_outage", 0, time.Minute, "1 fresh memory"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testNode(t, Config{}, func(f *fixture) {
				f.node.cache.SetGrace(tt.grace)
				f.readLists("early")
				f.readLists("late")
				f.wait(14 * time.Minute)
				f.origin.fail(errDown, "", "cost")
				f.want("early", "cost", "a", tt.want)
				f.origin.fail(nil, "", "cost")
				f.wait(2 * time.Minute)
				f.origin.takeLists()
				f.wait(10 * time.Minute)
				if slices.Contains(f.takeListNames(), "late/cost") {
					f.Error("the list has not lapsed after 15 minutes")
				}
			}, withShortTTL, func(c *cache.Config) { c.MaxOutage = tt.maxOutage })
		})
	}
}

// The origin may fail for an invented name, or for a tenant that it has just locked.
func TestFailingListsEndWithTheirUse(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("locked")
		f.wait(time.Minute)
		f.origin.fail(errDown, "", "cost")
		f.read("invented", "cost", "a")
		f.read("locked", "role", "a")
		f.bus.reconnect()
		f.wait(14 * time.Minute)
		f.wantState("invented", Loading)
		f.wait(2 * time.Minute)
		f.wantState("invented", Cold)
		f.origin.takeLists()
		f.wait(time.Hour)
		f.wantListNames()

		f.origin.fail(nil, "", "cost")
		f.want("locked", "cost", "a", "1 fresh origin")
		f.wait(time.Minute)
		f.wantListNames("locked/cost", "locked/role")
	}, withShortTTL)
}

func TestLapsedListsReturnAtBothOwners(t *testing.T) {
	runOwners(t, func(c *testCluster, tenant string, leader, other *clusterNode) {
		leader.readLists(tenant)
		c.wait(time.Minute)
		c.originReads()
		c.wait(90 * time.Minute)
		leader.wantLists(nil)
		leader.origin.delay = time.Millisecond // or the list could arrive before the read looks
		leader.want(tenant, "cost", "a", "1 fresh origin")
		c.wait(10 * time.Second)
		leader.wantLists(map[string]int{"cost": 1, "role": 1})
		other.want(tenant, "role", "a", "1 fresh memory")
		other.wantLists(nil)
	})
}

// fillWithIdleTenants activates tenants of which the first is idle longest, and the last for 16
// minutes. The tenants "watched" and "recent" must stay.
func (f *fixture) fillWithIdleTenants(n int) (stop func() []WatchUpdate) {
	f.readLists("watched")
	f.wait(time.Second)
	stop = f.follow("watched")
	for i := range n {
		f.readLists(fmt.Sprint("idle", i))
		f.wait(2 * time.Second)
	}
	f.wait(2 * time.Minute)
	f.readLists("recent")
	f.wait(14 * time.Minute)
	return stop
}

func (f *fixture) wantHeld(tenants ...string) {
	f.Helper()
	for _, tenant := range tenants {
		f.wantState(tenant, Live)
	}
}

func TestIdleTenantsYieldToNewOnes(t *testing.T) {
	var refused []string
	cfg := Config{
		Limits: Limits{ActiveTenants: 40}, Preload: []string{"preloaded"},
		ActivationRefused: func(tenant string) { refused = append(refused, tenant) },
	}
	testNode(t, cfg, func(f *fixture) {
		defer f.fillWithIdleTenants(30)()
		f.wantHeld("idle0", "idle29")
		for _, tenant := range tenantNames(4) {
			f.readLists(tenant)
		}
		f.wantState("idle0", Cold)
		f.wantHeld("idle29")

		var burst sync.WaitGroup
		for _, tenant := range tenantNames(37) {
			burst.Go(func() { f.readLists(tenant) })
		}
		burst.Wait()
		f.readLists("one-too-many")
		f.wait(time.Second)
		f.wantHeld(append(tenantNames(37), "preloaded", "watched", "recent")...)
		if got := slices.Compact(refused); !slices.Equal(got, []string{"one-too-many"}) {
			f.Errorf("refused %v", got)
		}
	})
}

func (f *fixture) wantNoEvictions(tenants ...string) {
	f.Helper()
	for _, tenant := range tenants {
		stats := f.node.lookup(tenant).cache.Stats()
		if stats.Evictions > 0 {
			f.Errorf("%s has lost %d entries", tenant, stats.Evictions)
		}
		f.want(tenant, "cost", "a", f.origin.value+" fresh memory")
	}
}

// Tenants arrive all at once, and fit only if the idle ones go.
func TestIdleTenantsYieldTheirMemory(t *testing.T) {
	const budget = 4 << 20
	rapid.Check(t, func(r *rapid.T) {
		tenants := rapid.IntRange(4, 12).Draw(r, "tenants that fill the node")
		idle := rapid.IntRange(0, tenants-3).Draw(r, "idle")
		arriving := tenantNames(rapid.IntRange(1, tenants-3).Draw(r, "arriving"))
		testNode(t, Config{}, func(f *fixture) {
			f.node.cache.SetNodeBytes(budget)
			f.origin.setValue(strings.Repeat("1", budget/tenants/2))
			defer f.fillWithIdleTenants(idle)()
			for _, tenant := range arriving {
				f.readLists(tenant)
			}
			f.wait(100 * time.Millisecond)
			f.wantNoEvictions(append(arriving, "watched", "recent")...)
		}, withoutLag)
	})
}

func TestIdleTenantsYieldToALowerLimit(t *testing.T) {
	for name, lower := range map[string]func(*Node){
		"memory":  func(n *Node) { n.cache.SetNodeBytes(n.cache.Bytes() / 2) },
		"tenants": func(n *Node) { n.SetLimits(limitsOf(4, 1000, 500)) },
		"a pause": func(n *Node) { n.PauseActivations(true) },
	} {
		t.Run(name, func(t *testing.T) {
			testNode(t, Config{}, func(f *fixture) {
				f.origin.setValue(strings.Repeat("1", 10_000))
				defer f.fillWithIdleTenants(10)()
				lower(f.node)
				f.wait(time.Second)
				f.wantState("idle5", Cold)
				f.wantNoEvictions("watched", "recent")
			})
		})
	}
}
