package bench

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// WriteText writes the report for a terminal.
func (r *Report) WriteText(w io.Writer) error {
	page := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(page, r.Load)
	var names []string
	for _, s := range r.summaries() {
		fmt.Fprintf(page, "The %s: %s.\n", s.Name, s.Target)
		names = append(names, strings.ToUpper(s.Name))
	}
	fmt.Fprintln(page, "\n\t"+strings.Join(names, "\t"))
	for _, row := range r.rows() {
		fmt.Fprintln(page, row.Name+"\t"+strings.Join(row.Cells, "\t"))
	}
	fmt.Fprintln(page, "\nLatencies count from the intended start of each request.")
	for _, warning := range r.warnings() {
		fmt.Fprintln(page, warning)
	}
	return page.Flush()
}

// figure is a row of the table, with a cell for each summary that has it.
type figure struct {
	Name  string
	Cells []string
}

// rows returns the table of the text and of the page.
func (r *Report) rows() (rows []figure) {
	each := func(name string, cell func(*Summary) string) {
		row := figure{Name: name}
		for _, s := range r.summaries() {
			row.Cells = append(row.Cells, cell(s))
		}
		rows = append(rows, row)
	}
	each("requests", func(s *Summary) string { return strconv.FormatInt(s.Requests, 10) })
	each("per second", func(s *Summary) string { return fmt.Sprintf("%.0f", s.Rate) })
	each("errors", func(s *Summary) string { return strconv.FormatInt(s.Errors, 10) })
	each("latency p50", func(s *Summary) string { return timeText(s.P50) })
	each("latency p90", func(s *Summary) string { return timeText(s.P90) })
	each("latency p99", func(s *Summary) string { return timeText(s.P99) })
	each("latency p99.9", func(s *Summary) string { return timeText(s.P999) })
	each("latency max", func(s *Summary) string { return timeText(s.Max) })
	each("the call alone, p50", func(s *Summary) string { return timeText(s.Call.P50) })
	each("the call alone, p99", func(s *Summary) string { return timeText(s.Call.P99) })
	share := func(name string, percent float64) {
		rows = append(rows, figure{name, []string{fmt.Sprintf("%.2f %%", percent)}})
	}
	share("fresh", r.Fresh)
	share("provisional", r.Provisional)
	share("stale", r.Stale)
	share("waited for the origin", r.Waited)
	if r.Near > 0 {
		share("from the near cache", r.Near)
	}
	if r.decides {
		share("allowed", r.Allowed)
	}
	return rows
}

// warnings returns the errors, and the reasons to distrust the figures.
func (r *Report) warnings() (all []string) {
	if r.Interrupted {
		all = append(all, "The test was interrupted.")
	}
	for _, s := range r.summaries() {
		if g := &s.Generator; g.FellBehind {
			advice := "Lower --rate, or give the generator more CPU."
			if g.Queued > 0 {
				advice = "Too many were in flight: lower --rate, or raise --concurrency."
			}
			all = append(all, fmt.Sprintf("The generator fell behind while it asked the %s.\n"+
				"  Requests started up to %s late, and %d were never sent.\n  %s", s.Name,
				timeText(g.Lag.Max), g.Unsent, advice))
		}
		for _, text := range slices.Sorted(maps.Keys(s.Failures)) {
			all = append(all, fmt.Sprintf("Errors of the %s: %d × %.200q", s.Name, s.Failures[text], text))
		}
	}
	return all
}

// timeText formats milliseconds with three digits and a fitting unit.
func timeText(ms float64) string {
	switch {
	case ms < 0.9995:
		return fmt.Sprintf("%.3g µs", ms*1e3)
	case ms < 999.5:
		return fmt.Sprintf("%.3g ms", ms)
	}
	return number(ms/1e3) + " s"
}

// number formats a number with at most two decimals.
func number(v float64) string { return strconv.FormatFloat(math.Round(v*100)/100, 'f', -1, 64) }
