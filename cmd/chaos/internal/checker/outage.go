package checker

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// mayOutlast reports whether origin.max_outage can explain a PROVISIONAL answer: the origin fails,
// and the entry is critical and old enough to have expired.
func (a *answer) mayOutlast() bool {
	if a.MaxOutage == 0 || !a.kind.Critical || !a.log.OriginMaySeemDown(a.Sent, a.Done) {
		return false
	}
	ttl := a.kind.TTL
	if a.commit.Absent {
		ttl = min(ttl, a.kind.NegativeTTL)
	}
	return a.Done-a.commit.Begun >= ttl*9/10 || a.mayHaveEndedEarly()
}

// mayHaveEndedEarly reports whether a young value may have expired. An event with a version keeps
// the TTL of the entry before it. What a node reads within max_lag of an activation ends one bound
// after that, and a fault of a node causes activations.
func (a *answer) mayHaveEndedEarly() bool {
	if a.commit.Version != 0 && a.setByEvent() {
		return true
	}
	read := a.Sent - a.Age
	return a.MaxLag > 0 && a.Age >= a.Bound.Truncate(time.Second) &&
		a.mayHaveActivated(read-a.MaxLag-a.Bound, read)
}

func (a *answer) mayHaveActivated(from, to history.Time) bool {
	return from <= a.activated[a.log.ItemOf(a.Read).Tenant] || !a.log.Undisturbed(from, to)
}

// outlastsOutage reports whether the answer is PROVISIONAL without an event to explain it.
func (a *answer) outlastsOutage() bool {
	return a.State == history.Provisional && (a.Source == history.SourceOrigin || !a.setByEvent())
}

// outage checks a PROVISIONAL answer that only origin.max_outage explains.
func outage(a *answer) (Rule, time.Duration) {
	if !a.outlastsOutage() || a.mayUseGrace() {
		return "", 0
	}
	return a.checkMaxOutage()
}

// checkMaxOutage checks that the TTL is the only fault of an answer. So it follows events as a
// FRESH answer does, and it ends after max_outage.
func (a *answer) checkMaxOutage() (Rule, time.Duration) {
	if a.log.PostgresWasDown(a.Sent-a.Bound-a.Protocol.Slack(), a.Done) { // no proof lasts that long
		return RuleOutage, 0
	}
	life := a.kind.TTL*11/10 + a.MaxOutage + a.Bound
	if a.Decision == 0 && a.Age > life { // a decision has the age of only one input
		return RuleOutage, a.Age - life
	}
	limit := a.hidden + life
	if a.announced != history.Never {
		until, _ := a.freshUntil()
		limit = min(limit, until)
	}
	return ifLate(RuleOutage, a.Sent-limit-a.Protocol.Slack())
}
