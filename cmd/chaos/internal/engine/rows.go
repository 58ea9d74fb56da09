package engine

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Row is a row of a report: named values of a step, or of reads that belong together. Reads have
// these values:
//
//	reads, fresh, provisional, stale, failed
//	copies             reads of copies in near caches; the other values leave them out
//	plain reads        answered reads without constraints
//	decisions          answered calls of Authorize, and of these: allowed, denied, forwarded
//	answered meanwhile with overlapping faults: answered during this one, alone or not
//	node was down      failed for this reason
//	machine stalled    not judged for this reason
//	shed               refused for lack of CPU time, see [Run.wasShed]
//	errors             failed for no known reason, or not FRESH although another node had a proof
//	slowest s, p50 ms, p99 ms        durations of the others, except decisions that may wait for
//	                                 a dispute; a batch counts once
//	critical %, reference %          answered reads by class
//	hits %                           reads without constraints that did not need the origin
//	fresh hits                       the FRESH ones of them
//	critical, from memory %          critical reads without constraints, and the FRESH ones of them
//	                                 that did not need the origin
type Row struct {
	Name   string             `json:"name"`
	Values map[string]float64 `json:"values"`

	// Node is the affected node, nil without one.
	Node *testbed.Node `json:"-"`
	// Begin and End limit the step. Reads also count after its end, until the next one begins.
	Begin, End history.Time `json:"-"`
	// Timeline is empty except for a [Day].
	Timeline []Second `json:"-"`

	settled   history.Time // only earlier reads count for p50 and p99; 0 means all
	last      history.Read // the reads of a batch have the same times
	durations []float64    // of requests, for p50 and p99
	shares    map[string]share
	others    map[string]int // critical answers that were not FRESH from memory

	firstFailure error // of the calls behind a balancer
}

func newRow(name string) *Row {
	return &Row{
		Name: name, Values: make(map[string]float64), shares: make(map[string]share),
		others: make(map[string]int),
	}
}

// Set sets a value.
func (r *Row) Set(name string, v float64) { r.Values[name] = v }

// row returns the row with a name, and adds it if it is missing.
func (r *Run) row(name string) *Row {
	i := slices.IndexFunc(r.rows, func(row *Row) bool { return row.Name == name })
	if i < 0 {
		i, r.rows = len(r.rows), append(r.rows, newRow(name))
	}
	return r.rows[i]
}

// stepOf returns the row of the step in which a read ended.
func (r *Run) stepOf(q *history.Read) *Row {
	for _, row := range slices.Backward(r.rows) {
		if row.Begin > 0 && row.Begin <= q.Done {
			return row
		}
	}
	return nil
}

// count counts a read.
func (r *summary) count(row *Row, q *history.Read) {
	v, critical := row.Values, r.Log.KindOf(q).Critical
	if q.Decision != 0 {
		r.countDecision(row, q)
		return
	}
	v["reads"]++
	if q.Answered() {
		v[q.State.String()]++
		r.countOverlaps(q)
	} else {
		v["failed"]++
	}
	row.addShare(map[bool]string{true: "critical %", false: "reference %"}[critical], q.Answered())
	isPlain := q.Answered() && q.Unconstrained()
	if isPlain {
		v[plainReads]++
	}
	if isPlain && q.Protocol != history.REST && !q.Hot {
		row.addShare("hits %", q.Source != history.SourceOrigin)
		if isFromMemory(q) {
			v[freshHits]++
		}
	}
	if !r.judge(row, q) || !r.showsMemory(q) || q.Sent < r.samples.start.end() {
		return
	}
	v["critical"]++
	row.addShare(fromMemory, isFromMemory(q))
	if !isFromMemory(q) {
		row.others[describeAnswer(q)]++
	}
}

const answeredMeanwhile = "answered meanwhile"

// countOverlaps counts an answered read for each active fault. Its own row may name none of them.
func (r *summary) countOverlaps(q *history.Read) {
	if !r.Overlap {
		return
	}
	for _, f := range r.recentFaults(q) {
		if f.End >= q.Sent {
			r.row(f.Type).Values[answeredMeanwhile]++
		}
	}
}

func (r *summary) countDecision(row *Row, q *history.Read) {
	v := row.Values
	if r.judge(row, q); !q.Answered() {
		return
	}
	v["decisions"]++
	v[map[bool]string{true: "allowed", false: "denied"}[r.Log.DecisionOf(q).Allowed]]++
	if q.By != 0 && q.By != q.Node+1 {
		v["forwarded"]++
	}
}

