package checker

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// mayUseGrace reports whether the node may have turned to coherence.grace.
func (a *answer) mayUseGrace() bool {
	return a.Grace > 0 && a.log.OriginMaySeemDown(a.Sent, a.Done)
}

// grace checks a PROVISIONAL answer while the node may use coherence.grace.
func grace(a *answer) (Rule, time.Duration) {
	if a.State != history.Provisional || !a.mayUseGrace() {
		return "", 0
	}
	if a.mayBeUnconfirmed() {
		return "", 0
	}
	if rule, _ := a.checkMaxOutage(); rule == "" && a.mayOutlast() {
		return "", 0
	}
	return a.checkGrace()
}

// mayBeUnconfirmed reports whether an event explains a PROVISIONAL answer. Its value follows later
// events as a FRESH one does.
func (a *answer) mayBeUnconfirmed() bool {
	if a.outlastsOutage() {
		return false
	}
	if a.announced == history.Never || a.announcedAgain() {
		return true
	}
	until, _ := a.freshUntil()
	return a.Sent <= until
}

// checkGrace checks an answer that only coherence.grace explains.
func (a *answer) checkGrace() (Rule, time.Duration) {
	limit := min(a.Grace, a.kind.MaxStale)
	life := a.kind.TTL*11/10 + limit + ageResolution
	switch {
	case a.IsCurrent():
		return RuleCurrent, 0
	case a.MaxAge != history.NoMaxAge:
		return RuleMaxAge, 0
	case a.wasDeclaredOld():
		return RuleKnownOld, a.Sent - a.announced - a.Bound
	case a.log.PostgresWasDown(a.Sent-limit, a.Done): // the value may be right, but nobody knew it
		return RuleGrace, 0
	case a.Decision == 0 && a.Age > life: // a decision has the age of only one input
		return RuleGrace, a.Age - life
	}
	return ifLate(RuleGrace, a.Sent-a.rightUntil()-limit)
}

// wasDeclaredOld reports whether the node must have learned of the successor. Unlike [knownOld], it
// holds for each class, and a later fault is no excuse.
func (a *answer) wasDeclaredOld() bool {
	learned := a.announced + a.Bound
	if a.Sent <= learned || a.rightUntil() > a.announced {
		return false
	}
	// PostgreSQL itself delivers the change, so it must not have been slow.
	if a.next.SQL && a.log.OriginWasSlow(a.announced, learned) {
		return false
	}
	before := a.announced - a.Bound
	hadSubscribed := a.activated[a.log.ItemOf(a.Read).Tenant] <= before
	return hadSubscribed && !a.mayHaveLostEvent(learned)
}

// rightUntil returns the last time at which a node can have known that the answer was right. No
// proof reaches beyond the successor's event or the TTL, so the bound does not add to the grace.
func (a *answer) rightUntil() history.Time {
	read := a.hidden
	for _, e := range a.events {
		if e.Commit == a.index && e.Sets && e.First <= a.Done {
			read = max(read, e.Returned+a.Bound)
		}
	}
	expired := read + a.kind.TTL*11/10
	if a.announced == history.Never || (a.setByEvent() && a.announcedAgain()) {
		return expired
	}
	if a.next.Late() || a.restored {
		until, _ := a.freshUntil()
		return min(expired, until)
	}
	return min(expired, a.announced)
}

// NeedsGrace reports whether only coherence.grace explains an answer that breaks no rule.
func (c *Checker) NeedsGrace(r *history.Read) bool {
	if c.Grace == 0 || r.State != history.Provisional {
		return false
	}
	without := *c
	without.Grace = 0
	return without.Check(r) != nil && c.Check(r) == nil
}
