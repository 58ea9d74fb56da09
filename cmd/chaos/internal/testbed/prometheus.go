package testbed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"strings"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// Prometheus scrapes the nodes of a cluster every second.
type Prometheus struct {
	program nodetest.Program
	at      string // host:port
	http    http.Client
}

// StartPrometheus starts a Prometheus with a file of rules. [Cluster.Close] ends it.
func (c *Cluster) StartPrometheus(ctx context.Context, rules string) (*Prometheus, error) {
	at, err := c.ports.Reserve()
	if err != nil {
		return nil, err
	}
	path, err := exec.LookPath("prometheus")
	if err != nil {
		return nil, err
	}
	if err := c.write("prometheus.yml", c.prometheusConfig(rules)); err != nil {
		return nil, err
	}
	p := &Prometheus{at: at}
	c.prepare(&p.program, "prometheus", path,
		"--config.file=prometheus.yml", "--storage.tsdb.path=prometheus", "--web.listen-address="+at)
	if err := p.program.Start(); err != nil {
		return nil, err
	}
	c.prometheus = p
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		_, err := p.Query(ctx, "vector(1)")
		if err == nil {
			return p, nil
		}
		if !Sleep(ctx, 10*pollInterval) {
			return nil, p.program.WithLog(err)
		}
	}
}

func (c *Cluster) prometheusConfig(rules string) string {
	var targets []string
	for _, n := range c.Nodes() {
		targets = append(targets, n.admin)
	}
	text := fmt.Sprintf(`global: {scrape_interval: 1s, scrape_timeout: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: tenantry
    static_configs: [{targets: ["%s"]}]
`, rules, strings.Join(targets, `", "`))
	if !c.cfg.Plaintext {
		text += fmt.Sprintf(`    scheme: https
    authorization: {credentials: %q}
    tls_config: {ca_file: %q}
`, c.Secrets.Identity().Token, c.Secrets.Authorities[0].File)
	}
	return text
}

// Alerts returns the expressions of all alerts by name.
func (p *Prometheus) Alerts(ctx context.Context) (map[string]string, error) {
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Query string }
		}
	}
	if err := p.get(ctx, "/api/v1/rules?type=alert", &data); err != nil {
		return nil, err
	}
	all := make(map[string]string)
	for _, g := range data.Groups {
		for _, r := range g.Rules {
			all[r.Name] = r.Query
		}
	}
	return all, nil
}

// Query returns the present values of an expression without those that are not a number.
func (p *Prometheus) Query(ctx context.Context, expression string) (values []string, err error) {
	var data struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any // time and value
		}
	}
	err = p.get(ctx, "/api/v1/query?query="+url.QueryEscape(expression), &data)
	for _, r := range data.Result {
		if r.Value[1] != "NaN" {
			values = append(values, fmt.Sprint(r.Metric, " ", r.Value[1]))
		}
	}
	return values, err
}

func (p *Prometheus) get(ctx context.Context, path string, data any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.at+path, nil)
	if err != nil {
		return err
	}
	res, err := p.http.Do(req)
	if err != nil {
		return fmt.Errorf("prometheus: %w", err)
	}
	defer func() { _ = res.Body.Close() }()
	answer := struct {
		Data  any
		Error string
	}{Data: data}
	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil {
		return fmt.Errorf("prometheus: %s: %w", res.Status, err)
	}
	if answer.Error != "" {
		return errors.New("prometheus: " + answer.Error)
	}
	return nil
}
