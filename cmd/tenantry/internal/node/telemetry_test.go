package node_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// shownBy names the most private part of a response of /readyz or /metrics.
func shownBy(body string) string {
	for _, part := range []string{"tenantry_build_info", `"load"`, `"degraded"`, `"ready"`} {
		if strings.Contains(body, part) {
			return strings.Trim(part, `"`)
		}
	}
	return "nothing"
}

func TestTelemetryOnRPCPortNeedsTheSameTokens(t *testing.T) {
	reader, first := tokensEntry("reader", "tenants: ['*']")
	tenantAdmin, second := tokensEntry("support", "tenants: [acme], scope: admin")
	operator, third := tokensEntry("ops", "tenants: ['*'], scope: admin")
	folder := writeFiles(t, map[string]string{"tokens.yaml": "tokens:\n" + first + second + third})
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.Auth.Mode = "tokens"
		s.cfg.Auth.TokensFile = config.File(filepath.Join(folder, "tokens.yaml"))
		s.cfg.Telemetry.OnRPCPort = true
		s.cfg.Telemetry.Pprof = true
	})
	get := func(address, path, token string) (int, string) {
		return s.call(s.as(s.clients, "", tlstest.Pair{}), http.MethodGet, "https://"+address+path,
			"Authorization", "Bearer "+token)
	}
	for _, tt := range []struct {
		name, token string
		metrics     int
		readyz      string
	}{
		{"no token", "", http.StatusUnauthorized, "ready"},
		{"a wrong token", "wrong", http.StatusUnauthorized, "ready"},
		{"a reader", reader, http.StatusOK, "degraded"},
		{"an admin of one tenant", tenantAdmin, http.StatusOK, "degraded"},
		{"an admin of all tenants", operator, http.StatusOK, "load"},
	} {
		for _, address := range []string{s.node.RPC(), s.node.Admin()} {
			status, body := get(address, "/metrics", tt.token)
			hasMetrics := shownBy(body) == "tenantry_build_info"
			if status != tt.metrics || hasMetrics != (status == http.StatusOK) {
				t.Errorf("%s gets from %s/metrics: %d %.80s", tt.name, address, status, body)
			}
		}
		_, body := get(s.node.RPC(), "/readyz", tt.token)
		if shownBy(body) != tt.readyz {
			t.Errorf("%s gets from /readyz: %s", tt.name, body)
		}
	}
	for _, path := range []string{"/debug/pprof/", "/", "/assets/licenses.txt"} {
		onAdmin, _ := get(s.node.Admin(), path, operator)
		onRPC, _ := get(s.node.RPC(), path, operator)
		if onAdmin != http.StatusOK || onRPC != http.StatusNotFound {
			t.Errorf("%s: %d on the admin port, and %d on the rpc port", path, onAdmin, onRPC)
		}
	}
}

func TestTelemetryOnRPCPortWithoutTokens(t *testing.T) {
	for isOn, want := range map[bool]map[string]string{
		false: {"/metrics": "nothing", "/readyz": "ready"},
		true:  {"/metrics": "tenantry_build_info", "/readyz": "load"},
	} {
		s := newStack(t, redistest.New(t), patient, func(cfg *config.Config) {
			cfg.Telemetry.OnRPCPort = isOn
		})
		for path, shown := range want {
			got := s.get(path, "")
			looksLikeAdminPort := got.header.Get(rpc.AddressHeader) != ""
			if shownBy(got.body) != shown || looksLikeAdminPort {
				t.Errorf("on_rpc_port %t, %s: got %v %.80s", isOn, path, got.header, got.body)
			}
		}
	}
}

func TestTelemetryOnRPCPortNeedsItsCertificate(t *testing.T) {
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.TLS.ClientCA = config.File(s.clients.File)
		s.cfg.Telemetry.OnRPCPort = true
	})
	want := map[string]string{"/metrics": "tenantry_build_info", "/readyz": "load"}
	for path, details := range want {
		url := "://" + s.node.RPC() + path
		_, certified := s.call(s.as(s.clients, "", s.clients.Issue("app")), http.MethodGet, "https"+url)
		if shownBy(certified) != details {
			t.Errorf("%s with a certificate: %.80s", path, certified)
		}
		_, uncertified := s.call(s.as(s.clients, "", tlstest.Pair{}), http.MethodGet, "https"+url)
		_, plain := s.call(nil, http.MethodGet, "http"+url)
		_, asPeer := s.call(nil, http.MethodGet, "http"+url, peers.SecretHeader, "wrong")
		for _, body := range []string{uncertified, plain, asPeer} {
			if shown := shownBy(body); shown != "nothing" && shown != "ready" {
				t.Errorf("%s without a certificate: %.80s", path, body)
			}
		}
	}
}
