package engine

import (
	"context"
	"fmt"
	"slices"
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

// awaitHotTenants returns when each node has a tenant in its hot cache, or after a minute. Only
// then does a fault meet the streams between the nodes.
func (r *Run) awaitHotTenants(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cold := r.Cluster.Running()
	for len(cold) > 0 && testbed.Sleep(waiting, settleInterval) {
		cold = slices.DeleteFunc(cold, func(n *testbed.Node) bool {
			m, err := n.Metrics(waiting)
			tenants, hasHotCache := m["tenantry_hot_tenants"] // older releases lack it
			return err == nil && (tenants > 0 || !hasHotCache)
		})
	}
	for _, n := range cold {
		r.cold = append(r.cold, n.Name)
	}
}

// missedHot checks the whole run: copies gave a good share of the decisions that reached no owner.
// Otherwise the run says nothing about them.
func (r *Run) missedHot() []string {
	if r.HotDecisions == 0 {
		return nil
	}
	if len(r.cold) > 0 && !r.OnlyPromise {
		return []string{fmt.Sprintf("no tenant got into the hot caches of %v", r.cold)}
	}
	least := 0.2
	switch {
	case r.Quiet < heatTime, !r.LiveBalances: // other balances are never copied
		least = 0
	case r.ConfirmNo: // most decisions are denials
		least /= 2
	}
	foreign := r.sum("decisions") * (1 - float64(replicas)/float64(r.Nodes))
	if r.samples.hot.sum > least*foreign {
		return nil
	}
	return []string{fmt.Sprintf("hot caches gave %.0f of about %.0f decisions at other nodes than "+
		"owners, want over %.0f %%", r.samples.hot.sum, foreign, 100*least)}
}
