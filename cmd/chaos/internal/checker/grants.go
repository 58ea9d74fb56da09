package checker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// checkGrant checks that a confirmed no misses no user or balance that was committed before it.
func (d *decision) checkGrant() *Violation {
	if !d.read.AfterGrant || d.triggersWereOff() {
		return nil
	}
	return cmp.Or(d.checkStillAbsent("user_unknown", d.read.Entry),
		d.checkStillAbsent("balance_unknown", d.Balance))
}

// checkStillAbsent checks a reason that needs an absent entry, with a bound of 0.
func (d *decision) checkStillAbsent(reason string, entry int32) (v *Violation) {
	if !d.says(reason) {
		return nil
	}
	r := *d.read
	r.Entry = entry
	d.checker.log.ItemOf(&r).View(func(commits []history.Commit, _ []history.Event) {
		for i, commit := range slices.Backward(commits) {
			if !commit.Absent || commit.Begun > r.Done {
				continue
			}
			if i+1 < len(commits) && commits[i+1].At < r.Sent {
				v = &Violation{Rule: RuleGrant, Read: r, Commit: i, Late: r.Sent - commits[i+1].At}
			}
			return
		}
	})
	return v
}

// triggersWereOff reports whether a recent change may have left no row in the outbox. Only a proof
// notices that.
func (d *decision) triggersWereOff() bool {
	return slices.ContainsFunc(d.checker.log.Faults(), func(f history.Fault) bool {
		isRecent := f.Start <= d.read.Done && d.read.Sent-d.checker.Bound <= f.End
		return isRecent && strings.HasPrefix(f.Type, "trigger-")
	})
}
