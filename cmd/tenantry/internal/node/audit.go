package node

import (
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/shard"
)

// newAuditor returns the auditor of a node that has joined its cluster.
func (n *Node) newAuditor(cfg *config.Config) *shard.Auditor {
	return shard.NewAuditor(n.member.shard, shard.AuditConfig{
		PerSecond: cfg.Telemetry.AuditPerSecond, MaxLag: cfg.Origin.MaxLag, HasRoom: n.origin.HasRoom,
		Invalidate: n.member.peers.Invalidate, Registerer: n.registry,
	})
}
