package entitlement

import (
	"context"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Decisions answers a question for many operations.
type Decisions struct {
	// Verdicts are in the order of the operations.
	Verdicts  []decision.Verdict
	Freshness dispatch.CombinedFreshness
}

// AskMany admits and decides a question that checks roles for each operation, in place of its own.
// It reads each input once, so all verdicts agree on the user and the balance. The error of one is
// the error of all. It records each answer.
func (s *Service) AskMany(ctx context.Context, q Question, operations []string) (Decisions, error) {
	all, err := s.answerMany(ctx, q, operations)
	s.recordMany(ctx, q, operations, &all, err)
	return all, err
}

func (s *Service) answerMany(ctx context.Context, q Question,
	operations []string) (all Decisions, err error) {
	if err := s.admitMany(ctx, q, operations); err != nil {
		return all, err
	}
	isForOwners := s.dispatcher.Forwards(ctx, q.Tenant)
	if isForOwners {
		if all, ok := s.decideManyFromCopies(q, operations); ok {
			return all, nil
		}
	}
	ctx, cancel := s.WithDeadline(ctx, time.Now())
	defer cancel()
	d, err := s.confirming(ctx, &q, !request.IsForwarded(ctx), s.tryMany(operations))
	if err != nil {
		return Decisions{}, explainLate(ctx, err)
	}
	all = Decisions{d.batch, d.Freshness}
	if isForOwners {
		s.countForward(&q, d.Allowed(), &d.Freshness)
	}
	return all, q.refuseStale(&all.Freshness, all.Verdicts...)
}

// tryMany returns a function that decides a whole batch. [anyOf] gives its verdict.
func (s *Service) tryMany(operations []string) tryFunc {
	return func(ctx context.Context, q *Question, mayForward bool) (d Decision, err error) {
		err = s.untilAgreed(ctx, q, mayForward, &d.Freshness, func(a *attempt) error {
			all, err := s.decideMany(ctx, *q, operations, a)
			d = Decision{
				Verdict: anyOf(all.Verdicts), Freshness: all.Freshness,
				isDisputed: len(a.decisive) > 0, batch: all.Verdicts,
			}
			return err
		})
		return d, err
	}
}

// anyOf returns a yes if a batch has one, and otherwise a no with all its reasons. A page nearly
// always has a denied button, so only such a no is worth a second try.
func anyOf(verdicts []decision.Verdict) (v decision.Verdict) {
	for i := range verdicts {
		if verdicts[i].Allowed() {
			return decision.Verdict{}
		}
		v.Reasons = append(v.Reasons, verdicts[i].Reasons...)
	}
	return v
}

func (s *Service) decideMany(ctx context.Context, q Question, operations []string,
	a *attempt) (all Decisions, err error) {
	settings := s.settings()
	known := s.readAhead(ctx, q, settings.Options, operations, a.read)
	if err := ctx.Err(); err != nil {
		return all, err
	}
	decide := func(read readInput) (Decision, error) {
		return s.decide(&q, settings, make([]dispatch.Input, 0, usualInputs), read)
	}
	all.Verdicts = make([]decision.Verdict, len(operations))
	for i, operation := range operations {
		q.Operation = operation
		d, err := a.weigh(known, decide)
		if err != nil {
			return Decisions{}, err
		}
		all.Verdicts[i] = d.Verdict
		all.Freshness.Include(&d.Freshness)
	}
	return all, nil
}

func (s *Service) admitMany(ctx context.Context, q Question, operations []string) error {
	if problem := decision.OperationsProblem(operations); problem != "" {
		return request.InvalidField("operations", problem)
	}
	q.Operation = operations[0]
	if err := q.Validate(); err != nil {
		return err
	}
	return s.dispatcher.Admit(ctx, q.Tenant, len(operations))
}

// readAhead reads the inputs of all operations, and returns a function that finds them. It is
// not safe for concurrent use.
func (s *Service) readAhead(ctx context.Context, q Question, o decision.Options,
	operations []string, read readInput) readInput {
	inputs := s.readAll(ctx, &q, o, q.InputsOfAll(operations, o), read)
	known := make(map[request.Key]*dispatch.Input, len(inputs))
	for i := range inputs {
		known[inputs[i].Key] = &inputs[i]
	}
	return func(k request.Key) (dispatch.Result, error) {
		in := known[k]
		if in == nil { // the origin's side of a dispute names it, or a reload has changed its spelling
			in = &dispatch.Input{Key: k}
			in.Result, in.Err = read(k)
			known[k] = in
		}
		return in.Result, in.Err
	}
}

// AuthorizeMany implements DecisionService.
func (s *Service) AuthorizeMany(ctx context.Context,
	req *tenantryv1.AuthorizeManyRequest) (*tenantryv1.AuthorizeManyResponse, error) {
	asked := decision.ForUser(req.GetTenant(), "", req.GetUserId(), req.GetSkipCredits())
	q, err := newQuestion(asked, req.Quantity, req, nil)
	if err != nil {
		return nil, err
	}
	all, err := s.AskMany(ctx, q, req.GetOperations())
	if err != nil {
		return nil, err
	}
	res := &tenantryv1.AuthorizeManyResponse{
		Freshness: all.Freshness.ToProto(s.dispatcher), Rules: decision.Rules,
	}
	for i, v := range all.Verdicts {
		res.Results = append(res.Results, &tenantryv1.AuthorizeManyResult{
			Operation: req.GetOperations()[i], Allowed: v.Allowed(), Reasons: v.Reasons,
			CreditCost: v.Cost, AvailableCredits: v.Available, Role: v.Role, Roles: v.Roles,
		})
	}
	return res, nil
}
