package config

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
)

// Gateway configures the guard of applications behind a reverse proxy.
type Gateway struct {
	Proxy        string     `yaml:"proxy" doc:"caller of /v1/gateway: nginx, traefik, caddy, envoy, or ingress-nginx; default: off"`
	TenantFrom   TenantFrom `yaml:"tenant_from" doc:"where a request names its tenant; set one key; default: the route's wildcard {tenant}, or else the user's only tenant"`
	Membership   string     `yaml:"membership" doc:"token: the identity must name the request's tenant; data: the user's status in that tenant decides, so user IDs must be unique across tenants" oneof:"token|data"`
	TenantHeader string     `yaml:"tenant_header" doc:"the proxy's header with the tenant; it must replace the client's"`
	UserHeader   string     `yaml:"user_header" doc:"the proxy's header with the user; it must replace the client's"`
	JWT          EndUserJWT `yaml:"jwt" doc:"verification of the end user's token, instead of the two headers"`
	TokenCookie  string     `yaml:"token_cookie" doc:"cookie that may replace the bearer token; the application must prevent CSRF"`
	ReportOnly   bool       `yaml:"report_only" doc:"dry run (shadow mode): log each request that would be blocked, and let it pass without a tenant or user; needs telemetry.decision_log"`
	Routes       []Route    `yaml:"routes" doc:"routes of the gateway and AuthZEN, such as [{route: POST /leads, operation: crm.leads.create}]; other requests are rejected"`
}

// TenantFrom says where a request names its tenant.
type TenantFrom struct {
	Wildcard string `yaml:"wildcard" doc:"wildcard that holds the tenant in each guarded route, such as tenant for /orgs/{tenant}/leads"`
	Header   string `yaml:"header" doc:"the client's header with the tenant, such as X-Tenant-Id"`
	Host     string `yaml:"host" doc:"host with the tenant, such as {tenant}.example.com"`
}

// EndUserJWT configures the verification of the tokens of an application's users.
type EndUserJWT struct {
	Issuer        string           `yaml:"issuer" doc:"issuer of the JWTs (the claim iss), such as your OIDC provider"`
	Audience      strictyaml.Texts `yaml:"audience" doc:"accepted audiences of the application; a token needs one"`
	AudienceClaim string           `yaml:"audience_claim" doc:"claim with the audience; client_id for Cognito"`
	JWKS          FileOrURL        `yaml:"jwks" doc:"URL or file with the issuer's public keys (JWKS)"`
	TenantClaim   string           `yaml:"tenant_claim" doc:"claim or path with the user's tenant; if it has several, the request must name one"`
	UserClaim     string           `yaml:"user_claim" doc:"claim with the user's ID"`
}

// Route says what some requests of an application need.
type Route struct {
	Route          string           `yaml:"route" doc:"method and path, such as GET /leads/{id} or GET /reports/{id}.pdf"`
	Operation      string           `yaml:"operation" doc:"the operation to authorize"`
	SkipCredits    bool             `yaml:"skip_credits" doc:"check neither the cost nor the balance"`
	Current        bool             `yaml:"current" doc:"the decision sees every earlier event and COMMIT (read-your-writes)"`
	Public         bool             `yaml:"public" doc:"let everybody pass, without an identity"`
	EncodedSlashes strictyaml.Texts `yaml:"encoded_slashes" doc:"wildcards that may contain %2F, such as id"`
}

func defaultGateway() Gateway {
	return Gateway{
		Membership: "token",
		JWT:        EndUserJWT{AudienceClaim: "aud", TenantClaim: "tenants", UserClaim: "sub"},
	}
}

// UsesJWT reports whether the identity comes from the end user's token.
func (g *Gateway) UsesJWT() bool { return !reflect.DeepEqual(g.JWT, defaultGateway().JWT) }

func (g *Gateway) membershipInData() bool { return g.Membership == "data" }

