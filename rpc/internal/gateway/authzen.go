package gateway

import (
	"cmp"
	"context"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
	"github.com/tenantry/tenantry/rpc/server"
)

// The base URL of AuthZEN is tenantsPath and a tenant.
const (
	tenantsPath     = "/v1/tenants/"
	evaluationPath  = "/access/v1/evaluation"
	evaluationsPath = "/access/v1/evaluations"
	metadataPath    = "/.well-known/authzen-configuration"
)

const maxBodyBytes = 1 << 20

var errBody = request.InvalidField("body", "is incomplete, or has more than 1 MiB")

func (h *Handler) serveAuthZEN(w http.ResponseWriter, r *http.Request, endpoint *request.Method,
	tenant string) {
	w.Header()["X-Request-Id"] = r.Header["X-Request-Id"]
	w.Header().Set("Cache-Control", "no-store")
	verb := http.MethodPost
	if endpoint == h.metadata {
		verb = http.MethodGet
	}
	if r.Method != verb {
		w.Header().Set("Allow", verb)
		(&failure{Error: "only " + verb, Reason: "unknown_method"}).write(w, http.StatusMethodNotAllowed)
		return
	}
	ctx, call := endpoint.Start(r.Context(), r.Header)
	if call.IsRecorded() {
		call.Describe(request.TenantAttribute(tenant))
	}
	answer, err := h.answerAuthZEN(ctx, r, endpoint, tenant)
	if err != nil {
		rest.WriteError(w, h.middleware.Fail(ctx, &call, err))
		return
	}
	call.End(0)
	body, _ := rest.Marshal(answer) // texts and booleans always encode
	rest.WriteJSON(w, http.StatusOK, body)
}

func (h *Handler) answerAuthZEN(ctx context.Context, r *http.Request, endpoint *request.Method,
	tenant string) (answer any, err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	if endpoint == h.metadata {
		return describe(r, tenant), request.ValidateTenant("tenant", tenant)
	}
	if ctx, err = h.middleware.Identify(ctx, r.Header); err != nil {
		return nil, err
	}
	if err := request.ValidateTenant("tenant", tenant); err != nil {
		return nil, err
	}
	body, err := readJSON(r)
	if err != nil {
		return nil, err
	}
	b, err := parseBatch(body, endpoint == h.evaluations)
	if err != nil {
		return nil, err
	}
	results, err := h.evaluate(ctx, h.middleware.Names.Tenant(tenant), &b)
	switch {
	case err != nil:
		return nil, err
	case b.isSingle:
		return results[0], nil
	}
	return map[string]any{"evaluations": results}, nil
}

// describe returns the metadata. Its URLs repeat the one that the caller has used, so it reveals
// nothing and needs no token.
func describe(r *http.Request, tenant string) map[string]string {
	first := func(header string) string {
		value, _, _ := strings.Cut(r.Header.Get(header), ",")
		return strings.TrimSpace(value)
	}
	scheme := "http"
	if r.TLS != nil || server.ConnectionState(r.Context()) != nil ||
		first("X-Forwarded-Proto") == "https" {
		scheme = "https"
	}
	base := scheme + "://" + cmp.Or(first("X-Forwarded-Host"), r.Host) + tenantsPath + tenant
	return map[string]string{
		"policy_decision_point":       base,
		"access_evaluation_endpoint":  base + evaluationPath,
		"access_evaluations_endpoint": base + evaluationsPath,
	}
}

func readJSON(r *http.Request) ([]byte, error) {
	if sent := r.Header.Get("Content-Type"); sent != "" {
		if media, _, _ := mime.ParseMediaType(sent); media != "application/json" {
			return nil, request.InvalidField("Content-Type", "must be application/json")
		}
	}
	return rest.ReadBody(r.Body, maxBodyBytes, errBody)
}

// result is the answer to an evaluation.
type result struct {
	Decision bool           `json:"decision"`
	Context  *resultContext `json:"context,omitempty"`

	question      *entitlement.Question
	needsDecision bool
	decided       entitlement.Decision
	malformed     error // it fails only a request without items
	err           error // it fails the batch
}

