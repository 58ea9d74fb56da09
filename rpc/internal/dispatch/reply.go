package dispatch

import (
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
	"github.com/tenantry/tenantry/rpc/peers"
)

// This file describes answers and errors to package retry, which compares them.

// toReply describes the outcome of a read.
func toReply(res Result, err error) Reply[Result] {
	if err != nil {
		return Failure[Result](err)
	}
	return Reply[Result]{Outcome: res.outcome(), Value: res}
}

func (r *Result) outcome() retry.Outcome {
	isFromEvent := r.Source == cache.SourceEvent || r.Origin != nil
	o := retry.OfAnswer(toState(r.State), isFromEvent, r.StandsIn)
	if r.Versioned {
		o = o.WithVersion(r.Version)
	}
	if r.Remote != nil {
		o.IsSettled = r.Remote.isSettled
		o.Floor = max(o.Floor, r.Remote.floor)
	}
	if r.Silence > 0 {
		o.HeardUntil = time.Now().Add(-r.Silence)
	}
	if r.StandsIn && r.Source == cache.SourceEvent {
		return o.WithOldEvent(time.Now().Add(-r.Age))
	}
	return o
}

// Outcome describes a decision.
func (c *CombinedFreshness) Outcome() retry.Outcome {
	o := retry.OfAnswer(toState(c.State), true, c.StandsIn)
	o.IsSettled = c.IsSettled
	return o
}

// Failure describes an error.
func Failure[T any](err error) Reply[T] {
	r := Reply[T]{Err: err}
	_, isRuledOut := errors.AsType[*missedChangeError](err)
	switch {
	case errors.Is(err, peers.ErrNoOwner), errors.Is(err, peers.ErrOlderOwner),
		errors.Is(err, peers.ErrNeedsEntries):
	case isRuledOut: // that says nothing against the answer of this node
		r.Grade = retry.Failed
	default:
		r.Outcome = retry.OfError(request.KnowledgeOf(err), time.Now())
	}
	if e, ok := errors.AsType[*floorError](err); ok {
		r.Floor = e.floor
	}
	return r
}

// toState converts a state. The protobuf enum starts at 1 instead of 0.
func toState(s cache.State) tenantryv1.Freshness_State { return tenantryv1.Freshness_State(s) + 1 }
