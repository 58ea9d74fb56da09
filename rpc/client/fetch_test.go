package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// pausePeriod is the longest time for which a library leaves out reads that left no copy.
const pausePeriod = 250 * time.Millisecond

// unlisted returns the node. A library then has only the copies that it has read.
func (c *cluster) unlisted() *rpctest.Node {
	c.nodes["n0"].ChangeKinds(func(k *cache.Kind) { k.Listed = false })
	return c.nodes["n0"]
}

// unkept returns a fresh answer that leaves no copy.
func unkept(value string) cache.Answer {
	a := fresh(value)
	a.TTL = 0
	return a
}

// expectCost checks the reads and the questions of some calls.
func (c *cluster) expectCost(lib *client.Client, reads, questions uint64, calls func()) {
	c.Helper()
	before := lib.Stats()
	calls()
	after := lib.Stats()
	gotReads := after.SessionReads - before.SessionReads
	gotQuestions := after.UnaryCalls - before.UnaryCalls
	if gotReads-gotQuestions != reads || gotQuestions != questions { // a question is a read too
		c.Errorf("%d reads with %d questions, want %d and %d questions",
			gotReads, gotQuestions, reads, questions)
	}
}

func TestOnlyABalanceNeedsNoCopy(t *testing.T) {
	for item, value := range documents {
		t.Run(item.Kind, func(t *testing.T) {
			inCluster(t, 1, nil, func(c *cluster) {
				c.unlisted().Set("acme", item.Kind, item.Key, unkept(value))
				single := c.client(client.Config{NearCache: everyTenant})
				c.authorize(single, true, false)
				batch := c.client(client.Config{NearCache: everyTenant})
				all, err := batch.AuthorizeMany(c.Context(), "acme", []string{"leads.create"}, "ann")
				if err != nil || !all[0].Allowed {
					c.Errorf("batch: %+v, %v", all, err)
				}
				want := uint64(1)
				if item.Kind == "credit-balance" {
					want = 0
				}
				if a, b := single.Stats().UnaryCalls, batch.Stats().UnaryCalls; a != want || b != want {
					c.Errorf("a node decided %d times, and %d times in a batch; want %d", a, b, want)
				}
			})
		})
	}
}

// One commit moves ann out of her role, and gives that role the permission. No state allows her.
func TestFetchedInputEndsWithItsDrop(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		node := c.unlisted()
		node.Set("acme", "role", "rep", cache.Answer{Source: cache.SourceOrigin})
		node.Wait = func(_ context.Context, e rpctest.Entry) {
			if e.Kind == "role" {
				node.Set("acme", "user-status", "ann", fresh(`{"status":"active","roles":[]}`))
				node.Set("acme", "role", "rep", fresh(`{"permissions":["*"]}`))
				c.invalidate("user-status", "ann")
			}
		}
		c.authorize(c.client(client.Config{NearCache: everyTenant}), false, false)
	})
}

func TestReadsThatLeaveNoCopyPause(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		const role = `{"permissions":["leads.*"]}`
		node := c.unlisted()
		node.Set("acme", "role", "rep", unkept(role))
		node.Set("acme", "user-status", "bob", fresh(`{"status":"active","roles":[]}`))
		lib := c.client(client.Config{NearCache: everyTenant})
		askTenTimes := func() {
			for range 10 {
				c.authorize(lib, true, false)
			}
		}
		c.expectCost(lib, 4, 10, askTenTimes)

		c.Log("the pause concerns only roles")
		c.expectCost(lib, 1, 0, func() { _, _ = lib.Permits(c.Context(), "acme", "leads.create", "bob") })

		c.Log("each period has one try")
		time.Sleep(pausePeriod)
		c.expectCost(lib, 1, 10, askTenTimes)
		node.Set("acme", "role", "rep", fresh(role))
		time.Sleep(pausePeriod)
		c.expectCost(lib, 1, 0, func() { c.authorize(lib, true, false) })
		c.authorize(lib, true, true)
	})
}

func TestValueThatFollowsEndsAPause(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		const role = `{"permissions":[]}`
		node := c.relayRoles()
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		node.Set("acme", "role", "rep", fresh(role))
		node.ItemsChanged("acme", "role", []string{"rep"})
		time.Sleep(originDelay / 2)
		node.Set("acme", "role", "rep", unkept(role))
		c.expectCost(lib, 1, 1, func() { c.authorize(lib, false, false) })
		time.Sleep(originDelay)
		c.prove()
		c.authorize(lib, false, true)
	})
}

func TestFewReadsWithoutProofs(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		c.nodes["n0"].StopProofs()
		time.Sleep(5 * time.Second)
		c.expectCost(lib, 3, 2, func() {
			c.authorize(lib, true, false)
			c.authorize(lib, true, false)
		})
	})
}

func TestPausesKeepNoOtherTenantFromLoading(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		node := c.unlisted()
		lib := c.client(client.Config{NearCache: everyTenant})
		const tenants = 100
		c.expectCost(lib, tenants, tenants, func() {
			for i := range tenants {
				node.Set(fmt.Sprint("t", i), "user-status", "ann", unkept(""))
				_, _ = lib.Permits(c.Context(), fmt.Sprint("t", i), "leads.create", "ann")
			}
		})
	})
}

func TestTinyNearCacheReadsLittleInVain(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: 1}})
		const tenants = 200
		for i := range tenants {
			if _, err := lib.Permits(c.Context(), fmt.Sprint("t", i), "leads.create", "ann"); err != nil {
				c.Fatal(err)
			}
		}
		if s := lib.Stats(); s.UnaryCalls != tenants || s.SessionReads-s.UnaryCalls > 64 {
			c.Errorf("%+v", s)
		}
	})
}
