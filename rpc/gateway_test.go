package rpc_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/peers"
)

// serveGateway returns a node whose only token, "proxy", covers the tenant t. The user sam is
// stale, and the origin fails for lou.
func serveGateway(t *testing.T, g rpc.Gateway, changes ...func(*rpc.Config)) *harness {
	t.Helper()
	var err error
	g.Routes, err = rpc.NewRoutes([]rpc.Route{
		{Pattern: "POST /leads", Operation: "crm.leads.create"},
		{Pattern: "GET /leads/{id}", Operation: "crm.leads.read", SkipCredits: true},
		{Pattern: "PUT /leads", Operation: "crm.leads.create", Current: true},
		{Pattern: "POST /deals", Operation: "crm.deals.close"},
		{Pattern: "POST /orgs/{org}/leads", Operation: "crm.leads.create"},
		{Pattern: "GET /public/{rest...}", Public: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	h := serve(t, func(c *rpc.Config) {
		c.Gateway, c.Names.FoldTenant = func() *rpc.Gateway { return &g }, strings.ToLower
		c.Authenticate = callers(t, map[string][]string{"proxy": {"t"}})
		c.Cluster.Secret = "peer"
		c.CORSOrigins = []string{"https://app.example.com"}
		for _, change := range changes {
			change(c)
		}
	})
	seedAuthorize(h.node)
	stale := fresh(`{"status":"active","roles":["rep"]}`)
	stale.State = cache.Stale
	h.node.Set("t", "user-status", "sam", stale)
	h.node.Fail("t", "user-status", "lou", down)
	return h
}

// callers authenticates tokens that are the names of their callers.
func callers(t *testing.T, tenants map[string][]string) auth.Authenticate {
	return func(_ context.Context, h http.Header) (*auth.Caller, error) {
		name := strings.TrimPrefix(h.Get("Authorization"), "Bearer ")
		if tenants[name] == nil {
			return nil, auth.ErrUnknown
		}
		set, err := auth.ParseTenants(tenants[name])
		if err != nil {
			t.Error(err)
		}
		return &auth.Caller{Name: name, Tenants: set, Scope: auth.ScopeRead}, nil
	}
}

// guard asks as a proxy does, and returns the status with the headers that explain it.
func (h *harness) guard(t *testing.T, proxy, line string, headers ...string) string {
	t.Helper()
	method, target, _ := strings.Cut(line, " ")
	verb, path := http.MethodGet, "/v1/gateway?userId=ann&X-User=ann"
	switch proxy {
	case "nginx":
		headers = append(headers, "X-Original-Method", method, "X-Original-URI", target)
	case "ingress-nginx":
		headers = append(headers, "X-Original-Method", method, "X-Original-URL", "https://app"+target)
	case "envoy":
		verb, path = method, "/v1/gateway"+target
	default:
		headers = append(headers, "X-Forwarded-Method", method, "X-Forwarded-Uri", target)
	}
	res, body := h.send(t, h1(t), verb, path, headers...)
	if strings.Contains(body, "secret") {
		t.Errorf("%s: the body is %s", line, body)
	}
	summary := res.Status[:3]
	for _, name := range []string{"Tenant", "User", "Cost", "Freshness", "Reasons"} {
		for _, value := range res.Header.Values("Tenantry-" + name) {
			summary += " " + name + "=" + value
		}
	}
	return summary
}

func TestGateway(t *testing.T) {
	as := func(tenant, user string, more ...string) []string {
		return append([]string{"Tenantry-Token", "proxy", "X-Org", tenant, "X-User", user}, more...)
	}
	const public = "200 Tenant= User= Cost=0 Freshness=fresh"
	for _, proxy := range rpc.GatewayProxies() {
		h := serveGateway(t, rpc.Gateway{Proxy: proxy, TenantHeader: "x-org", UserHeader: "X-User"})
		for _, c := range []struct {
			line    string
			headers []string
			want    string
		}{
			{"POST /leads?a=1", as("T", "ann"), "200 Tenant=t User=ann Cost=3.10 Freshness=fresh"},
			{"GET /leads/7", as("t", "ann"), "200 Tenant=t User=ann Cost=0 Freshness=fresh"},
			{"GET /public/a", []string{"Tenantry-Token", "Bearer proxy"}, public},
			{"GET /public/a", as("t", "ann", "Tenantry-User", "root"), public},
			{"POST /deals", as("t", "ann"), "403 Reasons=operation_not_permitted"},
			{"GET /leads/7", as("t", "bob"), "403 Reasons=user_unknown"},
			{"GET /leads/7", as("t", "sam"), "503 Reasons=stale"},
			{"POST /deals", as("t", "sam"), "403 Reasons=operation_not_permitted, balance_unknown"},
			{"GET /leads/7", as("t", "lou"), "503 Reasons=unavailable"},
			{"GET /leads/7", as("t", ""), "401 Reasons=unauthenticated"},
			{"GET /leads/7", as("t!", "ann"), "403 Reasons=invalid_argument"},
			{"GET /leads/7", as("t", ".."), "403 Reasons=invalid_argument"},
			{"GET /leads/7", as("other", "ann"), "403 Reasons=permission_denied"},
			{"GET /leads/7", as("t", "ann", "X-User", "ann"), "403 Reasons=request_refused"},
			{"GET /leads/7", as("t", "ann", "X-Org", "t"), "403 Reasons=request_refused"},
			{"GET /leads/7", as("t", "ann", "X_Org", "u"), "403 Reasons=request_refused"},
			{"GET /leads/7", as("t", "ann", "x.user", "root"), "403 Reasons=request_refused"},
			{"GET /public/a", as("t", "ann", "Tenantry_User", "root"), "403 Reasons=request_refused"},
			{"POST /leads", as("t", "ann", "X-HTTP-Method-Override", "PUT"), "403 Reasons=method_refused"},
			{"POST /leads", as("t", "ann", "X_Method_Override", "PUT"), "403 Reasons=method_refused"},
			{"POST /leads?_method=PUT", as("t", "ann"), "403 Reasons=method_refused"},
			{"GET /public/../leads/7", as("t", "ann"), "403 Reasons=path_refused"},
			{"GET /public/%2e%2e/leads/7", as("t", "ann"), "403 Reasons=path_refused"},
			{"DELETE /leads/7", as("t", "ann"), "403 Reasons=no_route"},
			{"GET /public/a", []string{"Authorization", "Bearer proxy"}, "401 Reasons=proxy_token"},
			{"GET /public/a", []string{peers.SecretHeader, "peer"}, "401 Reasons=proxy_token"},
			{"GET /public/a", as("t", "ann", "Tenantry-Token", "proxy"), "401 Reasons=proxy_token"},
			{
				"OPTIONS /leads", as("t", "ann", "Origin", "https://app.example.com",
					"Access-Control-Request-Method", "POST"), "403 Reasons=no_route",
			},
		} {
			if got := h.guard(t, proxy, c.line, c.headers...); got != c.want {
				t.Errorf("%s: %s %q: got %s, want %s", proxy, c.line, c.headers, got, c.want)
			}
		}
	}
}

func TestGatewayReadsOnlyTheHeadersOfItsProxy(t *testing.T) {
	for proxy, other := range map[string]string{
		"nginx": "caddy", "caddy": "nginx", "traefik": "nginx", "envoy": "nginx",
		"ingress-nginx": "nginx",
	} {
		h := serveGateway(t, rpc.Gateway{Proxy: proxy, TenantHeader: "X-Org", UserHeader: "X-User"})
		if got := h.guard(t, other, "GET /public/a", "Tenantry-Token", "proxy"); got[:3] != "403" {
			t.Errorf("%s with the headers of %s: %s", proxy, other, got)
		}
		got := h.guard(t, proxy, "POST /leads", "Tenantry-Token", "proxy", "X-Tenant-Id", "t",
			"X-Original-URI", "/public/a", "X-Forwarded-Uri", "/public/a")
		if got[0] != '4' {
			t.Errorf("%s with a client's own URI: %s", proxy, got)
		}
	}
	res, body := serveGateway(t, rpc.Gateway{}).send(t, h1(t), http.MethodGet, "/v1/gateway")
	if res.StatusCode != http.StatusNotFound || !strings.Contains(body, "set gateway.proxy") {
		t.Errorf("without a proxy: %s %s", res.Status, body)
	}
}

func TestGatewayWithTokensOfEndUsers(t *testing.T) {
	padded := " ann"
	h := serveGateway(t, rpc.Gateway{Proxy: "nginx", EndUser: callers(t, map[string][]string{
		"ann": {"t"}, "two": {"t", "u"}, "all": {"*"}, padded: {"t"}, "eve": {"other"},
	})})
	got := map[string]string{}
	for _, token := range []string{"ann", "two", "all", padded, "eve", "proxy"} {
		got[token] = h.guard(t, "nginx", "GET /leads/7", "Tenantry-Token", "proxy",
			"Authorization", "Bearer "+token, "X-User", "ann", "X-Org", "t")[:3]
	}
	want := map[string]string{
		"ann": "200", "two": "401", "all": "401", padded: "403", "eve": "403", "proxy": "401",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("statuses by token (-want +got):\n%s", diff)
	}
	res, _ := h.get(t, "/v1/tenants/t/entries/role/rep", "Authorization", "Bearer ann")
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("the token of a user reads an entry: %s", res.Status)
	}
}
