package checker

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// answer is an answer with its commit and the later history of the item.
type answer struct {
	*history.Read
	*Checker
	kind         history.Kind
	commit, next history.Commit
	index        int
	commits      []history.Commit
	events       []history.Event
	// replaced and announced are r and a of the promise; Never while the commit is current.
	replaced, announced history.Time
	// hidden is the last time at which the origin may have shown the commit as current.
	hidden history.Time
	// restored means that the versions of the item fell between the commit and the answer.
	restored bool
	after    int // index of the commit of Read.After; -1 without one
	// sharesVersion means that the commit of Read.After has the same version.
	sharesVersion bool
}

func (c *Checker) newAnswer(r *history.Read, commits []history.Commit, events []history.Event,
	index int) *answer {
	a := &answer{
		Read: r, Checker: c, kind: *c.log.KindOf(r), commit: commits[index], index: index,
		commits: commits, events: events, after: -1,
		replaced: history.Never, announced: history.Never, hidden: history.Never,
	}
	if index+1 < len(commits) {
		a.next = commits[index+1]
		a.replaced, a.hidden = a.next.At, hiddenUntil(&a.next)
	}
	if r.Decision != 0 { // all inputs count as critical
		a.kind.Critical, a.kind.MaxStale = true, c.log.Kinds[0].MaxStale
	}
	a.restored = a.commit.RolledBack // its version was never at the origin
	for i, later := range commits[index+1:] {
		a.announced = min(a.announced, later.Acked)
		earlier := &commits[index+i]
		fell := !later.SQL && later.Version < earlier.Version // a node knows its database
		a.restored = a.restored || (fell && !earlier.RolledBack && later.Begun <= r.Done)
	}
	if r.After != 0 {
		a.after = slices.IndexFunc(commits, func(c history.Commit) bool { return c.Number == r.After })
	}
	if a.after >= 0 && a.commit.Version != 0 {
		a.sharesVersion = commits[a.after].Version == a.commit.Version
	}
	return a
}

// identity checks that the value exists and has its version, state, and source.
func identity(a *answer) (Rule, time.Duration) {
	onlyByEvent := a.State == history.Provisional && !a.mayOutlast() && !a.mayUseGrace()
	switch {
	case a.commit.Begun > a.Done:
		return RuleFuture, a.commit.Begun - a.Done
	case a.commit.Absent != (a.Result == history.Absent):
		return RuleAbsent, 0
	case a.Version != 0 && uint64(a.Version) != a.commit.Version:
		return RuleVersion, 0
	case a.State == history.NoState, onlyByEvent && a.Source == history.SourceOrigin:
		return RuleState, 0
	case (onlyByEvent || a.Source == history.SourceEvent) && !a.setByEvent():
		return RuleUnannounced, 0
	}
	return "", 0
}

// setByEvent reports whether an event carried the answer.
func (a *answer) setByEvent() bool {
	return slices.ContainsFunc(a.events, func(e history.Event) bool {
		return e.Commit == a.index && e.Sets && e.First <= a.Done
	})
}

// freshness checks the promise.
func freshness(a *answer) (Rule, time.Duration) {
	if a.State != history.Fresh || a.replaced == history.Never {
		return "", 0
	}
	limit := a.hidden + a.kind.TTL*11/10 + a.Bound
	if a.announced != history.Never {
		until, _ := a.freshUntil()
		limit = min(limit, until)
	}
	return ifLate(RuleFresh, a.Sent-limit-a.Protocol.Slack())
}

// announcedAgain reports whether an event of this commit or an earlier one arrived after the
// event of the successor. Without a version the node cannot know which is newer.
func (a *answer) announcedAgain() bool {
	return slices.ContainsFunc(a.events, func(e history.Event) bool {
		return e.Commit <= a.index && e.First <= a.Done && e.Acked >= a.announced-a.Bound
	})
}

// confirmation checks that PROVISIONAL ends. Without a fault, the origin confirms the last event
// long before twice the bound. If it contradicts the event, the node waits for max_lag. A
// rolled-back version stays in dispute until the next event.
func confirmation(a *answer) (Rule, time.Duration) {
	if a.State != history.Provisional || a.mayOutlast() || a.mayUseGrace() {
		return "", 0
	}
	if a.commit.RolledBack && a.commit.Version != 0 && a.announced == history.Never {
		return "", 0
	}
	last := history.Time(0)
	for _, e := range a.events {
		if e.First > a.Done {
			continue
		}
		if last = max(last, e.Acked); e.Acked == history.Never {
			return "", 0
		}
	}
	late := a.Sent - last - 2*a.Bound
	if a.replaced <= a.Done {
		late -= a.MaxLag
	}
	if late > 0 && a.log.NoFaults(last, a.Done) {
		return RuleUnconfirmed, late
	}
	return "", 0
}

