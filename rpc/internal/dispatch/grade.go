package dispatch

import (
	"errors"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
	"github.com/tenantry/tenantry/rpc/peers"
)

// This file describes answers and errors to package retry, which compares them.

// grade describes the outcome of a read.
func grade(res *Result, err error) retry.Outcome {
	if err != nil {
		return GradeError(err)
	}
	isFromEvent := res.Source == cache.SourceEvent || res.Origin != nil
	return retry.OfAnswer(toState(res.State), isFromEvent, res.StandsIn)
}

// Grade describes a decision.
func (c *CombinedFreshness) Grade() retry.Outcome {
	return retry.OfAnswer(toState(c.State), true, c.StandsIn)
}

// GradeError describes an error.
func GradeError(err error) retry.Outcome {
	_, isFromPeer := errors.AsType[*request.Error](err)
	switch {
	case errors.Is(err, peers.ErrNoOwner), errors.Is(err, peers.ErrOlderOwner):
		return retry.Outcome{}
	case isFromPeer:
		return retry.OfError(request.KnowledgeOf(err))
	}
	return retry.OfError(nil) // see finder.awaitEntry for the knowledge of this node
}

// toState converts a state. The protobuf enum starts at 1 instead of 0.
func toState(s cache.State) tenantryv1.Freshness_State { return tenantryv1.Freshness_State(s) + 1 }