// isStaleReply reports whether a node has refused a STALE entry, because a reply of the Redis
// protocol could not say so. In other protocols, that entry is an answer.
func (r *summary) isStaleReply(q *history.Read) bool {
	return strings.Contains(r.Log.ErrorOf(q), "TRYAGAIN the entry is stale")
}

// judge counts a failure or the duration of a read. It returns false if the node was down, or
// had no CPU time for the read.
func (r *summary) judge(row *Row, q *history.Read) bool {
	v, down := row.Values, r.Log.WasDown(q) || r.arrivedTooLate(q)
	switch {
	case down && !q.Answered():
		v["node was down"]++
		return false
	case down:
	case q.Result != history.Unreachable && r.stalls.excuse(q):
		v["machine stalled"]++
	default:
		isLost := (!q.Answered() && !r.isStaleReply(q)) || r.missedProof(q)
		if isLost && !r.originFailed(q) && !r.checker.Undecidable(q) {
			if r.wasShed(q) {
				v[shed]++
				return false
			}
			v["errors"]++
		}
		if r.checker.MayWait(q) {
			break
		}
		took := (q.Done - q.Sent).Seconds()
		v["slowest s"] = max(v["slowest s"], took)
		sameBatch := q.Sent == row.last.Sent && q.Done == row.last.Done
		if row.last = *q; !sameBatch && (row.settled == 0 || q.Sent <= row.settled) {
			row.durations = append(row.durations, took)
		}
	}
	return true
}

// arrivedTooLate reports whether this process held a request back until its node had left.
func (r *summary) arrivedTooLate(q *history.Read) bool {
	if q.Result != history.Unreachable {
		return false
	}
	late := *q
	late.Sent = q.Done
	return r.Log.WasDown(&late) &&
		(r.stalls.longest(q.Sent, q.Done) > 0 || strings.Contains(r.Log.ErrorOf(q), "connection refused"))
}

const fromMemory, freshHits = "from memory %", "fresh hits"

// share is a part of some reads.
type share struct{ part, all int }

func (r *Row) addShare(name string, part bool) {
	s := r.shares[name]
	if s.all++; part {
		s.part++
	}
	r.shares[name] = s
}

// showsMemory reports whether a read should be FRESH from memory, and would show it. REST answers
// have no source, and near caches read items that have just changed. Hot reads go to the tenants
// that change most.
func (r *Run) showsMemory(q *history.Read) bool {
	return r.Log.KindOf(q).Critical && q.Unconstrained() && q.Decision == 0 &&
		q.Protocol != history.REST && q.Protocol <= history.Batch && !q.Hot
}

func isFromMemory(q *history.Read) bool {
	return q.Answered() && q.State == history.Fresh && q.Source != history.SourceOrigin
}

func describeAnswer(q *history.Read) string {
	if !q.Answered() {
		return q.Result.String()
	}
	return q.State.String() + " from " + q.Source.String()
}

// merge adds the values of a row with the same name.
func (r *Row) merge(other *Row) {
	for name, v := range other.Values {
		r.Values[name] += v
	}
	for name, s := range other.shares {
		r.shares[name] = share{r.shares[name].part + s.part, r.shares[name].all + s.all}
	}
	r.durations = append(r.durations, other.durations...)
}

// finish calculates percentiles and shares.
func (r *Row) finish() {
	slices.Sort(r.durations)
	r.Set("p50 ms", 1e3*percentile(r.durations, 0.5))
	r.Set("p99 ms", 1e3*percentile(r.durations, 0.99))
	for name, s := range r.shares {
		r.Set(name, 100*float64(s.part)/float64(s.all))
	}
}

func percentile(sorted []float64, part float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(int(part*float64(len(sorted))), len(sorted)-1)]
}

// The rows of reads without a fault, and with several.
const (
	noFault         = "none"
	soonAfterFault  = "up to 5 s after a fault"
	laterAfterFault = "5 to 10 s after a fault"
	severalFaults   = "several at once"
)

// recentFaults returns the last faults that began before a read ended. Many short ones can begin
// during a long one.
func (r *Run) recentFaults(q *history.Read) []history.Fault {
	const maxOverlap = 64
	last := sort.Search(len(r.faults), func(i int) bool { return r.faults[i].Start > q.Done })
	return r.faults[max(0, last-maxOverlap):last]
}

