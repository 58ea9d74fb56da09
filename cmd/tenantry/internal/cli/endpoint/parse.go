package endpoint

import (
	"errors"
	"net"
	"net/netip"
	"net/url"
	"strings"
)

var errServer = errors.New("not an http or https URL")

// Parse parses a URL. Without a scheme, text is a host with an optional port and path. The
// scheme is then http, and the port is the default one unless text has one.
func Parse(text, port string) (*url.URL, error) {
	text = strings.TrimSpace(text)
	hasScheme := strings.Contains(text, "://")
	if !hasScheme {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
			text = "[" + text + "]"
		}
		text = "http://" + strings.TrimLeft(text, "/")
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.RawQuery != "" {
		return nil, errServer
	}
	if u.Hostname() == "" {
		u.Host = "127.0.0.1" + u.Host
	}
	if !hasScheme && u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), port)
	}
	return u, nil
}
