package main

import "testing"

func TestGatewayTry(t *testing.T) {
	t.Parallel()
	const routes = `
  routes:
    - {route: "GET /orgs/{tenant}/{id}/alerts", operation: alerts.read}
    - {route: "GET /orgs/{tenant}/sizes/{size}", operation: sizes.read, skip_credits: true}
    - {route: "GET /{$}", public: true}`
	const inPath, inHost, alerts = "wildcard: tenant", "host: '{tenant}.example'", "/orgs/T/7/alerts"
	for _, c := range []struct {
		from      string
		args      []string
		status    int
		out, errs string
	}{
		{inPath, []string{"GET " + alerts}, 0, "alerts\noperation  alerts.read\ntenant     t\n", ""},
		{inPath, []string{"GET", "/orgs/t/sizes/xl", "-o", "json"}, 0, `"skipCredits"`, ""},
		{inPath, []string{"GET / HTTP/1.1"}, 0, "the route is public", ""},
		{inHost, []string{"GET https://u.example"}, 0, "the route is public", ""},
		{inPath, []string{"GET /admin"}, 1, "no_route", ""},
		{inPath, []string{"GET /orgs/t/sizes/alerts"}, 1, "other route  GET /orgs/{tenant}/{id}/", ""},
		{inPath, []string{"GET /", "-H", "X-HTTP-Method: PUT"}, 1, "method_refused", ""},
		{inPath, []string{"/"}, 2, "", "pass a method and a path"},
		{inHost, []string{"GET https://t.example" + alerts}, 0, "tenant     t\n", ""},
		{inHost, []string{"GET " + alerts, "-H", "host: t.example"}, 0, "tenant     t\n", ""},
		{inHost, []string{"GET https://u.example" + alerts}, 1, "tenant_mismatch", ""},
		{inHost, []string{"GET " + alerts}, 1, "tenant_missing", ""},
		{"header: X-T", []string{"GET " + alerts, "-H", "x-t: t"}, 0, "tenant     t\n", ""},
		{"", []string{"GET " + alerts}, 0, "tenant     t\n", ""},
	} {
		conf := file(t, "c.yaml", "tenants: {case: lower}\ngateway:\n  proxy: nginx\n"+
			"  tenant_header: O\n  user_header: U\n  tenant_from: {"+c.from+"}"+routes)
		args := append([]string{"gateway", "try", "--config", conf}, c.args...)
		tenantry("", args...).expect(t, c.status, c.out, c.errs)
	}
}
