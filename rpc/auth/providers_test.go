package auth

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"pgregory.net/rapid"
)

// signMembers signs the default claims, changed by members in JSON.
func (i *issuer) signMembers(t *testing.T, members string) http.Header {
	t.Helper()
	var raw map[string]json.RawMessage
	if err := json.Unmarshal([]byte("{"+members+"}"), &raw); err != nil {
		t.Fatal(err)
	}
	changes := map[string]any{}
	for name, value := range raw {
		if changes[name] = value; string(value) == "null" {
			changes[name] = nil
		}
	}
	return i.sign(t, "ES256", changes)
}

func outcome(c *Caller, err error) string {
	if err != nil {
		return err.Error()
	}
	if c.Scope&ScopeAdmin != 0 {
		return "admin " + strings.Join(c.Tenants.Patterns(), " ")
	}
	return strings.Join(c.Tenants.Patterns(), " ")
}

// TestProviders has the rows of docs/security.md, and claims that must grant nothing.
func TestProviders(t *testing.T) {
	const (
		keycloak = `"aud":["tenantry","account"],"realm_access":{"roles":["x","tenantry:admin"]},
			"organization":{"acme":{"id":"42c3"},"b.example":{"id":"77aa"}}`
		cognito = `"aud":null,"client_id":"tenantry","cognito:groups":["123"],"scope":"a t/admin"`
		account = `"sub":"system:serviceaccount:acme:crm","aud":["tenantry"],
			"kubernetes.io":{"namespace":"acme","serviceaccount":{"name":"crm"}}`
		entra = "https://entra/{tenantid}/v2.0"
	)
	i := newIssuer(t)
	keys := newVerifier(t, i).keys
	type c = JWTConfig
	for _, test := range []struct {
		name          string
		cfg           JWTConfig
		members, want string
	}{
		{"Keycloak", c{TenantClaim: "organization", ScopeClaim: "realm_access.roles"}, keycloak,
			"admin acme b.example"},
		{"Keycloak by ID", c{TenantClaim: "organization.*.id"}, keycloak, "42c3 77aa"},
		{"Keycloak with a list", c{TenantClaim: "organization"}, `"organization":["a",{"b":{}}]`, "a b"},
		{"Keycloak with a client's roles", c{ScopeClaim: "resource_access.my.api.roles"},
			`"resource_access":{"my":{},"my.api":{"roles":["tenantry:admin"]}}`, "admin acme"},
		{"Auth0", c{TenantClaim: "org_id", ScopeClaim: "permissions"},
			`"org_id":"org_9y","permissions":["tenantry:admin"]`, "admin org_9y"},
		{"Auth0 with a namespace", c{TenantClaim: "https://a.example/meta.tenant"},
			`"https://a.example/meta":{"tenant":7}`, "7"},
		{"Entra ID", c{Issuer: entra, TenantClaim: "tid", ScopeClaim: "roles"},
			`"iss":"https://entra/d-1/v2.0","tid":"d-1","roles":["tenantry:admin"]`, "admin d-1"},
		{"Entra ID with two directories", c{Issuer: entra, TenantClaim: "tid"},
			`"iss":"https://entra/d-1/v2.0","tid":"d-2"`, "token refused: issuer"},
		{"Entra ID with a claim that directories choose", c{Issuer: entra},
			`"iss":"https://entra/d-1/v2.0","tid":"d-1"`, "token refused: issuer"},
		{"Okta", c{ScopeClaim: "scp"}, `"scp":["openid","tenantry:admin"]`, "admin acme"},
		{"Cognito", c{AudienceClaim: "client_id", TenantClaim: "cognito:groups", AdminScope: "t/admin"},
			cognito, "admin 123"},
		{"Cognito without the claim", c{}, cognito, "token refused: audience"},
		{"Cognito's ID token", c{AudienceClaim: "client_id"}, ``, "token refused: audience"},
		{"Clerk", c{AudienceClaim: "azp", TenantClaim: "o.id"},
			`"aud":null,"azp":"tenantry","o":{"id":"org_2a","slg":"acme"}`, "org_2a"},
		{"WorkOS", c{Issuer: "tenantry", AudienceClaim: "iss", TenantClaim: "org_id"},
			`"aud":null,"iss":"tenantry","org_id":"org_01H"`, "org_01H"},
		{"Kubernetes", c{TenantClaim: "kubernetes.io.namespace", ScopeClaim: "sub",
			AdminScope: "system:serviceaccount:acme:crm"}, account, "admin acme"},
		{"Kubernetes by name", c{TenantClaim: "kubernetes.io.serviceaccount.name"}, account, "crm"},

		{"a name with dots wins", c{TenantClaim: "a.b"}, `"a.b":"x","a":{"b":"y"}`, "x"},
		{"even an empty one", c{TenantClaim: "a.b"}, `"a.b":[],"a":{"b":"y"}`, ""},
		{"a list of objects", c{TenantClaim: "orgs.id"}, `"orgs":[{"id":1},{"id":"b"},3]`, "1 b"},
		{"numbers", c{}, `"tenants":[9007199254740993,12.0,1.5,-1,true]`, "12 9007199254740993"},
		{"a record", c{}, `"tenants":{"id":"7","attributes":{}}`, ""},
		{"flags", c{}, `"tenants":{"a":false},"scope":{"tenantry:admin":false}`, ""},
		{"a false in a member", c{}, `"tenants":{"123":{"active":false},"b":{"active":true}},
			"scope":{"tenantry:admin":{"granted":false}}`, "b"},
		{"a nested false", c{}, `"tenants":{"a":{"x":{"y":[1,{"z":false}]}},"b":{"x":{"y":[true]}}},
			"scope":[{"tenantry:admin":{"x":[false]}}]`, "b"},
		{"a false in a list", c{TenantClaim: "orgs.id", ScopeClaim: "roles.name"},
			`"orgs":[{"id":1,"member":false},{"id":2},{"id":3,"x":{"y":false}}],
			"roles":[{"name":"tenantry:admin","on":false}]`, "2"},
		{"a false behind a star", c{TenantClaim: "orgs.*.id", ScopeClaim: "apps.*.roles"},
			`"orgs":{"a":{"id":1,"paid":false},"b":{"id":2},"c":false},
			"apps":{"x":{"roles":["tenantry:admin"],"on":false}}`, "2"},
		{"a false beside the name", c{TenantClaim: "org.id", ScopeClaim: "a.b.roles"},
			`"org":{"id":1,"isActive":false},"a":{"enabled":false,"b":{"roles":["tenantry:admin"]}}`, ""},
		{"a false in other forms", c{}, `"tenants":{"a":{"active":"False"},"b":{"enabled":["false"]},
			"c":{"is_active":0},"d":{"active":["true"]}}`, "d"},
		{"unrelated flags", c{TenantClaim: "app_metadata.tenant"},
			`"email_verified":false,"app_metadata":{"tenant":"a","beta":false}`, "a"},
		{"Keycloak with attributes", c{TenantClaim: "organization"},
			`"email_verified":false,"organization":{"acme":{"id":"42c3","trial":["false"]}}`, "acme"},
		{"patterns as keys", c{}, `"tenants":{"*":{},"a*":{}}`, ""},
	} {
		cfg, d := test.cfg, jwtConfig()
		cfg.Issuer, cfg.Audience = cmp.Or(cfg.Issuer, d.Issuer), d.Audience
		cfg.TenantClaim = cmp.Or(cfg.TenantClaim, d.TenantClaim)
		cfg.ScopeClaim = cmp.Or(cfg.ScopeClaim, d.ScopeClaim)
		cfg.AdminScope = cmp.Or(cfg.AdminScope, d.AdminScope)
		got := outcome(NewJWT(cfg, keys).Authenticate(t.Context(), i.signMembers(t, test.members)))
		if got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestMembersOfKeys(t *testing.T) {
	i, cfg := newIssuer(t), jwtConfig()
	cfg.Issuer, cfg.TenantClaim = "https://entra/{tenantid}", "tid"
	token := i.signMembers(t, `"iss":"https://entra/d","tid":"d"`)
	for members, want := range map[string]error{
		`"issuer":"https://entra/{tenantid}"`: nil, `"issuer":"https://entra/d"`: nil,
		`"issuer":"https://entra/other"`: errWrongIssuer, `"x5t":"padded==","x5c":["?"]`: nil,
		`"alg":"ES256"`: nil, `"alg":"ES384"`: errUnknownKey,
	} {
		text := strings.ReplaceAll(string(i.document(t)), `"kty"`, members+`,"kty"`)
		keys, err := ParseKeys([]byte(text))
		if err == nil {
			_, err = NewJWT(cfg, keys).Authenticate(t.Context(), token)
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", members, err, want)
		}
	}
}

func TestAlgorithms(t *testing.T) {
	i := newIssuer(t)
	p384, _ := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	p521, _ := ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	r := i.private("RS256")
	for name, key := range map[string]crypto.Signer{
		"RS384": r, "RS512": r, "PS256": r, "PS384": r, "PS512": r, "ES384": p384, "ES512": p521,
	} {
		i.add(name, key)
		if _, err := newVerifier(t, i).Authenticate(t.Context(), i.sign(t, name, nil)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	i.addAs("bound", "PS256", r)
	i.keys[len(i.keys)-1].Algorithm = "RS256"
	_, err := newVerifier(t, i).Authenticate(t.Context(), i.sign(t, "bound", nil))
	if !errors.Is(err, errUnknownKey) {
		t.Errorf("a key for another algorithm: %v", err)
	}
}

func TestJKU(t *testing.T) {
	i := newIssuer(t)
	with := func(jku any) http.Header {
		return i.signWith(t, i.signers["ES256"], new(jose.SignerOptions).WithHeader("jku", jku), nil)
	}
	inBubble(t, i, func(t *testing.T, r running) {
		r.expect(t, "the configured URL", with("https://issuer/keys"), nil)
		for _, jku := range []any{"https://issuer/keys/x", "http://issuer/keys", "", []string{"a"}} {
			r.expect(t, "another URL", with(jku), errForeignKey)
		}
		if n := r.server.serve(i); n != 1 {
			t.Errorf("%d requests for keys", n)
		}
	})
}

func TestOnlyKeySetsReplaceKeys(t *testing.T) {
	i := newIssuer(t)
	bodies := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, <-bodies)
	}))
	defer server.Close()
	keys, token := KeysFrom(server.URL), i.sign(t, "ES256", nil)
	v := NewJWT(jwtConfig(), keys)
	serve := func(body string, want error) {
		bodies <- body
		_ = keys.Refresh(t.Context())
		if _, err := v.Authenticate(t.Context(), token); !errors.Is(err, want) {
			t.Errorf("after %s: got %v, want %v", body, err, want)
		}
	}
	for body, want := range map[string]error{
		`{"keys":[]}`: errUnknownKey, `{"keys":[{"kty":"future"}]}`: errUnknownKey,
		``: nil, `{}`: nil, `null`: nil, `{"keys":null}`: nil, `{"keys":{}}`: nil, `{"keys":[`: nil,
		`{"error":"busy"}`: nil, `<html>`: nil,
	} {
		serve(string(i.document(t)), nil)
		serve(body, want)
	}
}

