package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// The gateway adds these reasons for a 401 to [auth.Reasons].
const (
	errProxyToken     auth.RefusedError = "proxy_token" // the proxy is unknown, and not its user
	errNoUser         auth.RefusedError = "no_user"
	errNoTenant       auth.RefusedError = "no_tenant"
	errSeveralTenants auth.RefusedError = "several_tenants"
)

const repeatedCookie refusal = "request_refused: the cookie with the token appears twice"

// identifyProxy authenticates the proxy by its own header. All others may come from its client.
func (h *Handler) identifyProxy(ctx context.Context, sent http.Header) (context.Context, error) {
	var credentials http.Header
	if token := only(sent, tokenHeader); token != "" {
		credentials = asBearer(token)
	}
	ctx, err := h.middleware.Identify(ctx, credentials)
	if e, ok := errors.AsType[*request.Error](err); ok && e.Code == connect.CodeUnauthenticated {
		e.Reason = string(errProxyToken)
		e.Cause = errors.Join(errProxyToken, e.Cause)
	}
	return ctx, err
}

func asBearer(token string) http.Header {
	return http.Header{"Authorization": {"Bearer " + strings.TrimPrefix(token, "Bearer ")}}
}

// identity is the client, as its token or the proxy describes it.
type identity struct {
	user    string
	tenants []string // nil: the user's status alone decides
}

// credentials returns the headers with the client's identity.
func (s *Settings) credentials(sent http.Header) (http.Header, refusal) {
	scheme, token, _ := strings.Cut(sent.Get("Authorization"), " ")
	hasToken := strings.EqualFold(scheme, "Bearer") && token != ""
	if s.EndUser == nil || s.TokenCookie == "" || hasToken {
		return sent, ""
	}
	switch cookies := (&http.Request{Header: sent}).CookiesNamed(s.TokenCookie); len(cookies) {
	case 0:
		return sent, ""
	case 1:
		return asBearer(cookies[0].Value), ""
	}
	return nil, repeatedCookie // a sibling domain can add one
}

// identifyUser returns the identity in the credentials. If only the tenant is the problem, the
// error comes with the user, for the log.
func (s *Settings) identifyUser(ctx context.Context, credentials http.Header,
	pathHasTenant bool) (identity, error) {
	if s.EndUser != nil {
		// This context does not leave here, so the user's token opens nothing.
		asUser, err := request.Identify(ctx, s.EndUser, credentials)
		if err != nil {
			return identity{}, err
		}
		return s.identityOf(request.CallerFromContext(asUser), pathHasTenant)
	}
	user, tenant := only(credentials, s.UserHeader), only(credentials, s.TenantHeader)
	switch {
	case user == "":
		return identity{}, request.Unauthenticated(errNoUser)
	case s.TenantHeader == "" && s.MembershipInData:
		return identity{user: user}, nil
	case tenant == "":
		return identity{user: user}, request.Unauthenticated(errNoTenant)
	}
	return identity{user, []string{tenant}}, nil
}

// identityOf returns the identity in a valid token.
func (s *Settings) identityOf(c *auth.Caller, pathHasTenant bool) (identity, error) {
	if c.Name == "" {
		return identity{}, request.Unauthenticated(errNoUser)
	}
	id := identity{user: c.Name}
	if s.MembershipInData {
		return id, nil
	}
	names := c.Tenants.Patterns()
	if len(names) > 1 && !pathHasTenant && !s.TenantFrom.isSet() {
		return id, request.Unauthenticated(errSeveralTenants)
	}
	for _, name := range names {
		if name != "" && !strings.Contains(name, "*") { // a pattern grants an end user nothing
			id.tenants = append(id.tenants, name)
		}
	}
	if id.tenants == nil {
		return id, request.Unauthenticated(errNoTenant)
	}
	return id, nil
}

// tenant returns the folded tenant to decide for. Named is the request's, also folded, or empty.
func (id *identity) tenant(named string, names *request.Names) (string, refusal) {
	if id.tenants == nil {
		return named, ""
	}
	for _, tenant := range id.tenants {
		tenant = names.Tenant(tenant)
		if named == "" || named == tenant {
			return tenant, ""
		}
	}
	return "", otherTenant
}

// reasonOf returns the reason for a 401.
func reasonOf(err error) auth.RefusedError {
	if reason, ok := errors.AsType[auth.RefusedError](err); ok {
		return reason
	}
	return auth.ErrUnknown
}

func newUnauthenticatedCounter(reg prometheus.Registerer) *prometheus.CounterVec {
	counter := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_gateway_unauthenticated_total",
		Help: "Requests that the gateway answered with 401, by reason.",
	}, []string{"reason"})
	// A rate misses the first increase of a series that does not begin at 0.
	for _, reason := range append(auth.Reasons(), errProxyToken, errNoUser, errNoTenant,
		errSeveralTenants) {
		counter.WithLabelValues(string(reason))
	}
	return counter
}
