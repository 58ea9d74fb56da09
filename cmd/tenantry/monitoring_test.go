package main

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// "make chaos PART=e2e" shows that each alert notices its fault, and "make monitoring" that each
// query has data. The tests here find names that no node has, and missing texts.

const monitoring = repository + "/deploy/monitoring/"

// metricLabels returns the labels of each metric in testdata/surface, which TestSurfaceNode
// compares with running nodes.
func metricLabels(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile("testdata/surface/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := make(map[string][]string)
	for line := range strings.Lines(string(text)) {
		name, rest, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "? "), " ")
		if rest == "histogram" {
			name += "_bucket"
		}
		label, _, ok := strings.Cut(rest, "=")
		if _, known := all[name+"_bucket"]; known && ok {
			name += "_bucket"
		}
		if all[name] = append(all[name], "job", "instance", "namespace", "service", "le"); ok {
			all[name] = append(all[name], label)
		}
	}
	return all
}

// checkNames checks the metrics and labels in a query.
func checkNames(t *testing.T, place, query string, known map[string][]string) {
	t.Helper()
	var grouped []string
	for _, m := range regexp.MustCompile(`(tenantry_\w+)(?:\{([^}]*)\})?`).FindAllStringSubmatch(query,
		-1) {
		labels, ok := known[m[1]]
		if !ok {
			t.Errorf("%s: no node has the metric %s", place, m[1])
		}
		for _, l := range regexp.MustCompile(`(\w+)(?:=|!)`).FindAllStringSubmatch(m[2], -1) {
			if !slices.Contains(labels, l[1]) {
				t.Errorf("%s: %s has no label %s", place, m[1], l[1])
			}
		}
		grouped = append(grouped, labels...)
	}
	for _, m := range regexp.MustCompile(`(?:by|on) \(([^)]+)\)`).FindAllStringSubmatch(query, -1) {
		for label := range strings.SplitSeq(m[1], ", ") {
			if !slices.Contains(grouped, label) {
				t.Errorf("%s: no metric has the label %s", place, label)
			}
		}
	}
}

// TestAlerts checks that each alert has its texts and a section of the runbook, and each section an
// alert.
func TestAlerts(t *testing.T) {
	t.Parallel()
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	text, err := os.ReadFile(monitoring + "alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &rules); err != nil {
		t.Fatal(err)
	}
	known := metricLabels(t)
	sections := []string{
		"runbook", "messages-of-readyz", "not-ready", "degraded", "no-proof", "refusing-work",
		"errors-of-the-database", "postgresql-is-down", "an-answer-was-wrong", "after-a-restore",
	}
	for _, rule := range rules.Groups[0].Rules {
		checkNames(t, rule.Alert, rule.Expr, known)
		section := strings.ToLower(rule.Alert)
		sections = append(sections, section)
		a := rule.Annotations
		if !slices.Contains([]string{"page", "ticket"}, rule.Labels["severity"]) || a["summary"] == "" ||
			!strings.Contains(a["description"], "$labels.") ||
			a["runbook_url"] != "docs/runbook.md#"+section {
			t.Errorf("%s: wrong severity, summary, description, or runbook_url", rule.Alert)
		}
	}
	runbook, err := os.ReadFile(repository + "/docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(sections, headings(string(runbook))); diff != "" {
		t.Errorf("sections of the runbook (-want +got):\n%s", diff)
	}
}

// TestRunbookMessages checks that the code has each log message that the runbook names.
func TestRunbookMessages(t *testing.T) {
	t.Parallel()
	var source strings.Builder
	for _, path := range files(t, ".go") {
		if !strings.HasSuffix(path, "_test.go") {
			source.WriteString(readFile(t, nameInRepository(path)))
		}
	}
	message := regexp.MustCompile("\\blog\\s`([^`]+)`")
	for line, m := range matches(message, readFile(t, "docs/runbook.md")) {
		if !strings.Contains(source.String(), `("`+m[1]) {
			t.Errorf("docs/runbook.md:%d: no code logs %q", line, m[1])
		}
	}
}

func TestDashboard(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Panels []struct {
			ID                       int
			Type, Title, Description string
			FieldConfig              struct{ Defaults struct{ Unit string } }
			Targets                  []struct{ Expr string }
		}
	}
	text, err := os.ReadFile(monitoring + "dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	known := metricLabels(t)
	showsProof := false // by itself, so that a live Redis cannot hide it
	for i, p := range dashboard.Panels {
		isRow := p.Type == "row"
		if p.ID != i+1 || p.Title == "" || !isRow && (!strings.HasSuffix(p.Description, ".") ||
			p.FieldConfig.Defaults.Unit == "" || len(p.Targets) == 0) {
			t.Errorf("panel %d, %q: wrong id, or no description, unit, or query", i+1, p.Title)
		}
		for _, target := range p.Targets {
			checkNames(t, p.Title, target.Expr, known)
			const cluster = `{job="$job",namespace="$namespace",service="$service"`
			if n := strings.Count(target.Expr, cluster); n == 0 || n != strings.Count(target.Expr, "{") {
				t.Errorf("%s mixes clusters: %s", p.Title, target.Expr)
			}
			if strings.HasPrefix(target.Expr, "tenantry_outbox_proven{") {
				showsProof = true
			}
		}
	}
	if !showsProof {
		t.Error("no panel shows tenantry_outbox_proven by itself")
	}
}
