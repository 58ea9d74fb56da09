package shard

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
)

// The address of the bus leads a joining node to a new master, and the others still to the old one.
func TestImportFromOtherBusNeedsOrigin(t *testing.T) {
	runCluster(t, 3, Config{}, func(c *testCluster) {
		_, joining, tenants := c.startJoin(20)
		joining.bus.server.Store(1)
		joining.bus.reconnect()
		joining.node.Warm(c.Context(), 10*time.Second)
		owned := len(tenants) - joining.countCold(tenants)
		if lists := len(joining.origin.takeLists()); owned == 0 || lists != 2*owned {
			t.Errorf("%d lists of %d tenants", lists, owned)
		}
	})
}

// In a cluster, the other node may have had a mark up to proof_ttl earlier.
func TestResumeWatchOnUnorderedBus(t *testing.T) {
	for unordered, want := range map[bool][]string{
		false: {"proof", "nothing"}, true: {"proof", "early fresh 1", "nothing"},
	} {
		testNode(t, Config{}, func(f *fixture) {
			f.bus.setStatus(subscriber.ConnStatus{Live: true, Since: time.Now(), Unordered: unordered})
			f.node.ReceiveActivity([]Activity{{Tenant: "t", Watches: 1}})
			f.wait(10 * time.Second)
			f.event("t", "user", "early", "1")
			f.wait(6500 * time.Millisecond)
			w := f.watch("t", &WatchPosition{Mark: f.node.conns[0].marks.last()})
			defer w.close()
			f.wantUpdates(w, want...)
		})
	}
}
