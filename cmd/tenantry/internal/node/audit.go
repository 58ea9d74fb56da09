package node

import (
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/shard"
)

// newAuditor returns the auditor of a node that has its role.
func (n *Node) newAuditor(cfg *config.Config) *shard.Auditor {
	c := shard.AuditConfig{
		PerSecond: cfg.Telemetry.AuditPerSecond, MaxLag: cfg.Origin.MaxLag, HasRoom: n.origin.HasRoom,
		Registerer: n.registry,
	}
	if n.member != nil {
		c.Invalidate = n.member.peers.Invalidate
	}
	return shard.NewAuditor(n.shard, c)
}
