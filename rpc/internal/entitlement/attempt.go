package entitlement

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// attempts decides a question from reads, as often as a reload, a tear, or a dispute requires.
type attempts struct {
	*Service

	question   *Question
	bounds     dispatch.Bounds
	mayForward bool
	source     readInput // returns both sides of an input in dispute
}

// attempt is one reading of the inputs, with the decision that follows from it.
type attempt struct {
	*inputs

	decision Decision
	err      error

	mu      sync.Mutex
	changed time.Time // the last change of an input that another node may have missed, or zero
	cause   error     // of an input with such a change, or nil
}

// betweenReloads repeats an attempt that a reload has interrupted. Its settings and inputs may
// come from two configurations, and lead to a verdict that neither would give.
func (m *attempts) betweenReloads(ctx context.Context) *attempt {
	for {
		before := m.dispatcher.Definitions().Decisions()
		a := m.untilWhole(ctx)
		if m.dispatcher.Definitions().Decisions() == before {
			a.err = a.explain(a.err)
			return a
		}
	}
}

// try makes one attempt. Its decision has a freshness unless it has tears.
func (m *attempts) try(ctx context.Context, source readInput) *attempt {
	a := new(attempt)
	a.inputs = m.newInputs(m.question, func(k request.Key) (dispatch.Result, error) {
		res, err := source(k)
		a.noteChange(&res, err)
		// A price has no user to allow, so it trusts an event until the origin contradicts that.
		if m.question.Type == decision.Price && res.Origin != nil && res.Origin.Earlier {
			res.Origin = nil
		}
		return res, err
	})
	a.readAhead(ctx)
	a.err = ctx.Err()
	if a.err == nil {
		a.decision, a.err = a.decide()
	}
	if a.err == nil && len(a.tears) == 0 {
		a.decision.Freshness = a.freshness(m.dispatcher)
		a.decision.isDisputed = len(a.decisive) > 0
	}
	return a
}

// noteChange takes the outcome of a read. It is safe for concurrent use.
func (a *attempt) noteChange(res *dispatch.Result, err error) {
	var changed time.Time
	switch {
	case err != nil:
		changed = retry.OfError(request.KnowledgeOf(err), time.Now()).ChangedAt
	case res.Source == cache.SourceEvent:
		changed = time.Now().Add(-res.Age)
	}
	if changed.IsZero() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cause = cmp.Or(err, a.cause)
	if changed.After(a.changed) {
		a.changed = changed
	}
}

// explain returns the error of an attempt. The rules stop at the first input that is missing, but
// the caller must learn of each known change, or it would take another node's grace.
func (a *attempt) explain(err error) error {
	if err == nil || a.changed.IsZero() || !request.IsOriginUnavailable(err) {
		return err
	}
	return request.WithChange(cmp.Or(a.cause, err), time.Since(a.changed))
}
