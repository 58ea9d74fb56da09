package entitlement

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Patience is how long [Service.Enforce] waits. The middleware of the libraries waits as long.
const Patience = 5 * time.Second

// Enforce decides an admitted question for a caller that acts on a bare yes or no. Such a caller
// cannot judge freshness, so a stale yes is an error. It has no use for a token or the balance.
func (s *Service) Enforce(ctx context.Context, q *Question) (Decision, error) {
	q.SkipsToken = true
	q.HidesBalance = true
	d, err := s.answer(ctx, q, Patience)
	switch {
	case err != nil && errors.Is(err, context.DeadlineExceeded) && !request.IsUnavailable(err):
		return Decision{}, noAnswer("timeout", "no decision in time")
	case err != nil:
		return Decision{}, err
	case d.Allowed() && d.Freshness.State == cache.Stale:
		return Decision{Freshness: d.Freshness},
			noAnswer("stale", "the answer is yes, but it rests on stale values")
	}
	return d, nil
}

func noAnswer(reason, message string) error {
	return &request.Error{
		Code: connect.CodeUnavailable, Reason: reason, Message: message, Retry: request.DefaultRetry,
	}
}
