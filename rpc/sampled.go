package rpc

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Sampled returns the metrics of requests, answers, and decisions. They are cheap to read.
func (h *Handler) Sampled() []prometheus.Collector {
	all := append(h.redis.Requests.Sampled(), h.redis.Dispatcher.Sampled()...)
	return append(all, h.decisions.Metrics()...)
}

// IsClientCall reports whether the label "method" of a metric names a unary call of applications:
// no stream, and no call of nodes or operators.
func IsClientCall(method string) bool {
	switch service, _, _ := strings.Cut(method, "/"); service {
	case "resp", tenantryv1connect.DecisionServiceName:
		return true
	case tenantryv1connect.SessionServiceName:
		return strings.HasSuffix(method, "/Read")
	case "", tenantryv1connect.CacheServiceName, tenantryv1connect.EntitlementServiceName:
		return !strings.HasSuffix(strings.ToLower(method), "/watch")
	}
	return false
}
