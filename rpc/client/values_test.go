package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// invalidate sends a change of acme without a value.
func (c *cluster) invalidate(kind, key string) {
	change := &cache.KeyChange{Kind: &cache.Kind{Name: kind}, Key: key}
	c.nodes["n0"].Send("acme", shard.Update{Change: change})
	time.Sleep(time.Millisecond)
}

// supply sends the value that follows such a change.
func (c *cluster) supply(kind, key, value string) {
	change := &cache.KeyChange{Kind: &cache.Kind{Name: kind}, Key: key, Confirmed: true, Reread: true}
	c.nodes["n0"].Send("acme", shard.Update{Change: change, Value: new(fresh(value))})
	time.Sleep(time.Millisecond)
}

func TestValueFollowsItsDrop(t *testing.T) {
	for _, value := range []string{`{"permissions":[]}`, ""} {
		inCluster(t, 1, nil, func(c *cluster) {
			lib := c.client(client.Config{NearCache: everyTenant})
			c.authorize(lib, true, false)
			for _, role := range []string{"rep", "unread"} {
				c.invalidate("role", role)
				c.supply("role", role, value)
			}
			c.authorize(lib, false, true)
			if s := lib.Stats(); s.Copies != 4 || s.Drops != 1 {
				c.Errorf("%+v", s)
			}
		})
	}
}

func TestLateValueYieldsToAnAnswer(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		c.invalidate("role", "rep")
		newer := fresh(`{"permissions":[]}`)
		newer.TTL = 0 // so it leaves no copy
		c.nodes["n0"].Set("acme", "role", "rep", newer)
		c.authorize(lib, false, false)
		c.supply("role", "rep", `{"permissions":["*"]}`)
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
