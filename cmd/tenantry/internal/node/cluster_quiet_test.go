//go:build !race

// This test counts requests through 16 simulated hours, which take the race detector many minutes.
// The detector sees tenants lapse and return in TestLapsedTenantsMoveWithoutTheOrigin.

package node

import "testing"

// Without a cache, a decision costs four requests.
func TestQuietTenantsCostLessThanNoCache(t *testing.T) {
	t.Parallel()
	nodes, tenants := 3, 400
	if small() {
		nodes, tenants = 1, 40
	}
	for _, preset := range []string{"crm", "crm-live"} {
		t.Run(preset, func(t *testing.T) {
			withCRM(t, nodes, "kinds: {preset: "+preset+"}", func(c *testCluster, s *crmService) {
				requests, waits := quietCost(c, s, tenants, 3)
				c.Logf("%.2f requests for a decision, and %.0f %% wait", requests, 100*waits)
				if requests > 3.2 {
					c.Error("want at most 3.2")
				}
			})
		})
	}
}
