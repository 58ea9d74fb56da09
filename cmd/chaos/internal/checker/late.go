package checker

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// ageResolution is the error of the header Age, which counts whole seconds.
const ageResolution = time.Second

// hiddenUntil returns the time until which a response can lack a commit without a sign.
func hiddenUntil(c *history.Commit) history.Time {
	return min(c.Settled, c.Visible+ageResolution)
}

// freshUntil returns the last time at which the answer may be FRESH, once its successor was
// announced. Never leaves only the TTL. The excuse explains a time beyond the bound.
func (a *answer) freshUntil() (history.Time, Excuse) {
	promised, lag := max(a.replaced, a.announced)+a.Bound, a.next.Lag()
	switch {
	case !a.next.Late() && !a.restored:
		return promised, ""
	case a.isBeyondMaxLag() && !a.staysInDispute():
		return history.Never, BeyondMaxLag
	case !a.log.OriginWorked(a.next.Begun, a.Done):
		return history.Never, LateAndFailing
	case lag <= history.ShortLag(a.Bound) && a.received(), a.replacedByVersion():
		return promised, ""
	case lag == 0:
		return max(promised, a.hidden+a.Bound), CachedOrRestored
	case a.received():
		return promised + a.MaxLag, LongLag
	default: // the node may have subscribed just before the origin showed the change
		return max(promised, a.hidden+a.MaxLag+a.Resync+a.Bound), LateAndMissed
	}
}

// isBeyondMaxLag reports whether the origin hid the successor for longer than nodes wait for it.
func (a *answer) isBeyondMaxLag() bool { return a.next.Lag() > a.MaxLag }

// staysInDispute reports whether the node must still wait for the version of the successor.
func (a *answer) staysInDispute() bool {
	return a.MaxLag > 0 && a.kind.Critical && a.Done < a.next.Begun+a.kind.TTL*9/10 &&
		a.replacedByVersion()
}

// received reports whether the node that answered must have received the successor's event.
func (a *answer) received() bool {
	before := a.next.Begun - a.Bound
	activated, ok := a.activated[a.log.ItemOf(a.Read).Tenant]
	return ok && activated < before && a.log.Undisturbed(before, a.Done)
}

// lastShown returns the last time at which a node may take the answer for the origin's document. It
// asks a late origin at growing intervals, and believes it after max_lag.
func (a *answer) lastShown() history.Time {
	if a.isBeyondMaxLag() {
		return a.next.Settled + max(a.MaxLag, a.kind.TTL*11/10)
	}
	if a.next.Late() || a.restored {
		return a.next.Settled + a.MaxLag
	}
	return a.replaced
}

// replacedByVersion reports whether the node knows that an event replaced this very version: it had
// time to read it, and then received exactly one change, with a version.
func (a *answer) replacedByVersion() bool {
	rested := a.index == 0 || max(a.commit.Acked, a.commit.Settled)+a.MaxLag+a.Bound < a.next.Begun
	other := slices.ContainsFunc(a.events, func(e history.Event) bool {
		return e.Commit > a.index && e.First <= a.Done && (e.Commit > a.index+1 || !e.Versioned)
	})
	return rested && !other && !a.commit.Absent && a.next.Version > a.commit.Version && a.received()
}

// originMaySeemBehind reports whether the origin may contradict the event of the answer. For
// max_lag after that event, no node can tell a restored database from a late replica. If only the
// event has shown the node its version, that lasts until the TTL ends.
func (a *answer) originMaySeemBehind() bool {
	limit := a.MaxLag
	if a.Source == history.SourceEvent && a.Version != 0 {
		limit = max(limit, a.kind.TTL*11/10)
	}
	isRecent := func(e history.Event) bool {
		return e.Commit == a.index && e.First <= a.Done && a.Sent-limit-a.Bound <= e.Returned
	}
	return a.Sent <= a.commit.Settled || (a.restored && slices.ContainsFunc(a.events, isRecent))
}

// mayBeUncontested reports whether an event has set the answer, and the node may not have had time
// or a chance to ask the origin about it.
func (a *answer) mayBeUncontested(wait time.Duration) bool {
	for _, e := range slices.Backward(a.events) {
		if e.Commit != a.index || !e.Sets || e.First > a.Done {
			continue
		}
		from := e.First - a.Bound
		return a.Sent <= e.Acked+wait || !a.log.Undisturbed(from, a.Done) ||
			!a.log.OriginWorked(from, a.Done)
	}
	return false
}

// rollback checks that the event of a role or a user does not stay FRESH without the origin.
func rollback(a *answer) (Rule, time.Duration) {
	isChecked := a.MaxLag > 0 && (a.kind.Name == "role" || a.kind.Name == "user-status")
	isHidden := a.commit.RolledBack || (a.commit.Late() && a.commit.Visible > a.Done)
	if !isChecked || a.State != history.Fresh || !isHidden || a.commit.Absent {
		return "", 0
	}
	wait := a.MaxLag + a.Bound + a.Protocol.Slack()
	if a.mayBeUncontested(wait) {
		return "", 0
	}
	return RuleRollback, a.Sent - a.commit.Acked - wait
}
