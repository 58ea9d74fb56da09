package rpc_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func TestProbesOnTheRPCPort(t *testing.T) {
	node := rpctest.NewNode(t)
	cfg := handlertest.Config(node, "n1")
	cfg.Authenticate = refuse
	h := rpc.NewHandler(cfg)
	for _, tt := range []struct {
		path    string
		reasons []string
		status  int
		body    string
	}{
		{"/readyz", nil, 200, `{"ready":true}`},
		{"/readyz?verbose", []string{"draining"}, 503, `{"ready":false}`},
		{"/healthz", []string{"draining"}, 200, `{"alive":true}`},
	} {
		node.SetReadiness(tt.reasons, []string{"the bus is not live"})
		for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(method, tt.path, nil))
			if w.Code != tt.status || w.Body.String() != tt.body {
				t.Errorf("%s %s: got %d %s", method, tt.path, w.Code, w.Body)
			}
		}
	}
}
