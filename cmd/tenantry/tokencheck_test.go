package main

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func startIssuer(t *testing.T) (issuer *httptest.Server, sign func(members string) string) {
	public, private, _ := ed25519.GenerateKey(nil)
	encode := base64.RawURLEncoding.EncodeToString
	sign = func(members string) string {
		text := encode([]byte(`{"alg":"EdDSA"}`)) + "." +
			encode([]byte(`{"iss":"i","exp":32503680000,`+members+`}`))
		return text + "." + encode(ed25519.Sign(private, []byte(text)))
	}
	issuer = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, encode(public))
		} else {
			fmt.Fprint(w, `{"jwks_uri":"/keys"}`)
		}
	}))
	t.Cleanup(issuer.Close)
	return issuer, sign
}

func TestTokenCheckExplainsJWT(t *testing.T) {
	t.Parallel()
	issuer, sign := startIssuer(t)
	conf := file(t, "c.yaml", "tenants: {case: lower}\nauth: {mode: jwt, jwt: {issuer: i, "+
		"audience: a, audience_claim: client_id, tenant_claim: app.id, jwks: '"+issuer.URL+"/keys'}}")
	good := sign(`"client_id":"a","app":{"id":[123,"Acme"]}`)
	for _, test := range []struct {
		token     string
		status    int
		out, errs string
	}{
		{"Bearer " + good + "\r\n", 0, "123, acme", ""},
		{sign(`"client_id":"a","org":{"id":1}`), 1, `"org.id"`, "has no tenant"},
		{sign(`"client_id":"b"`), 1, "", `audience is "a", but the claim client_id has ["b"]`},
		{"not-signed", 1, "", "not a signed JWT"},
	} {
		got := tenantry(test.token, "token", "check", conf, "--token-file", "-")
		got.expect(t, test.status, test.out, test.errs)
		if strings.Contains(got.out+got.errs, test.token) {
			t.Errorf("the output has the token: %+v", got)
		}
	}
	tenantry("", "token", "check", "--config", conf, file(t, "token", good)).expect(t, 0, "acme", "")
	got := tenantry("", "token", "check", "--config", conf, good)
	got.expect(t, 2, "", "pass the token on standard input")
	if strings.Contains(got.errs, good) {
		t.Errorf("the error has the token: %s", got.errs)
	}
	env := variables{"TENANTRY_AUTH_JWT_JWKS=" + issuer.URL + "/.well-known/openid-configuration"}
	env.tenantry(good, "token", "check", "--config", conf).
		expect(t, 3, "", `use its jwks_uri, "/keys"`)
}

func TestTokenCheckExplainsEndUsers(t *testing.T) {
	t.Parallel()
	issuer, sign := startIssuer(t)
	jwt := "jwt: {issuer: i, jwks: '" + issuer.URL + "/keys', audience: "
	tokens := file(t, "tokens.yaml", "tokens: [{name: a, tenants: [a], sha256: "+
		strings.Repeat("ab", 32)+"}]")
	const named, ann = "tenant_from: {wildcard: t},", `"aud":"phone","sub":"ann"`
	for _, auth := range []string{
		"", "mode: tokens, tokens_file: " + tokens, "mode: jwt," + jwt + "a}",
	} {
		for _, test := range []struct {
			keys, claims string
			status       int
			out, errs    string
		}{
			{"", ann + `,"tenants":7`, 0, "ann\ntenants    7\n", ""},
			{"", ann + `,"tenants":[7,8]`, 1, "", "several_tenants: set gateway.tenant_from"},
			{named, ann + `,"tenants":[8,7,"*"]`, 0, "tenants    7, 8\n", ""},
			{named, ann + `,"org":7`, 1, "", `"org"`},
			{named + "membership: data,", ann, 0, "where the user has a status", ""},
			{"", `"aud":"web","tenants":7`, 1, "", "the claim sub is missing"},
			{"", `"aud":"tv"`, 1, "", `gateway.jwt.audience is "web" or "phone"`},
		} {
			conf := file(t, "c.yaml", "auth: {"+auth+"}\ngateway: {proxy: nginx, "+test.keys+jwt+
				"[web, phone]}, routes: [{route: '/{t}', operation: a}]}")
			tenantry(sign(test.claims), "token", "check", conf, "--token-file", "-").
				expect(t, test.status, test.out, test.errs)
		}
	}
}
