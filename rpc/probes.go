package rpc

import (
	"net/http"

	"github.com/tenantry/tenantry/rpc/internal/rest"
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
