package subscriber_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// A slot may move away and back between two heartbeats. Only the end of its subscriptions shows it.
func TestMovedSlotNeedsNoHeartbeat(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{
		Users: []string{user + shardedRights + clusterRights},
	})
	cfg := secured(&c.Group, subscriber.ModeCluster, c.Addrs()[0])
	cfg.Sharded, cfg.Heartbeat, cfg.ProofTTL = true, time.Hour, 3*time.Hour
	f := follow(t, cfg)
	f.works()
	must(t, c.MoveSlot(t.Context(), "prod:crm:{a}:roles", 0))
	f.awaitLine(t, "doubt topology")
}
