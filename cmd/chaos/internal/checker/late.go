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
// announced. Never leaves only the TTL.
func (a *answer) freshUntil() history.Time {
	promised, lag := max(a.replaced, a.announced)+a.Bound, a.next.Visible-a.next.Begun
	switch {
	case !a.next.Late() && !a.restored:
		return promised
	case lag > a.MaxLag, !a.log.OriginWorked(a.next.Begun, a.Done):
		return history.Never
	case lag <= history.ShortLag(a.Bound) && a.received(), a.replacedByVersion():
		return promised
	case lag == 0:
		return max(promised, a.hidden+a.Bound)
	case a.received():
		return promised + a.MaxLag
	default: // the node may have subscribed just before the origin showed the change
		return max(promised, a.hidden+a.MaxLag+a.Resync+a.Bound)
	}
}

// received reports whether the node that answered must have received the successor's event.
func (a *answer) received() bool {
	before := a.next.Begun - a.Bound
	activated, ok := a.activated[a.log.ItemOf(a.Read).Tenant]
	return ok && activated < before && a.log.Undisturbed(before, a.Done)
}

// lastShown returns the last time at which a node may take the answer for the origin's document. It
// asks a late origin at growing intervals.
func (a *answer) lastShown() history.Time {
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
// max_lag after that event, no node can tell a restored database from a late replica.
func (a *answer) originMaySeemBehind() bool {
	return a.Sent <= a.commit.Settled || a.restored && slices.ContainsFunc(a.events,
		func(e history.Event) bool { return e.Commit == a.index && a.Sent-a.MaxLag-a.Bound <= e.Acked })
}
