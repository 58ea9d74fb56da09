package engine

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// SaveViolations writes the history of every violation into a new file, and sets
// [Report.ViolationsFile]. An empty dir means the temporary folder. Without a violation, it writes
// no file.
func (r *Report) SaveViolations(dir string) error {
	if len(r.failed) == 0 {
		return nil
	}
	f, err := os.CreateTemp(dir, "violations-*.txt")
	if err != nil {
		return err
	}
	r.ViolationsFile = f.Name()
	w := bufio.NewWriter(f)
	for _, run := range r.failed {
		for _, v := range run.violations {
			fmt.Fprintln(w, run.historyOf(v, nil)) // Flush returns the error
		}
	}
	return errors.Join(w.Flush(), f.Close())
}

// line is a line of a printed history.
type line struct {
	at   history.Time
	text string
}

// shortestHistories returns a history for each broken rule. It takes the violation with the least
// time between the answered commit and the answer.
func (r *summary) shortestHistories() string {
	var text strings.Builder
	seen := make(map[checker.Rule]bool)
	sorted := slices.SortedFunc(slices.Values(r.violations), func(a, b *checker.Violation) int {
		return cmp.Compare(a.Read.Done-r.beginOf(a), b.Read.Done-r.beginOf(b))
	})
	for _, v := range sorted {
		if !seen[v.Rule] {
			text.WriteString(r.historyOf(v, r.readLines(v)))
		}
		seen[v.Rule] = true
	}
	return text.String()
}

// beginOf returns the time of the answered commit, or of the request if that is earlier.
func (r *summary) beginOf(v *checker.Violation) (begin history.Time) {
	begin = v.Read.Sent
	if v.Commit >= 0 {
		r.Log.ItemOf(&v.Read).View(func(commits []history.Commit, _ []history.Event) {
			begin = min(begin, commits[v.Commit].Begun)
		})
	}
	return begin
}

// historyOf returns what happened to an entry between the answered commit and the violation:
// commits, events, faults, and the given lines. A decision gets that for all of its inputs.
func (r *summary) historyOf(v *checker.Violation, lines []line) string {
	item, begin, end := r.Log.ItemOf(&v.Read), r.beginOf(v), v.Read.Done
	if v.Read.Decision != 0 {
		begin = min(begin, v.Read.Sent-r.Bound)
		lines = append(lines, r.inputLines(&v.Answer, begin)...)
	} else {
		item.View(func(commits []history.Commit, events []history.Event) {
			lines = append(lines, itemLines(commits, events, begin, end)...)
		})
	}
	for _, f := range r.Log.Faults() {
		if f.Start <= end && f.End >= begin {
			name := strings.TrimSpace("fault " + f.Type + " " + f.Node)
			lines = append(lines, line{f.Start, name + " begins"}, line{f.End, name + " ends"})
		}
	}
	lines = append(lines, line{end, "VIOLATION: " + r.describe(&v.Answer)})
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %s %s %s breaks the rule %q", r.Seed, item.Tenant,
		r.Log.KindOf(&v.Read).Name, r.Log.Entries[v.Read.Entry].Key, v.Rule)
	if v.Late > 0 {
		fmt.Fprintf(&b, ", %v too late", v.Late.Round(time.Millisecond))
	}
	switch v.Rule {
	case checker.RuleTorn:
		b.WriteString(": no single state of the origin gives this FRESH yes")
	case checker.RuleEventOnly:
		b.WriteString(": no recent commit of it gives this yes")
	default:
	}
	b.WriteString("\n")
	for _, l := range lines {
		if l.at != history.Never {
			fmt.Fprintf(&b, "%9.3f s  %s\n", l.at.Seconds(), l.text)
		}
	}
	if v.Read.Decision != 0 {
		b.WriteString(r.describeStates(&v.Answer))
	}
	return b.String()
}

func itemLines(commits []history.Commit, events []history.Event,
	begin, end history.Time) (lines []line) {
	for i, c := range commits {
		isUnchanged := i > 0 && commits[i-1].RolledBack
		if c.At < begin || c.Begun > end || isUnchanged {
			continue
		}
		text := fmt.Sprintf("commit #%d, version %d", c.Number, c.Version)
		if c.RolledBack {
			text = fmt.Sprintf("ROLLBACK of #%d, version %d", c.Number, c.Version)
		}
		if c.Absent {
			text += ", absent"
		}
		if c.SQL {
			text += fmt.Sprintf(", begun at %.3f s", c.Begun.Seconds())
		}
		if c.Settled > c.At {
			text += fmt.Sprintf(", visible at %.3f s, in all responses at %.3f s", c.Visible.Seconds(),
				c.Settled.Seconds())
		}
		lines = append(lines, line{c.At, text})
	}
	for _, e := range events {
		if e.First > end || e.Acked < begin {
			continue
		}
		text := fmt.Sprintf("event of #%d (%s)", commits[e.Commit].Number, e.Text)
		switch next := e.Commit + 1; {
		case commits[e.Commit].RolledBack:
			text = "rolled-back " + text
		case next < len(commits) && commits[next].At < e.First:
			text = "outdated " + text
		}
		lines = append(lines, line{e.First, text + " is published"},
			line{e.Acked, text + " is acknowledged"})
	}
	return lines
}

// maxReadLines limits the reads in a printed history.
const maxReadLines = 25

// readLines returns the reads before a violation whose answer differs from the one before.
func (r *summary) readLines(v *checker.Violation) (lines []line) {
	begin, end := r.beginOf(v), v.Read.Done
	var last history.Read
	for q := range r.Log.Reads(0) {
		if q.Entry != v.Read.Entry || q.Sent < begin || q.Done > end || q == v.Read ||
			q.Decision != 0 {
			continue
		}
		if q.Number != last.Number || q.State != last.State || q.Source != last.Source ||
			q.Result != last.Result {
			lines = append(lines, line{q.Done, r.describe(&q)})
		}
		last = q
	}
	return lines[max(0, len(lines)-maxReadLines):]
}
