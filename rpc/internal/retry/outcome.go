package retry

import tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"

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
	// NeedsFresh is set if the node may know of a change that another node has missed.
	NeedsFresh bool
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

// OfError grades an error by the knowledge that comes with it, which may be nil.
func OfError(k *tenantryv1.Knowledge) Outcome {
	return Outcome{Grade: Failed, NeedsFresh: k.GetOfChange()}
}

// IsWeak reports whether an answer is STALE or bridges an outage.
func (o Outcome) IsWeak() bool { return o.Grade == Stale || o.Grade == Bridged }

// YieldsTo reports whether another outcome takes the place of o (C18).
func (o Outcome) YieldsTo(other Outcome) bool {
	if o.NeedsFresh {
		return other.Grade == Fresh
	}
	return other.Grade > o.Grade
}
