package gateway

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
)

const forwardPath = "/v1/gateway"

const (
	tokenHeader     = "Tenantry-Token"
	tenantHeader    = "Tenantry-Tenant"
	userHeader      = "Tenantry-User"
	costHeader      = "Tenantry-Cost"
	freshnessHeader = "Tenantry-Freshness"
	// reasonsHeader has the codes of a no, because nginx drops the body.
	reasonsHeader = "Tenantry-Reasons"
)

const badRequestLine refusal = "request_refused: the proxy must send the method and the URI " +
	"once; check gateway.proxy"

// passage is the answer to a proxy. The zero value lets a public request pass.
type passage struct {
	entitlement.Decision

	tenant, user string
	refused      refusal
	// question has what is known about the request. It is nil for a public request, and for an
	// unknown proxy.
	question *entitlement.Question
}

// isWaivable reports whether [Settings.ReportOnly] changes the answer.
func (p *passage) isWaivable(err error) bool {
	if p.question == nil || p.refused == forgedAnswer || p.refused == forgedIdentity {
		return false
	}
	return p.refused != "" || err != nil || !p.Allowed()
}

// serveForward answers 200, 401, 403, or 503, because nginx turns any other status into 500.
func (h *Handler) serveForward(w http.ResponseWriter, r *http.Request, s *Settings) {
	ctx, call := h.forward.Start(r.Context(), r.Header)
	if s.ReportOnly {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, reportPatience)
		defer cancel()
	}
	p, err := h.guard(ctx, r, s)
	if call.IsRecorded() && p.tenant != "" {
		call.Describe(request.TenantAttribute(p.tenant))
	}
	w.Header().Set("Cache-Control", "no-store")
	if s.ReportOnly && p.isWaivable(err) {
		p.question.Source.Unenforced = true
		h.record(ctx, &p, err)
		if err != nil {
			_ = h.middleware.ToError(err) // it logs the cause
		}
		call.End(0)
		letPass(w, &passage{})
		return
	}
	h.record(ctx, &p, err)
	if p.refused != "" {
		call.End(connect.CodePermissionDenied)
		forbid(w, string(p.refused))
		return
	}
	if err != nil {
		e := h.middleware.Fail(ctx, &call, err)
		if e.Code == connect.CodeUnauthenticated {
			h.unauthenticated.WithLabelValues(string(reasonOf(err))).Inc()
		}
		writeFailure(w, e)
		return
	}
	call.End(0)
	if !p.Allowed() {
		forbid(w, p.Reasons...)
		return
	}
	letPass(w, &p)
}

func letPass(w http.ResponseWriter, p *passage) {
	// A proxy replaces the client's own headers only with those that the answer has.
	header := w.Header()
	header[tenantHeader], header[userHeader] = []string{p.tenant}, []string{p.user}
	header[costHeader] = []string{cmp.Or(p.Cost, "0")}
	header[freshnessHeader] = []string{p.Freshness.State.String()}
}

// guard decides about the request that a proxy describes.
func (h *Handler) guard(ctx context.Context, r *http.Request, s *Settings) (p passage, err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	if ctx, err = h.identifyProxy(ctx, r.Header); err != nil {
		return p, err
	}
	c := readClientRequest(r, s.Proxy)
	m := s.route(&c)
	if m.refused == "" && m.route.Public {
		return p, nil
	}
	q := cmp.Or(m.route, &route{}).question("", "", "user")
	q.Source = s.sourceOf(&c, &m)
	p.question = q
	if m.refused != "" {
		return passage{question: q, refused: m.refused}, nil
	}

	credentials, refused := s.credentials(c.header)
	if refused != "" {
		return passage{question: q, refused: refused}, nil
	}
	id, err := s.identifyUser(ctx, credentials, m.hasTenant)
	q.User = id.user
	if err != nil {
		return p, err
	}
	if id.user != strings.TrimSpace(id.user) { // the header of the answer would name another user
		return p, request.InvalidField("user", "begins or ends with white space")
	}
	named, refused := s.TenantFrom.tenantOf(&c, &m, h.middleware.Names.Tenant)
	if refused != "" {
		return passage{question: q, refused: refused}, nil
	}
	p.user = id.user
	p.tenant, p.refused = id.tenant(named, &h.middleware.Names)
	if p.refused != "" {
		q.Tenant = named
		return p, nil
	}

	q.Tenant = p.tenant
	if s.MembershipInData {
		p.Decision, err = h.decisions.EnforceMembership(ctx, q)
		return p, err
	}
	if err := h.decisions.Admit(ctx, q); err != nil {
		return p, err
	}
	p.Decision, err = h.decisions.Enforce(ctx, q)
	return p, err
}

// route returns the route of a request, unless its path or its headers are misleading.
func (s *Settings) route(c *clientRequest) match {
	m := match{refused: badRequestLine}
	if c.method != "" && c.target != "" {
		m = s.Routes.find(c.method, c.target, s.TenantFrom.Wildcard)
	}
	if s.ReportOnly { // a refusal that passes must not hide one that stays
		m.refused = cmp.Or(checkImitations(c.header, s), m.refused)
	}
	m.refused = cmp.Or(m.refused, checkHeaders(c.header, s))
	return m
}

// failure is the body of an answer other than 200, as the middleware of the libraries sends it.
type failure struct {
	Error   string   `json:"error"`
	Reason  string   `json:"reason,omitempty"`
	Reasons []string `json:"reasons,omitempty"`
}

func (f *failure) write(w http.ResponseWriter, status int) {
	body, _ := rest.Marshal(f) // texts always encode
	rest.WriteJSON(w, status, body)
}

func forbid(w http.ResponseWriter, reasons ...string) {
	var codes []string
	for _, reason := range reasons {
		code, _, _ := strings.Cut(reason, ":")
		if len(codes) == 0 || codes[len(codes)-1] != code {
			codes = append(codes, code)
		}
	}
	w.Header().Set(reasonsHeader, strings.Join(codes, ", "))
	(&failure{Error: "forbidden", Reasons: reasons}).write(w, http.StatusForbidden)
}

// writeFailure sends an error. The client sees it, so it has no details of the node.
func writeFailure(w http.ResponseWriter, e *request.Error) {
	switch e.Code {
	case connect.CodeUnauthenticated:
		w.Header().Set("WWW-Authenticate", "Bearer")
		w.Header().Set(reasonsHeader, e.StableReason())
		(&failure{Error: "unauthenticated", Reason: e.Reason}).write(w, http.StatusUnauthorized)
	case connect.CodeInvalidArgument:
		forbid(w, "invalid_argument: "+e.Message)
	case connect.CodePermissionDenied:
		forbid(w, "permission_denied: the token of the proxy does not cover the tenant")
	default:
		w.Header().Set("Retry-After", e.RetryAfter())
		w.Header().Set(reasonsHeader, e.StableReason())
		(&failure{Error: "unavailable", Reason: e.StableReason()}).write(w, http.StatusServiceUnavailable)
	}
}
