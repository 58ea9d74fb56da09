package checker

import (
	"math"
	"slices"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// This file checks that the origin gave a yes too. It judges only the verdict: a yes may show the
// amount of an event, as long as committed states allow it.

// input is an input of a decision, other than the balance.
type input struct {
	entry  int32
	allows func(history.Commit) bool
}

// inputs returns the inputs that must hold together. A price allows what one of the balances
// covers.
func (d *decision) inputs(balances []history.Commit) []input {
	permits := func(c history.Commit) bool { return !c.Absent && c.Permits() }
	all := []input{
		{d.read.Entry, func(c history.Commit) bool { return !c.Absent && c.Active() && c.HasRole() }},
		{d.Role, permits},
	}
	if d.SaaS {
		all = append(all, input{d.Plan, permits})
	}
	if d.SkipCredits {
		return all
	}
	return append(all, input{d.Cost, func(price history.Commit) bool {
		if price.Absent {
			return d.SaaS
		}
		return slices.ContainsFunc(balances, func(balance history.Commit) bool {
			return !balance.Absent && d.Covers(balance, price.Number)
		})
	}})
}

// checkWhole checks a yes that is FRESH or PROVISIONAL. The last few commits explain most, and a
// busy wallet has thousands.
func (d *decision) checkWhole() *Violation {
	const few = 4
	if d.checkLastCommits(few) == nil {
		return nil
	}
	return d.checkLastCommits(math.MaxInt)
}

func (d *decision) checkLastCommits(limit int) *Violation {
	var balances []history.Commit
	if !d.SkipCredits {
		exists := func(c history.Commit) bool { return !c.Absent }
		for _, w := range d.witnesses(input{d.Balance, exists}, limit) {
			balances = append(balances, w.commit)
		}
	}
	var all [][]witness
	for _, in := range d.inputs(balances) {
		some := d.witnesses(in, limit)
		if len(some) == 0 {
			v := &Violation{Rule: RuleEventOnly, Read: *d.read, Commit: -1}
			v.Read.Entry = in.entry
			return v
		}
		all = append(all, some)
	}
	if d.read.State == history.Fresh && !holdTogether(nil, all) {
		return &Violation{Rule: RuleTorn, Read: *d.read, Commit: -1}
	}
	return nil
}

// witness is a state of an input that the origin has committed, that allows the decision, and that
// is recent enough.
type witness struct {
	commit history.Commit
	// ended is the commit that replaced it, and announced is a of the promise. While the state is
	// current, their times are Never.
	ended     history.Commit
	announced history.Time
	// lingers means that a late origin may have shown the state after its end, without a sign.
	lingers bool
	// readEarly is when a node without an earlier value may have read the state before the first event
	// of its transaction; Never if none has.
	readEarly history.Time
	// deadline is the last time at which a publisher may announce the changes up to this one.
	deadline history.Time
}

// witnesses returns the witnesses among the last commits of an input, the newest first.
func (d *decision) witnesses(in input, limit int) (all []witness) {
	r := *d.read
	r.Entry, r.Source, r.State = in.entry, history.NoSource, history.Fresh
	d.checker.log.ItemOf(&r).View(func(commits []history.Commit, events []history.Event) {
		for i, commit := range slices.Backward(commits) {
			if commit.RolledBack || commit.Since() > r.Done || !in.allows(commit) {
				continue
			}
			if limit == 0 {
				return
			}
			limit--
			a := d.checker.newAnswer(&r, commits, events, i)
			isRecent := a.mayBeFresh() || (d.read.State == history.Provisional && a.mayStandIn())
			if isRecent {
				all = append(all, a.witness())
			}
			// A deletion and its undo, or a commit that a failover has lost, may both pass unseen.
			if !isRecent && (len(all) == 0 || !a.mayHaveLostEvent(r.Done)) {
				continue
			}
			for k := range all {
				if isSameValue(commit, all[k].commit) {
					all[k].commit = commit
				}
			}
		}
	})
	return all
}

func isSameValue(a, b history.Commit) bool { return a.Number == b.Number || (a.Absent && b.Absent) }

func (a *answer) mayBeFresh() bool {
	tooOld, _ := freshness(a)
	return tooOld == ""
}

// mayStandIn reports whether a PROVISIONAL yes may rest on a state that is too old to be FRESH.
func (a *answer) mayStandIn() bool {
	if rule, _ := a.checkMaxOutage(); rule == "" && a.mayOutlast() {
		return true
	}
	isRevived := a.wasReplayed() && a.Sent > a.announced+a.Grace
	if rule, _ := a.checkGrace(); rule == "" && a.mayUseGrace() && !isRevived {
		return true
	}
	isUnconfirmed := a.mayBeUncontested(a.Bound) && !a.wasReplayed()
	return a.mayBeOriginSide() || (isUnconfirmed && a.mayHaveLostEvent(a.announced+a.Bound))
}

// wasReplayed reports whether an event carried the answer after the origin had replaced it.
func (a *answer) wasReplayed() bool {
	return slices.ContainsFunc(a.events, func(e history.Event) bool {
		return e.Commit == a.index && e.Sets && a.replaced < e.First && e.First <= a.Done
	})
}

func (a *answer) witness() witness {
	// A commit long after its event is as silent as a late replica: the node has stopped asking.
	isLate := a.next.Settled > a.next.At || a.restored || a.isBeyondMaxLag()
	w := witness{
		commit: a.commit, ended: a.next, announced: a.announced, readEarly: history.Never,
		lingers:  isLate && !a.replacedByVersion(),
		deadline: a.commit.Begun + history.ShortLag(a.Bound),
	}
	w.ended.At = a.replaced
	if !a.commit.SQL && a.commit.FirstRead <= min(a.Done, a.log.FirstEvent(&a.commit)) {
		w.readEarly = a.commit.FirstRead
	}
	return w
}

// holdTogether reports whether each of the other inputs has a witness, so that all were current at
// one instant with the chosen ones. Spans of time have a common instant if each pair has one.
func holdTogether(chosen []witness, others [][]witness) bool {
	if len(others) == 0 {
		return true
	}
	return slices.ContainsFunc(others[0], func(w witness) bool {
		excludes := func(c witness) bool { return w.precedes(&c) || c.precedes(&w) }
		return !slices.ContainsFunc(chosen, excludes) && holdTogether(append(chosen, w), others[1:])
	})
}

// precedes reports whether a state ended before another began, and a node had the means to know.
func (w *witness) precedes(newer *witness) bool {
	isOver := w.ended.Transaction == newer.commit.Transaction || w.ended.At < newer.commit.Since()
	if !isOver || w.ended.SQL {
		return isOver
	}
	wasSpread := w.announced > newer.deadline
	wasReadEarly := newer.readEarly <= w.announced
	return !wasSpread && !wasReadEarly && !w.lingers
}

// IsKept reports whether a decision asks for a right that a recent commit has left alone: an input
// has changed within the bound, and all states of that time allow it.
func (c *Checker) IsKept(r *history.Read) bool {
	d := decision{c.log.DecisionOf(r), c, r}
	balances := c.recentCommits(r, d.Balance)
	hasChanged := false
	for _, balance := range balances {
		for _, in := range d.inputs([]history.Commit{balance}) {
			commits := c.recentCommits(r, in.entry)
			if slices.ContainsFunc(commits, func(c history.Commit) bool { return !in.allows(c) }) {
				return false
			}
			hasChanged = hasChanged || len(commits) > 1
		}
	}
	return hasChanged
}

// recentCommits returns the states that an entry had from one bound before a request to its answer.
func (c *Checker) recentCommits(r *history.Read, entry int32) (recent []history.Commit) {
	c.log.Items[c.log.Entries[entry].Item].View(func(commits []history.Commit, _ []history.Event) {
		for _, commit := range slices.Backward(commits) {
			if commit.RolledBack || commit.Since() > r.Done {
				continue
			}
			recent = append(recent, commit)
			if commit.At <= r.Sent-c.Bound {
				return
			}
		}
	})
	return recent
}
