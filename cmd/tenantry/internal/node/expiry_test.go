package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// encryptedMetrics returns the metrics of a node with tls.cert.
func (s *encryptedStack) encryptedMetrics(token string) string {
	_, page := s.call(s.as(s.clients, "", tlstest.Pair{}), http.MethodGet,
		"https://"+s.node.Admin()+"/metrics", "Authorization", "Bearer "+token)
	return page
}

func TestTokenExpires(t *testing.T) {
	t.Parallel()
	token, lasting := tokensEntry("operator", `tenants: ["*"], scope: admin`)
	_, old := tokensEntry("old", "tenants: [acme], expires: 2020-01-01")
	file := filepath.Join(writeFiles(t, map[string]string{"t": "tokens:\n" + lasting + old}), "t")
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.Auth.Mode = "tokens"
		s.cfg.Auth.TokensFile = config.File(file)
	})
	wantOnly := func(series string) {
		t.Helper()
		const metric = "tenantry_token_expiry_seconds"
		page := s.encryptedMetrics(token)
		if strings.Count(page, metric+"{") != 1 || !strings.Contains(page, metric+series) {
			t.Errorf("want only the series %s of %s:\n%s", series, metric, page)
		}
	}
	wantOnly(`{name="old"} -`)

	end := time.Now().Add(9999 * time.Second).Format(time.RFC3339)
	_, renewed := tokensEntry("new", "tenants: [acme], expires: "+end)
	if err := os.WriteFile(file, []byte("tokens:\n"+lasting+renewed), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.node.Reload(s.cfg); err != nil {
		t.Fatal(err)
	}
	wantOnly(`{name="new"} 9`)
}

func TestInvalidClientCertificatesCountAsRefusals(t *testing.T) {
	t.Parallel()
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.TLS.ClientCA = config.File(s.clients.File)
		s.cfg.Listen.RESP = "127.0.0.1:0"
	})
	expired := s.clients.Sign(&x509.Certificate{NotAfter: time.Now().Add(-time.Minute)})
	for _, address := range []string{s.node.RPC(), s.node.RESP()} {
		for _, pair := range []tlstest.Pair{{}, expired, s.cluster.Issue("crm")} {
			dialer := tls.Dialer{Config: s.as(s.clients, "", pair)}
			if c, err := dialer.DialContext(t.Context(), "tcp", address); err == nil {
				_, _ = io.ReadAll(c)
				_ = c.Close()
			}
		}
	}
	s.until("all handshakes have failed", func() bool {
		return strings.Contains(s.encryptedMetrics(""), "tenantry_tls_handshakes_failed_total 6\n")
	})
	for reason, count := range map[string]int{"missing": 0, "expired": 2, "unknown": 2} {
		want := fmt.Sprintf("tenantry_auth_refused_total{reason=%q} %d\n", reason, count)
		if !strings.Contains(s.encryptedMetrics(""), want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
}
