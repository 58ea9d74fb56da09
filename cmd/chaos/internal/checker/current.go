package checker

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// current checks a current answer: the promise with a bound of 0.
func current(a *answer) (Rule, time.Duration) {
	if !a.IsCurrent() {
		return "", 0
	}
	if a.outlastsOutage() {
		return RuleCurrent, 0
	}
	if a.next.SQL {
		return ifLate(RuleCurrent, a.Sent-a.replaced)
	}
	for _, e := range a.events {
		if a.misses(e) && !a.mayBeHidden(e) && !a.mayHaveFollowed(e) {
			return RuleCurrent, a.Sent - e.Returned
		}
	}
	return "", 0
}

// misses reports whether Redis acknowledged the event of a later commit before the request.
func (a *answer) misses(e history.Event) bool { return e.Commit > a.index && e.Returned < a.Sent }

// mayBeHidden reports whether a late origin may have shown the answer after an event. That is no
// excuse for a value in memory whose version the event has replaced.
func (a *answer) mayBeHidden(e history.Event) bool {
	if a.next.Settled <= e.First {
		return false
	}
	wasKept := a.Source == history.SourceMemory || a.Source == history.SourceEvent
	return !wasKept || !a.staysInDispute()
}

// mayHaveFollowed reports whether the answer is the unconfirmed value of an event that may have
// reached the node after another one, or after a higher version than the other one has. An event or
// a read may have brought that version.
func (a *answer) mayHaveFollowed(other history.Event) bool {
	first := other.First
	if next := other.Commit + 1; a.commit.Version != 0 && other.Versioned && next < len(a.commits) {
		first = min(first, a.commits[next].Begun)
	}
	return a.State == history.Provisional && slices.ContainsFunc(a.events, func(e history.Event) bool {
		return e.Commit == a.index && e.Sets && e.First <= a.Done && e.Returned >= first
	})
}
