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
	in := s.inputsFrom(r, q)
	defer in.release()
	d, err := in.decide()
	if err != nil || !r.IsValid() || s.needsSecondTry(q, &d.Verdict) {
		return Decision{}, false
	}
	d.Freshness = in.freshness(s.unaudited)
	if s.checkAmounts(q, &d) != nil {
		return Decision{}, false
	}
	r.CountHit(len(q.each()))
	return d, true
}

// inputsFrom returns inputs that are copies.
func (s *Service) inputsFrom(r *hot.Reader, q *Question) *inputs {
	in := s.newInputs(q, func(k request.Key) (dispatch.Result, error) {
		res, ok := r.Read(k)
		if !ok {
			return res, ErrNotInMemory
		}
		return res, nil
	})
	in.areCopies = true
	return in
}

// inputsByCopies returns the inputs of a question, as far as the copies name them.
func (s *Service) inputsByCopies(q *Question, r *hot.Reader) (keys []request.Key) {
	lookUp := func(in decision.Input) (decision.Fields, bool, error) {
		res, ok := r.Read(s.keyOf(q, in))
		if !ok {
			return "", false, ErrNotInMemory
		}
		return decision.Fields(res.Parsed), !res.Absent, nil
	}
	status, isMember, _ := lookUp(q.status())
	if q.statusFirst && !isMember {
		return []request.Key{s.keyOf(q, q.status())}
	}
	options := s.settings().Options
	inputs := q.AppendInputs(make([]decision.Input, 0, usualInputs), q.each(), options)
	inputs = append(inputs, q.Dependents(q.status(), status, options)...)
	skipsBalance := q.SkipsBalance(options, lookUp)
	for _, in := range inputs {
		isSkipped := skipsBalance && in.Kind == decision.KindCreditBalance
		if !isSkipped && request.ValidateKey("key", in.Key) == nil {
			keys = append(keys, s.keyOf(q, in))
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
	c := s.compareWithCopies(q, owners)
	switch {
	case c.hasOtherVerdict, q.Bounds.LimitsAge() && (c.lacksVerdict || c.hasOtherBalance):
		s.copies.DropOlder(q.Tenant, &owners.Freshness, time.Now())
	case c.hasOtherBalance:
		// A busy wallet differs in each answer. If the questions that went out for want of its copy
		// dropped the next one, it would never have any.
		s.copies.DropOlder(q.Tenant, &owners.Freshness, askedAt)
	}
}

// comparison says what holds for any operation, if the copies decide it.
type comparison struct{ lacksVerdict, hasOtherVerdict, hasOtherBalance bool }

func (s *Service) compareWithCopies(q *Question, owners *Decision) (c comparison) {
	r := s.copies.Reader(q.Tenant, time.Now())
	if r == nil {
		return comparison{lacksVerdict: true}
	}
	in := s.inputsFrom(r, q)
	defer in.release()
	for i, theirs := range owners.Each() {
		own, err := in.applyRules(q.each()[i])
		if err != nil {
			c.lacksVerdict = true
			continue
		}
		c.hasOtherVerdict = c.hasOtherVerdict || !agreeButForBalance(&own, &theirs)
		c.hasOtherBalance = c.hasOtherBalance || (own.Available != theirs.Available && !q.HidesBalance)
	}
	if !r.IsValid() {
		return comparison{lacksVerdict: true}
	}
	return c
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
