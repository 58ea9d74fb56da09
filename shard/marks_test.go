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

// The other owner may have had its second doubt, so it cannot know that the watch needs a reset.
func TestWatchHasNoMarkBeforeSecondDoubt(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		for _, isDue := range []bool{false, true, false} {
			f.bus.setStatus(subscriber.ConnStatus{Live: true, Since: time.Now(), DoubtDue: isDue})
			f.wait(2 * time.Second)
			var mark uint64
			_ = f.node.Watch(f.Context(), "t", WatchOptions{}, func(u *Update) error {
				mark = u.Position.Mark
				return errDown
			})
			if (mark == 0) != isDue {
				f.Errorf("mark %d while the doubt is due: %v", mark, isDue)
			}
		}
	})
}

// It needs no marks, which the bus may not permit.
func TestImportBeforeSecondDoubt(t *testing.T) {
	for name, tc := range map[string]struct{ exporterDue, importerDue, imports bool }{
		"both are due":             {true, true, true},
		"only the importer is due": {false, true, true},
		"only the exporter is due": {true, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, Config{}, func(c *testCluster) {
				others, joining, tenants := c.startJoin(20)
				status := subscriber.ConnStatus{Live: true, Since: time.Now(), DoubtDue: tc.exporterDue}
				for _, other := range others {
					other.bus.setStatus(status)
				}
				status.DoubtDue = tc.importerDue
				joining.bus.setStatus(status)
				joining.node.Warm(c.Context(), 10*time.Second)
				owned := len(tenants) - joining.countCold(tenants)
				if lists := len(joining.origin.takeLists()); owned == 0 || (lists == 0) != tc.imports {
					t.Errorf("%d lists of %d tenants", lists, owned)
				}
			})
		})
	}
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
			w := f.watch("t", &WatchPosition{Mark: f.node.conns[0].marks.position()})
			defer w.close()
			f.wantUpdates(w, want...)
		})
	}
}
