package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// startExplained starts a node with a configuration, and returns the command for it.
func startExplained(t *testing.T, config string) func(args ...string) result {
	t.Helper()
	documents := map[string]string{
		"user-status/bob": `{"userId":"bob","status":"active","roles":["editor","gone"],"account":7}`,
		"user-status/odd": `{"userId":"odd","status":"active ","roles":["odd","broken","a\nb"]}`,
		"roles/editor":    `{"roleId":"editor","permissions":["docs.*"],"except":["docs.delete"]}`,
		"roles/odd":       `{"roleId":"odd","permissions":["\u001b[2J","a\u202eb"]}`,
		"plan":            `{"permissions":["*"],"except":["sso"]}`,

		"users/bob/credits":    `{"userId":"bob","availableCredits":2.5}`,
		"credit-balances/7":    `{"accountId":7,"unlimited":true}`,
		"credit-balances/acme": `{"accountId":"acme","availableCredits":40}`,
	}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		document, ok := documents[strings.TrimPrefix(r.URL.Path, "/api/tenants/acme/")]
		switch {
		case ok:
			fmt.Fprint(w, document)
		case strings.HasSuffix(r.URL.Path, "/broken"):
			w.WriteHeader(http.StatusInternalServerError)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, "{}")
		}
	}))
	t.Cleanup(origin.Close)
	config += fmt.Sprintf("\norigin: {url: %q, retries: 0}", origin.URL)
	node := startDev(t, file(t, "tenantry.yaml", config))
	return func(args ...string) result {
		r := tenantry("", append([]string{"explain", "--server", node.server, "--timeout", "1m"},
			args...)...)
		r.out = regexp.MustCompile(` \(source .*`).ReplaceAllString(r.out, "")
		return r
	}
}

func TestExplainFollowsTheConfiguration(t *testing.T) {
	t.Parallel()
	const (
		status  = "status of bob: active\n  fresh\nrole editor:\n  permits docs.*\n"
		except  = "  except  docs.delete\n"
		gone    = "  fresh\nrole gone: does not exist\n  fresh\n"
		noPlan  = "plan: not used\n  note: decisions.plan is off\n"
		plan    = "plan:\n  permits *\n  except  sso\n  fresh\n"
		fromCRM = status + except + gone + noPlan + "balance of user bob: 2.5 credits\n  fresh\n"
	)
	for _, c := range []struct{ name, config, tenant, want string }{
		{"crm", "", "acme", fromCRM},
		{"crm-live", "kinds: {preset: crm-live}", "acme", fromCRM},
		{
			"saas", "kinds: {preset: saas}", "acme",
			status + except + gone + plan + "balance of account 7: unlimited\n  fresh\n",
		},
		{
			"a tenant in another spelling has a plan, and pays",
			"kinds: {preset: saas}\ntenants: {case: lower}\ndecisions: {plan: true, payer: tenant}", "ACME",
			status + except + gone + plan + "balance of tenant ACME: 40 credits\n  fresh\n",
		},
		{
			"postgres with items", `
kinds:
  preset: postgres
  overrides:
    user-status: {items: {bob: {status: active, roles: [editor, gone]}}}
    role: {items: {editor: {permissions: ["docs.*"], except: [docs.delete]}}}`, "acme",
			status + except + gone + noPlan + "balance: not used\n  note: no operation has a cost\n",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := startExplained(t, c.config)(c.tenant, "bob")
			got.expect(t, 0, "", "")
			if diff := cmp.Diff(c.want, got.out); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestExplainTrouble(t *testing.T) {
	t.Parallel()
	explain := startExplained(t, "")
	explain("acme", "eve").expect(t, exitNegative, "eve: does not exist\n  fresh\nroles: none", "")
	explain("acme", "").expect(t, exitUsage, "", "missing")
	explain("a b", "bob").expect(t, exitUsage, "", "tenant")
	odd := explain("acme", "odd")
	for _, line := range []string{
		`status of odd: "active "`, "refuse each status but active", `permits "\x1b[2J"`,
		`permits "a\u202eb"`, "role broken: unavailable", `role "a\nb": unusable`,
	} {
		odd.expect(t, exitUnreachable, line, "a part is unavailable")
	}
	explain("acme", "broken").expect(t, exitUnreachable, "roles: unknown", "")
	explain("acme", "broken", "-o", "json").expect(t, exitUnreachable, `"roles": null`, `"reason"`)
}
