package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	// hotDecisions counts the decisions that nodes have made from their hot caches.
	hotDecisions = "hot decisions"
	// heatTime is how long nodes need after a fault until copies last: they read new data twice.
	heatTime = 10 * time.Second
)

// forwards reports whether some nodes lack a tenant.
func (s *Settings) forwards() bool { return s.HasRing() && s.Nodes > replicas }

// hotCount adds up tenantry_hot_decisions_total, also of the processes that a fault has ended.
type hotCount struct {
	last map[string]float64 // by node
	sum  float64
}

// watch reads the metric of each node now and then, until ctx ends.
func (h *hotCount) watch(ctx context.Context, cluster *testbed.Cluster) {
	const interval = 2 * time.Second
	h.last = make(map[string]float64)
	for testbed.Sleep(ctx, interval) {
		for _, n := range cluster.Running() {
			asking, cancel := context.WithTimeout(ctx, interval/4)
			values, err := n.Metrics(asking)
			cancel()
			if err == nil { // it may be frozen
				h.add(n.Name, values["tenantry_hot_decisions_total"])
			}
		}
	}
}

func (h *hotCount) add(node string, total float64) {
	if total < h.last[node] { // a new process
		h.last[node] = 0
	}
	h.sum += total - h.last[node]
	h.last[node] = total
}

// UsedHotCache checks the whole run: copies gave a good share of the decisions that reached no
// owner. Otherwise the run says nothing about them.
func UsedHotCache(r *Run, row *Row) string {
	if r.HotDecisions == 0 || row != r.rows[len(r.rows)-1] {
		return ""
	}
	least := 0.2
	switch {
	case r.Quiet < heatTime:
		least = 0
	case r.ConfirmNo: // most decisions are denials
		least /= 2
	}
	foreign := r.sum("decisions") * (1 - float64(replicas)/float64(r.Nodes))
	if r.hot.sum > least*foreign {
		return ""
	}
	return fmt.Sprintf("hot caches gave %.0f of about %.0f decisions at other nodes than owners, "+
		"want over %.0f %%", r.hot.sum, foreign, 100*least)
}
