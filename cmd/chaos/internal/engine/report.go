package engine

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Report is the result of a run, or of several.
type Report struct {
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"`
	Reads   int     `json:"reads_checked"`
	// Copies are the reads of copies in near caches, by the protocol. Reads does not contain them.
	Copies  map[string]int `json:"copies_checked,omitempty"`
	Commits int            `json:"commits"`
	Events  int            `json:"events"`
	Rows    []*Row         `json:"rows"`
	// Current and Confirmed count the answers with a bound of 0 by the protocol: those that a client
	// asked for, and the second tries of decisions.confirm_no.
	Current   map[string]int `json:"current_checked,omitempty"`
	Confirmed map[string]int `json:"confirmed_checked,omitempty"`
	// Totals has the numbers of decisions (decisions, allowed, forwarded, hot decisions) and of the
	// auditors' samples (audited, lagging, disagreed). A node that a fault restarts forgets its
	// samples. The client libraries have their own: library answers, library decisions, library
	// failed. With a grace: grace reads, grace decisions, grace metric. With hot tenants: foreign
	// reads, hot reads. With scenes, see [summary.countScene].
	Totals map[string]int `json:"totals"`
	// Failures are the reads without an answer by their result.
	Failures map[string]int `json:"failures"`
	// Violations are the answers that broke a rule by the rule.
	Violations map[string]int `json:"violations"`
	// FirstViolation is its time in seconds.
	FirstViolation float64 `json:"first_violation,omitempty"`
	// OldestFresh is the longest time in seconds between the announcement of a successor and a FRESH
	// answer with the old value. The promise limits it to the bound. OldestUnannounced is the longest
	// time since an unannounced successor was committed.
	OldestFresh       float64 `json:"oldest_fresh"`
	OldestUnannounced float64 `json:"oldest_unannounced"`
	// OldestCopies is OldestFresh for each type of near cache.
	OldestCopies map[string]float64 `json:"oldest_copies,omitempty"`
	// Excused are the FRESH reads beyond the bound that a broken assumption explains.
	Excused checker.Excuses `json:"excused"`
	// Healings are the waits for a healthy cluster.
	Healings []Healing `json:"healings,omitempty"`
	// Missed are the failed checks.
	Missed []string `json:"missed,omitempty"`
	// Unanswered describes the first reads that failed for no known reason.
	Unanswered []string `json:"unanswered,omitempty"`
	// Histories has the shortest history of each broken rule, in one text for each run.
	Histories []string `json:"histories,omitempty"`
	// ViolationsFile has the history of every violation. See [Report.SaveViolations].
	ViolationsFile string `json:"violations_file,omitempty"`

	failed []*summary // the runs with violations
}

// Check returns the reason why a row misses a limit, or an empty text.
type Check func(r *Run, row *Row) string

// AtMost checks that a value does not exceed a limit.
func AtMost(value string, limit float64) Check {
	return func(_ *Run, row *Row) string {
		if v := row.Values[value]; v > limit {
			return fmt.Sprintf("%s: %.4g, want at most %.4g", value, v, limit)
		}
		return ""
	}
}

// AtLeast checks that a value reaches a limit.
func AtLeast(value string, limit float64) Check {
	return func(_ *Run, row *Row) string {
		if v := row.Values[value]; v < limit {
			return fmt.Sprintf("%s: %.4g, want at least %.4g", value, v, limit)
		}
		return ""
	}
}

// newReport summarizes parallel runs of one scenario.
func newReport(runs []*Run) *Report {
	first := runs[0]
	res := &Report{
		Seed: first.Seed, Failures: make(map[string]int), Violations: make(map[string]int),
		OldestFresh: -first.Bound.Seconds(), Copies: make(map[string]int),
		OldestCopies: make(map[string]float64), Totals: make(map[string]int),
		Excused: make(checker.Excuses), Current: make(map[string]int), Confirmed: make(map[string]int),
	}
	for _, r := range runs {
		(&summary{r}).addTo(res)
		for _, row := range r.rows {
			at := slices.IndexFunc(res.Rows, func(other *Row) bool { return other.Name == row.Name })
			switch {
			case row.Name == "":
			case at < 0:
				res.Rows = append(res.Rows, row)
			default:
				res.Rows[at].merge(row)
			}
		}
	}
	for _, row := range res.Rows {
		row.Set("nodes", float64(first.Nodes))
		row.Set("tenants", float64(first.Tenants))
		row.finish()
	}
	for _, row := range res.Rows {
		if first.scenario.Derive != nil {
			first.scenario.Derive(first, res.Rows[0], row)
		}
		for _, check := range first.scenario.Checks {
			if missed := check(first, row); missed != "" {
				res.Missed = append(res.Missed, row.Name+": "+missed)
			}
		}
	}
	res.Missed = append(res.Missed, first.missedCurrent(res)...)
	res.Missed = append(res.Missed, first.missedGrace(res)...)
	res.Missed = append(res.Missed, first.missedHot()...)
	res.Missed = append(res.Missed, first.missedScenes(res)...)
	return res
}

