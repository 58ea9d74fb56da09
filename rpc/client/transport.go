package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/tenantry/tenantry/rpc/client/internal/session"
)

// Settings of the default transport.
const (
	dialTimeout = 3 * time.Second // also of a TLS handshake
	// maxIdleConns is the size of the connection pool for one node. It is the number of calls
	// that are typically in flight. HTTP/1.1 with a pool is faster than HTTP/2 without TLS.
	maxIdleConns = 256
	idleTimeout  = 90 * time.Second
	// An HTTP/2 connection gets a ping after pingTime of silence, and ends after as much again.
	pingTime = 5 * time.Second
)

// newTransport speaks HTTP/2 wherever TLS offers it. A load balancer with HTTP/2 toward the nodes
// may refuse HTTP/1.1.
func newTransport(settings *tls.Config) *http.Transport {
	return &http.Transport{
		ForceAttemptHTTP2:   true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: pingTime, PingTimeout: pingTime},
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         inTurn(new(net.Dialer).DialContext),
		TLSClientConfig:     settings.Clone(), // the transport adds its protocols
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: maxIdleConns,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
}

// acceptHosts prepares a transport for the members of the ring. It calls them without a proxy. A
// certificate may name one of the configured hosts, such as a Service, or the member's address.
func acceptHosts(t *http.Transport, hosts []string) {
	t.Proxy = nil
	if len(hosts) == 0 || t.DialTLSContext != nil {
		return
	}
	t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialTLS(ctx, t, address, hosts[0])
		if wrong, ok := errors.AsType[x509.HostnameError](err); ok {
			own, _, _ := net.SplitHostPort(address)
			for _, host := range slices.Concat(hosts[1:], []string{own}) {
				if wrong.Certificate.VerifyHostname(host) == nil {
					return dialTLS(ctx, t, address, host)
				}
			}
		}
		return conn, err
	}
}

// dialTLS connects to an address, and verifies a host name unless the transport has its own.
func dialTLS(ctx context.Context, t *http.Transport, address, host string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	dial := t.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	plain, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	settings := cmp.Or(t.TLSClientConfig.Clone(), new(tls.Config))
	settings.ServerName = cmp.Or(settings.ServerName, host)
	conn := tls.Client(plain, settings)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}

// dial connects for a session. Each session has a connection of its own, so that a new one never
// inherits a connection that is dead but still open.
func (n *nodes) dial(ctx context.Context, to session.Address, token string) (session.Conn, error) {
	t, ok := n.transport.(*http.Transport)
	if !ok {
		return &sessionConn{transport: n.transport, token: token}, nil
	}
	t = t.Clone()
	t.Protocols, t.TLSNextProto, t.DisableKeepAlives = new(http.Protocols), nil, false
	port := "443"
	if to.URL.Scheme == "https" {
		t.Protocols.SetHTTP2(true)
	} else {
		t.Protocols.SetUnencryptedHTTP2(true)
		port = "80"
	}
	if to.Member != "" {
		acceptHosts(t, n.secureHosts())
	}
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	address := net.JoinHostPort(to.URL.Hostname(), cmp.Or(to.URL.Port(), port))
	conn, err := t.NewClientConn(ctx, to.URL.Scheme, address)
	if err != nil {
		return nil, err
	}
	return &sessionConn{transport: conn, own: conn, token: token}, nil
}

// sessionConn implements [session.Conn].
type sessionConn struct {
	transport http.RoundTripper
	own       *http.ClientConn // nil if the connection belongs to Config.Transport
	token     string
}

func (c *sessionConn) Do(req *http.Request) (*http.Response, error) {
	setToken(req.Header, c.token)
	if c.own != nil && req.ContentLength < 0 {
		req.Body = &wholeMessages{ReadCloser: req.Body}
	}
	res, err := c.transport.RoundTrip(req)
	if err != nil || res.StatusCode != http.StatusNotFound {
		return res, err
	}
	_ = req.Body.Close() // or the next line waits for the end of the request
	_ = res.Body.Close()
	return nil, fmt.Errorf("the server %s", cmp.Or(diagnose(res), unknownCall))
}

func (c *sessionConn) Close() error {
	if c.own == nil {
		return nil
	}
	return c.own.Close()
}

// wholeMessages is the body of a stream. Connect writes the prefix of a message and its content
// separately, and HTTP/2 would send a packet for each.
type wholeMessages struct {
	io.ReadCloser

	left int // of the current message
}

func (w *wholeMessages) Read(p []byte) (prefix int, err error) {
	if w.left == 0 {
		const size = 5 // flags and length
		if len(p) < size {
			return 0, io.ErrShortBuffer
		}
		if prefix, err = io.ReadFull(w.ReadCloser, p[:size]); err != nil {
			return prefix, err
		}
		w.left = int(binary.BigEndian.Uint32(p[1:]))
	}
	n, err := io.ReadFull(w.ReadCloser, p[prefix:min(len(p), prefix+w.left)])
	w.left -= n
	return prefix + n, err
}
