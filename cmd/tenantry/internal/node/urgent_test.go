package node

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/peers"
)

func TestNodesAndProbesAreUrgent(t *testing.T) {
	for name, tc := range map[string]struct {
		url, header       string
		isHTTP2, isUrgent bool
	}{
		"node with TLS":    {url: "https://" + config.NodeName, isUrgent: true},
		"node on HTTP/1.1": {url: "http://a", header: peers.SecretHeader, isUrgent: true},
		"node on HTTP/2":   {url: "http://a", header: peers.SecretHeader, isHTTP2: true, isUrgent: true},
		"readiness probe":  {url: "http://a/readyz", isUrgent: true},
		"liveness probe":   {url: "http://a/healthz", isUrgent: true},
		"caller with TLS":  {url: "https://tenantry.example.com"},
		"caller":           {url: "http://a/v1/tenants/readyz", header: "Authorization"},
		"caller on HTTP/2": {url: "http://a", header: "Authorization", isHTTP2: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first := firstBytes(t, tc.url, tc.header, tc.isHTTP2)
				if len(first) == 0 || urgency()(first) != tc.isUrgent {
					t.Errorf("urgent: %v, with %q", !tc.isUrgent, first)
				}
			})
		})
	}
}

// firstBytes returns what net/http sends before a server has answered, as far as a node looks.
func firstBytes(t *testing.T, url, header string, isHTTP2 bool) (first []byte) {
	client, server := net.Pipe()
	transport := &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return client, nil },
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12}, Protocols: new(http.Protocols),
	}
	transport.Protocols.SetHTTP1(!isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(isHTTP2)
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if header != "" {
		req.Header.Set(header, "secret")
	}
	go func() {
		if res, err := transport.RoundTrip(req); err == nil {
			_ = res.Body.Close()
		}
	}()
	_ = server.SetReadDeadline(time.Now().Add(time.Second))
	first, _ = io.ReadAll(io.LimitReader(server, 2<<10))
	_ = server.Close()
	return first
}
