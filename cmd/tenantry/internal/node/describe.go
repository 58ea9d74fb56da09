package node

import (
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/samples"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
)

// describe returns the state of this node for operators, except for its readiness.
func (n *Node) describe() *tenantryv1.GetNodeResponse {
	m := &tenantryv1.GetNodeResponse{
		Node: n.name, Uptime: durationpb.New(time.Since(n.started).Round(time.Second)),
		Memory: uint64(readMemory().used), MemoryLimit: uint64(n.limits.current.Load().Memory),
		TenantBytes: uint64(n.cache.Bytes()), TenantBytesLimit: uint64(n.memory.budget()),
	}
	open, limit := n.rpc.Connections()
	m.Connections, m.ConnectionsLimit = uint32(open), uint32(limit)

	s := n.settings.Load()
	m.Dev = s.cfg.IsDev
	m.Replica = s.cfg.IsReplica()
	if s.cfg.Kinds.File == "" {
		m.Preset = s.cfg.Kinds.Preset
	}
	for _, k := range s.kinds.Kinds() {
		if k.Cache().Class != cache.OnDemand {
			m.Kinds = append(m.Kinds, k.Name())
		}
	}
	slices.Sort(m.Kinds)
	o := s.decisions
	m.Decisions = &tenantryv1.DecisionSettings{
		ActiveStatuses: s.cfg.Kinds.ActiveStatuses, HasCosts: s.kinds.Kind("credit-config") != nil,
		Options: &tenantryv1.DecisionOptions{
			Payer: tenantryv1.DecisionOptions_Payer(o.Payer), FreeUnpriced: o.FreeUnpriced, Plan: o.Plan,
			Exceptions: o.Exceptions, Unlimited: o.Unlimited,
		},
	}
	return m
}

// reachable returns a listening address. If that is unspecified (0.0.0.0), the host under which
// others reach this node replaces it.
func reachable(listening net.Addr, advertised string) string {
	tcp, ok := listening.(*net.TCPAddr)
	if host, _, err := net.SplitHostPort(advertised); ok && err == nil && tcp.IP.IsUnspecified() {
		_, port, _ := net.SplitHostPort(listening.String())
		return net.JoinHostPort(host, port)
	}
	return listening.String()
}

// newHistory samples a few metrics. They get a registry of their own, because others scan all
// tenants.
func newHistory(log *slog.Logger, sampled ...[]prometheus.Collector) *samples.History {
	reg := prometheus.NewRegistry()
	reg.MustRegister(slices.Concat(sampled...)...)
	return samples.New(reg, log)
}

// historyMessage adds the last faults to [samples.History.Message].
func (n *Node) historyMessage(limit int) *tenantryv1.GetHistoryResponse {
	const maxFaults = 32
	m := n.history.Message(n.name, limit)
	for _, f := range n.faults.Recent(maxFaults) {
		m.Faults = append(m.Faults, rpc.FaultMessage(&f, n.name))
	}
	return m
}
