package node_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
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
	file, err := config.Options{}.Parse("c.yaml", []byte(`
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
	if s.node.TenantState(tenant) != "cold" {
		t.Errorf("the other spelling is a tenant of its own:\n%s", s.logs)
	}
}

// The origin takes each of these names for tenant 7 or acme, and user ann.
func TestOtherSpellingIsDeniedWithinTheBound(t *testing.T) {
	t.Parallel()
	s := newStack(t, redistest.Start(t), patientReads, node.WithoutAudits)
	var status atomic.Value
	status.Store("active")
	s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
		// This document repeats the key of the request, and the list of users is missing.
		switch kind, key, _ := strings.Cut(strings.SplitN(r.URL.Path, "/", 5)[4], "/"); {
		case kind == "user-status" && key != "":
			fmt.Fprintf(w, `{"userId":%q,"status":%q,"roles":["r"]}`, key, status.Load())
		case kind == "user-status":
			http.Error(w, "{}", http.StatusNotFound)
		case kind == "roles" && key != "":
			fmt.Fprint(w, `{"roleId":"r","permissions":["*"]}`)
		case kind == "roles":
			fmt.Fprint(w, `[{"roleId":"r","permissions":["*"]}]`)
		default:
			fmt.Fprint(w, "[]")
		}
	})
	askers := [][2]string{
		{"ACME", "ann"}, {"Acme", "ann"}, {"aCmE", "ANN"}, {"acme", "Ann"},
		{"007", "ann"}, {"07", "ann"}, {"7.0", "ann"}, {"7-acme", "ann"},
	}
	ask := func(asker [2]string) answer {
		return s.get("/api/authorize/read?skipCredits=true&userId="+asker[1], asker[0])
	}
	for _, asker := range askers {
		s.until(asker[0]+" is live and allows", func() bool {
			isLive := s.ready() && s.node.TenantState(asker[0]) == "live"
			return strings.Contains(ask(asker).body, `"allowed":true`) && isLive
		})
	}

	status.Store("suspended")
	for _, tenant := range []string{"acme", "7"} {
		s.publishEvent("crm:"+tenant+":users", `{"data":{"userId":"ann"}}`)
	}
	time.Sleep(config.Default().Coherence.Bound) // sleep: the promise allows old answers so long
	for _, asker := range askers {
		if a := ask(asker); !strings.Contains(a.body, `"allowed":false`) {
			t.Errorf("%v: %d %s", asker, a.status, a.body)
		}
	}
}

func TestNameWithCapitalsCostsNoReads(t *testing.T) {
	t.Parallel()
	for name, channels := range map[string][]any{
		"all channels":      {"allchannels"},
		"only its channels": {"resetchannels", "&crm:~*", "&crm:org_2AbC:*"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis := redistest.Start(t)
			command := append([]any{"ACL", "SETUSER", "default"}, channels...)
			if err := redis.Client().Do(t.Context(), command...).Err(); err != nil {
				t.Fatal(err)
			}
			s := newStack(t, redis, patient, withoutRereads)
			s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "/credit-configs") {
					fmt.Fprint(w, `[{"operationCode":"crm.leads.create","creditCost":2}]`)
					return
				}
				fmt.Fprint(w, "[]")
			})
			s.until("the node is ready", s.ready)
			s.activate("org_2AbC")

			// Only a proof lets a current read come from memory.
			const path = "/v1/tenants/org_2AbC/entries/credit-config/crm.leads.create?current=true"
			s.until("a current read needs no origin", func() bool {
				before := len(s.origin.all())
				return s.get(path, "").freshness == "fresh" && len(s.origin.all()) == before
			})
			if doubts := s.metric(`tenantry_doubts_total{cause="spelling"}`); doubts != "0" {
				t.Errorf("%s doubts", doubts)
			}
		})
	}
}
