package gateway

import (
	"regexp"
	"strings"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// TenantSource says where a request names its tenant. Set at most one field. Unless that is
// Wildcard, a route's wildcard {tenant} or {tenant_id} names the tenant too. If a request names
// none, the tenant is the user's only one.
type TenantSource struct {
	// Wildcard is the name of a wildcard in each guarded route; see [Routes.CheckTenantWildcard].
	Wildcard string
	// Header is the name of a header that the client sends.
	Header string
	// Host is a host without a port, such as "{tenant}.example.com". The tenant has no dot.
	Host string
}

const (
	noTenant    refusal = "tenant_missing: the path, host, or header has no tenant in its place"
	otherHost   refusal = "request_refused: X-Forwarded-Host or Forwarded names another host"
	otherTenant refusal = "tenant_mismatch: the request names another tenant than the identity"
	twoTenants  refusal = "tenant_mismatch: the path names another tenant than the host or header"
)

func (t TenantSource) isSet() bool { return t != TenantSource{} }

// tenantOf returns the folded tenant that a request names. It is empty if the request has no place
// for one.
func (t TenantSource) tenantOf(c *clientRequest, m *match,
	fold func(tenant string) string) (string, refusal) {
	named := make([]string, 0, 2)
	if m.hasTenant {
		named = append(named, m.tenant)
	}
	switch {
	case t.Header != "":
		named = append(named, only(c.header, t.Header))
	case t.Host == "":
	case namesOtherHost(c):
		return "", otherHost
	default:
		named = append(named, t.inHost(c.host))
	}

	var agreed string
	for _, tenant := range named {
		if tenant == "" {
			return "", noTenant
		}
		if err := request.ValidateTenant("tenant", tenant); err != nil {
			return "", refusal("invalid_argument: " + err.Error())
		}
		tenant = fold(tenant)
		if agreed != "" && tenant != agreed {
			return "", twoTenants
		}
		agreed = tenant
	}
	return agreed, ""
}

func (t TenantSource) inHost(host string) string {
	prefix, suffix, isPattern := strings.Cut(strings.ToLower(t.Host), "{tenant}")
	tenant, hasPrefix := strings.CutPrefix(hostName(host), prefix)
	tenant, hasSuffix := strings.CutSuffix(tenant, suffix)
	// In a.b.example.com, applications differ on which label is the tenant.
	if !isPattern || !hasPrefix || !hasSuffix || strings.Contains(tenant, ".") {
		return ""
	}
	return tenant
}

// hostName returns a host in lower case, without its port and its final dot.
func hostName(host string) string {
	if name, ok := strings.CutSuffix(strings.TrimRight(host, "0123456789"), ":"); ok {
		host = name
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

// forwardedHost matches a host in the header Forwarded (RFC 7239).
var forwardedHost = regexp.MustCompile(`(?i)host\s*=\s*"?([^";,]*)`)

// namesOtherHost reports whether a header contradicts the host. Many applications prefer such a
// header, and a proxy may pass on the client's own.
func namesOtherHost(c *clientRequest) bool {
	hosts := inAnySpelling(c.header, "X-Forwarded-Host")
	for _, value := range c.header["Forwarded"] {
		for _, m := range forwardedHost.FindAllStringSubmatch(value, -1) {
			hosts = append(hosts, m[1])
		}
	}
	for _, host := range hosts {
		if hostName(host) != hostName(c.host) {
			return true
		}
	}
	return false
}
