package rpc_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc"
)

// serveRoutes is serveGateway with other routes. Each of them creates a lead.
func serveRoutes(t *testing.T, g rpc.Gateway, list ...rpc.Route) *harness {
	t.Helper()
	for i := range list {
		list[i].Operation = "crm.leads.create"
	}
	var err error
	g.Routes, err = rpc.NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	return serveGateway(t, g, func(c *rpc.Config) { c.Gateway = func() *rpc.Gateway { return &g } })
}

func TestTenantInThePathCountsWithoutASetting(t *testing.T) {
	const mismatch = "403 Reasons=tenant_mismatch"
	h := serveRoutes(t, rpc.Gateway{Proxy: "caddy", TenantHeader: "X-Org", UserHeader: "X-User"},
		rpc.Route{Pattern: "/orgs/{tenant}/leads"},
		rpc.Route{Pattern: "/snake/{tenant_id}"},
		rpc.Route{Pattern: "/camel/{tenantId}.json"},
		rpc.Route{Pattern: "/rest/{tenant...}"},
		rpc.Route{Pattern: "/files/{dir}/{tenant}/{id}", EncodedSlashes: "dir tenant id"},
		rpc.Route{Pattern: "/slugs/{slug}"},
		rpc.Route{Pattern: "/leads"},
	)
	for path, want := range map[string]string{
		"/orgs/t/leads":    annMayCreate,
		"/orgs/T/leads":    annMayCreate, // this node folds tenants
		"/orgs/t2/leads":   mismatch,
		"/orgs/t%32/leads": mismatch,
		"/orgs/t!/leads":   "403 Reasons=invalid_argument",
		"/snake/t":         annMayCreate,
		"/snake/t2":        mismatch,
		"/camel/t.json":    annMayCreate,
		"/camel/t2.json":   mismatch,
		"/rest/t/a":        annMayCreate,
		"/rest/t2/a":       mismatch,
		"/rest/":           "403 Reasons=tenant_missing",
		"/files/a/t/b%2Fc": annMayCreate,
		"/files/a%2Fu/t/b": "403 Reasons=path_refused",
		"/files/a/t%2Fu/b": "403 Reasons=path_refused",
		"/slugs/t2":        annMayCreate,
		"/leads":           annMayCreate,
	} {
		got := h.guard(t, "caddy", "POST "+path, "Tenantry-Token", "proxy", "X-Org", "t", "X-User", "ann")
		if got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestPathChoosesAmongTheTenantsOfAToken(t *testing.T) {
	users := callers(t, map[string][]string{"ann": {"a", "t"}})
	h := serveRoutes(t, rpc.Gateway{Proxy: "caddy", EndUser: users},
		rpc.Route{Pattern: "/orgs/{tenant}/leads"}, rpc.Route{Pattern: "/leads"})
	h.expectCreate(t, "t", annMayCreate, "Authorization", "Bearer ann")
	h.expectCreate(t, "u", "403 Reasons=tenant_mismatch", "Authorization", "Bearer ann")
	got := h.guard(t, "caddy", "POST /leads", "Tenantry-Token", "proxy", "Authorization", "Bearer ann")
	if !strings.HasPrefix(got, "401") {
		t.Errorf("without a tenant in the path: got %s, want 401", got)
	}
}

func TestPathMustAgreeWithTenantFrom(t *testing.T) {
	headers := []string{"X-User", "ann", "X-Tenant", "t", "X-Forwarded-Host", "t.example.com"}
	for _, from := range []rpc.TenantSource{{Header: "X-Tenant"}, {Host: "{tenant}.example.com"}} {
		g := rpc.Gateway{Proxy: "caddy", TenantFrom: from, UserHeader: "X-User", MembershipInData: true}
		h := serveRoutes(t, g, rpc.Route{Pattern: "/orgs/{tenant}/leads"})
		h.expectCreate(t, "T", annMayCreate, headers...)
		h.expectCreate(t, "u", "403 Reasons=tenant_mismatch", headers...)
	}

	// The operator has named the wildcard, so {tenant} is something else, such as a renter.
	h := serveRoutes(t, rpc.Gateway{
		Proxy: "caddy", TenantFrom: rpc.TenantSource{Wildcard: "org"}, UserHeader: "X-User",
		MembershipInData: true,
	}, rpc.Route{Pattern: "/orgs/{org}/{tenant}"})
	h.expectCreate(t, "t", annMayCreate, "X-User", "ann")
}

func TestAuthZENComparesThePathWithoutASetting(t *testing.T) {
	h := serveRoutes(t, rpc.Gateway{}, rpc.Route{Pattern: "/orgs/{tenant}/leads"})
	for org, want := range map[string]string{"t": "200 true", "{id}": "200 true", "u": "200 false"} {
		body := objectOf(subject("ann"), action("POST"),
			`"resource":{"type":"route","id":"/orgs/`+org+`/leads"}`)
		if got := h.evaluate(t, "t/access/v1/evaluation", body); got != want {
			t.Errorf("%s: got %s, want %s", org, got, want)
		}
	}
}
