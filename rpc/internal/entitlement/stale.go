package entitlement

import (
	"slices"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// refuseStale returns the error for a STALE yes, unless the question accepts its age. Only the node
// that the client has called refuses. Between nodes, a STALE yes is compared with other answers.
func (q *Question) refuseStale(d *Decision) error {
	f, verdicts := &d.Freshness, d.Each()
	if f.State != cache.Stale || q.Type == decision.Price { // a price has no user to allow
		return nil
	}
	isYes := func(v decision.Verdict) bool { return v.Allowed() }
	isAccepted := q.AcceptStale > 0 && f.Age <= q.AcceptStale
	if isAccepted || !slices.ContainsFunc(verdicts, isYes) {
		return nil
	}
	// The error hides the denials of a batch. Another node's grace must not take their place.
	hasNo := slices.ContainsFunc(verdicts, func(v decision.Verdict) bool { return !v.Allowed() })
	return &request.Error{
		Code: connect.CodeUnavailable, Reason: request.ReasonStale, Retry: request.DefaultRetry,
		Message:   "the answer is yes, but it rests on stale values; check the origin",
		Knowledge: &tenantryv1.Knowledge{OfChange: hasNo},
	}
}