func TestExplain(t *testing.T) {
	i := newIssuer(t)
	v := newVerifier(t, i)
	for members, want := range map[string]string{
		`"iss":"https://issuer/"`:           `/", but auth.jwt.issuer is`,
		`"aud":"account"`:                   `is "tenantry", but the claim aud has ["account"]`,
		`"aud":null,"client_id":"x"`:        `the claims are ["client_id" `,
		`"exp":86400`:                       "exp is 1970-01-02T00:00:00Z",
		`"exp":null`:                        "no claim exp",
		`"nbf":32503680000`:                 "nbf is 3000-01-01",
		`"tenants":null,"app":{"tenant":1}`: `the claims are ["app.tenant" `,
		`"tenants":["a","\u001b/b"]`:        `"\x1b/b" is not a valid name`,
		`"scope":"openid"`:                  `"tenantry:admin", but the claim scope has ["openid"]`,
		`"groups":"` + strings.Repeat("g", maxTokenBytes) + `"`: "may have 32768",
	} {
		header := i.signMembers(t, members)
		got, err := v.Explain(strings.TrimPrefix(header.Get("Authorization"), "Bearer "))
		if err != nil || !strings.Contains(strings.Join(got.Notes, "\n"), want) {
			t.Errorf("%.50s: got %q, %v; want %s", members, got.Notes, err, want)
		}
		_, err = v.Authenticate(t.Context(), header)
		if reason, _ := errors.AsType[RefusedError](err); reason != got.Refused {
			t.Errorf("%.50s: explained %q, but a node says %v", members, got.Refused, err)
		}
	}
}

// A path finds its value, wherever the dots belong to the names.
func TestPathProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steps := rapid.SliceOfN(rapid.StringMatching(`[ab](\.[ab]){0,2}`), 1, 4).Draw(t, "steps")
		var value any = "x"
		for _, step := range slices.Backward(steps) {
			value = map[string]any{step: value, "other": "y"}
		}
		if got := find(value, strings.Join(steps, ".")); len(got) != 1 || got[0] != "x" {
			t.Fatal(got)
		}
	})
}

func FuzzClaims(f *testing.F) {
	f.Add(`{"a.b":{"c":[{"id":1},{"x":{}}]}}`, "a.b.*.id")
	f.Fuzz(func(t *testing.T, text, path string) {
		var c claims
		if c.UnmarshalJSON([]byte(text)) != nil || strings.ContainsAny(text, "\\\ufffd") {
			return
		}
		for _, name := range c.names(path) {
			if !strings.Contains(text, name) {
				t.Errorf("%q is not in the token", name)
			}
		}
	})
}