// staleness checks max_stale. It counts from the time when the node could last know the value
// to be current: until the event of the successor arrived, or the TTL ended.
func staleness(a *answer) (Rule, time.Duration) {
	if a.State != history.Stale || a.replaced == history.Never {
		return "", 0
	}
	current := a.hidden + a.kind.TTL*11/10
	if a.announced != history.Never && !a.announcedAgain() {
		current = min(current, a.announced)
	}
	current = max(current, a.lastShown())
	return ifLate(RuleStale, a.Sent-(current+a.Bound+a.kind.MaxStale))
}

// knownOld checks that a node does not answer with a critical value after the event of its
// successor, if no event can have been lost. Reads may get it from a late origin, but decisions
// must not.
func knownOld(a *answer) (Rule, time.Duration) {
	if a.State == history.Fresh || !a.kind.Critical || a.announced == history.Never ||
		a.Sent <= a.announced+a.Bound {
		return "", 0
	}
	if a.announcedAgain() || a.mayHaveLostEvent(a.Done) {
		return "", 0
	}
	if a.Sent <= a.lastShown()+a.Bound && (a.Decision == 0 || !a.replacedByVersion()) {
		return "", 0
	}
	return RuleKnownOld, a.Sent - a.announced - a.Bound
}

// mayHaveLostEvent reports whether a fault or a reconnect up to a time may have kept the
// successor's event from the node. A reconnect after the event counts too: a node that has stalled
// closes its connection with unread events.
func (a *answer) mayHaveLostEvent(until history.Time) bool {
	from := a.announced - a.Bound
	if !a.log.NoLoss(from, until) {
		return true
	}
	node := a.By
	if a.Decision != 0 { // it names one node, but each input may come from another owner
		node = history.AnyNode
	}
	return a.log.MayHaveReconnected(node, a.log.ItemOf(a.Read).Tenant, from, until)
}

// age checks that the value was still current when it was verified. The age of an event counts
// from its arrival, which proves nothing about the origin.
func age(a *answer) (Rule, time.Duration) {
	if a.Source != history.SourceMemory && a.Source != history.SourceOrigin {
		return "", 0
	}
	return ifLate(RuleAge, a.Sent-a.Age-a.hidden)
}

// maxAge checks that the value was verified within max_age before the request. A max_age of 0
// requires a read of the origin. If that is behind, the answer may be an event's value.
func maxAge(a *answer) (Rule, time.Duration) {
	if a.MaxAge == history.NoMaxAge {
		return "", 0
	}
	if a.MaxAge == 0 && a.Decision == 0 && a.Source != history.SourceOrigin &&
		(a.State != history.Provisional || !a.originMaySeemBehind()) {
		return RuleMaxAge, 0
	}
	if late := a.Age - a.MaxAge - (a.Done - a.Sent); late > 0 {
		return RuleMaxAge, late
	}
	if a.Source == history.SourceEvent {
		return "", 0
	}
	return ifLate(RuleMaxAge, a.Sent-a.MaxAge-a.hidden)
}

// minVersion checks min_version. An answer without a version must have been current when the
// request was sent.
func minVersion(a *answer) (Rule, time.Duration) {
	switch {
	case a.MinVersion == 0:
		return "", 0
	case a.Result == history.Absent || a.Version == 0:
		return ifLate(RuleMinVersion, a.Sent-a.hidden)
	case a.commit.Version < uint64(a.MinVersion):
		return RuleMinVersion, 0
	}
	return "", 0
}

// after checks that an answer is not older than the one whose token the request contained.
// Nothing orders the two while the origin hides the newer one, after it has won a dispute by its
// lag, or if versions did not rise.
func after(a *answer) (Rule, time.Duration) {
	if a.index < a.after && a.Sent >= a.hidden && !a.restored && !a.sharesVersion &&
		!a.isBeyondMaxLag() {
		return RuleAfter, 0
	}
	return "", 0
}

func ifLate(rule Rule, late time.Duration) (Rule, time.Duration) {
	if late > 0 {
		return rule, late
	}
	return "", 0
}
