// Package handlertest is for Tenantry's own tests. It configures the handlers of rpc for an
// [rpctest.Node]. The tests of the packages below rpc need rpctest too, so that cannot import rpc.
package handlertest

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/origin"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// Secret authenticates the nodes of a test.
const Secret = "between-the-nodes-of-a-test"

// Config returns the settings of a member that has no others, with the defaults of the product. Its
// hot cache is empty unless the test runs the handler.
func Config(n *rpctest.Node, name string) rpc.Config {
	return rpc.Config{
		Node: n, Auditor: n.Auditor, Proxy: noProxy{},
		Process: rpc.Process{
			Name: name, ID: "process-" + name, Readiness: n, Load: noLoad, Drain: n.Drain,
			Describe: func() *tenantryv1.GetNodeResponse { return &tenantryv1.GetNodeResponse{Node: name} },
			History:  func(int) *tenantryv1.GetHistoryResponse { return new(tenantryv1.GetHistoryResponse) },
		},
		Cluster: &rpc.Cluster{
			Epoch: func() uint64 { return 42 }, Secret: Secret,
			Accept: func(context.Context) bool { return true },
		},
		Members: func() []rpc.Member {
			return []rpc.Member{{Name: name, State: tenantryv1.Member_STATE_READY, BusLive: true}}
		},
		Authenticate: auth.Anonymous,
		Names: rpc.Names{
			FoldTenant: func(tenant string) string { return tenant },
			FoldKey:    func(_, key string) string { return key },
			Spelling:   func() peers.Spelling { return "exact" },
		},
		Decisions:   Deciding(rpc.DecisionOptions{}),
		DecisionLog: rpc.DecisionLog{Level: func() string { return "none" }},
		Gateway:     func() *rpc.Gateway { return new(rpc.Gateway) },
		Limits: rpc.Limits{
			TenantRate:    func(string) (perSecond, burst int) { return 0, 0 },
			TenantRefused: func(string) {}, ResponseRefused: func(string) {},
			ResponseBytes: func() int64 { return 256 << 20 },
			HotBytes:      func() int64 { return 32 << 20 },
			Share:         func() float64 { return 1 },
			Origin: rpc.OriginLimits{
				Limit: func(string) int { return 0 }, Share: origin.TenantShare, Slots: 64,
				Timeout: 2 * time.Second,
			},
		},
		ProofTTL: rpctest.ProofTTL, Bound: rpctest.Bound, Logger: slog.New(slog.DiscardHandler),
	}
}

// PeersConfig returns the settings with which a node calls others. Without a transport, it dials.
func PeersConfig(name string, transport http.RoundTripper) peers.Config {
	return peers.Config{
		Self: name, Secret: Secret, Transport: transport, Logger: slog.New(slog.DiscardHandler),
		Epoch:    func() uint64 { return 1 },
		Spelling: func() peers.Spelling { return "exact" },
		Members:  func() []shard.Peer { return nil },
		CPUWait:  func() time.Duration { return 0 },
	}
}

// Deciding returns [rpc.Config.Decisions] for some options.
func Deciding(options rpc.DecisionOptions) func() rpc.DecisionSettings {
	settings := rpc.DecisionSettings{Active: []string{"active"}, Options: options}
	return func() rpc.DecisionSettings { return settings }
}

// ConfirmNo makes confirm_no follow a function.
func ConfirmNo(c *rpc.Config, isOn func() bool) {
	others := c.Decisions
	c.Decisions = func() rpc.DecisionSettings {
		settings := others()
		settings.ConfirmNo = isOn()
		return settings
	}
}

// AdminConfig returns the settings of an admin port without services.
func AdminConfig(readiness rpc.Readiness) rpc.AdminConfig {
	metrics := prometheus.NewRegistry()
	return rpc.AdminConfig{
		Readiness: readiness, Faults: faults.New(), Load: noLoad, Metrics: metrics,
		OperatorMetrics: metrics, Authenticate: auth.Anonymous, Recognize: auth.Anonymous,
		Services: http.NotFoundHandler(), RefuseServices: func(*http.Request) string { return "" },
	}
}

func noLoad() *tenantryv1.NodeLoad { return nil }

// noProxy is the proxy of a node without kinds for its routes.
type noProxy struct{}

// Forward implements [rpc.Proxy].
func (noProxy) Forward(_ context.Context, _, kind string, _ []string,
	_ string) (*rpc.ProxyResponse, error) {
	return nil, &shard.UnknownKindError{Kind: kind}
}
