package entitlement

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// A decision may ask two owners, and then the origin. Each of them has its own time limit, so the
// decision has one for all.

const (
	// minPatience lets an answer arrive within the 5 s for which the libraries wait.
	minPatience = 4500 * time.Millisecond
	// lastMoment is the end of the patience, in which memory stands in for the missing inputs.
	lastMoment = 200 * time.Millisecond
)

var errLate = &request.Error{
	Code: connect.CodeUnavailable, Reason: "timeout", Message: "no decision in time",
	Retry: request.DefaultRetry,
}

// WithDeadline returns a context for the decisions of a request that began at a time. They may take
// two reads of the origin in a row, such as a user and then the roles.
func (s *Service) WithDeadline(ctx context.Context,
	began time.Time) (context.Context, context.CancelFunc) {
	if _, ok := retry.LastCall(ctx); ok { // of the batch
		return ctx, func() {}
	}
	deadline := began.Add(max(minPatience, 2*s.dispatcher.OriginTimeout()+500*time.Millisecond))
	return context.WithDeadlineCause(retry.WithLastCall(ctx, deadline.Add(-lastMoment)), deadline,
		errLate)
}

// explainLate tells the end of [Service.WithDeadline] from that of the caller's own deadline.
func explainLate(ctx context.Context, err error) error {
	if isDeadline(err) && errors.Is(context.Cause(ctx), errLate) {
		return errLate
	}
	return err
}

// isDeadline reports whether a context has ended a decision, and no timeout of the origin.
func isDeadline(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) && !request.IsUnavailable(err)
}
