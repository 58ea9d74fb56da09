package checker

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Rule is a rule that answers must keep.
type Rule string

// The rules. Each comment describes the answer that breaks it.
const (
	RuleFresh       Rule = "fresh"       // FRESH, but replaced too long ago
	RuleCurrent     Rule = "current"     // current, but replaced before the request, STALE, or a copy
	RuleStale       Rule = "stale"       // STALE beyond max_stale
	RuleKnownOld    Rule = "known-old"   // a critical value, though an event replaced it
	RuleMaxAge      Rule = "max-age"     // verified longer ago than max_age
	RuleAge         Rule = "age"         // replaced before the time at which it claims to be verified
	RuleMinVersion  Rule = "min-version" // below min_version
	RuleAfter       Rule = "after"       // older than the answer whose token the request contained
	RuleVersion     Rule = "version"     // not the version of the value
	RuleFuture      Rule = "future"      // not committed yet
	RuleForeign     Rule = "foreign"     // a value of another item
	RuleUnknown     Rule = "unknown"     // a value that was never committed
	RuleNotAbsent   Rule = "not-absent"  // absent, though the item was never deleted
	RuleAbsent      Rule = "absent"      // a value of a deletion, or an absence of a value
	RuleUnexpected  Rule = "unexpected"  // an error that the request does not justify
	RuleState       Rule = "state"       // no state, or one that contradicts the source
	RuleUnannounced Rule = "unannounced" // from an event that nobody published
	RuleUnconfirmed Rule = "unconfirmed" // PROVISIONAL for too long without a fault
	RuleOutage      Rule = "outage"      // PROVISIONAL in an outage, with a fault besides its TTL
	RuleGrace       Rule = "grace"       // PROVISIONAL in an outage, but not right within the grace
	RuleDecision    Rule = "decision"    // a decision that does not follow from its inputs
	RuleGrant       Rule = "grant"       // a confirmed no that misses an earlier commit
	RuleBothSides   Rule = "both-sides"  // a yes that only an event supports, and the origin does not
	RuleRollback    Rule = "rollback"    // a FRESH role or user that the origin has not shown in time
	RuleTorn        Rule = "torn"        // a FRESH yes that no single state of the origin gives
	RuleEventOnly   Rule = "event-only"  // a yes from a rolled-back, replayed, or early event

	RuleOtherDefinition  Rule = "other-definition"  // not as the asked node defines the kind
	RuleOldDefinition    Rule = "old-definition"    // a copy, though no node defines its kind so
	RuleMixedDefinitions Rule = "mixed-definitions" // a decision with inputs of two definitions
)

// Violation is an answer that breaks a rule.
type Violation struct {
	Rule Rule
	// Answer is the record of the history. Read is the same, or one input of its decision.
	Answer, Read history.Read
	// Commit is the index of the commit that the answer was compared with; -1 without one.
	Commit int
	// Late is the time beyond the limit, for rules that have one.
	Late time.Duration
}

// Promise has the settings of the nodes that the promise depends on.
type Promise struct {
	// Bound is coherence.bound, and MaxLag is origin.max_lag.
	Bound, MaxLag time.Duration
	// MaxOutage is origin.max_outage, and Grace is coherence.grace.
	MaxOutage, Grace time.Duration
	// Resync is the time in which a node can verify all of its entries.
	Resync time.Duration
	// Whole adds [RuleTorn] and [RuleEventOnly], which release 0.8.0 does not keep.
	Whole bool
}

// Checker checks the reads of a history. It is not safe for concurrent use.
type Checker struct {
	Promise
	// Excused has the FRESH reads that were older than the bound, and broke no rule.
	Excused Excuses

	log       *history.Log
	activated map[string]history.Time // the first answer for each tenant
}

// New returns a checker of a history.
func New(log *history.Log, p Promise) *Checker {
	return &Checker{p, make(Excuses), log, make(map[string]history.Time)}
}

// Check returns the rule that a read breaks, or nil. Call it when the history is complete up to
// the end of the read minus the bound.
func (c *Checker) Check(r *history.Read) *Violation {
	v := c.check(r)
	if v != nil {
		v.Answer = *r
	}
	return v
}

