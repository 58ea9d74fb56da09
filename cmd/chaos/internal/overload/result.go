package overload

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"
)

// Outcome is what became of a request.
type Outcome int

// The outcomes.
const (
	// Served is a yes or a no that is not stale, within the timeout.
	Served Outcome = iota
	// Refused is an answer that names a limit of the node or of the tenant.
	Refused
	// Closed means that the node refused the connection, or ended it without an answer.
	Closed
	// TimedOut means that the caller gave up, perhaps during its dial.
	TimedOut
	// Failed is any other error.
	Failed
	// Unsent means that the generator lacked CPU time or sockets. The node never saw the request.
	Unsent

	outcomes
)

// String returns the heading of the outcome's column.
func (o Outcome) String() string {
	return [...]string{"served", "refused", "closed", "timed out", "failed", "unsent"}[o]
}

var errLate = errors.New("the load generator is behind its schedule")

// outcomeOf looks at texts, because each client wraps the same errors in its own types.
func outcomeOf(err error, isLate bool) Outcome {
	switch {
	case isLate:
		return TimedOut
	case err == nil:
		return Served
	case errors.Is(err, errNoSocket), errors.Is(err, syscall.EADDRNOTAVAIL):
		return Unsent
	}
	text := err.Error()
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
	switch {
	case has("busy", "limit exceeded", "503 (Service Unavailable)"):
		return Refused
	case has("connection refused", "connection reset", "broken pipe", "EOF", "GOAWAY", "closed"):
		return Closed
	case has("deadline exceeded", "timeout"): // of a pool, or of a dial that an earlier request began
		return TimedOut
	}
	return Failed
}

// Counts has the number of requests with each outcome.
type Counts [outcomes]int

// Offered returns the number of requests that left.
func (c Counts) Offered() (n int) {
	for _, count := range c[:Unsent] {
		n += count
	}
	return n
}

// Lost returns the number of requests that left and were not served.
func (c Counts) Lost() int { return c.Offered() - c[Served] }

// LostPercent returns their share of the requests that left.
func (c Counts) LostPercent() float64 { return percent(c.Lost(), c.Offered()) }

// SentPercent returns how well the generator kept its rate.
func (c Counts) SentPercent() float64 { return percent(c.Offered(), c.Offered()+c[Unsent]) }

func percent(part, all int) float64 { return 100 * float64(part) / float64(max(all, 1)) }

// Result has the outcomes of an open load. Its methods take times since the start of the load, and
// round them down to seconds.
type Result struct {
	length time.Duration

	mu       sync.Mutex
	seconds  []second
	lastLoss time.Duration // when the last lost request was due
	examples [outcomes]error
}

type second struct {
	due     Counts // the requests that were due in this second
	answers int    // the served requests whose answer arrived in it
}

func (r *Result) add(due, done time.Duration, o Outcome, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.seconds) <= int(done/time.Second) {
		r.seconds = append(r.seconds, second{})
	}
	r.seconds[due/time.Second].due[o]++
	if o == Served {
		r.seconds[done/time.Second].answers++
	} else if o != Unsent {
		r.lastLoss = max(r.lastLoss, due)
	}
	if r.examples[o] == nil {
		r.examples[o] = err
	}
}

func (r *Result) between(from, to time.Duration) []second {
	index := func(t time.Duration) int { return min(int(t/time.Second), len(r.seconds)) }
	return r.seconds[index(from):index(to)]
}

// Between counts the requests that were due in a period.
func (r *Result) Between(from, to time.Duration) (sum Counts) {
	for _, s := range r.between(from, to) {
		for o, count := range s.due {
			sum[o] += count
		}
	}
	return sum
}

// Total counts all requests.
func (r *Result) Total() Counts { return r.Between(0, r.length+time.Second) }

// ServedRate returns the answers a second that arrived in a period. So a queue that drains after
// the period adds nothing.
func (r *Result) ServedRate(from, to time.Duration) float64 {
	answers := 0
	for _, s := range r.between(from, to) {
		answers += s.answers
	}
	return float64(answers) / (to - from).Seconds()
}

// HealedAfter returns the seconds from a time until all later requests were served. It is infinite
// unless the last second of the load had requests, and lost none.
func (r *Result) HealedAfter(t time.Duration) float64 {
	last := r.Between(r.length-time.Second, r.length)
	if last.Lost() > 0 || last[Served] == 0 {
		return math.Inf(1)
	}
	return max(r.lastLoss-t, 0).Seconds()
}

// Print prints the requests that were due in each second, and an example of each type of error.
func (r *Result) Print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 1, ' ', tabwriter.AlignRight)
	line := func(name string, value func(Counts) int) {
		if value(r.Total()) == 0 && name != Served.String() {
			return
		}
		fmt.Fprintf(w, "  %s\t", name)
		for _, s := range r.between(0, r.length) {
			fmt.Fprintf(w, "%d\t", value(s.due))
		}
		fmt.Fprintln(w)
	}
	line("offered", Counts.Offered)
	for o := range outcomes {
		line(o.String(), func(c Counts) int { return c[o] })
	}
	_ = w.Flush()
	for _, o := range []Outcome{Refused, Closed, Failed, Unsent} {
		if err := r.examples[o]; err != nil {
			fmt.Fprintf(out, "  first %v: %.160s\n", o, strings.TrimSpace(err.Error()))
		}
	}
}
