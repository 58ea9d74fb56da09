package node

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// withRoles renames the kind cost to role, whose events a node checks.
func withRoles(t *testing.T) Option {
	text, err := os.ReadFile(simulatedKinds)
	if err != nil {
		t.Fatal(err)
	}
	file := writeFile(t, bytes.ReplaceAll(text, []byte("cost"), []byte("role")))
	return func(cfg *config.Config) { cfg.Kinds.File = file }
}

func TestOwnersShareTheCheckOfAnEvent(t *testing.T) {
	inBubble(t, 2, func(c *testCluster) {
		const tenant = "t0"
		c.readAll("warming", c.nodes, []string{tenant}, "role")
		time.Sleep(30 * time.Second)
		announce := func(version uint64, want cache.State) (reads int) {
			before, value := c.origin.readCount(), fmt.Sprint(version)
			c.bus.announce(tenant, version)
			time.Sleep(10 * time.Second)
			for _, n := range c.serving() {
				a, ok, _ := n.shard.ReadCached(tenant, "role", "a", cache.ReadOptions{})
				if !ok || string(a.Value) != value || a.State != want {
					c.Errorf("%s has %s, %v, want %s, %v", n.name, a.Value, a.State, value, want)
				}
			}
			return c.origin.readCount() - before
		}
		if reads := announce(c.origin.change(tenant), cache.Fresh); reads != 1 {
			c.Errorf("%d origin reads for a committed change, want 1", reads)
		}
		announce(3, cache.Provisional) // rolled back
	}, withRoles(t), WithoutAudits)
}
