package node

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rs/cors"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// A port on loopback needs no token, but a web page can point its own name at 127.0.0.1 (DNS
// rebinding), and then read the answers. Its requests carry that name in the header Host.

// isLoopbackName reports whether the Host of a request names this machine.
func isLoopbackName(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	name = strings.TrimSuffix(strings.ToLower(name), ".")
	return config.Address(net.JoinHostPort(name, "80")).Loopback()
}

// guardName protects the handler of a port from such pages.
func (n *Node) guardName(cfg *config.Config, listen config.Address,
	next http.Handler) http.Handler {
	switch {
	case cfg.LocalOnly:
		const text = "tenantry dev answers only if the header Host is localhost or a loopback " +
			"address; call it by such a name, or start it with --insecure"
		return refuseForeignNames(next, text, func(*http.Request) bool { return true })
	case cfg.IsDev, !listen.Loopback(): // only --insecure opens such a port without protection
		return next
	case cfg.TLS.Cert != "": // the certificate lacks the page's name
		return next
	}
	const text = "without auth.mode, a browser must call this node by localhost or a loopback " +
		"address; behind a proxy, list the public address in cors.origins"
	isListed := listedIn(cfg.CORS.Origins)
	return refuseForeignNames(next, text, func(r *http.Request) bool {
		return !n.usesTokens() && isFromBrowser(r) && !isListed(r)
	})
}

// refuseForeignNames refuses the suspects among the requests with a foreign Host. It exempts the
// gateway's route, to which proxies send the application's name and the browser's headers.
func refuseForeignNames(next http.Handler, text string,
	isSuspect func(*http.Request) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isNameless := r.Host == "" // a health check in HTTP/1.0, and never a browser
		if !isSuspect(r) || isNameless || isLoopbackName(r.Host) ||
			strings.HasPrefix(r.URL.Path+"/", "/v1/gateway/") {
			next.ServeHTTP(w, r)
			return
		}
		refuse(w, http.StatusForbidden, `{"error":"`+text+`","reason":"unprotected",`+
			`"code":"permission_denied","message":"`+text+`"}`)
	})
}

// isFromBrowser reports whether a browser may have sent a request. Over plain HTTP, a page can
// avoid or change each sign but one: it cannot remove Accept-Language. The fetch of Node.js sends
// that too, but with Sec-Fetch-Mode, which a page cannot add.
func isFromBrowser(r *http.Request) bool {
	if !r.ProtoAtLeast(1, 1) { // the default of nginx
		return false
	}
	has := func(name string) bool { return r.Header[name] != nil }
	return has("Origin") || has("Referer") || has("Sec-Fetch-Site") ||
		strings.HasPrefix(r.UserAgent(), "Mozilla/") || has("Accept-Language") && !has("Sec-Fetch-Mode")
}

// listedIn returns a test for whether a request comes from one of some origins, or goes to one.
func listedIn(origins []string) func(*http.Request) bool {
	if len(origins) == 0 {
		return func(*http.Request) bool { return false }
	}
	listed := cors.New(cors.Options{AllowedOrigins: origins})
	return func(r *http.Request) bool {
		candidates := []string{r.Header.Get("Origin"), "https://" + r.Host, "http://" + r.Host}
		return slices.ContainsFunc(candidates, func(origin string) bool {
			return listed.OriginAllowed(&http.Request{Header: http.Header{"Origin": {origin}}})
		})
	}
}
