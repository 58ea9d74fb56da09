package gateway

import (
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// The proxies.
const (
	nginx        = "nginx"
	traefik      = "traefik"
	caddy        = "caddy"
	envoy        = "envoy"
	ingressNginx = "ingress-nginx"
)

// Proxies returns the values of [Settings.Proxy].
func Proxies() []string { return []string{nginx, traefik, caddy, envoy, ingressNginx} }

// clientRequest is the request that a proxy asks about.
type clientRequest struct {
	method, host string
	target       string // the path and the query, as the client has sent them
	header       http.Header
}

// readClientRequest takes each part from a place that the proxy overwrites. A missing part is
// empty.
func readClientRequest(r *http.Request, proxy string) clientRequest {
	h := r.Header
	c := clientRequest{header: h}
	switch proxy {
	case nginx:
		c.method, c.target = only(h, "X-Original-Method"), only(h, "X-Original-Uri")
		// nginx always sets Host. Any other header is the client's own if an operator forgets it.
		c.host = r.Host
	case traefik, caddy:
		c.method, c.target = only(h, "X-Forwarded-Method"), only(h, "X-Forwarded-Uri")
		c.host = only(h, "X-Forwarded-Host")
	case envoy:
		if target, ok := strings.CutPrefix(r.RequestURI, forwardPath); ok {
			c.method, c.target, c.host = r.Method, target, r.Host
		}
	case ingressNginx:
		c.method = only(h, "X-Original-Method")
		c.host, c.target = splitURL(only(h, "X-Original-Url"))
	}
	return c
}

// splitURL returns the parts of a URL as they are, or nothing. The client has chosen the host, and
// a parser of URLs would let a question mark in it hide the path.
func splitURL(url string) (host, target string) {
	scheme, rest, _ := strings.Cut(url, "://")
	end := strings.IndexByte(rest, '/')
	if (scheme != "http" && scheme != "https") || end < 0 || !httpguts.ValidHostHeader(rest[:end]) {
		return "", ""
	}
	return rest[:end], rest[end:]
}

// only returns the value of a header that appears once, or nothing.
func only(h http.Header, name string) string {
	if values := h.Values(name); len(values) == 1 {
		return values[0]
	}
	return ""
}
