package checker

import (
	"cmp"
	"slices"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// decision is an answer of Authorize. It is right if it follows from one state of each input that a
// read with the same freshness may have returned.
type decision struct {
	*history.Decision
	checker *Checker
	read    *history.Read
}

func (c *Checker) checkDecision(r *history.Read) *Violation {
	d := decision{c.log.DecisionOf(r), c, r}
	if !d.consistent() {
		return &Violation{Rule: RuleDecision, Read: *r, Commit: -1}
	}
	v := cmp.Or(d.checkUser(), d.checkPlan(), d.checkGrant())
	if !d.SkipCredits {
		v = cmp.Or(v, d.checkAmount(d.Cost, d.CostNumber), d.checkBalance())
	}
	switch {
	case v != nil, !d.Allowed, r.State == history.Stale:
		return v
	case c.Whole:
		return d.checkWhole()
	case r.State == history.Provisional:
		return d.checkOriginSide()
	}
	return nil
}

// checkOriginSide checks that the origin would say yes too, for nodes without [Promise.Whole].
// Their PROVISIONAL yes may rest on an event alone until they have asked the origin.
func (d *decision) checkOriginSide() *Violation {
	permits := func(c history.Commit) bool { return !c.Absent && c.Permits() }
	v := cmp.Or(d.checkSupport(d.Role, permits),
		d.checkSupport(d.read.Entry, func(c history.Commit) bool {
			return !c.Absent && c.Active() && c.HasRole()
		}))
	if d.SaaS {
		v = cmp.Or(v, d.checkSupport(d.Plan, permits))
	}
	if d.SkipCredits || d.BalanceNumber == 0 { // a free operation may leave the balance out
		return v
	}
	v = cmp.Or(v, d.checkSupport(d.Cost, func(c history.Commit) bool {
		if c.Absent {
			return d.SaaS
		}
		return d.Covers(history.Commit{Number: d.BalanceNumber}, c.Number)
	}))
	return cmp.Or(v, d.checkSupport(d.Balance, func(c history.Commit) bool {
		return d.CostNumber == 0 || (!c.Absent && d.Covers(c, d.CostNumber))
	}))
}

// checkSupport looks for a commit that allows the decision, and that the node may take for the
// origin's state.
func (d *decision) checkSupport(entry int32, allows func(history.Commit) bool) *Violation {
	r := *d.read
	r.Entry, r.Source = entry, history.NoSource
	v := &Violation{Rule: RuleBothSides, Read: r, Commit: -1}
	r.State = history.Fresh
	d.checker.log.ItemOf(&r).View(func(commits []history.Commit, events []history.Event) {
		for i, commit := range slices.Backward(commits) {
			if commit.Begun > r.Done || !allows(commit) {
				continue
			}
			a := d.checker.newAnswer(&r, commits, events, i)
			tooOld, _ := freshness(a)
			unshown, _ := rollback(a)
			mayBeFresh := tooOld == "" && unshown == ""
			uncovered, _ := a.checkGrace()
			mayStandIn := a.mayOutlast() || (a.mayUseGrace() && uncovered == "" && unshown == "")
			if mayBeFresh || mayStandIn || a.mayBeUncontested(a.Bound) || a.mayBeOriginSide() {
				v = nil
				return
			}
			v.Commit = max(v.Commit, i)
		}
	})
	return v
}

// mayBeOriginSide reports whether a late origin may have shown the answer in a dispute.
func (a *answer) mayBeOriginSide() bool {
	return a.next.Late() && a.commit.Visible <= a.Done && a.Sent <= a.lastShown()+a.Bound
}

// mayAwaitGrant reports whether the origin has been failing since the event that replaced the
// answer. A grant counts only when the origin agrees.
func (a *answer) mayAwaitGrant() bool {
	for at := a.announced; at < a.Sent; at += a.Bound {
		if a.log.OriginWorked(at, at+a.Bound) {
			return false
		}
	}
	return a.announced < a.Sent
}

func (d *decision) says(reason string) bool { return slices.Contains(d.Reasons, reason) }

// consistent reports whether verdict, reasons, and amounts agree with each other.
func (d *decision) consistent() bool {
	if d.SaaS {
		return d.consistentUnderSaaS()
	}
	cost, balance, credits := d.CostNumber, d.BalanceNumber, !d.SkipCredits
	return d.Allowed == (len(d.Reasons) == 0) &&
		d.says("operation_not_configured") == (credits && cost == 0) &&
		d.says("balance_unknown") == (credits && balance == 0) &&
		d.says("credits_insufficient") == (credits && balance != 0 && balance < cost)
}

func (d *decision) checkAmount(entry int32, number uint32) *Violation {
	return d.checkInput(entry, func(c history.Commit) bool {
		return c.Absent == (number == 0) && (c.Absent || c.Number == number)
	})
}

// checkUser checks the reasons that concern the user and the user's role.
func (d *decision) checkUser() *Violation {
	if d.says("user_unknown") {
		return d.checkInput(d.read.Entry, func(c history.Commit) bool { return c.Absent })
	}
	user := func(hasRole bool) *Violation {
		return d.checkInput(d.read.Entry, func(c history.Commit) bool {
			return !c.Absent && c.Active() != d.says("user_inactive") && c.HasRole() == hasRole
		})
	}
	permitted := !d.says("operation_not_permitted")
	if !permitted && user(false) == nil {
		return nil
	}
	return cmp.Or(user(true), d.checkInput(d.Role, func(c history.Commit) bool {
		return permitted == (!c.Absent && c.Permits())
	}))
}

// checkInput looks for a commit that explains the decision and breaks no rule. Without one, the
// result is the violation of the newest commit that explains it.
func (d *decision) checkInput(entry int32, explains func(history.Commit) bool) (newest *Violation) {
	r := *d.read
	r.Entry = entry
	newest = &Violation{Rule: RuleDecision, Read: r, Commit: -1}
	r.Source = history.NoSource // the answer has the source of only one input
	isRefusalInDispute := !d.Allowed && d.read.State != history.Fresh
	d.checker.log.ItemOf(&r).View(func(commits []history.Commit, events []history.Event) {
		for i, commit := range slices.Backward(commits) {
			if commit.Begun > r.Done || !explains(commit) {
				continue
			}
			if r.Result, r.Number = history.Value, commit.Number; commit.Absent {
				r.Result, r.Number = history.Absent, 0
			}
			// The answer has the worst state of its inputs.
			for r.State = d.read.State; r.State >= history.Fresh; r.State-- {
				a := d.checker.newAnswer(&r, commits, events, i)
				v := a.violation()
				if v == nil || isRefusalInDispute && (a.mayBeOriginSide() || a.mayAwaitGrant()) {
					newest = nil
					return
				}
				if newest.Commit < 0 {
					newest = v
				}
			}
		}
	})
	return newest
}

// Undecidable reports whether a current request, or a decision with a max_age, may fail although
// the origin works. It may be unable to use the value of a recent event, and takes nothing STALE.
// An origin with a newer value looks like a late one.
func (c *Checker) Undecidable(r *history.Read) bool {
	switch {
	case r.Decision != 0 && !r.Unconstrained():
		return c.mayBeDisputed(r, c.log.InputsOf(r)...)
	case r.Current:
		return c.mayBeDisputed(r, c.log.ItemOf(r))
	}
	return false
}

// MayWait reports whether a decision may wait for the end of a dispute, which takes seconds.
func (c *Checker) MayWait(r *history.Read) bool {
	return r.Decision != 0 && c.mayBeDisputed(r, c.log.InputsOf(r)...)
}

// mayBeDisputed reports whether the origin had replaced the value of an item's recent event.
func (c *Checker) mayBeDisputed(r *history.Read, items ...*history.Item) (disputed bool) {
	for _, item := range items {
		item.View(func(commits []history.Commit, all []history.Event) {
			disputed = disputed || slices.ContainsFunc(all, func(e history.Event) bool {
				recent := e.First <= r.Done && r.Sent <= e.Acked+c.MaxLag+c.Bound
				return recent && e.Commit+1 < len(commits) && commits[e.Commit+1].At <= r.Done
			})
		})
	}
	return disputed
}
