package client_test

import (
	"context"
	"net/http"
	"net/http/httptest"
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
	for name, near := range map[string]client.NearCache{"library": everyTenant, "node": {}} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, nil, func(c *cluster) { checkFreeOperation(c, near) })
		})
	}
}

func checkFreeOperation(c *cluster, near client.NearCache) {
	const free = "leads.list"
	ctx, node := c.Context(), c.nodes["n0"]
	node.Wait = func(_ context.Context, e rpctest.Entry) {
		if e.Kind == "credit-balance" {
			time.Sleep(100 * time.Millisecond)
		}
	}
	node.Set("acme", "credit-config", free, fresh(`{"cost":0}`))
	lib := c.client(client.Config{NearCache: near})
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
	if a, err := lib.Authorize(ctx, "acme", free, "ann"); !a.Allowed || a.Available != "" {
		c.Errorf("Authorize: %+v, %v", a, err)
	}
	if allowed, err := lib.Allowed(ctx, "acme", free, "ann"); !allowed {
		c.Errorf("Allowed: %v", err)
	}
	all, err := lib.AuthorizeMany(ctx, "acme", []string{free}, "ann")
	if err != nil || !all[0].Allowed {
		c.Errorf("AuthorizeMany: %+v, %v", all, err)
	}
	guard := lib.Require(free, func(*http.Request) (string, string) { return "acme", "ann" })
	w := httptest.NewRecorder()
	guard(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	if w.Code != http.StatusNotFound || time.Since(start) > 0 {
		c.Errorf("status %d after %v", w.Code, time.Since(start))
	}
	if s := lib.Stats(); near.Tenants != nil && s.RemoteDecisions != 2 {
		c.Errorf("%+v", s)
	}

	all, err = lib.AuthorizeMany(ctx, "acme", []string{free, "leads.create"}, "ann")
	if err != nil || all[0].Available != "2" || all[1].Allowed {
		c.Errorf("beside a price: %+v, %v", all, err)
	}
	if credits, err := lib.CheckCredits(ctx, "acme", free, "ann"); credits.Available != "2" {
		c.Errorf("CheckCredits: %+v, %v", credits, err)
	}
	if a, err := lib.WithCurrent().Authorize(ctx, "acme", free, "ann"); a.Available != "2" {
		c.Errorf("current: %+v, %v", a, err)
	}
}
