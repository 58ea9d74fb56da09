package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/rpc/auth"
)

// Explanation tells an operator how the gateway reads a request.
type Explanation struct {
	// Route is the zero value if none was found.
	Route Route
	// Tenant is the one that the request names. It is empty for a public route, and if the request
	// has no place for one.
	Tenant string
	// Refusal is the reason of the 403 that each user gets, or empty.
	Refusal string
	// Rival is the pattern of the second route that makes the request ambiguous, or empty.
	Rival string
}

// Explain reads a request as the gateway does. It neither identifies a user nor decides. Target is
// a path with its query, or a whole URL. Fold returns the one spelling of a tenant.
func (s *Settings) Explain(method, target string, header http.Header,
	fold func(tenant string) string) Explanation {
	c := clientRequest{method: method, host: header.Get("Host"), target: target, header: header}
	if !strings.HasPrefix(target, "/") && strings.Count(target, "/") == 2 { // a URL without a path
		target += "/"
	}
	if host, path := splitURL(target); path != "" {
		c.host, c.target = host, path
	}
	m := s.route(&c)
	var e Explanation
	if m.refused == "" && !m.route.Public {
		e.Tenant, m.refused = s.TenantFrom.tenantOf(&c, &m, fold)
	}
	e.Refusal = string(m.refused)
	if m.route != nil {
		e.Route = m.route.Route
	}
	if m.rival != nil {
		e.Rival = m.rival.Pattern
	}
	return e
}

// ExplainUser returns the tenants that the caller of a valid token may act in. It returns nil with
// [Settings.MembershipInData]. The error is the [auth.RefusedError] of a 401, with advice.
func (s *Settings) ExplainUser(c *auth.Caller) (tenants []string, _ error) {
	hasTenant := func(r *route) bool { return !r.Public && r.tenantByName >= 0 }
	id, err := s.identityOf(c, s.Routes != nil && slices.ContainsFunc(s.Routes.all, hasTenant))
	if err == nil {
		return id.tenants, nil
	}
	reason := reasonOf(err)
	return nil, fmt.Errorf("%w: %s", reason, map[auth.RefusedError]string{
		errNoUser: "gateway.jwt.user_claim must name one user",
		errNoTenant: "gateway.jwt.tenant_claim must name a tenant without a star; or set " +
			"gateway.tenant_from and gateway.membership: data",
		errSeveralTenants: "set gateway.tenant_from, so that each request names one of them",
	}[reason])
}
