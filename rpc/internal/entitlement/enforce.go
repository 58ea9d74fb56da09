package entitlement

import "context"

// Enforce decides an admitted question for a caller that acts on a bare yes or no. Such a caller
// has no use for a token or the balance.
func (s *Service) Enforce(ctx context.Context, q *Question) (Decision, error) {
	q.SkipsToken = true
	q.HidesBalance = true
	d, err := s.answer(ctx, q)
	switch {
	case err == nil:
		return d, nil
	case isDeadline(err): // a proxy sets none, so it is one of this node
		return Decision{}, errLate
	}
	return Decision{Freshness: d.Freshness}, err
}
