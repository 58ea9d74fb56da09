package sizing_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// TestSizingPage compares the table of the sharded bus with the formulas.
func TestSizingPage(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ nodes, seconds int }{
		"100 nodes": {100, 1}, "1,000 nodes": {1000, 1}, "1,000 nodes, `heartbeat: 2s`": {1000, 2},
	} {
		l := sizing.Bus{Nodes: c.nodes, Events: 100 * c.nodes, Redis: &config.Redis{
			Mode: "cluster", Sharded: true, Connections: 16,
			Heartbeat: time.Duration(c.seconds) * time.Second,
		}}
		cells := []string{name}
		for _, r := range l.Results() {
			cells = append(cells, r.Text)
		}
		if row := "| " + strings.Join(cells, " | ") + " |"; !strings.Contains(string(page), row) {
			t.Errorf("the page lacks the row %s", row)
		}
	}
}

func TestMeshOnSizingPage(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range sizing.Mesh(10) {
		row := "| " + r.Text + " | " + sizing.Mesh(100)[i].Text + " | " + sizing.Mesh(1000)[i].Text + " |"
		if !strings.Contains(strings.ReplaceAll(string(page), ",", ""), row) {
			t.Errorf("the page lacks the row %s", row)
		}
	}
}
