package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/kindstry"
)

// serveRoutes answers each path with its body, and all others as a router does.
func serveRoutes(t *testing.T, routes map[string]string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, found := routes[r.URL.Path]
		if !found {
			w.WriteHeader(http.StatusNotFound)
			body = routes["404"]
		}
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

const decisionKinds = `kinds:
  - {name: user-status, class: critical, ttl: 1m, origin: {list: /users}, document: {key: doc.id},
     topics: [{name: users}], event: {key: event.data.id}}
  - {name: role, class: critical, ttl: 1m, origin: {list: /roles}, document: {key: doc.id},
     topics: [{name: roles}], event: {key: event.data.id}}
`

func TestKindsTryDecides(t *testing.T) {
	t.Parallel()
	const users = `[{"id":1,"status":"active","roles":null},{"id":2,"status":"active","roles":[7]}]`
	kinds := file(t, "k.yaml", decisionKinds)
	for _, test := range []struct {
		roles, args string
		status      int
		want        string
	}{
		{`{"id":7,"permissions":["a.b"]}`, "", 0, "decision: may 2 run a.b?\n  yes, with --skip-credits"},
		{`{"id":7,"permissions":["a.*"]}`, "--user 1", 0, "a.example?\n  no: operation_not_permitted"},
		{`{"id":7,"permissions":["a.*"]}`, "--operation b", 0, "may 2 run b?\n  no: operation_not_"},
		{`{"id":7,"permissions":["a.*"]}`, "--user 3", 0, "no: user_unknown"},
		{`{"id":7,"permissions":[]}`, "", 0, "decision\n  not tried; add --user and --operation"},
		{`{"id":7,"permissions":["-a.b","a.*"]}`, "", 0, `the permission "-a.b" denies nothing`},
		{`{"id":7,"permissions":["-a.b","*:*"]}`, "", 0, `only operations that begin with the text "*:"`},
		{`{"id":7,"permissions":["a.*.c"]}`, "--operation a.b.c", 0, `or write the wider "a.*"`},
		{`{"id":7,"permissions":["a.*.c"]}`, "--operation a.b.c", 0, "no: operation_not_permitted"},
		{`{"id":7,"permissions":["a"]},{"id":8,"permissions":[]}`, "", 0, `came  {"id":7,`},
		{`{"id":"admin","permissions":["a"]}`, "", 1, "k.yaml:4: no user has a role that the origin"},
		{`{"id":7,"permissions":{"a":["b"]}}`, "--operation a.b", 1, "wrong: a node would answer 503"},
		{
			`{"id":7,"permissions":["a"]},{"id":8,"permissions":{"a":["b"]}}`, "", 1,
			`k.yaml:4: no decision can use it: role "8" has no usable permissions`,
		},
		{`{"id":7,"permissions":["a"]},{"name":"x"}`, "", 1, "list, index 1: the document's key"},
	} {
		origin := serveRoutes(t, map[string]string{"/users": users, "/roles": "[" + test.roles + "]"})
		args := "kinds try " + kinds + " --tenant t --origin " + origin + " " + test.args
		patient.tenantry("", strings.Fields(args)...).expect(t, test.status, test.want, "")
	}
}

// The service has no route for plans, a user without roles, and numbers as IDs.
func TestKindsTryWithOrdinaryData(t *testing.T) {
	t.Parallel()
	roles, ids := make([]string, 200), make([]string, 200)
	for i := range roles {
		ids[i] = fmt.Sprint(i)
		roles[i] = fmt.Sprintf(`{"roleId":%d,"permissions":["op%d"],"except":null}`, i, i)
	}
	const base = "/api/tenants/t/"
	origin := serveRoutes(t, map[string]string{
		base + "user-status": `[{"userId":1,"status":"active"},{"userId":2,"status":"active",` +
			`"account":70,"roles":[null,"",` + strings.Join(ids, ",") + `]}]`,
		base + "roles":           "[" + strings.Join(roles, ",") + "]",
		base + "credit-configs":  `[{"operationCode":"op199","creditCost":"0.1"}]`,
		base + "credit-balances": `[{"accountId":70,"availableCredits":3}]`,
	})
	const text = `kinds:
  preset: saas
  overrides:
    user-status: {origin: {one: null}}
    role: {origin: {one: null, next: 'null'}}
    credit-config: {origin: {one: null}}
    credit-balance: {origin: {one: null}}
    config: {enabled: false}
    user: {enabled: false}
`
	try := func(text string) result {
		return patient.tenantry("", "kinds", "try", "--config", file(t, "c.yaml", text), "--tenant", "t",
			"--origin", origin, "-o", "json")
	}
	if got := try(text); got.status == 0 || !strings.Contains(got.out, "decisions: {plan: false}") {
		t.Errorf("with plans: %+v", got)
	}
	got := try(text + "decisions: {plan: false}")
	var report struct{ Decision kindstry.Decision }
	err := json.Unmarshal([]byte(got.out), &report)
	if d := report.Decision; err != nil || got.status != 0 || !d.Allowed || d.User != "2" ||
		d.Cost != "0.1" || d.Available != "3" {
		t.Errorf("%v, status %d\n%s%s", err, got.status, got.out, got.errs)
	}
}

func TestKindsTryReadsThePayersBalance(t *testing.T) {
	t.Parallel()
	const base = "/api/tenants/t/"
	for payer, test := range map[string]struct{ key, want string }{
		"user":    {"ann", "item ann"},
		"tenant":  {"t", "item t"},
		"account": {"70", "add --key credit-balance=KEY"},
	} {
		t.Run(payer, func(t *testing.T) {
			wallet := base + "users/" + test.key + "/credits"
			origin := serveRoutes(t, map[string]string{
				base + "user-status":    `[{"userId":"ann","status":"active","roles":["r"],"account":70}]`,
				base + "roles":          `[{"roleId":"r","permissions":["op"]}]`,
				base + "credit-configs": `[{"operationCode":"op","creditCost":1}]`,
				wallet:                  `{"userId":"` + test.key + `","availableCredits":3}`,
			})
			config := file(t, "c.yaml", "decisions: {payer: "+payer+`}
kinds:
  preset: crm-events
  overrides:
    user-status:
      origin: {one: null}
      document: {value: {account: doc.account}}
      event: {value: {account: event.data.account}}
    role: {origin: {one: null}}
    credit-config: {origin: {one: null}}
    config: {enabled: false}
    user: {enabled: false}
`)
			got := patient.tenantry("", "kinds", "try", "--config", config, "--tenant", "t",
				"--origin", origin)
			got.expect(t, 0, "it costs 1 of 3 credits", "")
			_, balance, _ := strings.Cut(got.out, "\ncredit-balance\n")
			if !strings.Contains(balance, test.want) {
				t.Errorf("the report on the balance has no %q:\n%s", test.want, got.out)
			}
		})
	}
}

func TestKindsTryWithoutAnItemRoute(t *testing.T) {
	t.Parallel()
	kinds := file(t, "k.yaml", tryKinds)
	for _, notFound := range []string{"<html>Cannot GET", `{"message":"Route not found"}`} {
		origin := serveRoutes(t, map[string]string{"/things": `[{"id":"a","size":1}]`, "404": notFound})
		got := patient.tenantry("", "kinds", "try", kinds, "--tenant", "t", "--origin", origin)
		got.expect(t, 1, "check the path in origin.one; if the origin has only the list", "")
		if strings.Contains(got.out, "absent") {
			t.Errorf("%s: %s", notFound, got.out)
		}
	}
}

func TestKindsTryWithAMisspelledPlaceholder(t *testing.T) {
	t.Parallel()
	origin := serveRoutes(t, map[string]string{"/things": "[]"})
	for placeholder, status := range map[string]int{"{tenant}": 0, "{tenantId}": 1} {
		got := patient.tenantry("", "kinds", "try", file(t, "k.yaml", tryKinds), "--tenant", "t",
			"--origin", origin, "--header", "X-Org: "+placeholder)
		if got.status != status || strings.Contains(got.out, "has {tenantId}") != (status == 1) {
			t.Errorf("%s: status %d\n%s%s", placeholder, got.status, got.out, got.errs)
		}
	}
}

func TestKindsTryWithACutList(t *testing.T) {
	t.Parallel()
	var things []string
	for i := range 10 {
		things = append(things, fmt.Sprintf(`{"id":%d,"size":1}`, i))
	}
	origin := serveRoutes(t, map[string]string{
		"/things":   "[" + strings.Join(things, ",") + "]",
		"/things/0": things[0], "/things/10": `{"id":10,"size":1}`,
	})
	for _, test := range []struct {
		without, key string
		status       int
		want         string
	}{
		{"", "0", 0, "k.yaml:11: each missing key costs a request, because the list may lack items"},
		{"", "10", 1, "k.yaml:11: the origin has this item, but its list does not"},
		{"one: /things/{key}", "0", 1, "a missing key is unavailable"},
	} {
		kinds := file(t, "k.yaml", strings.Replace(tryKinds, test.without, "", 1))
		patient.tenantry("", "kinds", "try", kinds, "--tenant", "t", "--origin", origin, "--key",
			"thing="+test.key).expect(t, test.status, test.want, "")
	}
}

func TestKindsTryWithAnOriginThatIgnoresCase(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.EqualFold(path, "/acme/ann"), path == "/org_2AbC/user_2AbC":
			fmt.Fprint(w, `{"status":"active"}`)
		default:
			http.Error(w, "{}", http.StatusNotFound)
		}
	}))
	t.Cleanup(server.Close)
	kinds := file(t, "k.yaml", `kinds:
  - {name: thing, class: reference, ttl: 1m, origin: {one: "/{tenant}/{key}"},
     topics: [{name: things}], event: {key: event.data.id}}
`)
	for _, test := range []struct {
		tenant, key string
		status      int
		want        string
	}{
		{"Acme", "ann", 1, "the origin takes aCME for Acme"},
		{"acme", "Ann", 1, "set key_case of the kind"},
		{"acme", "ann", 0, "set tenants.case"},
		{"org_2AbC", "user_2AbC", 0, "active"},
	} {
		patient.tenantry("", "kinds", "try", kinds, "--origin", server.URL, "--tenant", test.tenant,
			"--key", "thing="+test.key).expect(t, test.status, test.want, "")
	}
}