func (c *Checker) check(r *history.Read) *Violation {
	tenant := c.log.ItemOf(r).Tenant
	if _, ok := c.activated[tenant]; !ok && r.Answered() {
		c.activated[tenant] = r.Done
	}
	if rule := c.checkDefinition(r); rule != "" {
		return &Violation{Rule: rule, Read: *r, Commit: -1}
	}
	if r.IsCurrent() && (r.State == history.Stale || r.Source == history.SourceNear) {
		return &Violation{Rule: RuleCurrent, Read: *r, Commit: -1}
	}
	if r.State == history.Provisional && r.Source == history.SourceNear {
		return &Violation{Rule: RuleState, Read: *r, Commit: -1}
	}
	if r.Protocol == history.RESP && r.State == history.NoState && r.Answered() {
		return c.checkWithoutState(r)
	}
	if r.Decision != 0 && r.Answered() {
		return c.checkDecision(r)
	}
	switch r.Result {
	case history.Malformed:
		return &Violation{Rule: RuleUnknown, Read: *r, Commit: -1}
	case history.Unexpected:
		return &Violation{Rule: RuleUnexpected, Read: *r, Commit: -1}
	case history.Value:
		return c.checkValue(r)
	case history.Absent:
		if r.Current && r.Protocol == history.GoRedis { // a null does not say that it is PROVISIONAL
			unconfirmed := *r
			unconfirmed.State = history.Provisional
			if c.checkAbsence(&unconfirmed) == nil {
				return nil
			}
		}
		return c.checkAbsence(r)
	default:
		return nil
	}
}

// checkWithoutState checks a reply of GET or MGET, or a null. It passes if any state justifies it.
// FRESH comes last, so that only an answer without another justification counts as excused.
func (c *Checker) checkWithoutState(r *history.Read) (v *Violation) {
	guess := *r
	for _, guess.State = range []history.State{history.Stale, history.Provisional, history.Fresh} {
		v = c.check(&guess)
		if v == nil {
			return nil
		}
	}
	v.Read = *r
	return v
}

// checkValue compares a value with its commit.
func (c *Checker) checkValue(r *history.Read) (v *Violation) {
	item, ok := c.log.Find(r.Number)
	switch {
	case !ok:
		return &Violation{Rule: RuleUnknown, Read: *r, Commit: -1}
	case item != c.log.Entries[r.Entry].Item:
		return &Violation{Rule: RuleForeign, Read: *r, Commit: -1}
	}
	c.log.Items[item].View(func(commits []history.Commit, events []history.Event) {
		if index := r.IndexIn(commits); index >= 0 {
			v = c.checkRead(c.newAnswer(r, commits, events, index))
		} else { // its transaction is still open, or was rolled back
			v = &Violation{Rule: RuleUnknown, Read: *r, Commit: -1}
		}
	})
	return v
}

// checkAbsence compares an absence with all deletions of the item. If none justifies it, the
// result is the violation of the newest.
func (c *Checker) checkAbsence(r *history.Read) (newest *Violation) {
	c.log.ItemOf(r).View(func(commits []history.Commit, events []history.Event) {
		newest = &Violation{Rule: RuleNotAbsent, Read: *r, Commit: -1}
		for i, commit := range slices.Backward(commits) {
			if !commit.Absent || commit.Begun > r.Done {
				continue
			}
			v := c.checkRead(c.newAnswer(r, commits, events, i))
			if v == nil {
				newest = nil
				return
			}
			if newest.Commit < 0 {
				newest = v
			}
		}
	})
	return newest
}

// checkRead checks the answer of a read, and counts it if it needs an excuse.
func (c *Checker) checkRead(a *answer) *Violation {
	v := a.violation()
	if v != nil {
		return v
	}
	if why, age := a.excuse(); why != "" {
		c.Excused.Add(Excuses{why: {Reads: int(max(a.Copies, 1)), Oldest: age.Seconds()}})
	}
	return nil
}

// violation checks an answer with the state of one commit against all rules.
func (a *answer) violation() *Violation {
	for _, check := range []func(*answer) (Rule, time.Duration){
		identity, freshness, outage, grace, staleness, knownOld, confirmation, age, maxAge,
		minVersion, after, rollback, current,
	} {
		if rule, late := check(a); rule != "" {
			return &Violation{Rule: rule, Read: *a.Read, Commit: a.index, Late: late}
		}
	}
	return nil
}
