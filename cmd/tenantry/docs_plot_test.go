package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/plot"
)

// TestDocsPlot draws tables of docs/performance.md, and compares the results with the plots on that
// page. UPDATE=1 writes the plots.
func TestDocsPlot(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file, headings string
		chart          func(t *testing.T, rows [][]string) *plot.Chart
	}{
		{"docs/capacity.svg", "| tenants | hot cache |", capacityChart},
		{"docs/overload.svg", "| way in | capacity |", overloadChart},
	} {
		want := c.chart(t, performanceTable(t, c.headings)).SVG()
		if os.Getenv("UPDATE") != "" {
			if err := os.WriteFile(filepath.Join(repository, c.file), []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if readFile(t, c.file) != want {
			t.Errorf("%s is out of date. Run UPDATE=1 go test -run TestDocsPlot ./cmd/tenantry", c.file)
		}
	}
}

// performanceTable returns the cells of the table that begins with some headings, and with them.
func performanceTable(t *testing.T, headings string) (rows [][]string) {
	t.Helper()
	pattern := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(headings) + `.*\n(\|.*\n){2,}`)
	table := pattern.FindString(readFile(t, "docs/performance.md"))
	if table == "" {
		t.Fatalf("docs/performance.md has no table that begins with %q", headings)
	}
	for row := range strings.Lines(table) {
		rows = append(rows, strings.Split(strings.Trim(row, "| \n"), " | "))
	}
	return slices.Delete(rows, 1, 2)
}

// cellNumber returns the number of a cell, without the unit after it.
func cellNumber(t *testing.T, cell string) float64 {
	t.Helper()
	text, _, _ := strings.Cut(cell, " ")
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// capacityChart has a line for each row of the table, and one for ideal scaling. The columns are
// the tenants, the hot cache, and one for each number of nodes.
func capacityChart(t *testing.T, rows [][]string) *plot.Chart {
	t.Helper()
	chart := &plot.Chart{
		Title: "Capacity for decisions, as a multiple of two nodes",
		X:     plot.Axis{Label: func(v float64) string { return fmt.Sprint(v, " nodes") }},
		Y:     plot.Axis{Label: func(v float64) string { return fmt.Sprint("× ", v) }},
	}
	sizes := rows[0][2:]
	for _, row := range rows[1:] {
		tenants, hotCache := row[0], row[1]
		chart.Lines = append(chart.Lines, plot.Line{
			Name: tenants + ", hot cache " + hotCache, Dashed: hotCache == "off",
			Points: pointsOf(t, sizes, row[2:]),
		})
	}
	ideal := plot.Line{Name: "ideal (linear)"}
	for _, size := range sizes {
		nodes := cellNumber(t, size)
		ideal.Points = append(ideal.Points, plot.Point{X: nodes, Y: nodes / 2})
	}
	chart.Lines = append(chart.Lines, ideal)
	return chart
}

// overloadChart has a line for each row of the table that "make overload" prints. The columns are
// the way, the capacity, and one for each peak.
func overloadChart(t *testing.T, rows [][]string) *plot.Chart {
	t.Helper()
	chart := &plot.Chart{
		Title: "Served rate against offered rate, both relative to the capacity",
		X:     plot.Axis{Label: func(v float64) string { return fmt.Sprint(v, " ×") }},
		Y:     plot.Axis{Label: func(v float64) string { return fmt.Sprint(v, " %") }},
	}
	for _, row := range rows[1:] {
		chart.Lines = append(chart.Lines, plot.Line{
			Name: row[0], Dashed: strings.HasSuffix(row[0], " previous"),
			Points: pointsOf(t, rows[0][2:], row[2:]),
		})
	}
	return chart
}

func pointsOf(t *testing.T, xs, ys []string) (points []plot.Point) {
	t.Helper()
	for i, x := range xs {
		points = append(points, plot.Point{X: cellNumber(t, x), Y: cellNumber(t, ys[i])})
	}
	return points
}
