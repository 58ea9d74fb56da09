package bench

import (
	_ "embed"
	"fmt"
	"html"
	"math"
	"os"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/plot"
)

//go:embed head.html
var head string

// checkHTML finds a file that cannot be written before the test runs. It changes no file.
func (t *Test) checkHTML() error {
	if t.HTML == "" {
		return nil
	}
	_, missing := os.Lstat(t.HTML)
	f, err := os.OpenFile(t.HTML, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("--html: %w", err)
	}
	if missing != nil {
		_ = os.Remove(t.HTML)
	}
	return f.Close()
}

// WriteHTML writes the page of a report, if the test has a file for it.
func (t *Test) WriteHTML(r *Report) error {
	if t.HTML == "" {
		return nil
	}
	return os.WriteFile(t.HTML, r.page(), 0o644) //nolint:gosec // the page has no secrets
}

// page returns the report as one page that needs no script and no other file.
func (r *Report) page() []byte {
	page := []byte(head)
	add := func(format string, texts ...any) {
		for i, text := range texts {
			texts[i] = html.EscapeString(fmt.Sprint(text))
		}
		page = fmt.Appendf(page, format+"\n", texts...)
	}
	add("<h1>Load test</h1><p>%s. %s", r.Started.Format("2006-01-02 15:04:05 MST"), r.Load)
	for _, s := range r.summaries() {
		add("<br>The %s: %s.", s.Name, s.Target)
	}
	for _, warning := range r.warnings() {
		add(`<p class="warning">%s`, warning)
	}
	add("<main><section><table><tr><td>")
	for _, s := range r.summaries() {
		add(`<th scope="col">%s`, s.Name)
	}
	for _, row := range r.rows() {
		add(`<tr><th scope="row">%s`, row.Name)
		for _, cell := range row.Cells {
			add("<td>%s", cell)
		}
	}
	add("</table><p>Latencies count from the intended start of each request, and include failed " +
		"requests. The call alone counts from the real start. Percentages are shares of the answers." +
		"</section><section>")
	for _, chart := range r.charts() {
		page = append(page, chart.SVG()...)
	}
	add("</section></main></body></html>")
	return page
}

// minTime is the lower end of a logarithmic axis, in milliseconds.
const minTime = 1e-4

// Distribution returns a chart of the latencies by percentile. Each further nine gets the same
// width, as far as there are requests for it.
func Distribution(title string, all ...*Summary) *plot.Chart {
	percentile := func(oneIn float64) float64 { return 100 - 100/oneIn }
	c := &plot.Chart{
		Title: title, Y: plot.Axis{Log: true, Label: timeText},
		X: plot.Axis{Log: true, Label: func(oneIn float64) string {
			return fmt.Sprintf("%.12g %%", percentile(oneIn))
		}},
	}
	for _, s := range all {
		curve := func(t load.Times) (points []plot.Point) {
			const steps = 20 // for each nine
			for i := range steps*int(math.Log10(float64(s.Requests+1))) + 1 {
				oneIn := math.Pow(10, float64(i)/steps)
				ms := t.Milliseconds(max(percentile(oneIn), 1))
				points = append(points, plot.Point{X: oneIn, Y: max(ms, minTime)})
			}
			return points
		}
		c.Lines = append(c.Lines, plot.Line{Name: s.Name, Points: curve(s.result.Latency)},
			plot.Line{Name: "the call alone", Dashed: true, Points: curve(s.result.Call)})
	}
	return c
}

func (r *Report) charts() []*plot.Chart {
	unit := func(name string) plot.Axis {
		return plot.Axis{Label: func(v float64) string { return number(v) + name }}
	}
	times := &plot.Chart{
		Title: "Latency over time", X: unit(" s"), Y: plot.Axis{Log: true, Label: timeText},
	}
	rates := &plot.Chart{Title: "Requests that ended, per second", X: unit(" s"), Y: unit("")}
	for _, s := range r.summaries() {
		busy := withRequests(s.Timeline)
		times.Lines = append(times.Lines,
			line(s.Name+", p50", false, busy, func(s Sample) float64 { return max(s.P50, minTime) }),
			line("p99", true, busy, func(s Sample) float64 { return max(s.P99, minTime) }))
		rates.Lines = append(rates.Lines,
			line(s.Name, false, s.Timeline, func(s Sample) float64 { return s.Rate }),
			line("errors", true, s.Timeline, func(s Sample) float64 { return s.ErrorRate }))
	}
	busy := withRequests(r.Timeline)
	return []*plot.Chart{Distribution("Latency by percentile", r.summaries()...), times, rates, {
		Title: "Answers of the cluster", X: unit(" s"), Y: unit(" %"), Lines: []plot.Line{
			line("waited for the origin", false, busy, func(s Sample) float64 { return s.Waited }),
			line("stale", true, busy, func(s Sample) float64 { return s.Stale }),
		},
	}}
}

func withRequests(samples []Sample) []Sample {
	return slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return s.Rate == 0 })
}

func line(name string, dashed bool, samples []Sample, value func(Sample) float64) plot.Line {
	l := plot.Line{Name: name, Dashed: dashed}
	for _, s := range samples {
		l.Points = append(l.Points, plot.Point{X: s.End, Y: value(s)})
	}
	return l
}
