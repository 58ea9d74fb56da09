package entitlement

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Patience is how long [Service.Enforce] waits. The middleware of the libraries waits as long.
const Patience = 5 * time.Second

// Enforce decides an admitted question for a caller that acts on a bare yes or no. Such a caller
// has no use for a token or the balance.
func (s *Service) Enforce(ctx context.Context, q *Question) (Decision, error) {
	q.SkipsToken = true
	q.HidesBalance = true
	d, err := s.answer(ctx, q, Patience)
	switch {
	case err == nil:
		return d, nil
	case errors.Is(err, context.DeadlineExceeded) && !request.IsUnavailable(err):
		return Decision{}, &request.Error{
			Code: connect.CodeUnavailable, Reason: "timeout", Message: "no decision in time",
			Retry: request.DefaultRetry,
		}
	}
	return Decision{Freshness: d.Freshness}, err
}
