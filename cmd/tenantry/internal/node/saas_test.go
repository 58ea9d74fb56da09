package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestSaaS changes the sample service, and follows the verdicts of a node and of a near cache.
func TestSaaS(t *testing.T) {
	file, err := config.Options{}.Parse("c.yaml",
		[]byte("{kinds: {preset: saas}, tenants: {case: lower}}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newStack(t, redistest.Start(t), patient, func(cfg *config.Config) {
		cfg.Kinds, cfg.Decisions, cfg.Tenants = file.Kinds, file.Decisions, file.Tenants
	})
	sample := samplewrapper.New(samplewrapper.Config{
		Kinds: "saas", Tenants: 1, Publisher: publisher{s.publisher},
	})
	s.origin.replace(sample.ServeHTTP)
	s.until("the node is ready", s.ready)
	// A plan that is read before the subscription gives no copy until the bound has passed.
	s.get("/v1/tenants/tenant-0001/entries/role/admin", "")
	s.until("the tenant is live", func() bool { return s.node.TenantState("tenant-0001") == "live" })
	url := "http://" + s.node.RPC()
	near, err := client.New(client.Config{
		Nodes: []string{url}, NearCache: client.NearCache{Tenants: []string{"*"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	plain := newClient(t, url)
	expect := func(user, operation, want string) {
		t.Helper()
		for _, c := range []*client.Client{plain, near} {
			s.until(fmt.Sprint(user, " ", operation, ": ", want), func() bool {
				local := c.Stats().LocalDecisions
				a, err := c.Authorize(t.Context(), "Tenant-0001", operation, user)
				got := "yes"
				if !a.Allowed && err == nil {
					got = string(a.Denials()[0].Code)
				}
				return err == nil && got == want && (c == plain || c.Stats().LocalDecisions > local)
			})
		}
	}
	put := func(path, body string) {
		t.Helper()
		w := httptest.NewRecorder()
		sample.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPut,
			"/api/tenants/tenant-0001/"+path, strings.NewReader(body)))
		if w.Code != http.StatusOK {
			t.Fatal(path, w.Code, w.Body)
		}
	}
	const create = "crm.leads.create"
	put("credit-configs/"+create, `{"creditCost":2.5}`)
	expect("user-1", create, "yes")
	expect("user-2", create, "yes")
	expect("user-1", "crm.leads.delete", "operation_not_permitted")
	expect("user-1", "crm.reports.run", "not_in_plan")
	put("plan", `{"permissions":["crm.*"]}`)
	expect("user-1", "crm.reports.run", "yes")
	put("credit-balances/org-1", `{"availableCredits":2.49}`)
	expect("user-1", create, "credits_insufficient")
	expect("user-2", create, "credits_insufficient")
	expect("user-1", "crm.leads.unpriced", "yes")
	put("user-status/user-2", `{"account":"org-3"}`) // unlimited
	expect("user-2", create, "yes")
	put("user-status/user-2", `{"account":"none"}`)
	expect("user-2", create, "balance_unknown")
	if a := s.get("/v1/tenants/tenant-0001/entries/plan/123", ""); a.status != http.StatusNotFound {
		t.Errorf("the plan with another key: %d %s", a.status, a.body)
	}
}

func TestEachMistakeInPermissionsIsLoggedOnce(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/roles/") {
			fmt.Fprint(w, `{"permissions":["crm.*","-crm.leads.delete","*:*"]}`)
			return
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	s.until("the node is ready", s.ready)
	for _, role := range []string{"a", "b"} {
		s.until("the node has a role", func() bool {
			return s.get("/v1/tenants/123/entries/role/"+role, "").status == http.StatusOK
		})
	}
	log := s.logs.String()
	for message, permission := range map[string]string{
		"negation denies nothing": "-crm.leads.delete", "is not a wildcard": "*:*",
	} {
		line := message + `" tenant=123 kind=role key=a error="\"` + permission
		if strings.Count(log, message) != 1 || !strings.Contains(log, line) {
			t.Errorf("want one line with %s, and the log is:\n%s", line, log)
		}
	}
}
