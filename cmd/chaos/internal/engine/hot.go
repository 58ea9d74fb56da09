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
	// plainReads counts the answered reads without constraints. foreignReads counts those at other
	// nodes than owners, and hotReads those that hot caches have answered.
	plainReads, foreignReads, hotReads = "plain reads", "foreign reads", "hot reads"
	// heatTime is how long nodes need after a fault until copies last: they read new data twice.
	heatTime = 10 * time.Second
)

// forwards reports whether some nodes lack a tenant.
func (s *Settings) forwards() bool { return s.HasRing() && s.Nodes > replicas }

// hasHotTenants reports whether clients keep some tenants in the hot caches.
func (s *Settings) hasHotTenants() bool { return s.HotDecisions+s.HotReads > 0 }

// awaitHotTenants returns when each node has a tenant in its hot cache, or after a minute. Only
// then does a fault meet the streams between the nodes.
func (r *Run) awaitHotTenants(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cold := r.Cluster.Running()
	for len(cold) > 0 && testbed.Sleep(waiting, settleInterval) {
		cold = slices.DeleteFunc(cold, func(n *testbed.Node) bool {
			m, err := n.Metrics(waiting)
			return err == nil && m["tenantry_hot_tenants"] > 0
		})
	}
	for _, n := range cold {
		r.cold = append(r.cold, n.Name)
	}
}

// missedHot checks the whole run: copies gave a good share of the decisions and of the plain reads
// that reached no owner. Otherwise the run says nothing about them.
func (r *Run) missedHot() (missed []string) {
	if len(r.cold) > 0 && !r.OnlyPromise {
		return []string{fmt.Sprintf("no tenant got into the hot caches of %v", r.cold)}
	}
	require := func(what string, hot, least float64) {
		if r.Quiet < heatTime {
			least = 0
		}
		if foreign := r.foreign(what); hot <= least*foreign {
			missed = append(missed, fmt.Sprintf("hot caches gave %.0f of about %.0f %s at other nodes "+
				"than owners, want over %.0f %%", hot, foreign, what, 100*least))
		}
	}

	if r.HotDecisions > 0 {
		least := 0.2
		switch {
		case !r.LiveBalances: // other balances are never copied
			least = 0
		case r.ConfirmNo: // most decisions are denials
			least /= 2
		}
		require("decisions", r.samples.hotDecisions.sum, least)
	}
	if r.HotReads > 0 {
		const least = 0.1 // most reads are for cold tenants
		require(plainReads, r.samples.hotReads.sum, least)
	}
	return missed
}

// foreign estimates how many of the answers that rows count under a name came from a node that does
// not own the tenant. Clients choose nodes at random.
func (r *Run) foreign(value string) float64 {
	return r.sum(value) * (1 - float64(replicas)/float64(r.Nodes))
}
