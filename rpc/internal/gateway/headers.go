package gateway

import (
	"net/http"
	"strings"
)

const (
	repeatedIdentity refusal = "request_refused: a header with the identity appears twice"
	forgedAnswer     refusal = "request_refused: a header imitates the answer of the gateway"
	forgedIdentity   refusal = "request_refused: a header imitates one with the identity"
)

// checkHeaders finds the headers that would mislead the application.
func checkHeaders(h http.Header, s *Settings) refusal {
	if refused := checkImitations(h, s); refused != "" {
		return refused
	}
	for name := range h {
		switch plainName(name) {
		case "X-Http-Method-Override", "X-Http-Method", "X-Method-Override":
			return otherMethod
		}
	}
	if s.EndUser != nil && len(h["Authorization"]) > 1 {
		return repeatedIdentity
	}
	for _, name := range []string{s.TenantHeader, s.UserHeader, s.TenantFrom.Header} {
		if name != "" && len(inAnySpelling(h, name)) > 1 {
			return repeatedIdentity
		}
	}
	return ""
}

// checkImitations finds another spelling of a header that the proxy sets. The proxy does not
// replace it, and the application may trust it.
func checkImitations(h http.Header, s *Settings) refusal {
	for name := range h {
		switch plain := plainName(name); plain {
		case tenantHeader, userHeader, costHeader, freshnessHeader:
			if plain != name {
				return forgedAnswer
			}
		}
	}
	if !s.ReportOnly { // the request fails later, for a repeated or a missing identity
		return ""
	}
	for _, name := range []string{s.TenantHeader, s.UserHeader} {
		if name != "" && len(inAnySpelling(h, name)) > len(h.Values(name)) {
			return forgedIdentity
		}
	}
	return ""
}

// plainName returns a header's name as an application may read it. Servers in the tradition of CGI
// take an underscore for a hyphen, and PHP a dot too, while proxies see another header.
func plainName(name string) string {
	if !strings.ContainsAny(name, "_.") {
		return name
	}
	name = strings.ReplaceAll(name, "_", "-")
	name = strings.ReplaceAll(name, ".", "-")
	return http.CanonicalHeaderKey(name)
}

// inAnySpelling returns the values that an application may find under the name of a header.
func inAnySpelling(h http.Header, name string) (all []string) {
	name = plainName(name)
	for sent, values := range h {
		if strings.EqualFold(plainName(sent), name) {
			all = append(all, values...)
		}
	}
	return all
}
