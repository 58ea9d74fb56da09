package endpoint

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc"
)

// AdminRedirect is a transport that recognizes the admin port of a node. It repeats the request at
// the rpc port.
type AdminRedirect struct {
	*http.Transport

	// Notify is called at the first redirect, with the host and port of both.
	Notify func(admin, rpc string)

	once sync.Once
}

// RoundTrip implements [http.RoundTripper].
func (t *AdminRedirect) RoundTrip(req *http.Request) (*http.Response, error) {
	// Connect frees the message when a request ends, which may be after the next one has begun.
	message, err := io.ReadAll(req.Body)
	if err != nil {
		return nil, err
	}
	newBody := func() io.ReadCloser { return io.NopCloser(bytes.NewReader(message)) }
	req = req.Clone(req.Context())
	req.Body = newBody()
	res, err := t.Transport.RoundTrip(req)
	if err != nil || res.Header.Get(rpc.AddressHeader) == "" {
		return res, err
	}
	defer res.Body.Close()
	again := req.Clone(req.Context())
	again.URL.Host = rpcHost(req.URL, res.Header.Get(rpc.AddressHeader))
	again.Host = again.URL.Host
	if again.URL.Hostname() != req.URL.Hostname() && req.Header.Get("Authorization") != "" {
		// The token is only for the host that the user named.
		return nil, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("%s is the admin port of a node; pass its rpc port with --server %s://%s",
				req.URL.Host, again.URL.Scheme, again.URL.Host))
	}
	again.Body = newBody()
	t.once.Do(func() { t.Notify(req.URL.Host, again.URL.Host) })
	return t.Transport.RoundTrip(again)
}

// rpcHost returns the host and port of the rpc port at address. A node that listens on all
// addresses has the same host as its admin port.
func rpcHost(admin *url.URL, address string) string {
	host, port, err := net.SplitHostPort(address)
	if ip, ipErr := netip.ParseAddr(host); err == nil && (ipErr != nil || ip.IsUnspecified()) {
		return net.JoinHostPort(admin.Hostname(), port)
	}
	return address
}
