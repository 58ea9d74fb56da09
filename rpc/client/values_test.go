package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// invalidate publishes a change of acme without a value.
func (c *cluster) invalidate(kind, key string) {
	c.nodes["n0"].Announce("acme", kind, key)
	time.Sleep(time.Millisecond)
}

// prove lets the node send the values that wait for a proof. One follows each event of the test's
// bus, but a proof wakes no watch. So a second event does.
func (c *cluster) prove() {
	c.invalidate("config", "unread")
	c.invalidate("config", "unread")
}

// originDelay is the time from the drop of a changed row to its value.
const originDelay = 100 * time.Millisecond

// relayRoles lets the roles come from a database, and returns the node.
func (c *cluster) relayRoles() *rpctest.Node {
	node := c.nodes["n0"]
	node.ChangeKinds(func(k *cache.Kind) {
		k.Relayed = k.Name == "role"
		k.Listed = false // so a library has only the copies that it has read
	})
	node.Activate("acme")
	if _, err := node.Node.Read(c.Context(), "acme", "role", "rep", cache.ReadOptions{}); err != nil {
		c.Fatal(err)
	}
	node.SlowOrigin(originDelay)
	return node
}

func TestValueFollowsItsDrop(t *testing.T) {
	for _, value := range []string{`{"permissions":[]}`, ""} {
		inCluster(t, 1, nil, func(c *cluster) {
			node := c.relayRoles()
			lib := c.client(client.Config{NearCache: everyTenant})
			c.authorize(lib, true, false)
			for _, role := range []string{"rep", "unread"} {
				node.Set("acme", "role", role, fresh(value))
				node.ItemsChanged("acme", "role", []string{role})
			}
			time.Sleep(time.Second)
			c.prove()
			c.authorize(lib, false, true)
			if s := lib.Stats(); s.Copies != 4 || s.Drops != 1 {
				c.Errorf("%+v", s)
			}
		})
	}
}

func TestLateValueYieldsToAnAnswer(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		node := c.relayRoles()
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		node.Set("acme", "role", "rep", fresh(`{"permissions":["*"]}`))
		node.ItemsChanged("acme", "role", []string{"rep"})
		time.Sleep(originDelay / 2)
		node.Set("acme", "role", "rep", unkept(`{"permissions":[]}`))
		c.authorize(lib, false, false)
		time.Sleep(originDelay)
		c.prove()
		c.authorize(lib, false, false)
	})
}

func TestFreeOperationWaitsForNoBalance(t *testing.T) {
	inCluster(t, 1, nil, checkFreeOperation)
}

func checkFreeOperation(c *cluster) {
	const free = "leads.list"
	ctx, node := c.Context(), c.nodes["n0"]
	node.Wait = func(_ context.Context, e rpctest.Entry) {
		if e.Kind == "credit-balance" {
			time.Sleep(100 * time.Millisecond)
		}
	}
	node.Set("acme", "credit-config", free, fresh(`{"cost":0}`))
	lib := c.client(client.Config{NearCache: everyTenant})
	for range 2 {
		if a, err := lib.Authorize(ctx, "acme", free, "ann"); a.Available != "12" {
			c.Errorf("with a balance at hand: %+v, %v", a, err)
		}
	}
	node.Set("acme", "credit-balance", "ann",
		cache.Answer{Value: []byte(`{"availableCredits":2}`), Source: cache.SourceOrigin})
	c.invalidate("credit-balance", "ann")
	c.invalidate("role", "rep") // the first call reads it, and only it

	start := time.Now()
	for range 2 {
		if allowed, err := lib.Allowed(ctx, "acme", free, "ann"); !allowed || time.Since(start) > 0 {
			c.Errorf("Allowed: %t, %v after %v", allowed, err, time.Since(start))
		}
	}
	if s := lib.Stats(); s.RemoteDecisions != 2 {
		c.Errorf("%+v", s)
	}
	if a, err := lib.Authorize(ctx, "acme", free, "ann"); a.Available != "2" {
		c.Errorf("Authorize returns the balance, so it must read it: %+v, %v", a, err)
	}
}
