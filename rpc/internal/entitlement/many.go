package entitlement

import (
	"context"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// AskMany is [Service.Ask] for a question that checks roles, with some operations in place of its
// own. [Decision.Each] has their verdicts. It reads each input once, so all of them agree on the
// user and the balance. The error of one is the error of all.
func (s *Service) AskMany(ctx context.Context, q Question, operations []string) (Decision, error) {
	q.isBatch, q.operations, q.SkipsToken = true, operations, true
	return s.Ask(ctx, &q)
}

// each returns the operations.
func (q *Question) each() []string {
	if q.isBatch {
		return q.operations
	}
	return []string{q.Operation}
}

// Each returns the verdicts, in the order of the operations.
func (d *Decision) Each() []decision.Verdict {
	if d.batch != nil {
		return d.batch
	}
	return []decision.Verdict{d.Verdict}
}

// collect sets the verdict of each operation of a question.
func (d *Decision) collect(q *Question,
	verdictOf func(i int) (decision.Verdict, error)) (err error) {
	if !q.isBatch {
		d.Verdict, err = verdictOf(0)
		return err
	}
	d.batch = make([]decision.Verdict, len(q.operations))
	for i := range d.batch {
		d.batch[i], err = verdictOf(i)
		if err != nil {
			return err
		}
	}
	d.Verdict = anyOf(d.batch)
	return nil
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
	res.Freshness.Token = nil // an owner sends one for the hot cache
	for i, v := range all.Each() {
		res.Results = append(res.Results, &tenantryv1.AuthorizeManyResult{
			Operation: req.GetOperations()[i], Allowed: v.Allowed(), Reasons: v.Reasons,
			CreditCost: v.Cost, AvailableCredits: v.Available, Role: v.Role, Roles: v.Roles,
		})
	}
	return res, nil
}
