package node_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestConsoleOpensNothing calls a service through the admin port. Without auth.mode, only a browser
// on the same machine may do that.
func TestConsoleOpensNothing(t *testing.T) {
	call := func(s *stack, host string, header ...string) answer {
		address := strings.Replace(s.node.Admin(), "[::]", "127.0.0.1", 1)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			"http://"+address+"/tenantry.v1.ClusterService/ListMembers", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		req.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		return s.do(req)
	}
	local := newStack(t, redistest.New(t), patient)
	for host, want := range map[string]int{
		"": 200, "localhost:7071": 200, "localhost": 200, "[::1]:80": 200, "127.0.0.1": 200,
		"attacker.example": 403, "attacker.example:7071": 403, "10.0.0.1:7071": 403,
	} {
		if a := call(local, host); a.status != want {
			t.Errorf("for the host %q: %d %s", host, a.status, a.body)
		}
	}
	public := newStack(t, redistest.New(t), patient, func(cfg *config.Config) {
		cfg.Listen.Admin = ":0"
	})
	if a := call(public, ""); a.status != 403 || !strings.Contains(a.body, "set auth.mode") {
		t.Errorf("beyond loopback: %d %s", a.status, a.body)
	}
	container := newStack(t, redistest.New(t), patient, func(cfg *config.Config) {
		cfg.Listen.Admin, cfg.Auth.OpenConsole = ":0", true
	})
	for host, want := range map[string]int{"localhost:7081": 200, "other.example:7081": 403} {
		if a := call(container, host); a.status != want {
			t.Errorf("with auth.open_console, for the host %q: %d %s", host, a.status, a.body)
		}
	}
}

// TestConsoleAsksForCertificate uses a node whose rpc port admits only clients with a certificate.
func TestConsoleAsksForCertificate(t *testing.T) {
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.TLS.ClientCA = config.File(s.clients.File)
	})
	url := "https://" + s.node.Admin() + "/tenantry.v1.ClusterService/ListMembers"
	for _, test := range []struct {
		shown  tlstest.Pair
		status int
	}{{tlstest.Pair{}, 403}, {s.clients.Issue("app"), 200}} {
		status, body := s.call(s.as(s.clients, "", test.shown), http.MethodPost, url, "Content-Type",
			"application/json")
		if status != test.status {
			t.Errorf("got %d %s, want %d", status, body, test.status)
		}
	}
}
