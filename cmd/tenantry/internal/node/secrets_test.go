package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// request calls a port with pairs of a header's name and value. It posts to a procedure.
func (s *stack) request(address, path string, header ...string) answer {
	s.Helper()
	method := http.MethodGet
	if strings.HasPrefix(path, "/tenantry.") {
		method = http.MethodPost
	}
	url := "http://" + strings.Replace(address, "[::]", "127.0.0.1", 1) + path
	req, err := http.NewRequestWithContext(s.Context(), method, url, strings.NewReader("{}"))
	if err != nil {
		s.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Host = req.Header.Get("Host")
	return s.do(req)
}

func TestOnlyOperatorsSeeAQuotedRow(t *testing.T) {
	t.Parallel()
	const email = "ann@example.com"
	s := newDatabaseStack(t, "mode: none", outboxQuery)
	s.followChanges()
	s.exec("update members set status = '" + email + "'")
	operator, entries := tokensEntry("operator", `tenants: ["*"], scope: admin`)
	tokens := map[string]string{"nobody": ""}
	for name, rights := range map[string]string{
		"reader":        "tenants: [b]",
		"administrator": "tenants: [b], scope: admin",
		"application":   `tenants: ["*"]`,
		"customer-acme": "tenants: [acme], expires: 2099-01-01",
	} {
		token, entry := tokensEntry(name, rights)
		tokens[name] = token
		entries += entry
	}
	mistaken := strings.Replace(outboxQuery, "status from", "status::int as status from", 1)
	folder := writeFiles(t, map[string]string{"t": "tokens:\n" + entries, "k": outboxKinds + mistaken})
	s.loaded.Kinds.File = config.File(folder + "/k")
	if err := s.node.ReloadWhole(t.Context(), &s.loaded); !strings.Contains(fmt.Sprint(err), email) {
		t.Fatalf("the reload ends with %v", err)
	}
	if a := s.request(s.node.Admin(), "/readyz"); !strings.Contains(a.body, email) {
		t.Errorf("without auth.mode, on loopback: %s", a.body)
	}
	a := s.request(s.node.Admin(), "/readyz", "Host", "other.example")
	if strings.Contains(a.body, email) {
		t.Errorf("without auth.mode, under another name: %s", a.body)
	}

	s.loaded.Auth.Mode = "tokens"
	s.loaded.Auth.TokensFile = config.File(folder + "/t")
	_ = s.node.ReloadWhole(t.Context(), &s.loaded) // the tokens apply
	for _, path := range []string{
		"/readyz", "/tenantry.v1.ClusterService/ListMembers", "/tenantry.v1.ClusterService/GetNode",
		"/metrics",
	} {
		secret, cause := email, "the new kind member works: the log has the details (SQLSTATE 22P02)"
		if path == "/metrics" {
			secret, cause = "customer-acme", `tenantry_token_expiry_seconds{name=""}`
		}
		a := s.request(s.node.Admin(), path, "Authorization", "Bearer "+operator)
		if !strings.Contains(a.body, secret) {
			t.Errorf("the operator gets from %s: %.500s", path, a.body)
		}
		for name, token := range tokens {
			a := s.request(s.node.Admin(), path, "Authorization", "Bearer "+token)
			isRefused := token == "" && path != "/readyz"
			if strings.Contains(a.body, secret) || !isRefused && !strings.Contains(a.body, cause) {
				t.Errorf("%s gets from %s: %.500s", name, path, a.body)
			}
		}
	}
}

func TestPageUnderAForeignNameIsRefused(t *testing.T) {
	t.Parallel()
	const entry, name = "/v1/tenants/123/entries/role/admin", "rebound.example:7070"
	s := newStack(t, redistest.Start(t), patient, func(cfg *config.Config) {
		cfg.CORS.Origins = []string{"https://app.example"}
	})
	for what, c := range map[string]struct {
		header    []string
		isRefused bool
	}{
		"Chrome":     {[]string{"Host", name, "User-Agent", "Mozilla/5.0"}, true},
		"a POST":     {[]string{"Host", name, "Origin", "http://" + name}, true},
		"a disguise": {[]string{"Host", name, "User-Agent", "curl", "Accept-Language", ""}, true},
		"localhost":  {[]string{"Host", "localhost:7070", "User-Agent", "Mozilla/5.0"}, false},
		"a program":  {[]string{"Host", name}, false},
		"Node.js": {
			[]string{"Host", name, "Accept-Language", "*", "Sec-Fetch-Mode", "cors"}, false,
		},
		"a listed page":  {[]string{"Host", name, "Origin", "https://app.example"}, false},
		"a listed proxy": {[]string{"Host", "app.example", "User-Agent", "Mozilla/5.0"}, false},
	} {
		for path, address := range map[string]string{
			entry: s.node.RPC(), "/tenantry.v1.ClusterService/ListTenants": s.node.RPC(),
			"/metrics": s.node.Admin(),
		} {
			a := s.request(address, path, c.header...)
			isRefused := a.status == http.StatusForbidden && strings.Contains(a.body, "cors.origins")
			if isRefused != c.isRefused || !isRefused && a.status != http.StatusOK {
				t.Errorf("%s gets from %s: %d %.200s", what, path, a.status, a.body)
			}
		}
	}
	a := s.request(s.node.RPC(), "/v1/gateway", "Host", name, "User-Agent", "Mozilla/5.0")
	if strings.Contains(a.body, "unprotected") {
		t.Errorf("the gateway refuses a proxy: %s", a.body)
	}
}
