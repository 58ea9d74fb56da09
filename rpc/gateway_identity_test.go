package rpc_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

const annMayCreate = "200 Tenant=t User=ann Cost=3.10 Freshness=fresh"

// expectCreate asks as Caddy whether a user may create a lead of an organization.
func (h *harness) expectCreate(t *testing.T, org, want string, headers ...string) {
	t.Helper()
	headers = append(headers, "Tenantry-Token", "proxy")
	if got := h.guard(t, "caddy", "POST /orgs/"+org+"/leads", headers...); got != want {
		t.Errorf("%s with %q: got %s, want %s", org, headers, got, want)
	}
}

func TestGatewayComparesTheTenants(t *testing.T) {
	const mismatch, inPath = "403 Reasons=tenant_mismatch", "org"
	for claim, want := range map[string]string{
		"t": annMayCreate, "a T z": annMayCreate, "t2": mismatch, "t* u": mismatch,
		"*": "401 Reasons=unauthenticated", "": "401 Reasons=unauthenticated",
	} {
		h := serveGateway(t, rpc.Gateway{
			Proxy: "caddy", TenantFrom: rpc.TenantSource{Wildcard: inPath},
			EndUser: callers(t, map[string][]string{"ann": strings.Fields(claim)}),
		})
		h.expectCreate(t, "t", want, "Authorization", "Bearer ann")
	}
	for _, inData := range []bool{false, true} {
		h := serveGateway(t, rpc.Gateway{
			Proxy: "caddy", TenantFrom: rpc.TenantSource{Wildcard: inPath}, TenantHeader: "X-Org",
			UserHeader: "X-User", MembershipInData: inData,
		})
		h.expectCreate(t, "T", annMayCreate, "X-Org", "t", "X-User", "ann")
		h.expectCreate(t, "t", mismatch, "X-Org", "t2", "X-User", "ann")
		h.expectCreate(t, "t", "401 Reasons=unauthenticated", "X-User", "ann")
		h.expectCreate(t, "t!", "403 Reasons=invalid_argument", "X-Org", "t", "X-User", "ann")
	}
}

func TestGatewayWithTheTenantInTheHost(t *testing.T) {
	h := serveGateway(t, rpc.Gateway{
		Proxy: "caddy", TenantFrom: rpc.TenantSource{Host: "app-{tenant}.example.com"},
		TenantHeader: "X-Org", UserHeader: "X-User",
	})
	const missing = "403 Reasons=tenant_missing"
	for host, want := range map[string]string{
		"app-t.example.com": annMayCreate, "APP-T.example.com.:443": annMayCreate,
		"app-u.example.com": "403 Reasons=tenant_mismatch", "t.example.com": missing,
		"app-.example.com": missing, "app-t.u.example.com": missing, "app-t.example.com.evil": missing,
		"app-t.example.com, app-u.example.com": missing, "app-t.example.com:1@u": missing,
	} {
		h.expectCreate(t, "x", want, "X-Org", "t", "X-User", "ann", "X-Forwarded-Host", host)
	}
	for header, want := range map[[2]string]string{
		{"Forwarded", `for=a;host="app-t.example.com:443"`}: annMayCreate,
		{"Forwarded", "for=a, Host=app-u.example.com"}:      "403 Reasons=request_refused",
		{"X_Forwarded_Host", "app-u.example.com"}:           "403 Reasons=request_refused",
	} {
		h.expectCreate(t, "x", want, "X-Org", "t", "X-User", "ann",
			"X-Forwarded-Host", "app-t.example.com", header[0], header[1])
	}
}

func TestGatewayWithACookie(t *testing.T) {
	g := rpc.Gateway{Proxy: "caddy", EndUser: callers(t, map[string][]string{"ann": {"t"}})}
	const unknown = "401 Reasons=unauthenticated"
	serveGateway(t, g).expectCreate(t, "t", unknown, "Cookie", "session=ann")
	g.TokenCookie = "session"
	h := serveGateway(t, g)
	h.expectCreate(t, "t", annMayCreate, "Cookie", `a={"b"}; session="ann"`)
	h.expectCreate(t, "t", annMayCreate, "Cookie", "session=ann", "Authorization", "Basic eDp5")
	h.expectCreate(t, "t", annMayCreate, "Cookie", "session=old", "Authorization", "Bearer ann")
	h.expectCreate(t, "t", unknown, "Cookie", "session=ann", "Authorization", "Bearer old")
	h.expectCreate(t, "t", unknown, "Cookie", "xsession=ann")
	h.expectCreate(t, "t", "403 Reasons=request_refused", "Cookie", "session=ann; session=eve")
}

