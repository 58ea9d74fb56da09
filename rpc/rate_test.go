package rpc_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
)

// slowly permits ten requests of each tenant, and then one per second.
func slowly(string) (perSecond, burst int) { return 1, 10 }

// A tenant uses up its requests. Every protocol refuses it, and another tenant does not notice.
func TestTenantRate(t *testing.T) {
	var refused []string
	// The tenant regains a request each second. So each refusal below lacks about 100 of them.
	h := serve(t, func(c *rpc.Config) {
		c.Limits.TenantRate = func(string) (int, int) { return 1, 100 }
		c.Limits.TenantRefused = func(tenant string) { refused = append(refused, tenant) }
	})
	for _, tenant := range []string{"greedy", "innocent"} {
		h.node.Set(tenant, "user", "u", fresh("{}"))
		h.node.Set(tenant, "credit-config", "op", fresh(`{"cost":1}`))
	}
	items := make([]*tenantryv1.BatchGetItem, 99)
	for i := range items {
		items[i] = &tenantryv1.BatchGetItem{Kind: "user", Key: "u"}
	}
	batch := &tenantryv1.BatchGetRequest{Tenant: "greedy", Items: items}
	if _, err := tenantryv1connect.NewCacheServiceClient(h1(t), h.url).BatchGet(t.Context(),
		batch); err != nil {
		t.Fatal(err)
	}
	check := func(name string, err error) {
		t.Helper()
		e, _ := err.(*connect.Error) //nolint:errorlint // clients return it unwrapped
		if e == nil || e.Code() != connect.CodeResourceExhausted || reasonOf(err) != "tenant_rate" ||
			e.Meta().Get("Retry-After") == "" || !strings.Contains(e.Message(), "limit") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	everyProtocol(t, h, func(t *testing.T, c tenantryv1connect.CacheServiceClient,
		e tenantryv1connect.EntitlementServiceClient) {
		_, err := c.BatchGet(t.Context(), batch)
		check("batch", err)
		if _, err := e.CheckCredits(t.Context(), &tenantryv1.CheckCreditsRequest{
			Tenant: "innocent", Operation: "op",
		}); err != nil {
			t.Errorf("another tenant got %v", err)
		}
	})
	for path, want := range map[string]int{
		"/v1/tenants/greedy/entries/user/u": 200, "/v1/tenants/innocent/entries/user/u": 200,
	} {
		if res, body := h.get(t, path); res.StatusCode != want {
			t.Errorf("%s: got %d %s", path, res.StatusCode, body)
		}
	}
	large := &tenantryv1.BatchGetRequest{Tenant: "indebted", Items: slices.Repeat(items, 10)}
	if _, err := tenantryv1connect.NewCacheServiceClient(h1(t), h.url).BatchGet(t.Context(),
		large); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{
		"/v1/tenants/indebted/entries/user/u", "/api/users/u", "/api/credits/check/op",
	} {
		res, body := h.get(t, path, "X-Tenant-Id", "indebted")
		if res.StatusCode != http.StatusTooManyRequests || res.Header.Get("Retry-After") == "" ||
			!strings.Contains(body, `"reason":"tenant_rate"`) {
			t.Errorf("%s: got %d %v %s", path, res.StatusCode, res.Header, body)
		}
	}
	h.stop()
	if len(refused) < 4 || slices.Contains(refused, "innocent") {
		t.Errorf("reported %v", refused)
	}
}

// A caller without access to a tenant does not use up its requests.
func TestForeignCallsDoNotCount(t *testing.T) {
	h := serve(t, func(c *rpc.Config) {
		c.Limits.TenantRate = slowly
		c.Authenticate = func(_ context.Context, h http.Header) (*auth.Caller, error) {
			tenants, err := auth.ParseTenants([]string{h.Get("Authorization")})
			return &auth.Caller{Name: "x", Scope: auth.ScopeRead, Tenants: tenants}, err
		}
	})
	h.node.Set("t", "user", "u", fresh("{}"))
	const path = "/v1/tenants/t/entries/user/u"
	for range 20 {
		if res, _ := h.get(t, path, "Authorization", "other"); res.StatusCode != http.StatusForbidden {
			t.Fatalf("got %d", res.StatusCode)
		}
	}
	if res, body := h.get(t, path, "Authorization", "t"); res.StatusCode != http.StatusOK {
		t.Errorf("got %d %s", res.StatusCode, body)
	}
}

// The first node counts a request, and the owner that answers it does not.
func TestForwardedCallsCountOnce(t *testing.T) {
	var mu sync.Mutex
	counted := make(map[string]int)
	bubbleWith(t, 3, func(name string, c *rpc.Config) {
		c.Limits.TenantRate = func(string) (int, int) {
			mu.Lock()
			defer mu.Unlock()
			counted[name]++
			return 1000, 1000
		}
	}, func(t *testing.T, ms *members) {
		ms.set("user", "u", fresh("{}"))
		for _, m := range ms.all {
			m.get(t, &tenantryv1.GetRequest{Kind: "user", Key: "u"})
		}
	})
	for name, n := range counted {
		if n != 1 {
			t.Errorf("%s counted %d requests, want 1", name, n)
		}
	}
	if len(counted) != 3 {
		t.Errorf("counted %v", counted)
	}
}
