package load

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Answer is the answer to a question. A denial is an answer, too.
type Answer struct {
	Allowed   bool
	Freshness *tenantryv1.Freshness
}

// Result describes some requests. Create it with [NewResult].
type Result struct {
	Elapsed time.Duration
	// Requests have ended, with an answer or an error.
	Requests, Errors, Allowed int64
	// Queued requests waited for [Generator.Concurrency]. Unsent ones never started.
	Queued, Unsent int64
	States         map[tenantryv1.Freshness_State]int64
	Sources        map[tenantryv1.Freshness_Source]int64
	// Failures counts the errors by their text.
	Failures map[string]int64
	// Lag lasts from the intended start of a request to its real one, and Call from there to its end.
	// Latency is their sum. All include the failed requests.
	Latency, Lag, Call Times
}

// NewResult returns a result without requests.
func NewResult() *Result {
	return &Result{
		States:  make(map[tenantryv1.Freshness_State]int64),
		Sources: make(map[tenantryv1.Freshness_Source]int64), Failures: make(map[string]int64),
		Latency: newTimes(), Lag: newTimes(), Call: newTimes(),
	}
}

// Percent returns a number as a percentage of the answers.
func (r *Result) Percent(n int64) float64 {
	return 100 * float64(n) / float64(max(r.Requests-r.Errors, 1))
}

// Rate returns the requests per second.
func (r *Result) Rate() float64 { return float64(r.Requests) / max(r.Elapsed, 1).Seconds() }

// maxLag is more than the usual delay of timers and schedulers.
const maxLag = 20 * time.Millisecond

// FellBehind reports whether the generator missed its schedule for more than 1 % of the requests,
// or could not send all of them.
func (r *Result) FellBehind() bool { return r.Unsent > 0 || r.Lag.percentile(99) > maxLag }

// Add adds the requests of a later period.
func (r *Result) Add(later *Result) {
	r.Elapsed += later.Elapsed
	r.Requests += later.Requests
	r.Errors += later.Errors
	r.Allowed += later.Allowed
	r.Queued += later.Queued
	r.Unsent += later.Unsent
	for state, n := range later.States {
		r.States[state] += n
	}
	for source, n := range later.Sources {
		r.Sources[source] += n
	}
	for text, n := range later.Failures {
		r.countFailures(text, n)
	}
	r.Latency.histogram.Merge(later.Latency.histogram)
	r.Lag.histogram.Merge(later.Lag.histogram)
	r.Call.histogram.Merge(later.Call.histogram)
}

func (r *Result) countTimes(lag, call time.Duration, queued bool) {
	r.Latency.record(lag + call)
	r.Lag.record(lag)
	r.Call.record(call)
	if queued {
		r.Queued++
	}
}

func (r *Result) countOutcome(a Answer, err error) {
	if r.Requests++; err != nil {
		r.Errors++
		r.countFailures(err.Error(), 1)
		return
	}
	r.States[a.Freshness.GetState()]++
	r.Sources[a.Freshness.GetSource()]++
	if a.Allowed {
		r.Allowed++
	}
}

// maxFailures limits the different texts of errors.
const maxFailures = 10

func (r *Result) countFailures(text string, n int64) {
	if r.Failures[text] == 0 && len(r.Failures) >= maxFailures {
		text = "other errors"
	}
	r.Failures[text] += n
}

// Times is a distribution of durations up to a day, accurate to 1 %.
type Times struct{ histogram *hdrhistogram.Histogram }

const longest = 24 * time.Hour

func newTimes() Times { return Times{hdrhistogram.New(1, int64(longest), 2)} }

func (t Times) record(d time.Duration) {
	_ = t.histogram.RecordValue(int64(min(max(d, 0), longest))) // fails only outside of this range
}

// percentile returns the duration that p percent do not exceed, or 0 without durations.
func (t Times) percentile(p float64) time.Duration {
	return time.Duration(t.histogram.ValueAtPercentile(p))
}

// Milliseconds returns a percentile in milliseconds.
func (t Times) Milliseconds(p float64) float64 { return float64(t.percentile(p)) / 1e6 }
