package node

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// currentLoad returns the reads of the origin at this moment, and the rest of a recovery.
func (n *Node) currentLoad() *tenantryv1.NodeLoad {
	reads, left := n.origin.Load(), n.shard.Recovery()
	return &tenantryv1.NodeLoad{
		OriginLimit: uint32(reads.Limit), OriginInFlight: uint32(reads.InFlight),
		OriginWaiting: uint32(reads.Waiting), OriginOverloaded: reads.Overloaded,
		RecoveryTenants: uint32(left.Tenants), RecoveryLists: uint32(left.Lists),
	}
}

// overload returns the text for /readyz while the origin is overloaded. The node stays ready,
// because all nodes share the origin, and this one still answers from memory.
func (n *Node) overload() []string {
	reads := n.origin.Load()
	if !reads.Overloaded {
		return nil
	}
	return []string{
		fmt.Sprintf("the origin is overloaded: limit %d, waiting %d", reads.Limit, reads.Waiting),
	}
}

func (n *Node) registerLoadMetrics() {
	overloaded := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_origin_overloaded",
		Help: "1 if reads of clients have lately waited long for the origin, or found no room, else 0.",
	}, func() float64 {
		if n.origin.Load().Overloaded {
			return 1
		}
		return 0
	})
	lists := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_recovery_lists",
		Help: "Lists that loading tenants and tenants in doubt still need, from the origin or from " +
			"another owner.",
	}, func() float64 { return float64(n.shard.Recovery().Lists) })
	n.registry.MustRegister(overloaded, lists)
}
