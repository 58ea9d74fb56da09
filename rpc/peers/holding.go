package peers

import (
	"slices"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// holding has the outcomes of a [Read], for the case that no owner has a final answer.
type holding struct {
	answer  *Answer                // the best retryable error or stand-in so far, or nil
	outcome retry.Outcome          // of answer
	callers retry.Outcome          // see [Read.HoldStandIn]
	values  []*tenantryv1.PeerSide // see [Answer.Others]
	denied  []int                  // the operations that any answer has denied

	hadStandIn  bool // even if an error has taken its place
	isUnsettled bool // see [Answer.IsSettled]
	hidesDenial bool // an owner has failed a batch, although it may deny some of its operations
}

// standsIn reports whether the caller would now end with a stand-in.
func (h *holding) standsIn() bool {
	best, _ := h.callers.Consider(h.outcome)
	return best.StandsIn
}

// add considers the answer to a read.
func (h *holding) add(a *Answer, read *tenantryv1.PeerRead) {
	for i, v := range a.Verdicts {
		if denies(v) {
			h.denied = append(h.denied, i)
		}
	}
	h.hidesDenial = h.hidesDenial || (a.Verdicts == nil && isBatch(read))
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

// contradicts reports whether an answer allows an operation that another owner has denied, or may
// have. Only an event is known to be later than a stand-in.
func (h *holding) contradicts(a *Answer) bool {
	if a.Verdicts == nil || (h.denied == nil && !h.hidesDenial) {
		return false
	}
	allows := func(v *tenantryv1.PeerVerdict) bool { return !denies(v) }
	switch outcome := a.outcome(); {
	case outcome.Grade == retry.FromEvent:
		return false
	case outcome.IsWeak() && h.hidesDenial:
		return slices.ContainsFunc(a.Verdicts, allows)
	}
	return slices.ContainsFunc(h.denied, func(i int) bool { return allows(a.Verdicts[i]) })
}

func isBatch(read *tenantryv1.PeerRead) bool { return len(read.GetQuestion().GetOperations()) > 1 }

func denies(v *tenantryv1.PeerVerdict) bool { return len(v.GetReasons()) > 0 }
