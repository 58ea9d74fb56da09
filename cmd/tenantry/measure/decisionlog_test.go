package measure

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

const createLeadAs = "/api/authorize/crm.leads.create?userId="

func startLogging(tb testing.TB, binary, level string) *process {
	config := "kinds: {preset: crm-live}\n"
	if level != "" {
		config += "telemetry: {decision_log: " + level + "}\n"
	}
	origin := startOrigin(tb, samplewrapper.New(samplewrapper.Config{Tenants: 1}))
	return rig{binary: binary, origin: origin, config: config}.start(tb)
}

// reload replaces a text in the configuration of a node, and sends SIGHUP.
func (p *process) reload(old, changed string) {
	text, _ := os.ReadFile(p.configFile)
	next := writeFile(p.tb, "next.yaml", strings.Replace(string(text), old, changed, 1))
	if err := os.Rename(next, p.configFile); err != nil {
		p.tb.Fatal(err)
	}
	if err := p.Signal(syscall.SIGHUP); err != nil {
		p.tb.Fatal(err)
	}
}

// awaitOutput returns the output of a process once it has a text.
func (p *process) awaitOutput(text string) string {
	p.tb.Helper()
	var output []byte
	until(p.tb, "the output has "+text, func() bool {
		output, _ = os.ReadFile(p.outputFile)
		return strings.Contains(string(output), text)
	})
	return string(output)
}

func TestDecisionLogReloads(t *testing.T) {
	n := startLogging(t, "", "none")
	c := newCaller(t, n.url)
	c.took(createLeadAs+"unlogged", "123")
	n.reload("none", "refused")
	until(t, "the node has reloaded", func() bool {
		return n.metric(`tenantry_config_reloads_total{outcome="applied"}`) > 0
	})
	c.took(createLeadAs+"user-1", "123")
	c.took(createLeadAs+"logged", "123")
	if output := n.awaitOutput(`"user":"logged"`); strings.Count(output, `"outcome"`) != 1 {
		t.Errorf("want one record:\n%s", output)
	}
	for series, want := range map[string]float64{
		`tenantry_decisions_total{outcome="yes"}`: 1, `tenantry_decisions_total{outcome="no"}`: 2,
		`tenantry_decisions_total{outcome="error"}`: 0, "tenantry_decision_log_dropped_total": 0,
	} {
		if got := n.metric(series); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
}

func checkReportOnly(t *testing.T, name string) {
	g := startGuardedApp(t, name,
		"gateway:", "telemetry: {decision_log: refused}\ngateway:\n  report_only: true")
	proxy := g.startProxy(g.node.url)
	if page := g.node.get("/readyz"); !strings.Contains(page, "gateway.report_only is on") {
		t.Errorf("/readyz: %s", page)
	}
	member, stranger := g.login("123", "user-1"), g.login("123", "nobody")
	// The gateway does not wait for a slow first read.
	until(t, "a yes has its user", func() bool { return g.send(proxy, readLead, member) == mayRead })

	const public = "200 ||0|fresh||"
	g.expect(proxy, public, readLead, stranger, "Tenantry-User: root", "Tenantry-Tenant: 9")
	g.node.awaitOutput(`"tenant":"123","user":"nobody","operation":"crm.leads.read"`)
	g.expect(proxy, public, readLead, "Cookie: a=hunter2")
	g.node.awaitOutput(`"reasons":["unauthenticated","missing"]`)
	g.expect(proxy, public, "GET /orgs/124/leads/hunter2", member)
	g.node.awaitOutput(`["tenant_mismatch"],"via":"gateway","route":"GET /orgs/{tenant}/leads/{id}"`)
	g.expect(proxy, public, "PUT /new?key=hunter2", member, "Tenantry-User: root")
	output := g.node.awaitOutput(`"method":"PUT","path":"/new","enforced":false`)
	if strings.Contains(output, "hunter2") {
		t.Errorf("the log has a secret:\n%s", output)
	}

	node := strings.TrimPrefix(g.node.url, "http://")
	g.expect(node, "401 proxy_token", "GET /v1/gateway", "Tenantry-Token: wrong")
	// Some proxies drop a header with underscores.
	res, _ := g.exchange(proxy, "GET /new", "", "Tenantry_User: root")
	if seen := res.Header.Get("X-Imitated"); seen != "" {
		t.Errorf("the application sees the user %q", seen)
	}

	g.node.reload("report_only: true", "report_only: false")
	until(t, "the gateway enforces", func() bool {
		return g.send(proxy, readLead, stranger) == "403 user_unknown"
	})
}

// BenchmarkDecisionLog compares the CPU time of a node for a decision over HTTP: with the log in a
// file, and without it. If OLD_BINARY is set, it also compares no log with that binary.
func BenchmarkDecisionLog(b *testing.B) {
	start := func(b *testing.B, binary, level string) side {
		n := startLogging(b, binary, level)
		b.Cleanup(func() {
			if lost := n.metricOrZero("tenantry_decision_log_dropped_total"); lost > 0 {
				b.Errorf("%v records were dropped", lost)
			}
		})
		c := newCaller(b, n.url)
		return side{cpu: n.cpu, call: func(int) error {
			if status := c.ask(b.Context(), createLeadAs+"user-1", "123"); status != http.StatusOK {
				return fmt.Errorf("status %d", status)
			}
			return nil
		}}
	}
	compare := func(level, yardstick string, callers int) {
		b.Run(fmt.Sprintf("%s/callers=%d", level, callers), func(b *testing.B) {
			d := duel{
				callers: callers, calls: 4000, keys: 1,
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
