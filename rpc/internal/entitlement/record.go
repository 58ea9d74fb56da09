package entitlement

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Record counts and logs the final answer to each operation of a question. [Service.Ask] calls it
// itself. A batch of an invalid length gets one record.
func (s *Service) Record(ctx context.Context, q *Question, d *Decision, err error) {
	if !q.isBatch {
		s.record(ctx, q, d, err)
		return
	}
	operations := q.operations
	if len(operations) == 0 || len(operations) > decision.MaxOperations {
		operations = []string{""}
	}
	one, answer := *q, Decision{Freshness: d.Freshness}
	for i, operation := range operations {
		one.Operation = operation
		if d.batch != nil { // a refused STALE yes has them too
			answer.Verdict = d.batch[i]
		}
		s.record(ctx, &one, &answer, err)
	}
}

// record records one operation. A price has no user, so it is no decision.
func (s *Service) record(ctx context.Context, q *Question, d *Decision, err error) {
	if q.Type == decision.Price {
		return
	}
	if d.Freshness.State == cache.Stale && d.Allowed() { // also if it has become an error
		s.log.staleYeses.Inc()
	}
	if err != nil && !lacksAmount(q, d, err) {
		s.log.add(ctx, decisionlog.Error, func() decisionlog.Record {
			r := q.record()
			r.Err = err
			r.Reasons = []string{request.Reason(err)}
			if d.Freshness.State == cache.Stale {
				r.Freshness = cache.Stale.String()
			}
			return r
		})
		return
	}
	s.log.add(ctx, outcomeOf(d.Reasons), func() decisionlog.Record {
		r := q.record()
		r.Role = d.Role
		r.Roles = d.Roles
		r.Reasons = d.Reasons
		r.Cost = d.Cost
		r.Freshness = d.Freshness.State.String()
		return r
	})
}

// lacksAmount reports whether an error is the no of [Service.checkAmounts].
func lacksAmount(q *Question, d *Decision, err error) bool {
	e, ok := errors.AsType[*request.Error](err)
	return ok && e.Code == connect.CodeNotFound && q.Type == decision.Afford && !d.Allowed()
}

// RecordWithoutInputs is [Service.Record] for an answer that follows from the request alone. The
// question may be incomplete. Without reasons, the answer is yes.
func (s *Service) RecordWithoutInputs(ctx context.Context, q *Question, reasons ...string) {
	s.log.add(ctx, outcomeOf(reasons), func() decisionlog.Record {
		r := q.record()
		r.Reasons = reasons
		return r
	})
}

func outcomeOf(reasons []string) string {
	if len(reasons) == 0 {
		return decisionlog.Yes
	}
	return decisionlog.No
}

func (q *Question) record() decisionlog.Record {
	return decisionlog.Record{
		Source: q.Source, Tenant: q.Tenant, User: q.User, Operation: q.Operation,
		Quantity: q.Quantity.String(), Current: q.Bounds.IsCurrent(),
	}
}
