package entitlement

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// The request after a payment does not know that it follows one. So with decisions.confirm_no, the
// deciding node decides each no again as current. A proof costs a database much more than the query
// that the node replaces, so the node first peeks whether any row could have changed the no.

// confirmPatience limits the second try.
const confirmPatience = time.Second

// maxWaitForPeek is how long a question may have waited for its turn, and still peek. A peek serves
// only those who ask at the same time. A proof also serves the rest of a long pipeline.
const maxWaitForPeek = 10 * time.Millisecond

// confirmsNo reports whether a no to a question needs a second try.
func (s *Service) confirmsNo(q *Question) bool {
	return s.settings().ConfirmNo && !q.Bounds.ShowsEverything()
}

// needsSecondTry reports whether a verdict from memory must not be the answer yet.
func (s *Service) needsSecondTry(q *Question, v *decision.Verdict) bool {
	return !v.Allowed() && s.confirmsNo(q)
}

// decideHere decides on this node, and again if a no needs a second try. It asks the owners for
// inputs only with mayForward.
func (s *Service) decideHere(ctx context.Context, asked *Question,
	mayForward bool) (Decision, error) {
	if !s.confirmsNo(asked) {
		return s.decideFromReads(ctx, asked, mayForward)
	}
	arrival := asked.Bounds.Arrival()
	mayPeek := time.Since(arrival) < maxWaitForPeek
	// The origin reads of the first try count for the second.
	q := *asked
	q.onDemand = new(sync.Map)
	first, err := s.decideFromReads(ctx, &q, mayForward)
	if err != nil || first.Allowed() {
		return first, err
	}
	// A node decides without the tenant if no owner can, as when their definitions differ.
	hasTenant := s.dispatcher.HasTenant(q.Tenant)
	isInactive := hasTenant && !s.dispatcher.IsActive(q.Tenant)
	if first.isDisputed || first.Freshness.State == cache.Stale || isInactive {
		s.secondTries.failed.Inc()
		return first, nil
	}

	if !slices.ContainsFunc(first.Reasons, isAboutBalance) {
		q.Bounds = q.Bounds.OnlyPublished()
	}
	ctx, cancel := context.WithTimeout(ctx, patienceWithin(ctx))
	defer cancel()
	q.Bounds = q.Bounds.ForConfirmation(arrival)
	if hasTenant && mayPeek && s.standsWithoutProof(ctx, q, &first) {
		s.secondTries.no.Inc()
		return first, nil
	}
	second, err := s.decideFromReads(ctx, &q, mayForward && !hasTenant)
	switch {
	case err != nil, second.Freshness.State == cache.Stale: // from a kind without events
		s.secondTries.failed.Inc()
		return first, nil // the first no stands
	case second.Allowed():
		s.secondTries.yes.Inc()
	default:
		s.secondTries.no.Inc()
	}
	if first.Freshness.Source == cache.SourceOrigin {
		second.Freshness.Source = cache.SourceOrigin
	}
	return second, nil
}

// isAboutBalance reports whether a payment may remove a reason.
func isAboutBalance(reason string) bool {
	code, _, _ := strings.Cut(reason, ":")
	return code == decision.NoBalance || code == decision.TooFewCredits
}

// standsWithoutProof reports whether no changed row concerns the reasons of a no. It decides again,
// because the first try may have used an entry in doubt, or one that has changed since.
func (s *Service) standsWithoutProof(ctx context.Context, q Question, no *Decision) bool {
	if !s.dispatcher.RowsUnchanged(ctx, q.Tenant, kindsBehind(no.Reasons)) {
		return false
	}
	q.Bounds = q.Bounds.WithRowsUnchanged()
	again, err := s.decideFromReads(ctx, &q, false)
	return err == nil && slices.Equal(again.Reasons, no.Reasons)
}

// kindsBehind returns the kinds whose changes may remove one of some reasons. The user's status
// names the roles and the account.
func kindsBehind(reasons []string) (kinds []string) {
	for _, reason := range reasons {
		switch {
		case decision.IsAboutCredits(reason):
			kinds = append(kinds,
				decision.KindUserStatus, decision.KindCreditConfig, decision.KindCreditBalance)
		case strings.HasPrefix(reason, decision.NotInPlan):
			kinds = append(kinds, decision.KindPlan)
		default:
			kinds = append(kinds, decision.KindUserStatus, decision.KindRole)
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// readOnce keeps the inputs of on-demand kinds by key, because no cache does.
func (s *Service) readOnce(kept *sync.Map, read readInput) readInput {
	return func(k request.Key) (dispatch.Result, error) {
		earlier, _ := kept.Load(k)
		if res, ok := earlier.(dispatch.Result); ok {
			return res, nil
		}
		res, err := read(k)
		if err == nil && res.Source == cache.SourceOrigin && !s.dispatcher.Caches(k.Kind) {
			kept.Store(k, res)
		}
		return res, err
	}
}

// patienceWithin leaves a caller with a deadline the time to get the first no.
func patienceWithin(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(confirmPatience, time.Until(deadline)/2)
	}
	return confirmPatience
}

// secondTries counts the outcomes of confirmations.
type secondTries struct{ yes, no, failed prometheus.Counter }

func newSecondTries(reg prometheus.Registerer) secondTries {
	all := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_confirm_no_total",
		Help: "Denials under decisions.confirm_no, by the outcome of the second try: yes, no, or " +
			"unconfirmed (the first denial stands).",
	}, []string{"outcome"})
	return secondTries{
		yes: all.WithLabelValues("yes"), no: all.WithLabelValues("no"),
		failed: all.WithLabelValues("unconfirmed"),
	}
}
