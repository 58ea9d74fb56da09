package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// withOldNo runs a test with a client whose copy says that an item is absent, while the node has
// it. The node turns confirm_no on after the session has opened.
func withOldNo(t *testing.T, item client.Item, test func(*cluster, *client.Client)) {
	t.Helper()
	var confirms atomic.Bool
	inCluster(t, 1, func(c *rpc.Config) { handlertest.ConfirmNo(c, confirms.Load) }, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		c.publish(item.Kind, item.Key, fresh(""))
		c.authorize(lib, false, false)
		c.nodes["n0"].Set("acme", item.Kind, item.Key, fresh(documents[item]))
		c.authorize(lib, false, true)
		confirms.Store(true)
		time.Sleep(300 * time.Millisecond)
		test(c, lib)
	})
}

func TestNodeConfirmsEachNo(t *testing.T) {
	for item, document := range documents {
		withOldNo(t, item, func(c *cluster, lib *client.Client) {
			q := decision.ForUser("acme", "leads.create", "ann", false)
			if menu := ask(c.Context(), lib, q, true); len(menu.Reasons) > 0 {
				c.Errorf("%v: a batch without any yes has not asked the node: %+v", item, menu)
			}
			if allowed, err := lib.Allowed(c.Context(), q.Tenant, q.Operation, q.User); !allowed {
				c.Errorf("%v: Allowed has not asked the node: %v", item, err)
			}
			for q.Type = range decision.Price + 1 {
				if got := ask(c.Context(), lib, q, false); got.Error != "" || got.Reasons != nil {
					c.Errorf("%v, type %d: got %+v", item, q.Type, got)
				}
			}
			c.publish(item.Kind, item.Key, fresh(document))
			ask(c.Context(), lib, decision.ForUser("acme", "leads.create", "ann", false), true)
			c.authorize(lib, true, true)
		})
	}
}

func TestFirstNoStands(t *testing.T) {
	item := client.Item{Kind: "credit-balance", Key: "ann"}
	stale := fresh(documents[item])
	stale.State = cache.Stale
	for name, fault := range map[string]func(*cluster){
		"stale yes": func(c *cluster) { c.nodes["n0"].Set("acme", item.Kind, item.Key, stale) },
		"frozen":    func(c *cluster) { c.hosts["n0"].Freeze() },
		"error": func(c *cluster) {
			c.nodes["n0"].Fail("acme", item.Kind, item.Key, &cache.FaultError{Reason: "timeout"})
		},
	} {
		withOldNo(t, item, func(c *cluster, lib *client.Client) {
			fault(c)
			ctx, cancel := context.WithTimeout(c.Context(), 30*time.Millisecond)
			defer cancel()
			_, err := lib.CheckCredits(ctx, "acme", "leads.create", "ann")
			if !errors.Is(err, client.ErrNotFound) || ctx.Err() != nil {
				c.Errorf("%s: got %v, and the context has %v", name, err, ctx.Err())
			}
			start := time.Now()
			c.authorize(lib, false, true)
			s := lib.Stats()
			if s.UnaryCalls != 2 || s.LocalDecisions != 1 || time.Since(start) > time.Second {
				c.Errorf("%s: %+v after %v", name, s, time.Since(start))
			}
		})
	}
}

func TestBatchWithAYesStaysLocal(t *testing.T) {
	confirms := func(c *rpc.Config) { handlertest.ConfirmNo(c, func() bool { return true }) }
	inCluster(t, 1, confirms, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		all, err := lib.PermitsMany(c.Context(), "acme", []string{"leads.create", "deals.create"}, "ann")
		if err != nil || !all[0].Allowed || all[1].Allowed || lib.Stats().UnaryCalls > 0 {
			c.Errorf("got %+v, %v, and %+v", all, err, lib.Stats())
		}
	})
}
