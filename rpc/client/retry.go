package client

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/session"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// A node may be the only one that is cut off from the origin, or that lacks a tenant in an outage.
// So if it has no answer, or only a stale yes or value, a call asks other nodes. A denial and an
// absence always stand. Package retry says which answer is better.

const (
	// maxRetries limits the further nodes of a call.
	maxRetries = 2
	// retryPatience limits their time. It outlasts the default of origin.timeout.
	retryPatience = 2500 * time.Millisecond
)

// askedNodes are the nodes that a call has asked.
type askedNodes struct {
	reader   *session.Session // has got the last reads; may be nil
	sessions []*session.Session
	nodes    []*node // in the order of the requests
	byHTTP   bool    // any of them
}

// add notes a request. The session may be nil.
func (a *askedNodes) add(s *session.Session, t *trip) {
	if s != nil {
		a.sessions = append(a.sessions, s)
	}
	if t.to != nil {
		a.nodes = append(a.nodes, t.to)
	}
	a.byHTTP = a.byHTTP || t.via == nil
}

// readerURL returns the address of the reader, or nil.
func (a *askedNodes) readerURL() *url.URL {
	if a.reader == nil {
		return nil
	}
	return a.reader.Address.URL
}

func (a *askedNodes) has(to *node) bool {
	isSame := func(other *node) bool { return other.url == to.url }
	return to.url == a.readerURL() || slices.ContainsFunc(a.nodes, isSame)
}

// nextNode returns a session or a configured node that the call has not asked, or neither.
func (c *call) nextNode(ctx context.Context) (*session.Session, *node) {
	tried := c.asked.sessions
	if c.asked.reader != nil {
		tried = append(slices.Clip(tried), c.asked.reader)
	}
	if s := c.pick(ctx, tried); s != nil {
		return s, nil
	}
	all := c.client.nodes.order()
	// The node of the session is cut off, but a load balancer may have a healthy one.
	if len(all) == 1 && !c.asked.byHTTP && slices.ContainsFunc(tried, isUnproven) {
		return nil, all[0]
	}
	if i := slices.IndexFunc(all, func(to *node) bool { return !c.asked.has(to) }); i >= 0 {
		return nil, all[i]
	}
	return nil, nil
}

func isUnproven(s *session.Session) bool { return s.Lease().GetUnproven() }

// askOthers calls a method at further nodes, within the budget. Consider gets each outcome, and
// reports whether it has taken anything from it, and whether it wants still more.
func askOthers[Req, Res any](ctx context.Context, c *call,
	method func(context.Context, *Req) (*Res, error), req *Req,
	consider func(*Res, error) (isBetter, wantsMore bool)) {
	ctx, stop := c.withDeadline(ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, retry.Within(ctx, retryPatience))
	defer cancel()
	budget := c.client.retries
	for range maxRetries {
		s, to := c.nextNode(ctx)
		if (s == nil && to == nil) || ctx.Err() != nil || !budget.Allows() {
			return
		}
		if !c.admitRetry(s, to) {
			return
		}
		worse := c.asked.nodes
		c.client.counts.failovers.Add(1)
		isBetter, wantsMore := consider(sendTo(ctx, c, s, to, method, req))
		if !isBetter {
			budget.Waste()
		}
		if !wantsMore {
			for _, to := range worse {
				c.client.nodes.avoid(to)
			}
			return
		}
	}
}

// improve returns the outcome of a request, or a better one of another node.
func improve[Req, Res any](ctx context.Context, c *call,
	method func(context.Context, *Req) (*Res, error), req *Req, res *Res, err error) (*Res, error) {
	held, isWeak := weaknessOf(res, err)
	if !isWeak {
		return res, err
	}
	seen := []*Res{res}
	needsFresh := false // a further node may know of a change, even if its error is not held
	askOthers(ctx, c, method, req, func(other *Res, otherErr error) (isBetter, wantsMore bool) {
		outcome := gradeResponse(other, otherErr)
		if outcome.Grade == retry.Failed {
			outcome = retry.OfError(detailOf[*tenantryv1.Knowledge](otherErr), time.Now())
		}
		outcome.Denies = allowsMore(res, other)
		isDenied := slices.ContainsFunc(seen, func(r *Res) bool { return allowsMore(other, r) })
		seen = append(seen, other)
		if needsFresh {
			held = retry.OnlyFreshReplaces(held.Grade)
		}
		if cause, isWeakError := weaknessOf(other, otherErr); isWeakError && otherErr != nil {
			needsFresh = needsFresh || !cause.ChangedAt.IsZero()
		}
		if isDenied || !held.YieldsTo(outcome) {
			return false, true
		}
		res = other
		err = otherErr
		held, isWeak = weaknessOf(res, err)
		return outcome.Grade > retry.Failed, isWeak
	})
	return res, err
}

// weaknessOf reports whether another node may have a better outcome.
func weaknessOf(res any, err error) (_ retry.Outcome, isWeak bool) {
	if err != nil {
		isUnavailable := connect.CodeOf(err) == connect.CodeUnavailable &&
			(!isNodeFailure(err) || Reason(err) == reasonBusy)
		return failure(Reason(err), detailOf[*tenantryv1.Knowledge](err)), isUnavailable
	}
	if !isStale(freshnessOf(res, nil)) {
		return retry.Outcome{}, false
	}
	// A decision uses no value that is known to be old, but a read may get one.
	verdicts := verdictsOf(res)
	if verdicts == nil {
		return retry.OnlyFreshReplaces(retry.Stale), true
	}
	return retry.Outcome{Grade: retry.Stale}, slices.Contains(verdicts, true)
}

