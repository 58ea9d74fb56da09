package sizing_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// Each node adds 100 events a second. A row has the shards, and each master's share of a core and
// its clients.
func TestShardedBus(t *testing.T) {
	for _, c := range []struct {
		nodes     int
		heartbeat time.Duration
		want      string
	}{
		{100, time.Second, "3 | 13 % | 1400"},
		{1000, time.Second, "16 | 64 % | 4000"},
		{1000, 2 * time.Second, "16 | 37 % | 4000"},
	} {
		bus := sizing.Bus{Nodes: c.nodes, Events: 100 * c.nodes, Redis: &config.Redis{
			Mode: "cluster", Sharded: true, Connections: 16, Heartbeat: c.heartbeat,
		}}
		if got := texts(bus.Results()); got != c.want {
			t.Errorf("%d nodes, a heartbeat of %v: got %s, want %s", c.nodes, c.heartbeat, got, c.want)
		}
	}
}

// A row has the gossip and the connections of each node.
func TestMesh(t *testing.T) {
	for nodes, want := range map[int]string{
		10: "0.7 KB/s | 54", 100: "1.6 KB/s | 594", 1000: "6.7 KB/s | 5994",
	} {
		if got := texts(sizing.Mesh(nodes)); got != want {
			t.Errorf("%d nodes: got %s, want %s", nodes, got, want)
		}
	}
}

func texts(results []sizing.Result) string {
	var all []string
	for _, r := range results {
		all = append(all, r.Text)
	}
	return strings.Join(all, " | ")
}
