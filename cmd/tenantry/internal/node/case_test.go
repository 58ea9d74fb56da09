package node_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestNamesAreFolded(t *testing.T) {
	tokens := filepath.Join(t.TempDir(), "tokens.yaml")
	text := fmt.Sprintf("tokens: [{name: a, sha256: %x, tenants: [Tenant-0001], scope: admin}]",
		sha256.Sum256([]byte("secret")))
	if err := os.WriteFile(tokens, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := config.Parse("c.yaml", []byte(`
tenants: {case: lower, preload: [TENANT-0001]}
kinds: {overrides: {role: {key_case: upper}, user-status: {key_case: lower}}}
limits: {overrides: {TENANT-*: {tenant_bytes: 1MiB}}}
auth: {mode: tokens, tokens_file: `+tokens+`}`), nil)
	if err != nil || file.Limits.Overrides["tenant-*"].TenantBytes == nil {
		t.Fatal(file, err)
	}
	s := newStack(t, redistest.Start(t), patient, withoutRereads, func(cfg *config.Config) {
		withRESP(cfg)
		cfg.Tenants, cfg.Kinds, cfg.Auth = file.Tenants, file.Kinds, file.Auth
		// The sample origin does not ignore letter case, so nothing may read single roles.
	})
	s.until("the tenant is live",
		func() bool { return s.ready() && s.node.TenantState("tenant-0001") == "live" })
	const tenant, role = "TENANT-0001", "Sales-Manager"
	ctx, url := t.Context(), "http://"+s.node.RPC()
	c, err := client.New(client.Config{Nodes: []string{url}, Token: client.StaticToken("secret")})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	entry, err := c.Get(ctx, tenant, "role", role)
	if err != nil {
		t.Fatal(err)
	}
	after := client.After(entry.Freshness)
	if _, err := c.Get(ctx, "tenant-0001", "role", "sales-manager", after); err != nil {
		t.Error(err)
	}
	for path, want := range map[string]string{
		"/v1/tenants/" + tenant + "/entries/role/" + role:                "crm.leads",
		"/api/roles/" + role + "/permissions":                            "crm.leads",
		"/api/authorize/crm.leads.create?userId=USER-1&skipCredits=true": `"allowed":true`,
	} {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+path, nil)
		req.Header = http.Header{"X-Tenant-Id": {tenant}, "Authorization": {"Bearer secret"}}
		if a := s.do(req); !strings.Contains(a.body, want) {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
	near, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{s.node.RESP()}, Password: "secret",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	get := func() rueidis.RedisResult {
		return near.DoCache(ctx, near.B().Get().Key(tenant+":role:"+role).Cache(), time.Hour)
	}
	s.until("the near cache has the role", func() bool { return get().IsCacheHit() })
	publish := sync.OnceFunc(func() {
		s.publishEvent("crm:tenant-0001:roles",
			`{"tenantId":"Tenant-0001","version":99999999999999999,`+
				`"data":{"roleId":"sales-MANAGER","permissions":[]}}`)
	})
	for m, err := range c.Watch(ctx, tenant) {
		if publish(); err != nil || m.GetReset_() != nil {
			t.Fatal(m, err)
		}
		if m.GetChange().GetKey() == "SALES-MANAGER" {
			break
		}
	}
	s.until("the near cache has the change", func() bool {
		value, _ := get().ToString()
		return !strings.Contains(value, "crm.leads")
	})
	if s.node.TenantState(tenant) != "cold" || strings.Contains(s.logs.String(), "spellings") {
		t.Errorf("the other spelling is a tenant of its own:\n%s", s.logs)
	}
}

func TestSpellingsAreNamed(t *testing.T) {
	redis := redistest.Start(t)
	for path, setting := range map[string]string{
		"Tenant-0001/entries/role/r":                          "tenants.case",
		"A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11/entries/role/r": "tenants.case",
		"tenant-0001/entries/role/Sales-Manager":              "key_case",
	} {
		s := newStack(t, redis, patient)
		s.activate("tenant-0001")
		before := s.logs.String()
		s.get("/v1/tenants/"+path, "")
		if strings.Contains(before, setting) || !strings.Contains(s.logs.String(), setting) {
			t.Errorf("%s must make the log name %s:\n%s", path, setting, s.logs)
		}
	}
}
