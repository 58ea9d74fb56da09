package bench

import (
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Report is the result of a test, and its JSON. The figures of the cluster stand at the top level.
type Report struct {
	Started time.Time `json:"started"`
	// Load describes the questions for people.
	Load        string `json:"load"`
	Interrupted bool   `json:"interrupted"`
	*Summary
	// Origin is nil without a comparison.
	Origin *Summary `json:"origin,omitempty"`

	decides bool
}

func newReport(t *Test, tenants []load.Tenant) *Report {
	keys, operations := 0, 0
	for _, tenant := range tenants {
		keys, operations = keys+len(tenant.Keys), operations+len(tenant.Operations)
	}
	questions, names := "Decisions", fmt.Sprintf("users: %d, operations: %d", keys, operations)
	switch {
	case t.Kind != "":
		questions, names = "Reads of "+t.Kind, fmt.Sprintf("keys: %d", keys)
	case t.SkipCredits:
		questions += " without credits"
	}
	return &Report{
		Started: time.Now().Truncate(time.Second), decides: t.Kind == "",
		Load: fmt.Sprintf("%s at %d/s for %v. Tenants: %d (Zipf %v), %s.", questions, t.Rate, t.For,
			len(tenants), t.Zipf, names),
	}
}

// summaries returns the summary of the cluster, followed by the origin's if there is one.
func (r *Report) summaries() []*Summary {
	if r.Origin == nil {
		return []*Summary{r.Summary}
	}
	return []*Summary{r.Summary, r.Origin}
}

// Err returns an error if all requests to the cluster, or to the origin, failed.
func (r *Report) Err() error {
	for _, s := range r.summaries() {
		if s.Errors > 0 && s.Errors == s.Requests {
			return fmt.Errorf("the %s answered no request", s.Name)
		}
	}
	return nil
}

// Summary has the figures of one target. [load.Result] defines the times.
type Summary struct {
	Name     string           `json:"-"`
	Target   string           `json:"target"`
	Seconds  float64          `json:"seconds"`
	Requests int64            `json:"requests"`
	Rate     float64          `json:"rate"`
	Errors   int64            `json:"errors"`
	Failures map[string]int64 `json:"errors_by_cause"`
	Percentiles
	Call Percentiles `json:"call"`
	*Answers
	Generator Schedule `json:"generator"`
	Timeline  []Sample `json:"timeline"`

	result *load.Result
}

// Percentiles are times in milliseconds.
type Percentiles struct {
	P50  float64 `json:"p50_ms"`
	P90  float64 `json:"p90_ms"`
	P99  float64 `json:"p99_ms"`
	P999 float64 `json:"p999_ms"`
	Max  float64 `json:"max_ms"`
}

func percentiles(t load.Times) Percentiles {
	ms := t.Milliseconds
	return Percentiles{ms(50), ms(90), ms(99), ms(99.9), ms(100)}
}

// Answers are percentages of the answered requests. The origin's summary lacks them.
type Answers struct {
	Fresh       float64 `json:"fresh_percent"`
	Provisional float64 `json:"provisional_percent"`
	Stale       float64 `json:"stale_percent"`
	Waited      float64 `json:"waited_for_origin_percent"`
	Near        float64 `json:"near_percent"`
	Allowed     float64 `json:"allowed_percent"`
}

// Schedule says how well the generator kept its schedule.
type Schedule struct {
	FellBehind bool        `json:"fell_behind"`
	Queued     int64       `json:"queued"`
	Unsent     int64       `json:"unsent"`
	Lag        Percentiles `json:"lag"`
}

// Summarize returns the figures of a result, without a timeline.
func Summarize(name string, r *load.Result) *Summary {
	return &Summary{
		Name: name, Seconds: r.Elapsed.Seconds(), Requests: r.Requests, Rate: r.Rate(), Errors: r.Errors,
		Failures: r.Failures, Percentiles: percentiles(r.Latency), Call: percentiles(r.Call),
		Answers: &Answers{
			Fresh:       r.Percent(r.States[tenantryv1.Freshness_FRESH]),
			Provisional: r.Percent(r.States[tenantryv1.Freshness_PROVISIONAL]),
			Stale:       r.Percent(r.States[tenantryv1.Freshness_STALE]),
			Waited:      r.Percent(r.Sources[tenantryv1.Freshness_ORIGIN]),
			Near:        r.Percent(r.Sources[tenantryv1.Freshness_NEAR]),
			Allowed:     r.Percent(r.Allowed),
		},
		Generator: Schedule{r.FellBehind(), r.Queued, r.Unsent, percentiles(r.Lag)}, result: r,
	}
}

// Sample describes the requests that ended in one interval.
type Sample struct {
	End       float64 `json:"end_s"`
	Rate      float64 `json:"rate"`
	ErrorRate float64 `json:"error_rate"`
	P50       float64 `json:"p50_ms"`
	P99       float64 `json:"p99_ms"`
	Waited    float64 `json:"waited_for_origin_percent"`
	Stale     float64 `json:"stale_percent"`
}

func newSample(end time.Duration, r *load.Result) Sample {
	s := Summarize("", r)
	return Sample{
		End: end.Round(10 * time.Millisecond).Seconds(), Rate: s.Rate,
		ErrorRate: float64(s.Errors) / s.Seconds,
		P50:       s.P50, P99: s.P99, Waited: s.Waited, Stale: s.Stale,
	}
}
