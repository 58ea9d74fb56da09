package gateway

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

// Warnings describes the settings that probably permit more than their author means.
func (s *Settings) Warnings() (all []string) {
	if s.ReportOnly {
		all = append(all, "gateway.report_only is on, so refused requests pass; keep the "+
			"application's own checks until you remove it")
	}
	if s.Routes == nil {
		return all
	}
	warned := make(map[string]bool) // by the name of a wildcard, which most routes repeat
	for _, r := range s.Routes.all {
		warn := func(format string, args ...any) {
			place := fmt.Sprintf("gateway.routes[%d]: %q ", r.index, r.Pattern)
			all = append(all, place+fmt.Sprintf(format, args...))
		}
		if strings.HasSuffix(r.path, "/") {
			warn("ends with a slash, so it matches every path below it; append {$} for this path " +
				"alone, or {rest...} for all")
		}
		if r.Public {
			if twin := s.Routes.twinOf(r); twin != nil {
				warn("is public, and differs from %q only in letter case, a trailing slash, or a suffix; "+
					"check that the application tells them apart", twin.Pattern)
			}
			continue
		}
		if r.tenantPosition(s.TenantFrom.Wildcard) >= 0 {
			continue
		}
		for _, part := range r.segments {
			if !warned[part.name] && s.mayBeUncheckedTenant(part.name) {
				warned[part.name] = true
				warn("does not compare {%s} with the user's tenant; if it is a tenant, call it "+
					"{tenant} or set gateway.tenant_from: {wildcard: %[1]s}, or else rename it", part.name)
			}
		}
	}
	return all
}

// twinOf returns a rival that only the application's own routes keep apart from a route, or nil.
func (rs *Routes) twinOf(r *route) *route {
	c := choice{routes: rs, found: r, method: cmp.Or(r.method, http.MethodGet), path: r.plainPath()}
	return c.unbeatenRival(c.path)
}

// The names of wildcards for a tenant, such as org_id or teamSlug.
var (
	usuallyTenant = regexp.MustCompile(`Org|(?i)(^|[_-])org|tenant`)
	oftenTenant   = regexp.MustCompile(
		`Team|(?i)(^|[_-])team|workspace|account|company|customer|realm`)
)

func (s *Settings) mayBeUncheckedTenant(wildcard string) bool {
	switch {
	case s.TenantFrom.Wildcard != "":
		return false
	case s.TenantFrom.isSet():
		return usuallyTenant.MatchString(wildcard)
	}
	return usuallyTenant.MatchString(wildcard) || oftenTenant.MatchString(wildcard)
}
