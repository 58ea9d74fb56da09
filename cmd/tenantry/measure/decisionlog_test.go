package measure

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

const createLeadAs = "/api/authorize/crm.leads.create?userId="

func startLogging(tb testing.TB, binary, level string) *nodetest.Process {
	config := "kinds: {preset: crm-live}\n"
	if level != "" {
		config += "telemetry: {decision_log: " + level + "}\n"
	}
	origin := nodetest.StartOrigin(tb, samplewrapper.New(samplewrapper.Config{Tenants: 1}))
	return nodetest.Rig{Binary: binary, Origin: origin, Config: config}.Start(tb)
}

func TestDecisionLogReloads(t *testing.T) {
	n := startLogging(t, "", "none")
	c := newCaller(t, n.URL)
	c.took(createLeadAs+"unlogged", "123")
	n.Reload("none", "refused")
	nodetest.Until(t, "the node has reloaded", func() bool {
		return n.Metric(`tenantry_config_reloads_total{outcome="applied"}`) > 0
	})
	c.took(createLeadAs+"user-1", "123")
	c.took(createLeadAs+"logged", "123")
	if output := n.AwaitOutput(`"user":"logged"`); strings.Count(output, `"outcome"`) != 1 {
		t.Errorf("want one record:\n%s", output)
	}
	for series, want := range map[string]float64{
		`tenantry_decisions_total{outcome="yes"}`: 1, `tenantry_decisions_total{outcome="no"}`: 2,
		`tenantry_decisions_total{outcome="error"}`: 0, "tenantry_decision_log_dropped_total": 0,
	} {
		if got := n.Metric(series); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
}

// BenchmarkDecisionLog compares the CPU time of a node for a decision over HTTP: with the log in a
// file, and without it. If OLD_BINARY is set, it also compares no log with that binary.
func BenchmarkDecisionLog(b *testing.B) {
	start := func(b *testing.B, binary, level string) side {
		n := startLogging(b, binary, level)
		b.Cleanup(func() {
			if lost := n.MetricOrZero("tenantry_decision_log_dropped_total"); lost > 0 {
				b.Errorf("%v records were dropped", lost)
			}
		})
		c := newCaller(b, n.URL)
		return side{cpu: n.CPU, call: func(int) error {
			if status := c.ask(b.Context(), createLeadAs+"user-1", "123"); status != http.StatusOK {
				return fmt.Errorf("status %d", status)
			}
			return nil
		}}
	}
	compare := func(level, yardstick string, callers int) {
		b.Run(fmt.Sprintf("%s/callers=%d", level, callers), func(b *testing.B) {
			d := duel{
				callers: callers, calls: testsize.Choose(400, 4000), keys: 1,
				ours: start(b, "", level), yardstick: start(b, yardstick, ""),
			}
			d.run(b)
			d.report(b, "cpu-µs/call", cpuPerCall)
		})
	}
	compare("all", "", 1)
	compare("all", "", 16)
	if old := os.Getenv("OLD_BINARY"); old != "" {
		compare("none", old, 16)
	}
}
