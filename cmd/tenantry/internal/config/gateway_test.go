package config_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestGateway(t *testing.T) {
	const (
		routes  = `routes: [{route: "GET /a/{id}", operation: a, skip_credits: true}]`
		headers = "tenant_header: X-Org, user_header: X-User"
		jwt     = `jwt: {issuer: i, audience: a, jwks: "https://login.example.com/keys"}`
	)
	gateway := func(keys ...string) string { return "gateway: {" + strings.Join(keys, ", ") + "}" }
	caddy := func(keys ...string) string { return gateway(append(keys, "proxy: caddy")...) }
	for _, c := range [][2]string{
		{gateway(routes), ""},
		{gateway("proxy: NGINX", headers, "jwt: {}", routes), ""},
		{caddy(jwt, routes), ""},
		{gateway("proxy: apache", headers, routes), `gateway.proxy: "apache" is not one of`},
		{gateway(headers, routes), "gateway.user_header: has no effect"},
		{caddy(headers), "gateway.routes: is missing"},
		{caddy(routes), "gateway.tenant_header: is missing"},
		{caddy(headers, jwt, routes), "gateway.user_header: has no effect"},
		{caddy("jwt: {issuer: i}", routes), "jwt.jwks: is empty"},
		{caddy("tenant_header: a b, user_header: U", routes), "not the name of"},
		{caddy("tenant_header: u, user_header: U", routes), "is the same as"},
		{caddy(jwt, routes) + "\nauth: {mode: jwt, " + jwt + "}", "an audience of its own"},
		{
			caddy(strings.Replace(jwt, " a,", " [b, a],", 1), routes) + "\nauth: {mode: jwt, " + jwt + "}",
			`shares "a" with auth.jwt.audience`,
		},
		{caddy(strings.Replace(jwt, " a,", " [],", 1), routes), "jwt.audience: is empty"},
		{caddy(strings.Replace(jwt, " a,", ` [a, ""],`, 1), routes), "jwt.audience[1]: is empty"},
		{gateway("tenant_from: {wildcard: id}", routes), ""},
		{gateway("tenant_from: {header: T}", routes), "header: has no effect"},
		{gateway("tenant_from: {wildcard: t}", routes), "routes[0]: lacks the wildcard {t}"},
		{gateway("tenant_from: {wildcard: t}", "routes: [{route: /a, public: true}]"), ""},
		{gateway("tenant_from: {wildcard: t}", "routes: [{route: '/{t...}', operation: a}]"), "lacks"},
		{
			gateway("tenant_from: {wildcard: t}",
				"routes: [{route: '/{a}/{t}/{b}', operation: a, encoded_slashes: [b, a]}]"),
			"in or before {t}",
		},
		{caddy(jwt, routes, "tenant_from: {wildcard: '{id}'}"), "has braces"},
		{caddy(jwt, routes, "tenant_from: {wildcard: id, header: T}"), "has several keys"},
		{caddy(jwt, routes, "tenant_from: {header: host}"), "is the host"},
		{caddy(jwt, routes, "tenant_from: {host: 'api.{tenant}-eu.example.com'}"), ""},
		{caddy(jwt, routes, "tenant_from: {host: '*.example.com'}"), "not a host with {tenant}"},
		{caddy(jwt, routes, "tenant_from: {host: '{tenant}.localhost:80'}"), "or a port"},
		{
			caddy(strings.Replace(jwt, " i,", " '{tenantid}', tenant_claim: tid, user_claim: email,", 1),
				routes, "membership: data, tenant_from: {wildcard: id}"),
			"write sub or oid",
		},
		{caddy(jwt, routes, "membership: data"), "set gateway.tenant_from"},
		{caddy("user_header: U, tenant_from: {header: T}, membership: Data", routes), ""},
		{caddy("user_header: U, tenant_from: {header: T}", routes), "gateway.membership: data"},
		{caddy(headers, routes, "tenant_from: {header: x-user}"), "is the same as"},
		{caddy(headers, routes, "token_cookie: session"), "has no effect without gateway.jwt"},
		{caddy(headers, routes, "report_only: true"), "set telemetry.decision_log"},
		{"gateway: {report_only: true}\ntelemetry: {decision_log: all}", "without gateway.proxy"},
		{caddy(jwt, routes, "token_cookie: a=b"), "not the name of a cookie"},
		{
			"gateway:\n  routes:\n    - {route: /a, public: true}\n    - {route: /a, operation: a}",
			`f:4: gateway.routes[1]: conflicts with "/a"`,
		},
	} {
		text, want := c[0], c[1]
		_, err := config.Options{}.Parse("f", []byte(text), nil)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestShownRoutesLoadAgain(t *testing.T) {
	c, err := config.Options{}.Parse("f", nil, []string{
		`TENANTRY_GATEWAY_ROUTES=[{route: "GET /a/{id}", operation: a, skip_credits: true}]`,
	})
	if err != nil {
		t.Fatal(err)
	}
	var shown strings.Builder
	if err := config.Show(&shown, c); err != nil {
		t.Fatal(err)
	}
	again, err := config.Options{}.Parse("f", []byte(shown.String()), nil)
	want := config.Route{Route: "GET /a/{id}", Operation: "a", SkipCredits: true}
	if err != nil || !reflect.DeepEqual(again.Gateway.Routes, []config.Route{want}) {
		t.Errorf("got %v from:\n%s", err, &shown)
	}
}

func TestAudiencesInAVariable(t *testing.T) {
	const text = `auth: {mode: jwt, jwt: {issuer: i, audience: [x, y], jwks: "https://a.example/k"}}`
	for value, want := range map[string][]string{
		"": {"x", "y"}, "007": {"007"}, "cn=a,dc=b": {"cn=a,dc=b"}, "[a, b]": {"a", "b"},
	} {
		c, err := config.Options{}.Parse("f",
			[]byte(text), []string{"TENANTRY_AUTH_JWT_AUDIENCE=" + value})
		if err != nil {
			t.Fatal(err)
		}
		var shown strings.Builder
		config.Show(&shown, c)
		again, err := config.Options{}.Parse("f", []byte(shown.String()), nil)
		if err != nil || !slices.Equal(again.Auth.JWT.Audience, want) {
			t.Errorf("%s: got %v from %q", value, err, c.Auth.JWT.Audience)
		}
	}
}

func TestGatewayWarnings(t *testing.T) {
	for route, want := range map[string]string{
		"GET /": "{$} for this path alone, or {rest...}", "/a/{id}/": "ends with a slash",
		"/{tenant}": "", "/{tenantId}/{team}": "", "/{org_id}": "tenant_from: {wildcard: org_id}",
		"/{parentOrgId}": "tenant_from", "/{AccountSid}.json": "tenant_from",
		"/{$}": "", "/{rest...}": "", "/orgs/{id}": "", "/{forgotten}/{steamId}": "",
	} {
		g := config.Gateway{Routes: []config.Route{{Route: route, Operation: "a"}}}
		got := strings.Join(g.Warnings(), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", route, got, want)
		}
	}
}

func TestGatewayWarnsBesideTenantFrom(t *testing.T) {
	g := config.Gateway{TenantFrom: config.TenantFrom{Header: "T"}, Routes: []config.Route{
		{Route: "/admin", Operation: "a"}, {Route: "/admin/{$}", Public: true},
		{Route: "/orgs/{org}/{team}", Operation: "a"}, {Route: "/orgs/{org}", Operation: "a"},
		{Route: "/{rest...}", Operation: "a"}, {Route: "/robots.txt", Public: true},
	}}
	got := g.Warnings()
	if len(got) != 2 || !strings.Contains(got[0], `is public, and differs from "/admin"`) ||
		!strings.Contains(got[1], "does not compare {org}") {
		t.Errorf("got %q", got)
	}
}
