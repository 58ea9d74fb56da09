package acceptance

import (
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// expiry is the end of a secret. Nodes cannot prevent its harm, so they must tell somebody.
type expiry struct {
	setEnd        func(*production, time.Time)
	warning, page string // the alerts before and after the end
	logLine       string
}

func (e *expiry) run(p *production) {
	holds := startPrometheus(p)
	warns := fmt.Sprintf(`ALERTS{alertstate="firing", alertname=%q}`, e.warning)
	pages := fmt.Sprintf(`ALERTS{alertstate="firing", alertname=%q, severity="page"}`, e.page)
	if holds(warns) {
		p.t.Errorf("%s fires a year before the end", e.warning)
	}

	e.endIn(p, 13*24*time.Hour)
	nodetest.Until(p.t, e.warning+" fires", func() bool { return holds(warns) })
	if holds(pages) {
		p.t.Errorf("%s fires before the end", e.page)
	}

	const lifetime = 5 * time.Second
	e.endIn(p, lifetime)
	keepAsking(lifetime)
	p.balancer.Restart() // open connections outlive a certificate
	nodetest.Until(p.t, e.page+" fires", func() bool { return holds(pages) })
	nodetest.Until(p.t, "a node logs "+e.logLine, func() bool {
		return slices.ContainsFunc(p.nodes, func(n *nodetest.Process) bool {
			return strings.Contains(n.Output(), e.logLine)
		})
	})
}

// endIn replaces the secret. Nodes reload at once, because they refuse an expired certificate.
func (e *expiry) endIn(p *production, lifetime time.Duration) {
	e.setEnd(p, time.Now().Add(lifetime))
	for _, n := range p.nodes {
		p.must(n.Signal(syscall.SIGHUP))
	}
}

const prometheusConfig = `global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
- job_name: tenantry
  scheme: https
  authorization: {credentials: %q}
  tls_config: {ca_file: %q}
  static_configs: [{targets: [%s]}]
`

// startPrometheus runs the shipped rules with shorter times. The result reports whether an
// expression has a value.
func startPrometheus(p *production) (holds func(expression string) bool) {
	shipped, err := os.ReadFile("../../../deploy/monitoring/alerts.yaml")
	p.must(err)
	rules := regexp.MustCompile(`\[\d+[mh]\]`).ReplaceAllString(string(shipped), "[10s]")
	rules = regexp.MustCompile(`for: \d+[mh]`).ReplaceAllString(rules, "for: 2s")
	var targets []string
	for _, n := range p.nodes {
		targets = append(targets, `"127.0.0.1:`+portOf(n.Admin)+`"`)
	}
	config := fmt.Sprintf(prometheusConfig, nodetest.WriteFile(p.t, "alerts.yaml", rules),
		p.secrets.opsToken, p.secrets.authority.File, strings.Join(targets, ", "))
	address := nodetest.FreeAddress(p.t)
	nodetest.Spawn(p.t, nil, "prometheus", "--web.listen-address", address,
		"--config.file", nodetest.WriteFile(p.t, "prometheus.yaml", config),
		"--storage.tsdb.path", p.t.TempDir())

	api := "http://" + address + "/api/v1/query?query="
	holds = func(expression string) bool {
		page, err := nodetest.Fetch(api + url.QueryEscape(expression))
		p.must(err)
		return strings.Contains(page, `"value":`)
	}
	nodetest.Until(p.t, "Prometheus has watched long enough for an alert", func() bool {
		return nodetest.Answers(api+"up") && holds("min(sum_over_time(up[1m])) > 4")
	})
	return holds
}
