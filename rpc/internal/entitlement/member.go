package entitlement

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/realtime"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// A stranger is a user without a status in a tenant. Where end users choose the tenant, a stranger
// must learn nothing about it and cost it nothing. So such a decision reads the status before all
// other inputs, and before it activates the tenant.

// EnforceMembership is [Service.Admit] and [Service.Enforce] for a user who may be a stranger.
func (s *Service) EnforceMembership(ctx context.Context, q *Question) (Decision, error) {
	if err := q.Validate(); err != nil {
		return Decision{}, err
	}
	if err := request.AuthorizeTenant(ctx, q.Tenant, auth.ScopeRead); err != nil {
		return Decision{}, err
	}
	q.statusFirst = true
	d, err := s.Enforce(ctx, q)
	if err != nil {
		return d, err
	}
	// A former member learns no more than a stranger.
	if d.Text(decision.UserUnknown) != "" || d.Text(decision.UserInactive) != "" {
		d.Verdict = decision.Verdict{Reasons: d.Reasons[:1], Roles: d.Roles} // only the log has roles
		return d, nil
	}
	// Only members count, or anybody could use up the rate of a tenant.
	return d, s.dispatcher.Admit(ctx, q.Tenant, 1)
}

// refuseStranger returns the no for a stranger, and activates no tenant. Without a no and an error,
// the decision goes on.
func (s *Service) refuseStranger(ctx context.Context, q *Question) (d Decision, ok bool, _ error) {
	status := dispatch.Input{Key: s.keyOf(q, q.status())}
	status.Result, status.Err = s.readPassively(ctx, q, status.Key)
	if status.Err != nil || !status.Absent {
		return d, false, status.Err
	}
	d.Verdict = decision.ForUnknownUser(q.User)
	d.Freshness = s.dispatcher.Combine([]dispatch.Input{status}, q.tokenStates())
	return d, true, nil
}

// mayBeInvented reports whether a question must not activate its tenant yet.
func (s *Service) mayBeInvented(q *Question) bool {
	return q.statusFirst && !s.dispatcher.IsActive(q.Tenant)
}

// readPassively reads a user's status, and activates no tenant.
func (s *Service) readPassively(ctx context.Context, q *Question,
	k request.Key) (dispatch.Result, error) {
	var notBefore time.Time
	if q.Bounds.ShowsEverything() || s.confirmsNo(q) { // the user may just have been invited
		notBefore = time.Now()
	}
	leave, err := s.strangers.turns.Begin().Enter(ctx, k.Key)
	if err != nil {
		return dispatch.Result{}, err
	}
	defer leave()
	if res, ok := s.strangers.recall(k, notBefore); ok {
		return res, nil
	}

	began, bounds := time.Now(), q.Bounds.WithBothSides()
	res, err := s.reader(ctx, bounds.WithoutActivation(), false)(k)
	if err == nil && res.Absent && !s.dispatcher.KeepsNothing() {
		now := time.Now()
		s.strangers.remember(k, &res, now.Add(-max(res.Age, now.Sub(began))))
	}
	return res, err
}

const (
	// strangerSlots gives each user 8 simultaneous reads; see [limit.NewBatches].
	strangerSlots = 5
	// strangerMemory is the lowest coherence.bound, so a remembered absence keeps its state (C0).
	strangerMemory = time.Second
	// maxStrangers limits the remembered absences. Beyond it, all are forgotten and read again.
	maxStrangers = 10_000
)

// strangers bounds the origin reads for inactive tenants. The limits of a tenant cannot, because
// each invented name has its own.
type strangers struct {
	turns *limit.Batches // by user

	mu     sync.Mutex
	absent map[request.Key]absence
}

type absence struct {
	result   dispatch.Result
	verified time.Time
}

func newStrangers() *strangers {
	return &strangers{
		turns:  limit.NewBatches(limit.Origin{Limit: func(string) int { return strangerSlots }}),
		absent: make(map[request.Key]absence),
	}
}

func (s *strangers) recall(k request.Key, notBefore time.Time) (_ dispatch.Result, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.absent[k]
	a.result.Age = realtime.Since(a.verified)
	return a.result, ok && a.result.Age < strangerMemory && a.verified.After(notBefore)
}

func (s *strangers) remember(k request.Key, res *dispatch.Result, verified time.Time) {
	k.Tenant, k.Key = strings.Clone(k.Tenant), strings.Clone(k.Key) // parts of a whole request
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.absent) >= maxStrangers {
		clear(s.absent)
	}
	s.absent[k] = absence{*res, verified}
}