type resultContext struct {
	Reasons   []string   `json:"reasons,omitempty"`
	Cost      string     `json:"cost,omitempty"`
	Freshness string     `json:"freshness,omitempty"`
	Role      string     `json:"role,omitempty"`
	Error     *itemError `json:"error,omitempty"`
}

// itemError describes a malformed item of a batch.
type itemError struct {
	Status  int    `json:"status"`
	Message string `json:"message"`
}

// evaluate returns the results up to the one that ends the batch, and records them. If one of them
// has no answer, the whole batch fails. A malformed item is a no.
func (h *Handler) evaluate(ctx context.Context, tenant string, b *batch) ([]result, error) {
	settings := h.settings()
	results := make([]result, len(b.items))
	for i := range b.items {
		results[i] = h.toQuestion(&b.items[i], tenant, settings)
	}
	answered, err := h.decideAll(ctx, tenant, b, results)
	if err == nil {
		results = answered
	}
	for i := range results {
		r := &results[i]
		r.question.Source.Via = decisionlog.ViaAuthZEN
		if err != nil || r.needsDecision {
			h.decisions.Record(ctx, r.question, &r.decided, err)
		} else {
			h.decisions.RecordWithoutInputs(ctx, r.question, r.decided.Reasons...)
		}
	}
	return answered, err
}

func (h *Handler) decideAll(ctx context.Context, tenant string, b *batch,
	results []result) ([]result, error) {
	if b.isSingle && results[0].malformed != nil {
		return nil, results[0].malformed
	}
	for range results {
		if err := h.dispatcher.Admit(ctx, tenant, 1); err != nil {
			return nil, err
		}
	}
	ctx, cancel := h.decisions.WithDeadline(ctx, time.Now())
	defer cancel()
	dispatch.Parallel(ctx, tenant, len(results), func(i int) {
		if results[i].needsDecision {
			h.decide(ctx, &results[i])
		}
	})
	for i := range results {
		if results[i].err != nil {
			return nil, results[i].err
		}
		if b.endsAt(results[i].Decision) {
			return results[:i+1], nil
		}
	}
	return results, nil
}

func (h *Handler) decide(ctx context.Context, r *result) {
	defer request.Recover(func(panicked error) { r.err = panicked })
	d, err := h.decisions.Enforce(ctx, r.question)
	r.Decision, r.err = d.Allowed(), err
	r.decided = d
	r.Context = &resultContext{
		Reasons: d.Reasons, Cost: d.Cost, Freshness: d.Freshness.State.String(), Role: d.Role,
	}
}

// toQuestion returns a result that either needs a decision or has the answer.
func (h *Handler) toQuestion(e *evaluation, tenant string, s *Settings) result {
	m := match{route: &route{Route: Route{Operation: e.action}}}
	if e.resourceType == "route" {
		m = s.Routes.findPattern(e.action, e.resource, s.TenantFrom.Wildcard)
	}
	found := cmp.Or(m.route, &route{})
	q := found.question(tenant, e.subject, "subject.id")
	q.Source.Route = found.Pattern
	q.Bounds.SetArrival(time.Now()) // so that one proof serves all items
	q.Bounds.SetCurrent(e.current)
	switch {
	case e.malformed != nil:
		return malformedResult(q, e.malformed)
	case m.refused != "":
		return refusedResult(q, m.refused)
	case found.Public:
		return result{question: q, Decision: true}
	case m.tenant != "" && h.middleware.Names.Tenant(m.tenant) != tenant:
		return refusedResult(q, otherTenant)
	}
	if err := q.Validate(); err != nil {
		return malformedResult(q, err)
	}
	return result{question: q, needsDecision: true}
}

func refusedResult(q *entitlement.Question, why refusal) result {
	r := result{question: q}
	r.decided.Reasons = []string{string(why)}
	r.Context = &resultContext{Reasons: r.decided.Reasons}
	return r
}

func malformedResult(q *entitlement.Question, err error) result {
	r := result{question: q, malformed: err}
	r.decided.Reasons = []string{request.Reason(err)}
	r.Context = &resultContext{Error: &itemError{http.StatusBadRequest, err.Error()}}
	return r
}