// Settings returns the settings without the verifier of tokens. With an error, they have only the
// valid routes; see [rpc.NewRoutes].
func (g *Gateway) Settings() (*rpc.Gateway, error) {
	list := make([]rpc.Route, len(g.Routes))
	for i, r := range g.Routes {
		list[i] = rpc.Route{
			Pattern: r.Route, Operation: r.Operation, SkipCredits: r.SkipCredits, Public: r.Public,
			Current: r.Current, EncodedSlashes: strings.Join(r.EncodedSlashes, " "),
		}
	}
	routes, err := rpc.NewRoutes(list)
	return &rpc.Gateway{
		Proxy: g.Proxy, TenantHeader: g.TenantHeader, UserHeader: g.UserHeader, Routes: routes,
		TenantFrom: rpc.TenantSource(g.TenantFrom), MembershipInData: g.membershipInData(),
		TokenCookie: g.TokenCookie, ReportOnly: g.ReportOnly,
	}, err
}

// Verifier returns the verifier of the tokens.
func (j *EndUserJWT) Verifier(keys *auth.Keys) *auth.JWT {
	return auth.NewJWT(auth.JWTConfig{
		Issuer: j.Issuer, AudienceClaim: j.AudienceClaim, TenantClaim: j.TenantClaim,
		UserClaim: j.UserClaim, SeveralTenants: true,
	}, keys).WithAudiences(j.Audience...)
}

// Explain gets the keys, and verifies a token as a node does.
func (j *EndUserJWT) Explain(ctx context.Context, token string) (auth.Verdict, error) {
	keys, err := j.JWKS.fetch(ctx, "gateway.jwt.jwks")
	if err != nil {
		return auth.Verdict{}, err
	}
	return j.Verifier(keys).Explain(token)
}

// Warnings returns risky settings of a valid configuration.
func (g *Gateway) Warnings() []string {
	settings, _ := g.Settings()
	all := append(g.JWT.JWKS.warnings("gateway.jwt.jwks"), settings.Warnings()...)
	// An issuer of Entra ID may need tid.
	namesClaim := g.JWT.TenantClaim != defaultGateway().JWT.TenantClaim && g.JWT.TenantClaim != "tid"
	if g.membershipInData() && namesClaim {
		all = append(all, "gateway.jwt.tenant_claim has no effect with gateway.membership data; "+
			"remove it")
	}
	return all
}

func (k checker) gateway(g *Gateway, a *Auth, t *Telemetry) {
	if g.ReportOnly && t.DecisionLog == "none" {
		k.add("gateway.report_only", "would let refused requests pass without a record; set "+
			"telemetry.decision_log to refused or all")
	}
	settings, err := g.Settings()
	k.routeErrors(err)
	k.tenantFrom(g, settings.Routes)
	switch {
	case g.Proxy == "":
		for key, isSet := range map[string]bool{
			"tenant_header": g.TenantHeader != "", "user_header": g.UserHeader != "", "jwt": g.UsesJWT(),
			"tenant_from.header": g.TenantFrom.Header != "", "tenant_from.host": g.TenantFrom.Host != "",
			"membership": g.membershipInData(), "token_cookie": g.TokenCookie != "",
			"report_only": g.ReportOnly,
		} {
			if isSet {
				k.add("gateway."+key, "has no effect without gateway.proxy; name the proxy, or remove it")
			}
		}
		return
	case !slices.Contains(rpc.GatewayProxies(), g.Proxy):
		k.add("gateway.proxy", "%.70q is not one of %s", g.Proxy,
			strings.Join(rpc.GatewayProxies(), ", "))
	case len(g.Routes) == 0:
		k.add("gateway.routes", "is missing, so the gateway would refuse each request; list the routes")
	}
	if g.UsesJWT() {
		k.endUserJWT(g, a)
	} else {
		k.identityHeaders(g)
	}
}

func (k checker) routeErrors(err error) {
	all, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return
	}
	for _, err := range all.Unwrap() {
		if e, ok := errors.AsType[*rpc.RouteError](err); ok {
			k.valid(strictyaml.Index("gateway.routes", e.Index), e.Err)
		}
	}
}

// tenantHost matches a host that has {tenant} in one label, and more labels behind it.
var tenantHost = regexp.MustCompile(`^([\w-]+\.)*[\w-]*\{tenant}[\w-]*(\.[\w-]+)+$`)

