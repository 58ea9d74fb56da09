package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// tile is a panel of the type stat.
type tile struct {
	Type, Title string
	Targets     []struct {
		Expr           string
		Instant, Range bool
	}
	FieldConfig struct {
		Defaults struct {
			NoValue  string
			Mappings []struct {
				Options map[string]struct{ Text, Color string }
			}
			Thresholds struct {
				Steps []struct {
					Color string
					Value float64
				}
			}
		}
	}
}

// look returns the text and the color that Grafana gives a value. An empty value means no data.
func (p *tile) look(value string) string {
	field := p.FieldConfig.Defaults
	color := field.Thresholds.Steps[0].Color
	number, err := strconv.ParseFloat(value, 64)
	if err != nil {
		return field.NoValue + ", " + color
	}
	for _, mapping := range field.Mappings {
		if to, ok := mapping.Options[value]; ok {
			return to.Text + ", " + to.Color
		}
	}
	for _, step := range field.Thresholds.Steps[1:] {
		if number >= step.Value {
			color = step.Color
		}
	}
	return value + ", " + color
}

func readTiles(t *testing.T) (tiles []tile) {
	t.Helper()
	var dashboard struct{ Panels []tile }
	text := readFile(t, "deploy/monitoring/dashboard.json")
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		if p.Type == "stat" {
			tiles = append(tiles, p)
		}
	}
	return tiles
}

// Over a range, a tile would show the last value of each node that has ever run in it.
func TestDashboardTilesShowThePresent(t *testing.T) {
	t.Parallel()
	for _, p := range readTiles(t) {
		if len(p.Targets) != 1 || !p.Targets[0].Instant || p.Targets[0].Range {
			t.Errorf("%s: want one instant query", p.Title)
		}
	}
}

// shown is the content of a tile: count boxes with the same value and look.
type shown struct {
	count       int
	value, look string
}

// TestDashboardTiles lets promtool evaluate the queries of the tiles. Nodes a and b run for 30
// minutes. A former pod stops after 10 minutes.
func TestDashboardTiles(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("run make monitoring") //nolint:forbidigo // make test needs no Prometheus
	}
	const (
		ready  = `tenantry_ready{%s} 1`
		reads  = `tenantry_reads_total{%s,result="hit"} 0+60`
		idle   = `tenantry_reads_total{%s,result="hit"} 60`
		failed = `tenantry_reads_total{%s,result="failed"} 0+60`
		proof  = `tenantry_outbox_proven{%s} 1`
		bus    = `tenantry_bus_live{%s} 1`
		ring   = `tenantry_ring_epoch{%s} 7`
	)
	healthy := []string{ready, reads, proof, bus, ring}
	var (
		two    = shown{1, "2", "2, green"}
		one    = shown{1, "1", "1, green"}
		proven = shown{2, "1", "proven, green"}
		live   = shown{2, "1", "live, green"}
		zero   = shown{1, "0", "0, red"}
		noNode = shown{0, "", "no node, red"}
	)
	dead := []shown{zero, noNode, noNode, noNode, noNode}
	tests := []struct {
		name    string
		metrics []string
		upAfter string // the series up after minute 30
		at      string
		want    []shown // Ready nodes, Fresh answers, Outbox proof, Redis, Rings
	}{
		{"healthy", healthy, "", "12m", []shown{two, one, proven, live, one}},
		{
			"replicas without Redis", []string{ready, reads, proof}, "", "20m",
			[]shown{two, one, proven, {1, "-1", "no Redis, text"}, {1, "-1", "no ring, text"}},
		},
		{
			"an HTTP origin without PostgreSQL", []string{ready, reads, bus, ring}, "", "20m",
			[]shown{two, one, {1, "-1", "no PostgreSQL, text"}, live, one},
		},
		{
			"no traffic", []string{ready, idle, proof, bus, ring}, "", "20m",
			[]shown{two, {1, "-1", "no reads, text"}, proven, live, one},
		},
		{
			"all reads fail", []string{ready, idle, failed, proof, bus, ring}, "", "20m",
			[]shown{two, zero, proven, live, one},
		},
		{"targets are down for a minute", healthy, "0x60", "31m", dead},
		{"targets are down for an hour", healthy, "0x60", "90m", dead},
		{"targets are gone for a minute", healthy, "stale", "31m", dead},
		{"targets are gone for an hour", healthy, "stale", "90m", dead},
	}
	tiles := readTiles(t)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if len(tiles) != len(tt.want) {
				t.Fatalf("the dashboard has %d tiles, want %d", len(tiles), len(tt.want))
			}
			var queries []object
			for i, want := range tt.want {
				if got := tiles[i].look(want.value); got != want.look {
					t.Errorf("%s shows %q, want %q", tiles[i].Title, got, want.look)
				}
				queries = append(queries, queryTest(tiles[i].Targets[0].Expr, tt.at, want))
			}
			runPromtool(t, inputSeries(tt.metrics, tt.upAfter), queries)
		})
	}
}

// object is a part of a test file for promtool.
type object map[string]any

// inputSeries returns the metrics for each node, with one value a minute.
func inputSeries(metrics []string, upAfter string) (all []object) {
	for node, minutes := range map[string]int{"a": 30, "b": 30, "former": 10} {
		labels := fmt.Sprintf(`job="tenantry",instance=%q`, node)
		up := fmt.Sprintf("1x%d %s", minutes, upAfter)
		all = append(all, object{"series": "up{" + labels + "}", "values": up})
		for _, metric := range metrics {
			series, value, _ := strings.Cut(fmt.Sprintf(metric, labels), " ")
			values := fmt.Sprintf("%sx%d stale", value, minutes)
			all = append(all, object{"series": series, "values": values})
		}
	}
	return all
}

// queryTest returns a test that a query of the dashboard has the wanted values.
func queryTest(query, at string, want shown) object {
	variables := strings.NewReplacer("$job", "tenantry", "$namespace", "", "$service", "",
		"$instance", ".*", "$__rate_interval", "4m")
	var samples []object
	if want.count > 0 {
		samples = []object{{"labels": fmt.Sprintf("{value=%q}", want.value), "value": want.count}}
	}
	query = `count_values("value", ` + variables.Replace(query) + ")"
	return object{"expr": query, "eval_time": at, "exp_samples": samples}
}

func runPromtool(t *testing.T, series, queries []object) {
	t.Helper()
	test := object{"interval": "1m", "input_series": series, "promql_expr_test": queries}
	text, err := json.Marshal(object{"tests": []object{test}})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "test.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", path).CombinedOutput()
	if err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