// maxUnanswered limits [Report.Unanswered].
const maxUnanswered = 20

// summary counts and explains the reads of a run that has ended.
type summary struct{ *Run }

// addTo adds the reads and the history to the rows and to the report.
func (r *summary) addTo(res *Report) {
	r.faults = r.Log.Faults()
	for q := range r.Log.Reads(0) {
		r.countCurrent(&q, res)
		r.countGrace(&q, res)
		r.countScene(&q, res)
		if q.Protocol.IsLibrary() {
			r.addLibraryCall(&q, res)
			continue
		}
		if q.Copies > 0 {
			r.addCopies(&q, res)
			continue
		}
		res.Reads++
		if !q.Answered() {
			res.Failures[q.Result.String()]++
		}
		r.measureAge(&q, &res.OldestFresh, &res.OldestUnannounced)
		if row := r.place(&q); row != nil {
			errors := row.Values["errors"]
			if r.count(row, &q); row.Values["errors"] > errors && len(res.Unanswered) < maxUnanswered {
				res.Unanswered = append(res.Unanswered, r.describeFailure(&q)+r.describeInputs(&q))
			}
		}
	}
	for _, item := range r.Log.Items {
		item.View(func(commits []history.Commit, events []history.Event) {
			res.Commits += len(commits)
			res.Events += len(events)
		})
	}
	for name := range strings.FieldsSeq("decisions allowed forwarded audited lagging disagreed") {
		res.Totals[name] += int(r.sum(name))
	}
	res.Totals[hotDecisions] += int(r.samples.hotDecisions.sum)
	if r.hasHotTenants() {
		res.Totals[hotReads] += int(r.samples.hotReads.sum)
		res.Totals[foreignReads] += int(r.foreign(plainReads))
	}
	res.Totals[graceMetric] += int(r.sum(graceMetric))
	res.Seconds = max(res.Seconds, r.Log.Now().Seconds())
	res.Excused.Add(r.checker.Excused)
	res.Healings = append(res.Healings, r.healings...)
	for rule, n := range r.broken {
		res.Violations[string(rule)] += n
	}
	if len(r.violations) > 0 {
		res.FirstViolation = r.violations[0].Read.Done.Seconds()
		res.Histories = append(res.Histories, r.shortestHistories())
		res.failed = append(res.failed, r)
	}
}

// place returns the row that counts a read, or nil.
func (r *summary) place(q *history.Read) *Row {
	if r.scenario.Place != nil {
		return r.scenario.Place(r.Run, q)
	}
	return r.stepOf(q)
}

// publishedSince returns the number of events that were published after a time.
func (r *Run) publishedSince(begin history.Time) (n int) {
	for _, item := range r.Log.Items {
		item.View(func(_ []history.Commit, events []history.Event) {
			for i := len(events) - 1; i >= 0 && events[i].First >= begin; i-- {
				n++
			}
		})
	}
	return n
}

// addCopies adds reads of a copy.
func (r *summary) addCopies(q *history.Read, res *Report) {
	name, unannounced := q.Protocol.String(), 0.0
	res.Copies[name] += int(q.Copies)
	oldest := res.OldestCopies[name]
	r.measureAge(q, &oldest, &unannounced)
	res.OldestCopies[name] = oldest
	if row := r.place(q); row != nil {
		row.Values["copies"] += float64(q.Copies)
		row.Values["copies in "+name] += float64(q.Copies)
	}
}

// measureAge updates the ages of the oldest FRESH answers: since the announcement of a successor,
// and since the commit of an unannounced one.
func (r *summary) measureAge(q *history.Read, oldest, oldestUnannounced *float64) {
	if q.State != history.Fresh || q.Result != history.Value {
		return
	}
	r.Log.ItemOf(q).View(func(commits []history.Commit, _ []history.Event) {
		i := q.IndexIn(commits)
		if i < 0 || i == len(commits)-1 {
			return
		}
		replaced, announced := commits[i+1].At, history.Never
		for _, c := range commits[i+1:] {
			announced = min(announced, c.Acked)
		}
		if announced != history.Never {
			*oldest = max(*oldest, (q.Sent - max(announced, replaced)).Seconds())
		}
		if announced > q.Sent {
			*oldestUnannounced = max(*oldestUnannounced, (q.Sent - replaced).Seconds())
		}
	})
}

