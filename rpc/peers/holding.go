package peers

import (
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// holding has the outcomes of a [Read], for the case that no owner has a final answer.
type holding struct {
	answer  *Answer                // the best retryable error or stand-in so far, or nil
	outcome retry.Outcome          // of answer
	callers retry.Outcome          // see [Read.HoldStandIn]
	values  []*tenantryv1.PeerSide // see [Answer.Others]

	hadStandIn  bool // even if an error has taken its place
	isUnsettled bool // see [Answer.IsSettled]
}

// standsIn reports whether the caller would now end with a stand-in.
func (h *holding) standsIn() bool {
	best, _ := h.callers.Consider(h.outcome)
	return best.StandsIn
}

// add considers the answer to a read.
func (h *holding) add(a *Answer, read *tenantryv1.PeerRead) {
	outcome := a.outcome()
	if outcome.StandsIn && !read.GetForDecision() {
		// A read may get a STALE value that its owner knows to be old. The grace of another owner may
		// have the same value, so it is no better.
		outcome.Grade = retry.Bridged
	}
	h.hadStandIn = h.hadStandIn || outcome.StandsIn
	h.isUnsettled = h.isUnsettled || outcome.IsWeak() && !a.IsSettled
	kept, isBetter := h.outcome.Consider(outcome)
	h.outcome = kept
	if isBetter {
		h.answer = new(*a)
	}
	if !outcome.IsWeak() || !read.GetBothSides() {
		return
	}
	value := &tenantryv1.PeerSide{Value: a.Result.GetValue(), Absent: a.Result.GetError() != nil}
	h.values = append(h.values, value)
	if a.OriginSide != nil {
		h.values = append(h.values, a.OriginSide)
	}
}
