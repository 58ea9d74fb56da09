package gateway

import (
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
)

// Settings configure the gateway. The zero value turns forward authentication off.
type Settings struct {
	// Proxy is nginx, traefik, caddy, envoy, or ingress-nginx.
	Proxy string
	// TenantHeader and UserHeader name the headers in which the proxy sends the identity.
	TenantHeader, UserHeader string
	// EndUser takes the identity from the header Authorization instead. The name of the caller is the
	// user; see [auth.JWTConfig.UserClaim].
	EndUser auth.Authenticate
	// Routes also serve AuthZEN, which needs no proxy.
	Routes *Routes
	// TenantFrom says where a request names its tenant. The identity must name the same one.
	TenantFrom TenantSource
	// MembershipInData ignores the tenants of a token, and makes TenantHeader optional. The user's
	// status in the tenant of TenantFrom decides. IDs of users must be unique across tenants.
	MembershipInData bool
	// TokenCookie names the cookie that EndUser verifies if Authorization lacks a bearer token.
	TokenCookie string
	// ReportOnly lets each refused request pass like a public one, unless the proxy is unknown or a
	// header is imitated. Only the log of decisions shows the refusal. AuthZEN ignores it.
	ReportOnly bool
}

// Handler serves forward authentication and AuthZEN.
type Handler struct {
	middleware *request.Middleware
	dispatcher *dispatch.Dispatcher
	decisions  *entitlement.Service
	settings   func() *Settings

	forward, evaluation, evaluations, metadata *request.Method

	unauthenticated *prometheus.CounterVec // by reason
}

// New returns a handler. It calls settings for each request. The registerer may be nil.
func New(m *request.Middleware, d *dispatch.Dispatcher, decisions *entitlement.Service,
	settings func() *Settings, reg prometheus.Registerer) *Handler {
	return &Handler{
		middleware: m, dispatcher: d, decisions: decisions, settings: settings,
		forward:     m.Method(forwardPath),
		evaluation:  m.Method(tenantsPath + "{tenant}" + evaluationPath),
		evaluations: m.Method(tenantsPath + "{tenant}" + evaluationsPath),
		metadata:    m.Method(metadataPath + tenantsPath + "{tenant}"),

		unauthenticated: newUnauthenticatedCounter(reg),
	}
}

// WithForwardAuth returns a handler that passes all other requests on. It must be outside of CORS,
// whose answer to a preflight a proxy would take for a yes.
func (h *Handler) WithForwardAuth(others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		below, ok := strings.CutPrefix(r.URL.Path, forwardPath)
		if !ok {
			others.ServeHTTP(w, r)
			return
		}
		if s := h.settings(); (below == "" && s.Proxy != "") || s.Proxy == envoy {
			h.serveForward(w, r, s)
			return
		}
		rest.WriteError(w, &request.Error{
			Code: connect.CodeNotFound, Reason: "unknown_path",
			Message: "no such path; set gateway.proxy to the proxy that asks " + forwardPath,
		})
	})
}

// WithAuthZEN returns a handler that passes all other requests on.
func (h *Handler) WithAuthZEN(others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, isMetadata := strings.CutPrefix(r.URL.Path, metadataPath)
		path, hasTenant := strings.CutPrefix(path, tenantsPath)
		tenant, _, _ := strings.Cut(path, "/")
		switch endpoint := path[len(tenant):]; {
		case hasTenant && isMetadata && endpoint == "":
			h.serveAuthZEN(w, r, h.metadata, tenant)
		case hasTenant && !isMetadata && endpoint == evaluationPath:
			h.serveAuthZEN(w, r, h.evaluation, tenant)
		case hasTenant && !isMetadata && endpoint == evaluationsPath:
			h.serveAuthZEN(w, r, h.evaluations, tenant)
		default:
			others.ServeHTTP(w, r)
		}
	})
}