func TestGatewayExplainsEach401(t *testing.T) {
	users := callers(t, map[string][]string{"": {"t"}, "none": {}, "two": {"t", "u"}})
	for reason, tokens := range map[string][2]string{
		"proxy_token": {"wrong", "two"}, "unknown": {"proxy", "wrong"}, "no_user": {"proxy", ""},
		"no_tenant": {"proxy", "none"}, "several_tenants": {"proxy", "two"},
	} {
		var log strings.Builder
		h := serveGateway(t, rpc.Gateway{Proxy: "caddy", EndUser: users}, func(c *rpc.Config) {
			c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		h.guard(t, "caddy", "GET /leads/7", "Tenantry-Token", tokens[0], "Authorization", tokens[1])
		h.stop()
		metrics, _ := testutil.CollectAndFormat(h.registry, expfmt.TypeTextPlain,
			"tenantry_gateway_unauthenticated_total")
		if !strings.Contains(string(metrics), `"`+reason+`"} 1`) ||
			!strings.Contains(log.String(), reason) {
			t.Errorf("%s is not in both of:\n%s\n%s", reason, metrics, &log)
		}
	}
}

func TestGatewayTellsStrangersNothing(t *testing.T) {
	h := serveGateway(t, rpc.Gateway{
		Proxy: "caddy", TenantFrom: rpc.TenantSource{Wildcard: "org"}, MembershipInData: true,
		EndUser: callers(t, map[string][]string{"ann": {"u"}, "eve": {"t"}, "old": {}, "lou": {}}),
	}, func(c *rpc.Config) {
		c.Decisions = handlertest.Deciding(rpc.DecisionOptions{Plan: true, Payer: rpc.PayerTenant})
	})
	h.node.Set("t", "user-status", "old", fresh(`{"status":"removed","roles":[]}`))
	h.node.Set("t", "credit-balance", "t", fresh(`{"availableCredits":1}`))
	for user, want := range map[string]string{
		"ann": "403 Reasons=not_in_plan, credits_insufficient", "eve": "403 Reasons=user_unknown",
		"old": "403 Reasons=user_inactive", "lou": "503 Reasons=unavailable",
	} {
		h.expectCreate(t, "t", want, "Authorization", "Bearer "+user)
	}
	h.node.Fail("t", "plan", "t", down)
	h.expectCreate(t, "t", "403 Reasons=user_unknown", "Authorization", "Bearer eve")
	h.expectCreate(t, "u", "403 Reasons=permission_denied", "Authorization", "Bearer ann")
}

func TestStrangersCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		routes, _ := rpc.NewRoutes([]rpc.Route{{Pattern: "/{org}", Operation: "crm.leads.create"}})
		g := &rpc.Gateway{
			Proxy: "envoy", TenantFrom: rpc.TenantSource{Wildcard: "org"}, MembershipInData: true,
			UserHeader: "X-User", Routes: routes,
		}
		var reads atomic.Int64 // for eve
		node := rpctest.NewNode(t)
		node.Wait = func(_ context.Context, e rpctest.Entry) {
			if e.Key == "eve" {
				reads.Add(1)
				time.Sleep(100 * time.Millisecond)
			}
		}
		seedAuthorize(node)
		cfg := handlertest.Config(node, "n1")
		cfg.Gateway = func() *rpc.Gateway { return g }
		cfg.Limits.TenantRate = func(string) (int, int) { return 1, 1 }
		handler := rpc.NewHandler(cfg)
		expect := func(tenant, user, reasons string) {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/gateway/"+tenant, nil)
			r.Header.Set("X-User", user)
			handler.ServeHTTP(w, r)
			if w.Header().Get("Tenantry-Reasons") != reasons {
				t.Errorf("%s at %s: got %d %s, want %q", user, tenant, w.Code, w.Body, reasons)
			}
		}
		expectReads := func(what string, want int64) {
			if got := reads.Swap(0); got != want {
				t.Errorf("%s: %d reads, want %d", what, got, want)
			}
		}

		for range 50 {
			expect("t", "eve", "user_unknown")
		}
		expectReads("one name", 1)
		for i := range 50 {
			go expect(fmt.Sprint("invented-", i), "eve", "user_unknown")
		}
		synctest.Wait()
		expect("t", "ann", "")
		expect("t", "ann", "tenant_rate")
		expectReads("many names at once", 8)

		time.Sleep(time.Second)
		node.Set("t", "user-status", "eve", fresh(`{"status":"active","roles":["rep"]}`))
		expect("t", "eve", "balance_unknown")
	})
}