// Passed reports whether no answer broke a rule, all checks succeeded, and the cluster has healed.
func (r *Report) Passed() bool {
	return len(r.Violations) == 0 && len(r.Missed) == 0 && len(r.Unhealed()) == 0
}

// Unhealed returns the troubles that have stayed.
func (r *Report) Unhealed() (all []string) {
	for _, h := range r.Healings {
		all = append(all, h.Broken...)
	}
	return all
}

// Add adds the report of another run.
func (r *Report) Add(other *Report) {
	r.Seconds += other.Seconds
	r.Reads += other.Reads
	r.Commits += other.Commits
	r.Events += other.Events
	for name, n := range other.Copies {
		r.Copies[name] += n
		r.OldestCopies[name] = max(r.OldestCopies[name], other.OldestCopies[name])
	}
	addCounts(r.Current, other.Current)
	addCounts(r.Confirmed, other.Confirmed)
	addCounts(r.Totals, other.Totals)
	addCounts(r.Failures, other.Failures)
	addCounts(r.Violations, other.Violations)
	r.Excused.Add(other.Excused)
	r.OldestFresh = max(r.OldestFresh, other.OldestFresh)
	r.OldestUnannounced = max(r.OldestUnannounced, other.OldestUnannounced)
	r.Rows = append(r.Rows, other.Rows...)
	r.Healings = append(r.Healings, other.Healings...)
	r.Missed = append(r.Missed, other.Missed...)
	r.Unanswered = append(r.Unanswered, other.Unanswered...)
	r.Histories = append(r.Histories, other.Histories...)
	r.failed = append(r.failed, other.failed...)
}

func addCounts(to, from map[string]int) {
	for name, n := range from {
		to[name] += n
	}
}

// Print writes the report for people.
func (r *Report) Print(out io.Writer, columns string, bound time.Duration) error {
	fmt.Fprintf(out, "seed %d, %.0f s: %d reads checked, %d commits, %d events\n\n", r.Seed, r.Seconds,
		r.Reads, r.Commits, r.Events)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	names := strings.Split(columns, ", ")
	fmt.Fprintf(w, "\t%s\t\n", strings.Join(names, "\t"))
	for _, row := range r.Rows {
		fmt.Fprint(w, row.Name)
		if row.Node != nil {
			fmt.Fprint(w, " ", row.Node.Name)
		}
		for _, name := range names {
			format, v := "\t%.2f", row.Values[name]
			if v == math.Trunc(v) {
				format = "\t%.0f"
			}
			fmt.Fprintf(w, format, v)
		}
		fmt.Fprintln(w, "\t")
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, `
oldest FRESH answer: %.3f s after its successor was announced (bound %v)
                     %.3f s after an unannounced successor was committed
reads without an answer: %v
violations: %v
`, r.OldestFresh, bound, r.OldestUnannounced, r.Failures, r.Violations)
	if r.ViolationsFile != "" {
		fmt.Fprintln(out, "all violations are in", r.ViolationsFile)
	}
	r.printFindings(out)
	_, err := fmt.Fprintln(out, strings.Join(append(r.Unanswered, r.Histories...), "\n"))
	return err
}

// printFindings writes the excuses, the totals, and the failed checks.
func (r *Report) printFindings(out io.Writer) {
	for _, why := range slices.Sorted(maps.Keys(r.Excused)) {
		fmt.Fprintf(out, "excused: %d FRESH reads, up to %.3f s old: %s\n", r.Excused[why].Reads,
			r.Excused[why].Oldest, why)
	}
	t := r.Totals
	fmt.Fprintf(out, "auditors: %d samples, %d lagging, %d disagreed\n", t["audited"], t["lagging"],
		t["disagreed"])
	if t["decisions"] > 0 {
		fmt.Fprintf(out, "decisions: %d checked, %d allowed, at least %d forwarded, %d from hot caches\n",
			t["decisions"], t["allowed"], t["forwarded"], t[hotDecisions])
	}
	r.printScenes(out)
	if t[foreignReads] > 0 {
		fmt.Fprintf(out, "plain reads: about %d at other nodes than owners, %d from hot caches (%d %%)\n",
			t[foreignReads], t[hotReads], 100*t[hotReads]/t[foreignReads])
	}
	if t[graceReads] > 0 {
		fmt.Fprintf(out, "grace: %d reads and %d decisions needed it; running nodes counted %d uses\n",
			t[graceReads], t[graceDecisions], t[graceMetric])
	}
	if t["library answers"] > 0 {
		fmt.Fprintf(out, "libraries: %d answers checked, %d of them decisions; %d calls failed\n",
			t["library answers"], t["library decisions"], t["library failed"])
	}
	for _, name := range slices.Sorted(maps.Keys(r.Copies)) {
		fmt.Fprintf(out, "copies in %s: %d reads checked, the oldest %.3f s after its successor was "+
			"announced\n", name, r.Copies[name], r.OldestCopies[name])
	}
	if len(r.Current) > 0 {
		fmt.Fprintln(out, "current answers checked:", r.Current)
	}
	if len(r.Confirmed) > 0 {
		fmt.Fprintln(out, "confirmed noes checked:", r.Confirmed)
	}
	for _, h := range r.Healings {
		h.print(out)
	}
	for _, missed := range r.Missed {
		fmt.Fprintln(out, "MISSED ", missed)
	}
}

