package retry

import (
	"math"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Grade says how far an outcome can be trusted. A higher grade is better.
type Grade uint8

const (
	// Silent means that no node has said anything.
	Silent Grade = iota
	// Failed is an error.
	Failed
	// Stale is a STALE answer.
	Stale
	// Bridged is a PROVISIONAL answer that bridges an outage of the origin.
	Bridged
	// FromEvent is a PROVISIONAL answer from an event, which the other nodes may have missed.
	FromEvent
	// Fresh is a FRESH answer.
	Fresh
)

// Outcome describes what a node or the origin has said. The zero value is [Silent].
type Outcome struct {
	Grade Grade
	// StandsIn is set if the answer is from memory because the origin fails its node.
	StandsIn bool
	// IsSettled is set for a stand-in if the origin lags behind no event that its node has received.
	IsSettled bool
	// Denies is set for a decision that says no.
	Denies bool
	// ChangedAt is the last change that the node knows of, and that another may have missed. The zero
	// time stands for none.
	ChangedAt time.Time
	// HeardUntil is a time up to which the node of an answer has missed no change. It may be zero.
	HeardUntil time.Time
	// Floor says that the node knows each lower version of the entry to be old. It is 0 for a
	// decision, whose inputs are compared one by one.
	Floor uint64

	version    uint64 // see [Outcome.WithVersion]
	hasVersion bool
	isOldEvent bool // see [Outcome.WithOldEvent]
}

// OfAnswer grades an answer. A state that this release does not know counts as an error.
func OfAnswer(state tenantryv1.Freshness_State, isFromEvent, standsIn bool) Outcome {
	o := Outcome{Grade: Failed, StandsIn: standsIn}
	switch {
	case state == tenantryv1.Freshness_FRESH:
		o.Grade = Fresh
	case state == tenantryv1.Freshness_PROVISIONAL && isFromEvent && !standsIn:
		o.Grade = FromEvent
	case state == tenantryv1.Freshness_PROVISIONAL:
		o.Grade = Bridged
	case state == tenantryv1.Freshness_STALE:
		o.Grade = Stale
	}
	return o
}

// WithOldEvent returns the outcome of a stand-in whose value is from an event.
func (o Outcome) WithOldEvent(at time.Time) Outcome {
	o.ChangedAt = at
	o.isOldEvent = true
	return o
}

// WithVersion returns the outcome of a read whose answer has a version.
func (o Outcome) WithVersion(version uint64) Outcome {
	o.version = version
	o.hasVersion = true
	o.Floor = max(o.Floor, version)
	return o
}

// OfFloor returns the outcome of a node that says nothing but its floor. Only an answer below that
// yields to it.
func OfFloor(floor uint64) Outcome { return Outcome{Floor: floor} }

// OfError grades an error by the knowledge that comes with it, which may be nil.
func OfError(k *tenantryv1.Knowledge, arrival time.Time) Outcome {
	o := Outcome{Grade: Failed}
	if k.GetOfChange() {
		o.ChangedAt = arrival.Add(-k.GetAge().AsDuration())
	}
	return o
}

// OnlyFreshReplaces returns an outcome that knows of a later change than any other does. A library
// needs no more, because nodes do not tell it until when they have heard of changes.
func OnlyFreshReplaces(g Grade) Outcome {
	return Outcome{Grade: g, ChangedAt: time.Unix(math.MaxUint32, 0)}
}

// IsWeak reports whether an answer is STALE or bridges an outage.
func (o Outcome) IsWeak() bool { return o.Grade == Stale || o.Grade == Bridged }

// YieldsTo reports whether another outcome takes the place of o (C18).
func (o Outcome) YieldsTo(other Outcome) bool {
	switch {
	case o.isBelow(other) && other.isBelow(o): // both are old, and a FRESH one would hide that
		return other.Grade != Fresh && (other.version > o.version || o.Grade == Fresh)
	case other.isBelow(o): // even if it is FRESH: its node may read a replica that is stuck
		return false
	case o.isBelow(other):
		return true
	case o.Denies && other.isWeakYes():
		return false
	case other.Denies && o.isWeakYes():
		return true
	case o.rulesOut(other):
		return false
	case other.rulesOut(o):
		return true
	}
	return other.Grade > o.Grade
}

// Consider returns the outcome that stays, and whether that is the other one. It remembers the
// change, the floor, and the denial of both, so that the order of three or more outcomes allows
// nothing.
func (o Outcome) Consider(other Outcome) (kept Outcome, isOther bool) {
	dropped := other
	kept = o
	isOther = o.YieldsTo(other)
	if isOther {
		kept, dropped = other, o
	}
	kept.Denies = kept.Denies || dropped.Denies
	kept.Floor = max(kept.Floor, dropped.Floor)
	if dropped.ChangedAt.After(kept.ChangedAt) {
		kept.ChangedAt = dropped.ChangedAt
	}
	return kept, isOther
}

func (o Outcome) isWeakYes() bool { return o.IsWeak() && !o.Denies }

// isBelow reports whether the other's node knows that the version of o is old.
func (o Outcome) isBelow(other Outcome) bool { return o.hasVersion && o.version < other.Floor }

// rulesOut reports whether o knows of a change that the other's node may have missed. An event that
// is still PROVISIONAL there is later than one that only stands in.
func (o Outcome) rulesOut(other Outcome) bool {
	if other.Grade == Fresh || other.Grade == FromEvent && o.isOldEvent {
		return false
	}
	return o.ChangedAt.After(other.ChangedAt) && !other.HeardUntil.After(o.ChangedAt)
}
