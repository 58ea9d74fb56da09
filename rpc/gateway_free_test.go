package rpc_test

import (
	"slices"
	"testing"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func TestGatewayReadsOnlyANeededBalance(t *testing.T) {
	for cost, want := range map[string]bool{"0": false, "1": true} {
		h := serveGateway(t, rpc.Gateway{
			Proxy: "caddy", TenantFrom: rpc.TenantSource{Header: "X-Org"}, MembershipInData: true,
			UserHeader: "X-User",
		})
		h.node.Set("t", "credit-config", "crm.leads.create", fresh(`{"cost":`+cost+`}`))
		h.node.Set("t", "credit-balance", "ann",
			cache.Answer{Value: []byte(`{"availableCredits":2}`), Source: cache.SourceOrigin})
		got := h.guard(t, "caddy", "POST /leads",
			"Tenantry-Token", "proxy", "X-Org", "t", "X-User", "ann")
		isBalance := func(r rpctest.Read) bool { return r.Kind == "credit-balance" }
		if got[:3] != "200" || slices.ContainsFunc(h.node.Reads(), isBalance) != want {
			t.Errorf("cost %s: got %s after the reads %v", cost, got, h.node.Reads())
		}
	}
}
