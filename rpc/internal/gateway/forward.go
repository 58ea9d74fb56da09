package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
)

const forwardPath = "/v1/gateway"

// The proxies.
const (
	nginx   = "nginx"
	traefik = "traefik"
	caddy   = "caddy"
	envoy   = "envoy"
)

// Proxies returns the values of [Settings.Proxy].
func Proxies() []string { return []string{nginx, traefik, caddy, envoy} }

const (
	tokenHeader     = "Tenantry-Token"
	tenantHeader    = "Tenantry-Tenant"
	userHeader      = "Tenantry-User"
	costHeader      = "Tenantry-Cost"
	freshnessHeader = "Tenantry-Freshness"
	// reasonsHeader has the codes of a no, because nginx drops the body.
	reasonsHeader = "Tenantry-Reasons"
)

const (
	badRequestLine refusal = "request_refused: the proxy must send the method and the URI once; " +
		"check gateway.proxy"
	repeatedIdentity refusal = "request_refused: a header with the identity appears twice"
	forgedAnswer     refusal = "request_refused: a header imitates the answer of the gateway"
)

// passage is the answer to a proxy. The zero value lets a public request pass.
type passage struct {
	entitlement.Decision

	tenant, user string
	refused      refusal
}

// serveForward answers 200, 401, 403, or 503, because nginx turns any other status into 500.
func (h *Handler) serveForward(w http.ResponseWriter, r *http.Request, s *Settings) {
	ctx, call := h.forward.Start(r.Context(), r.Header)
	p, err := h.guard(ctx, r, s)
	if call.IsRecorded() && p.tenant != "" {
		call.Describe(request.TenantAttribute(p.tenant))
	}
	w.Header().Set("Cache-Control", "no-store")
	if p.refused != "" {
		call.End(connect.CodePermissionDenied)
		forbid(w, string(p.refused))
		return
	}
	if err != nil {
		writeFailure(w, h.middleware.Fail(ctx, &call, err))
		return
	}
	call.End(0)
	if !p.Allowed() {
		forbid(w, p.Reasons...)
		return
	}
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
	method, target := requestLine(r, s.Proxy)
	if method == "" || target == "" {
		return passage{refused: badRequestLine}, nil
	}
	route, refused := s.Routes.find(method, target)
	if refused = cmp.Or(refused, checkHeaders(r.Header, s)); refused != "" {
		return passage{refused: refused}, nil
	}
	if route.Public {
		return p, nil
	}
	if p.tenant, p.user, err = identifyUser(ctx, r.Header, s); err != nil {
		return p, err
	}
	p.tenant = h.middleware.Names.Tenant(p.tenant)
	q := &entitlement.Question{
		Question:  decision.ForUser(p.tenant, route.Operation, p.user, route.SkipCredits),
		UserField: "user",
	}
	if err := h.decisions.Admit(ctx, q); err != nil {
		return p, err
	}
	p.Decision, err = h.decisions.Enforce(ctx, q)
	return p, err
}

// identifyProxy authenticates the proxy by its own header. All others may come from its client.
func (h *Handler) identifyProxy(ctx context.Context, sent http.Header) (context.Context, error) {
	var credentials http.Header
	if token := only(sent, tokenHeader); token != "" {
		credentials = http.Header{"Authorization": {"Bearer " + strings.TrimPrefix(token, "Bearer ")}}
	}
	ctx, err := h.middleware.Identify(ctx, credentials)
	if e, ok := errors.AsType[*request.Error](err); ok && e.Code == connect.CodeUnauthenticated {
		e.Reason = reasonProxyToken
	}
	return ctx, err
}

// reasonProxyToken tells an operator that the proxy is unknown, and not its user.
const reasonProxyToken = "proxy_token"

// only returns the value of a header that appears once, or nothing.
func only(h http.Header, name string) string {
	if values := h.Values(name); len(values) == 1 {
		return values[0]
	}
	return ""
}

// requestLine returns the method and the target of the client's request.
func requestLine(r *http.Request, proxy string) (method, target string) {
	switch proxy {
	case nginx:
		return only(r.Header, "X-Original-Method"), only(r.Header, "X-Original-Uri")
	case traefik, caddy:
		return only(r.Header, "X-Forwarded-Method"), only(r.Header, "X-Forwarded-Uri")
	case envoy:
		if target, ok := strings.CutPrefix(r.RequestURI, forwardPath); ok {
			return r.Method, target
		}
	}
	return "", ""
}

// checkHeaders finds the headers that would mislead the application. Servers in the tradition of
// CGI read an underscore in a name as a hyphen, while proxies see another header.
func checkHeaders(h http.Header, s *Settings) refusal {
	for name, values := range h {
		plain := name
		if strings.Contains(name, "_") {
			plain = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
		}
		switch plain {
		case "X-Http-Method-Override", "X-Http-Method", "X-Method-Override":
			return otherMethod
		case tenantHeader, userHeader, costHeader, freshnessHeader:
			if plain != name {
				return forgedAnswer
			}
		}
		if len(values) > 1 && s.isIdentity(name) {
			return repeatedIdentity
		}
	}
	return ""
}

func (s *Settings) isIdentity(header string) bool {
	if s.EndUser != nil {
		return header == "Authorization"
	}
	return strings.EqualFold(header, s.TenantHeader) || strings.EqualFold(header, s.UserHeader)
}

// identifyUser returns the identity of the client.
func identifyUser(ctx context.Context, h http.Header, s *Settings) (tenant, user string, _ error) {
	if s.EndUser == nil {
		tenant, user = only(h, s.TenantHeader), only(h, s.UserHeader)
	} else {
		// This context does not leave here, so the user's token opens nothing.
		asUser, err := request.Identify(ctx, s.EndUser, h)
		if err != nil {
			return "", "", err
		}
		c := request.CallerFromContext(asUser)
		tenant, user = c.Tenants.Single(), c.Name
	}
	if tenant == "" || user == "" {
		return "", "", request.Unauthenticated(nil)
	}
	if user != strings.TrimSpace(user) { // the header of the answer would name another user
		return "", "", request.InvalidField("user", "begins or ends with white space")
	}
	return tenant, user, nil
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