// describe returns a read with its request and its answer.
func (r *summary) describe(q *history.Read) string {
	var b strings.Builder
	add := func(ok bool, format string, args ...any) {
		if ok {
			fmt.Fprintf(&b, format, args...)
		}
	}
	add(true, "%s read", q.Protocol)
	add(q.Copies > 0, " of a copy")
	add(r.Nodes > 1 && !q.Protocol.IsLibrary(), " by n%d", q.Node+1)
	add(true, ", sent at %.3f s", q.Sent.Seconds())
	add(q.MaxAge != history.NoMaxAge, ", max_age %v", q.MaxAge)
	add(q.IsCurrent(), ", current")
	add(q.MinVersion != 0, ", min_version %d", q.MinVersion)
	add(q.After != 0, ", after #%d", q.After)
	add(true, ": %s", q.Result)
	add(q.Error != 0, " (%s)", r.Log.ErrorOf(q))
	add(q.Number != 0, " #%d", q.Number)
	add(q.Version != 0, " version %d", q.Version)
	add(r.Nodes > 1 && q.By != 0 && (q.By != q.Node+1 || q.Protocol.IsLibrary()), " by n%d", q.By)
	add(q.Answered(), ", %s, age %v", describeAnswer(q), q.Age.Round(time.Millisecond))
	hasRolled := r.Log.DefinitionsOf(history.WholeCluster, 0, q.Done) == history.Mixed
	add(hasRolled && q.Definitions != 0, ", %s amounts", q.Definitions)
	if q.Decision != 0 {
		d := r.Log.DecisionOf(q)
		add(true, ", in a decision on user %s and operation %s", r.Log.Entries[q.Entry].Key,
			r.Log.Entries[d.Cost].Key)
		add(d.SkipCredits, " without credits")
		add(d.Quantity != 0, " times %d", d.Quantity)
		add(q.Answered(), ": allowed %t %v, cost #%d, balance #%d", d.Allowed, d.Reasons, d.CostNumber,
			d.BalanceNumber)
	}
	return b.String()
}

// describeFailure returns a read without an answer, with the faults around it.
func (r *summary) describeFailure(q *history.Read) string {
	var active []string
	last := "before any fault"
	for _, f := range r.faults {
		name := strings.TrimSpace(f.Type + " " + f.Node)
		switch {
		case f.Start > q.Done:
		case f.End >= q.Sent:
			active = append(active, name)
		default:
			last = fmt.Sprintf("%.1f s after %s", (q.Sent - f.End).Seconds(), name)
		}
	}
	if len(active) > 0 {
		last = "during " + strings.Join(active, ", ")
	}
	return fmt.Sprintf("%9.3f s  %s %s %s: %s, after %.3f s; %s; the machine stalled for up to %v",
		q.Done.Seconds(), r.Log.ItemOf(q).Tenant, r.Log.KindOf(q).Name, r.Log.Entries[q.Entry].Key,
		r.describe(q), (q.Done - q.Sent).Seconds(), last, r.stalls.longest(q.Sent, q.Done))
}

// describeInputs returns the recent commits and events that may have kept a decision waiting.
func (r *summary) describeInputs(q *history.Read) string {
	if q.Decision == 0 {
		return ""
	}
	var b strings.Builder
	for _, item := range r.Log.InputsOf(q) {
		item.View(func(commits []history.Commit, events []history.Event) {
			for _, l := range itemLines(commits, events, q.Sent-r.MaxLag, q.Done) {
				fmt.Fprintf(&b, "\n%13.3f s  %s: %s", l.at.Seconds(), item.Name, l.text)
			}
		})
	}
	return b.String()
}