// ByFault counts each read in the row of the fault that was active.
func ByFault(r *Run, q *history.Read) *Row {
	name, since := "", history.Never
	for _, f := range r.recentFaults(q) {
		switch {
		case f.End < q.Sent:
			since = min(since, q.Sent-f.End)
		case name == "", name == f.Type:
			name = f.Type
		default:
			name = severalFaults
		}
	}
	switch {
	case name != "":
	case since < 5*time.Second:
		name = soonAfterFault
	case since < 10*time.Second:
		name = laterAfterFault
	default:
		name = noFault
	}
	return r.row(name)
}

// FreshFromMemory checks Limits.Fresh, and that there are enough reads during each type of fault.
// Overlapping faults may leave no calm time, so it is judged only if it has enough reads.
func FreshFromMemory(r *Run, row *Row) string {
	enough, v := 1000.0, row.Values
	least, calm := map[string]float64{noFault: r.Fresh, laterAfterFault: r.Fresh - 0.9}[row.Name]
	if r.Fresh == 0 {
		enough = 1
	}
	answered := max(v["reads"]-v["failed"], v[answeredMeanwhile])
	switch {
	case row.Name == soonAfterFault, row.Name == severalFaults, calm && r.Fresh == 0:
	case calm && r.Overlap && v["critical"] < enough:
	case answered < enough:
		return fmt.Sprintf("%.0f reads were answered, want %.0f", answered, enough)
	case calm && (v["critical"] < enough || v[fromMemory] < least):
		return fmt.Sprintf("%.2f %% of %.0f critical reads were FRESH from memory, want %.1f %%; "+
			"others: %v", v[fromMemory], v["critical"], least, row.others)
	}
	return ""
}

// AnsweredMost checks the whole run: at least half of the reads, and 400 in each second, had an
// answer. A node that hardly answers breaks no promise.
func AnsweredMost(r *Run, row *Row) string {
	if row != r.rows[len(r.rows)-1] {
		return ""
	}
	reads, failed := r.sum("reads"), r.sum("failed")
	if answered := reads - failed; answered < failed || answered < 400*r.For.Seconds() {
		return fmt.Sprintf("%.0f of %.0f reads had an answer in %s", answered, reads, r.For)
	}
	return ""
}

// EnoughToJudge checks a whole run with Limits.OnlyPromise: many answers were FRESH from memory. A
// node that always asks the origin breaks no promise.
func EnoughToJudge(r *Run, row *Row) string {
	const least = 1000
	if !r.OnlyPromise || row != r.rows[len(r.rows)-1] {
		return ""
	}
	if hits := r.sum(freshHits); hits < least {
		return fmt.Sprintf("%.0f answers were FRESH from memory, want %d to judge the nodes", hits, least)
	}
	return ""
}

// Decided checks the whole run: nodes allowed, denied, and forwarded decisions.
func Decided(r *Run, row *Row) string {
	if r.Decisions == 0 || row != r.rows[len(r.rows)-1] {
		return ""
	}
	for _, name := range []string{"allowed", "denied", "forwarded"} {
		if r.sum(name) == 0 && (name != "forwarded" || r.forwards()) {
			return "no decision was " + name
		}
	}
	return ""
}

// AuditsAgreed checks a whole run that publishes every change: the auditors took samples, and none
// disagreed.
func AuditsAgreed(r *Run, row *Row) string {
	if r.Audits == 0 || row != r.rows[len(r.rows)-1] {
		return ""
	}
	if samples, disagreed := r.sum("audited"), r.sum("disagreed"); samples == 0 || disagreed > 0 {
		return fmt.Sprintf("%.0f of %.0f audits disagreed, want 0 of many", disagreed, samples)
	}
	return ""
}

// sum returns the sum of a value in all rows.
func (r *Run) sum(value string) (sum float64) {
	for _, row := range r.rows {
		sum += row.Values[value]
	}
	return sum
}

// Steady checks that a value does not grow during a run. It compares the medians of the middle and
// the last third of the rows. The first third warms up, and medians ignore peaks. The last may be
// 5 % and the slack above the middle one.
func Steady(value string, slack float64) Check {
	return func(r *Run, row *Row) string {
		n := len(r.rows)
		if row != r.rows[n-1] {
			return ""
		}
		if n < 9 {
			return fmt.Sprintf("%d measurements, want at least 9", n)
		}
		middle, last := median(r.rows[n/3:2*n/3], value), median(r.rows[2*n/3:], value)
		if last > middle*1.05+slack {
			return fmt.Sprintf("%s grows from %.4g to %.4g", value, middle, last)
		}
		return ""
	}
}

func median(rows []*Row, value string) float64 {
	all := make([]float64, len(rows))
	for i, row := range rows {
		all[i] = row.Values[value]
	}
	slices.Sort(all)
	return all[len(all)/2]
}
