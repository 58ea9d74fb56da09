package rpc_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// The node that is asked defines users unlike the owner, so its callers share reads of the origin.
func TestInvitationEndsASharedAbsence(t *testing.T) {
	routes, err := rpc.NewRoutes([]rpc.Route{{Pattern: "POST /leads", Operation: createLead}})
	if err != nil {
		t.Fatal(err)
	}
	gateway := &rpc.Gateway{
		Proxy: "caddy", TenantFrom: rpc.TenantSource{Header: "X-Tenant-Id"}, MembershipInData: true,
		UserHeader: "X-User", Routes: routes,
	}
	uninvited := withAccounts
	uninvited.status = ""
	for path, body := range map[string]string{
		"/v1/gateway": "",
		"/api/authorize/" + createLead + "?userId=ann": "",
		"/tenantry.v1.EntitlementService/Authorize": `{"tenant":"t","userId":"ann",
			"operation":"crm.leads.create"}`,
		"/v1/tenants/t/access/v1/evaluations": `{"subject":{"type":"user","id":"ann"},
			"action":{"name":"POST"},"resource":{"type":"route","id":"/leads"},"evaluations":[{},{}]}`,
	} {
		var nodes []*definedNode
		bubbleWith(t, 2, func(_ string, c *rpc.Config) {
			n := &definedNode{Node: c.Node.(*rpctest.Node)}
			c.Decisions = n.settings
			handlertest.ConfirmNo(c, func() bool { return true })
			c.Gateway = func() *rpc.Gateway { return gateway }
			nodes = append(nodes, n)
		}, func(t *testing.T, ms *members) {
			nodes[1].load(plainKinds)
			h := harness{url: ms.all[0].url}
			method := http.MethodPost
			if body == "" {
				method = http.MethodGet
			}
			for _, p := range []preset{uninvited, withAccounts} {
				nodes[0].load(p)
				res, got := h.sendBody(t, ms.all[0].http, method, path, body,
					"Content-Type", "application/json", "X-Tenant-Id", "t", "X-User", "ann",
					"X-Forwarded-Method", "POST", "X-Forwarded-Uri", "/leads")
				isIn := res.StatusCode == http.StatusOK && !strings.Contains(got, "user_unknown")
				if isIn != (p.status != "") {
					t.Errorf("%s with the status %q: got %s, %s", path, p.status, res.Status, got)
				}
			}
		})
	}
}
