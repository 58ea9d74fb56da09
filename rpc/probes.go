package rpc

import (
	"net/http"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
	"github.com/tenantry/tenantry/rpc/peers"
)

// isProbe reports whether a request is a health check. Some platforms have only one port for those
// and for clients.
func isProbe(r *http.Request) bool {
	if r.URL.Path != "/healthz" && r.URL.Path != "/readyz" {
		return false
	}
	return r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
}

// serveProbe answers a health check on the rpc port. That port may be public, so the answer has no
// reasons.
func serveProbe(w http.ResponseWriter, r *http.Request, readiness Readiness) {
	if r.URL.Path == "/healthz" {
		serveHealthz(w, r)
		return
	}
	if ready, _, _ := readiness.Readiness(); !ready {
		rest.WriteJSON(w, http.StatusServiceUnavailable, []byte(`{"ready":false}`))
		return
	}
	rest.WriteJSON(w, http.StatusOK, []byte(`{"ready":true}`))
}

// maxScrapes bounds the concurrent scrapes of the rpc port. Each holds all metrics in memory.
const maxScrapes = 32

// telemetry is the part of the admin port that the rpc port serves with [Config.Telemetry].
type telemetry struct {
	recognize       auth.Authenticate
	metrics, readyz http.Handler
}

func newTelemetry(cfg AdminConfig) *telemetry {
	cfg.RefuseServices = func(*http.Request) string { return "" } // this port has all data anyway
	return &telemetry{
		recognize: cfg.Recognize, metrics: cfg.serveMetrics(maxScrapes), readyz: cfg.serveReadyz(),
	}
}

// handlerOf returns nil if a request is not for t, or if t is nil.
func (t *telemetry) handlerOf(r *http.Request) http.Handler {
	// The header of other nodes lets a request bypass TLS, and nothing here checks its value.
	if t == nil || r.Header.Get(peers.SecretHeader) != "" {
		return nil
	}
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if r.URL.Path == "/metrics" && isRead {
		return t.metrics
	}
	if r.URL.Path != "/readyz" || !isProbe(r) {
		return nil
	}
	_, err := request.Identify(r.Context(), t.recognize, r.Header)
	if err != nil { // the reasons may name hosts and users
		return nil
	}
	return t.readyz
}
