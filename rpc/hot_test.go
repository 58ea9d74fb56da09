package rpc_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// The reload comes after the decision has found its copies, and before it reads the first one.
func TestReloadInTheMiddleOfADecisionFromCopies(t *testing.T) {
	inRoll(t, []preset{plainKinds, plainKinds}, func(r *roll) {
		n := &definedNode{Node: rpctest.NewNode(r.T)}
		n.SetView(rpctest.View{Others: []shard.Peer{r.all[1].peer}})
		n.load(plainKinds)
		others := peers.New(handlertest.PeersConfig("front", &r.network))
		runPeers(r.T, others)
		var reloads atomic.Bool
		cfg := handlertest.Config(n.Node, "front")
		cfg.Cluster.Peers = others
		cfg.Decisions = n.settings
		cfg.Names.FoldKey = func(kind, key string) string {
			if kind == "role" && reloads.Swap(false) {
				n.load(withExcept)
			}
			return key
		}
		h := rpc.NewHandler(cfg)
		r.network.Serve("front", h)
		ctx, stop := context.WithCancel(r.Context())
		defer synctest.Wait()
		defer stop()
		go h.Run(ctx)

		c := tenantryv1connect.NewEntitlementServiceClient(r.all[0].http, "http://front")
		ask := func() *tenantryv1.AuthorizeResponse {
			res, err := c.Authorize(ctx,
				&tenantryv1.AuthorizeRequest{Tenant: "t", Operation: createLead, UserId: "ann"})
			if err != nil {
				r.Fatal(err)
			}
			return res
		}
		for range 20 {
			ask()
			time.Sleep(10 * time.Millisecond)
		}
		if res := ask(); !res.GetAllowed() || res.GetFreshness().GetNode() != "front" {
			r.Fatalf("want a yes from copies, got %v", res)
		}
		reloads.Store(true)
		if res := ask(); res.GetAllowed() {
			r.Error("the copy of a role without its exceptions has given a yes")
		}
	})
}
