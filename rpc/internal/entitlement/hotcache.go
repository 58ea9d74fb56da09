package entitlement

import (
	"context"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/hot"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file decides for hot tenants of other nodes (C17). A question that lacks a copy goes to an
// owner, together with the reads of its missing inputs.

// readerFor returns the copies of a question's tenant, or nil if they may not answer it.
func (s *Service) readerFor(q *Question) *hot.Reader {
	if q.Bounds.LimitsAge() {
		return nil
	}
	return s.copies.Reader(q.Tenant, time.Now())
}

// decideFromCopies decides a question if each input has a copy.
func (s *Service) decideFromCopies(q *Question) (d Decision, ok bool) {
	r := s.readerFor(q)
	if r == nil {
		return d, false
	}
	v, inputs, ok := s.verdictOfCopies(q, r, make([]dispatch.Input, 0, usualInputs))
	if !ok || s.needsSecondTry(q, &v) {
		return d, false
	}
	d.Verdict = v
	d.Freshness = s.unaudited.Combine(inputs, !q.SkipsToken)
	if s.checkAmounts(q, &d) != nil {
		return Decision{}, false
	}
	r.CountHit(1)
	return d, true
}

// decideManyFromCopies is decideFromCopies for many operations. It reads each copy once.
func (s *Service) decideManyFromCopies(q Question, operations []string) (all Decisions, ok bool) {
	r := s.readerFor(&q)
	if r == nil {
		return all, false
	}
	inputs := make([]dispatch.Input, 0, usualInputs+len(operations))
	all.Verdicts = make([]decision.Verdict, len(operations))
	for i, operation := range operations {
		q.Operation = operation
		all.Verdicts[i], inputs, ok = s.verdictOfCopies(&q, r, inputs)
		if !ok {
			return Decisions{}, false
		}
	}
	if s.needsSecondTry(&q, new(anyOf(all.Verdicts))) {
		return Decisions{}, false
	}
	all.Freshness = s.unaudited.Combine(inputs, false)
	r.CountHit(len(operations))
	return all, true
}

// verdictOfCopies is applyToCopies, and reports whether the copies were enough, and still count.
func (s *Service) verdictOfCopies(q *Question, r *hot.Reader,
	inputs []dispatch.Input) (_ decision.Verdict, _ []dispatch.Input, ok bool) {
	v, inputs, err := s.applyToCopies(q, r, inputs)
	return v, inputs, err == nil && r.IsValid()
}

// applyToCopies applies the rules to copies. It appends the inputs that it does not have yet.
func (s *Service) applyToCopies(q *Question, r *hot.Reader,
	inputs []dispatch.Input) (decision.Verdict, []dispatch.Input, error) {
	read := func(k request.Key) (dispatch.Result, error) {
		res, ok := r.Read(k)
		switch {
		case ok:
			return res, nil
		case q.HidesBalance && k.Kind == decision.KindCreditBalance:
			return res, errNotNeeded // unless the operation has a price
		}
		return res, ErrNotInMemory
	}
	if q.statusFirst {
		status := s.input(q, read, q.status())
		inputs = append(inputs, status)
		if status.Absent {
			return decision.ForUnknownUser(q.User), inputs, nil
		}
	}
	return s.applyRules(q, s.settings(), inputs, read)
}

// inputsByCopies returns the inputs of a question, as far as the copies name them.
func (s *Service) inputsByCopies(q *Question, r *hot.Reader) (keys []request.Key) {
	keyOf := func(in decision.Input) request.Key { return s.names.Key(q.key(in.Kind, in.Key)) }
	lookUp := func(in decision.Input) (decision.Document, bool, error) {
		res, ok := r.Read(keyOf(in))
		if !ok {
			return decision.Document{}, false, ErrNotInMemory
		}
		return decision.Document{JSON: res.Value}, !res.Absent, nil
	}
	status, isMember, _ := lookUp(q.status())
	if q.statusFirst && !isMember {
		return []request.Key{keyOf(q.status())}
	}
	options := s.settings().Options
	inputs := q.AppendInputs(make([]decision.Input, 0, usualInputs), options)
	inputs = append(inputs, q.Dependents(q.status(), status, options)...)
	skipsBalance := q.SkipsBalance(options, lookUp)
	for _, in := range inputs {
		isSkipped := skipsBalance && in.Kind == decision.KindCreditBalance
		if !isSkipped && request.ValidateKey("key", in.Key) == nil {
			keys = append(keys, keyOf(in))
		}
	}
	return keys
}

// addSpares adds the reads of a question's missing inputs to its hop.
func (s *Service) addSpares(hop *dispatch.Hop, q *Question) []dispatch.Spare {
	r := s.copies.Reader(q.Tenant, time.Now())
	if r == nil || !r.Tenant.AllowsFill() {
		return nil
	}
	return s.dispatcher.AddSpares(hop, s.inputsByCopies(q, r))
}

// countForward counts a question that went to the owners.
func (s *Service) countForward(q *Question, isYes bool, f *dispatch.CombinedFreshness) {
	wasInMemory := f.State == cache.Fresh && f.Source != cache.SourceOrigin && f.Node != ""
	s.copies.CountForward(q.Tenant, isYes && wasInMemory && !q.Bounds.LimitsAge())
}

// dropContradicted drops the copies that lead to another verdict than an owner has just given. That
// answer can overtake the feed, and the caller must not get the older one next.
func (s *Service) dropContradicted(q *Question, owners *Decision, askedAt time.Time) {
	s.copies.Raise(q.Tenant, &owners.Freshness)
	var own decision.Verdict
	hasVerdict := false
	if r := s.copies.Reader(q.Tenant, time.Now()); r != nil {
		own, _, hasVerdict = s.verdictOfCopies(q, r, make([]dispatch.Input, 0, usualInputs))
	}
	hasOtherBalance := own.Available != owners.Available && !q.HidesBalance
	switch {
	case hasVerdict && !agreeButForBalance(&own, &owners.Verdict),
		q.Bounds.LimitsAge() && (!hasVerdict || hasOtherBalance):
		s.copies.DropOlder(q.Tenant, &owners.Freshness, time.Now())
	case hasVerdict && hasOtherBalance:
		// A busy wallet differs in each answer. If the questions that went out for want of its copy
		// dropped the next one, it would never have any.
		s.copies.DropOlder(q.Tenant, &owners.Freshness, askedAt)
	}
}

func agreeButForBalance(a, b *decision.Verdict) bool {
	return a.Cost == b.Cost && a.Role == b.Role &&
		slices.Equal(a.Reasons, b.Reasons) && slices.Equal(a.Roles, b.Roles)
}

// decideAtOwners finishes a question that was sent to the owners, and learns from the answer.
func (s *Service) decideAtOwners(ctx context.Context, q *Question, sent Sent) (Decision, error) {
	d, err := s.awaitOwners(ctx, q, sent.Sent)
	s.dispatcher.FinishSpares(sent.spares)
	if err != nil {
		return d, err
	}
	s.dropContradicted(q, &d, sent.Start())
	s.countForward(q, d.Allowed(), &d.Freshness)
	return d, nil
}