func (k checker) tenantFrom(g *Gateway, routes *rpc.Routes) {
	const key = "gateway.tenant_from"
	from := g.TenantFrom
	given := slices.DeleteFunc([]string{from.Wildcard, from.Header, from.Host},
		func(value string) bool { return value == "" })
	switch {
	case len(given) > 1:
		k.add(key, "has several keys; keep the one by which the application finds its tenant")
	case len(given) == 0 && g.membershipInData():
		k.add("gateway.membership", "is data, so each request must name its tenant; set %s", key)
	case strings.ContainsAny(from.Wildcard, "{}"):
		k.add(key+".wildcard", "%.70q has braces; write only the name, such as tenant", from.Wildcard)
	case from.Wildcard != "":
		k.routeErrors(routes.CheckTenantWildcard(from.Wildcard))
	case strings.EqualFold(from.Header, "Host"):
		k.add(key+".header", `is the host; write host: "{tenant}.example.com" instead`)
	case from.Header != "":
		k.identityHeader(key+".header", from.Header)
	case from.Host != "" && !tenantHost.MatchString(from.Host):
		k.add(key+".host", `%.70q is not a host with {tenant}; write one such as `+
			`"{tenant}.example.com", without a scheme or a port`, from.Host)
	}
}

func (k checker) identityHeaders(g *Gateway) {
	switch {
	case g.TenantHeader != "" || g.TenantFrom == (TenantFrom{}):
		k.identityHeader("gateway.tenant_header", g.TenantHeader)
	case !g.membershipInData():
		k.add("gateway.tenant_header", "is missing; name the header that the proxy sets, configure "+
			"gateway.jwt, or let the user's status decide with gateway.membership: data")
	}
	k.identityHeader("gateway.user_header", g.UserHeader)
	for key, name := range map[string]string{
		"gateway.tenant_header": g.TenantHeader, "gateway.tenant_from.header": g.TenantFrom.Header,
	} {
		if name != "" && strings.EqualFold(name, g.UserHeader) {
			k.add("gateway.user_header", "is the same as %s; use two headers", key)
		}
	}
	if g.TokenCookie != "" {
		k.add("gateway.token_cookie", "has no effect without gateway.jwt; configure it, or remove this")
	}
}

func (k checker) identityHeader(key, name string) {
	switch {
	case name == "":
		k.add(key, "is missing; name the header that the proxy sets, or configure gateway.jwt")
	case !httpguts.ValidHeaderFieldName(name):
		k.add(key, "%.70q is not the name of a header; write one such as X-User", name)
	}
}

func (k checker) endUserJWT(g *Gateway, a *Auth) {
	for key, name := range map[string]string{
		"gateway.tenant_header": g.TenantHeader, "gateway.user_header": g.UserHeader,
	} {
		if name != "" {
			k.add(key, "has no effect with gateway.jwt; remove one of them")
		}
	}
	for key := range strictyaml.Keys(&g.JWT) {
		if key.Value.IsZero() {
			k.add("gateway.jwt."+key.Path, "is empty; gateway.jwt needs it")
		}
	}
	k.jwks("gateway.jwt.jwks", g.JWT.JWKS)
	if g.TokenCookie != "" && !httpguts.ValidHeaderFieldName(g.TokenCookie) { // the same alphabet
		k.add("gateway.token_cookie", "%.70q is not the name of a cookie; write one such as session",
			g.TokenCookie)
	}
	isForgeable := g.JWT.UserClaim != "sub" && g.JWT.UserClaim != "oid"
	if g.membershipInData() && strings.Contains(g.JWT.Issuer, "{tenantid}") && isForgeable {
		k.add("gateway.jwt.user_claim", "can be set by every directory of the issuer, so with "+
			"gateway.membership data anybody could pose as a member; write sub or oid")
	}
	if a.Mode != "jwt" || a.JWT.Issuer != g.JWT.Issuer {
		return
	}
	for _, audience := range g.JWT.Audience {
		if slices.Contains(a.JWT.Audience, audience) {
			k.add("gateway.jwt.audience", "shares %.70q with auth.jwt.audience, so the token of an end "+
				"user could read all data of its tenant; give Tenantry an audience of its own", audience)
		}
	}
}
