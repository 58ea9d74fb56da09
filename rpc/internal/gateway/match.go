package gateway

import (
	"slices"
	"strings"
)

// match is the route of a request, or the reason for its refusal.
type match struct {
	route   *route
	refused refusal
	rival   *route // the other route, for twoRoutes and otherRoute
	// tenant is the text in the wildcard for the tenant, if hasTenant says that the route has one.
	tenant    string
	hasTenant bool
}

// find returns the route of a request. Target is the path as the client has sent it, with its
// query. TenantWildcard is [TenantSource.Wildcard].
func (rs *Routes) find(method, target, tenantWildcard string) match {
	raw, query, _ := strings.Cut(target, "?")
	path, refused := decodePath(raw)
	switch {
	case refused != "":
		return match{refused: refused}
	case !isMethod(method):
		return match{refused: badMethod}
	case overridesMethod(query):
		return match{refused: otherMethod}
	case rs == nil:
		return match{refused: noRoute}
	}

	m := rs.mostSpecific(method, path)
	if strings.Contains(path, innerSlash) && (m.route == nil || !m.route.permitsSlashes(path)) {
		m.refused = encodedSyntax
	}
	if m.refused != "" {
		return m
	}
	c := choice{routes: rs, found: m.route, method: method, path: path, tenantWildcard: tenantWildcard}
	m.rival = c.rival(raw)
	if m.rival != nil {
		m.refused = otherRoute
		return m
	}
	i := m.route.tenantPosition(tenantWildcard)
	if i < 0 || m.route.Public {
		return m
	}
	parts := split(path)[:i+1]
	// An application that decodes the path first would find another segment in the tenant's place.
	if strings.Contains(strings.Join(parts, "/"), innerSlash) {
		m.refused = encodedSyntax
		return m
	}
	m.tenant = strings.TrimSuffix(parts[i], m.route.segments[i].text)
	m.hasTenant = true
	return m
}

// findPattern is find for a target that may also be the path of a pattern. A pattern names no
// tenant.
func (rs *Routes) findPattern(method, target, tenantWildcard string) match {
	if rs != nil && isMethod(method) {
		for _, m := range []string{method, ""} {
			if r := rs.byPattern[[2]string{m, target}]; r != nil {
				return match{route: r}
			}
		}
	}
	m := rs.find(method, target, tenantWildcard)
	// The caller may have other names for the wildcards.
	if anyWildcard.FindString(m.tenant) == m.tenant && !strings.Contains(target, "%") {
		m.tenant = ""
	}
	return m
}

func (rs *Routes) mostSpecific(method, path string) match {
	best, lacksSlash := rs.exact.find(method, path)
	if len(best) == 0 || lacksSlash {
		return match{refused: noRoute}
	}
	for _, l := range best {
		if len(best) == 1 || l.isLiteral() {
			return match{route: l.route}
		}
	}
	return match{route: best[0].route, rival: best[1].route, refused: twoRoutes}
}

// permitsSlashes reports whether the route permits each encoded slash in a path that it matches.
func (r *route) permitsSlashes(path string) bool {
	for i, part := range split(path) {
		position := min(i, len(r.segments)-1) // a remainder has all further parts
		if strings.Contains(part, innerSlash) && !slices.Contains(r.slashed, position) {
			return false
		}
	}
	return true
}

// choice is the route that was found for a request. An application may read the path in another
// way, and select a rival: a route that needs something else.
type choice struct {
	routes         *Routes
	found          *route
	method, path   string // the path is decoded
	tenantWildcard string
}

// rival returns a rival for the raw form of the path, or nil.
func (c *choice) rival(raw string) *route {
	// Express matches before it decodes.
	if raw != c.path && (encodedLetter.MatchString(raw) || c.found.hasSuffix()) {
		best, lacksSlash := c.routes.exact.find(c.method, raw)
		if i := slices.IndexFunc(best, c.isRival); i >= 0 && !lacksSlash {
			return best[i].route
		}
	}

	for _, other := range c.looseRivals(c.path) {
		if !c.hasLost(other) && !c.isToldApart(other) {
			return other
		}
	}

	// Flask decodes before it matches, so an encoded slash ends a segment.
	decoded := strings.ReplaceAll(c.path, innerSlash, "/")
	if decoded != c.path {
		if other := c.unbeatenRival(decoded); other != nil {
			return other
		}
	}

	// A proxy that decodes the path turns an encoded question mark into the start of a query. That
	// may cut off the suffix by which the route has won.
	if end := strings.IndexAny(decoded, "?#"); end >= 0 {
		for _, other := range c.looseRivals(decoded[:end]) {
			if !c.hasLost(other) || c.found.hasSuffix() {
				return other
			}
		}
	}
	return nil
}

// unbeatenRival returns the first of a path's loose rivals that has not lost, or nil.
func (c *choice) unbeatenRival(path string) *route {
	for _, other := range c.looseRivals(path) {
		if !c.hasLost(other) {
			return other
		}
	}
	return nil
}

// looseRivals returns the rivals that a tolerant application may select for a path.
func (c *choice) looseRivals(path string) (all []*route) {
	for _, reading := range looseReadings(path) {
		best, _ := c.routes.loose.find(c.method, reading)
		for _, l := range best {
			if c.isRival(l) {
				all = append(all, l.route)
			}
		}
	}
	return all
}

func (c *choice) isRival(l leaf) bool {
	found, other := c.found, l.route
	if found.Operation != other.Operation || found.SkipCredits != other.SkipCredits {
		return true
	}
	if other.Current && !found.Current {
		return true
	}
	if found.Public {
		return false
	}
	i, j := found.tenantPosition(c.tenantWildcard), other.tenantPosition(c.tenantWildcard)
	return i != j || (i >= 0 && found.segments[i].text != other.segments[j].text)
}

// hasLost reports whether a rival matches the path itself. Then it is only more general.
func (c *choice) hasLost(rival *route) bool { return rival.matches(c.method, split(c.path)) }

// isToldApart reports whether the route's own text leads to a rival, with any text in its
// wildcards. An application with both /leads and /leads.csv does not confuse the two.
func (c *choice) isToldApart(rival *route) bool {
	return !c.found.hasRemainder() && slices.Contains(c.looseRivals(c.found.plainPath()), rival)
}