// failure describes an error. Without knowledge, its node may know of a change.
func failure(reason string, k *tenantryv1.Knowledge) retry.Outcome {
	isAboutData := !slices.Contains([]string{reasonBusy, "no_keys", "no_owner"}, reason)
	if (k == nil && isAboutData) || k.GetOfChange() {
		return retry.OnlyFreshReplaces(retry.Failed)
	}
	return retry.Outcome{Grade: retry.Failed}
}

// freshnessOf returns the freshness of a response or of the error not_found, or nil.
func freshnessOf(res any, err error) *tenantryv1.Freshness {
	if connect.CodeOf(err) == connect.CodeNotFound {
		return detailOf[*tenantryv1.Freshness](err)
	}
	if m, ok := res.(interface{ GetFreshness() *tenantryv1.Freshness }); ok {
		return m.GetFreshness()
	}
	return nil
}

func isStale(f *tenantryv1.Freshness) bool { return f.GetState() == tenantryv1.Freshness_STALE }

// grade describes an answer. A node does not tell a library why an answer is PROVISIONAL.
func grade(f *tenantryv1.Freshness) retry.Outcome {
	return retry.OfAnswer(f.GetState(), false, false)
}

// gradeResponse describes the outcome of a request. A batch is as good as its worst answer.
func gradeResponse(res any, err error) retry.Outcome {
	if err != nil {
		return grade(freshnessOf(res, err))
	}
	worst := retry.Outcome{Grade: retry.Fresh}
	switch m := res.(type) {
	case *tenantryv1.ListKeysResponse: // it has no freshness
		return worst
	case *tenantryv1.BatchGetResponse:
		for _, r := range m.GetResults() {
			if f := r.GetFreshness(); f != nil {
				worst.Grade = min(worst.Grade, grade(f).Grade)
			}
		}
		return worst
	}
	return grade(freshnessOf(res, nil))
}

// verdictsOf returns whether a response allows each of its operations, or nil for a read.
func verdictsOf(res any) (allowed []bool) {
	switch m := res.(type) {
	case *tenantryv1.AuthorizeResponse:
		return []bool{m.GetAllowed()}
	case *tenantryv1.CheckCreditsResponse:
		return []bool{m.GetCanAfford()}
	case *tenantryv1.AuthorizeManyResponse:
		for _, r := range m.GetResults() {
			allowed = append(allowed, r.GetAllowed())
		}
	}
	return allowed
}

// allowsMore reports whether a response allows an operation that another one has denied. Each is
// nil after an error.
func allowsMore[Res any](later, earlier *Res) bool {
	if later == nil || earlier == nil {
		return false
	}
	was := verdictsOf(earlier)
	for i, isAllowed := range verdictsOf(later) {
		if isAllowed && i < len(was) && !was[i] {
			return true
		}
	}
	return false
}

// improveItems replaces results of a batch with better ones of another node.
func (c *call) improveItems(ctx context.Context, asked *tenantryv1.BatchGetRequest,
	results []*tenantryv1.BatchGetResult) {
	req := &tenantryv1.BatchGetRequest{Tenant: c.tenant, MaxAge: asked.MaxAge, Current: asked.Current}
	var places []int
	for i, r := range results[:min(len(results), len(asked.Items))] {
		if isWeakItem(r) {
			req.Items = append(req.Items, asked.Items[i])
			places = append(places, i)
		}
	}
	consider := func(res *tenantryv1.BatchGetResponse, _ error) (isBetter, wantsMore bool) {
		if len(res.GetResults()) != len(places) {
			return false, true
		}
		nameNode(res)
		for n, other := range res.GetResults() {
			r := results[places[n]]
			// A stale value comes without knowledge, so only a FRESH one replaces it.
			held := itemFailure(r)
			isTaken := isWeakItem(r) && held.YieldsTo(grade(other.GetFreshness()))
			isWeakError := other.GetError() != nil && isWeakItem(other)
			knowsMore := held.ChangedAt.IsZero() && isWeakError && !itemFailure(other).ChangedAt.IsZero()
			if isTaken || knowsMore {
				results[places[n]] = other
			}
			isBetter = isBetter || isTaken
			wantsMore = wantsMore || isWeakItem(results[places[n]])
		}
		return isBetter, wantsMore
	}
	askOthers(ctx, c, c.client.cache.BatchGet, req, consider)
}

func itemFailure(r *tenantryv1.BatchGetResult) retry.Outcome {
	return failure(r.GetError().GetReason(), r.GetError().GetKnowledge())
}

// isWeakItem reports whether another node may have a better result for a read.
func isWeakItem(r *tenantryv1.BatchGetResult) bool {
	if e := r.GetError(); e != nil {
		return e.GetCode() == connect.CodeUnavailable.String()
	}
	return isStale(r.GetFreshness())
}

// nameNode gives each freshness in a batch the node that has answered.
func nameNode(res *tenantryv1.BatchGetResponse) {
	for _, r := range res.GetResults() {
		if f := r.GetFreshness(); f != nil {
			f.Node = cmp.Or(res.GetNode(), f.Node)
			f.Epoch = cmp.Or(res.GetEpoch(), f.Epoch)
		}
	}
}
