package entitlement

import (
	"context"
	"errors"
	"slices"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file decides on this node: from its memory, or else from reads that may wait.

// ErrNotInMemory means that a decision needs the origin, another node, or a proof.
var ErrNotInMemory = errors.New("an input of the decision is not in memory")

// decideFromMemory decides without waiting, or returns [ErrNotInMemory]. It activates the tenant.
func (s *Service) decideFromMemory(q *Question) (Decision, error) {
	if s.mayBeInvented(q) {
		return Decision{}, ErrNotInMemory
	}
	bounds := q.Bounds.ForDecision()
	in := s.newInputs(q, func(k request.Key) (dispatch.Result, error) {
		res, ok, err := s.dispatcher.ReadCached(k, bounds)
		if err == nil && !ok {
			err = ErrNotInMemory
		}
		return res, err
	})
	defer in.release()
	if !q.statusFirst || !isStranger(in.entry(q.status())) {
		direct := q.AppendInputs(make([]decision.Input, 0, usualInputs), q.each(), in.settings.Options)
		for _, name := range slices.Backward(direct) { // the last is missing most often
			if errors.Is(in.entry(name).Err, ErrNotInMemory) {
				return Decision{}, ErrNotInMemory
			}
		}
	}

	d, err := in.decide()
	if err != nil {
		return d, err
	}
	if len(in.tears) > 0 || s.needsSecondTry(q, &d.Verdict) {
		return Decision{}, ErrNotInMemory
	}
	d.Freshness = in.freshness(s.dispatcher)
	return d, nil
}

// decideFromReads reads each input from wherever it is. It asks the owners only with mayForward.
func (s *Service) decideFromReads(ctx context.Context, q *Question,
	mayForward bool) (Decision, error) {
	if s.mayBeInvented(q) {
		if d, ok, err := s.refuseStranger(ctx, q); ok || err != nil {
			return d, err
		}
	}
	return s.untilAgreed(ctx, q, mayForward)
}

// reader returns a function that may wait for an input.
func (s *Service) reader(ctx context.Context, b dispatch.Bounds, mayForward bool) readInput {
	return func(k request.Key) (res dispatch.Result, err error) {
		defer request.Recover(func(panicked error) { err = panicked })
		return s.dispatcher.ReadInput(ctx, k, b, mayForward)
	}
}
