package peers

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/shard"
)

const (
	dialTimeout = 300 * time.Millisecond // nodes are close to each other
	// handshakeTimeout leaves time for a node that gets many handshakes at once, as after a restart.
	handshakeTimeout = time.Second
	// maxIdleConns is the size of the connection pool for one node. A batch of reads that all
	// need the origin uses that many.
	maxIdleConns = 256
	// connIdleTimeout is shorter than the idle timeout of the server.
	connIdleTimeout = 90 * time.Second
	// maxResponseBytes limits the memory that a response may take. This node reads larger
	// values from the origin itself.
	maxResponseBytes = 64 << 20
	// maxBufferedBody exceeds the size of most requests.
	maxBufferedBody = 2 << 20
)

// newTransport returns the default transport for calls.
func newTransport(cfg Config) *http.Transport {
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{KeepAlive: 15 * time.Second}).DialContext
	}
	// A transport with HTTP/2 writes h2 into its settings. If this one offered that too, the server
	// would expect HTTP/2, and get HTTP/1.1.
	settings := cfg.TLS.Clone()
	if settings != nil {
		settings.NextProtos = nil
	}
	return &http.Transport{
		TLSClientConfig: settings, TLSHandshakeTimeout: handshakeTimeout,
		DisableCompression: true, MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: connIdleTimeout,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			return cfg.Dial(ctx, network, address)
		},
	}
}

// newStreamTransport returns the default transport for long streams. With HTTP/2, about 100 of them
// share a connection.
func newStreamTransport(cfg Config) *http.Transport {
	t := newTransport(cfg)
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP2(true)
	t.Protocols.SetUnencryptedHTTP2(true)
	return t
}

// newClient returns a client that follows no redirects, because they would receive the peer
// secret.
func newClient(t http.RoundTripper) *http.Client {
	refuse := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: bufferedTransport{t}, CheckRedirect: refuse}
}

// bufferedTransport buffers the bodies of requests, so that a request takes one write and can
// be repeated if the server has closed the idle connection.
//
// It also limits the bodies of responses, because Connect reads a response that is too large
// to its end. Streams have no limit: Connect limits each of their messages.
type bufferedTransport struct{ next http.RoundTripper }

var _ interface{ CloseIdleConnections() } = bufferedTransport{}

func (t bufferedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.ContentLength > 0 && r.ContentLength <= maxBufferedBody {
		var err error
		if r, err = bufferBody(r); err != nil {
			return nil, err
		}
	}
	res, err := t.next.RoundTrip(r)
	if err == nil && !strings.HasPrefix(res.Header.Get("Content-Type"), "application/connect+") {
		res.Body = &limitedBody{res.Body, maxResponseBytes + maxResponseBytes/64}
	}
	return res, err
}

// CloseIdleConnections makes [http.Client.CloseIdleConnections] work.
func (t bufferedTransport) CloseIdleConnections() {
	if next, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		next.CloseIdleConnections()
	}
}

// bufferBody returns the request with a body in memory. net/http recognizes such a body and
// sends it together with the headers.
func bufferBody(r *http.Request) (*http.Request, error) {
	body := make([]byte, r.ContentLength)
	_, err := io.ReadFull(r.Body, body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	r = r.WithContext(r.Context())
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.Body, err = r.GetBody()
	return r, err
}

type limitedBody struct {
	io.ReadCloser
	left int
}

var errTooLarge = errors.New("response of the node is too large")

func (b *limitedBody) Read(p []byte) (n int, err error) {
	if n, err = b.ReadCloser.Read(p); n > b.left {
		return n, errTooLarge
	}
	b.left -= n
	return n, err
}

// Nodes recognize each other's calls by these headers. A node never forwards a call that
// has them (C8).
const (
	// NodeHeader contains the name of the calling node.
	NodeHeader = "Tenantry-Peer"
	// SecretHeader contains the peer secret of the cluster, or the token of the called node.
	SecretHeader = "Tenantry-Peer-Secret" //nolint:gosec // the name of a header
)

// clientOptions returns the options of every Connect client.
func (p *Peers) clientOptions(to *shard.Peer) []connect.ClientOption {
	return p.authFor(to, p.cfg.Spelling()).clientOptions()
}

func (a peerAuth) clientOptions() []connect.ClientOption {
	return []connect.ClientOption{
		connect.WithAcceptCompression("gzip", nil, nil), // turns compression off
		connect.WithReadMaxBytes(maxResponseBytes),
		connect.WithInterceptors(a),
	}
}

func (p *Peers) authFor(to *shard.Peer, spelling Spelling) peerAuth {
	if p.cfg.Secret != "" {
		return peerAuth{p.cfg.Self, p.cfg.Secret, spelling}
	}
	return peerAuth{p.cfg.Self, to.Token, spelling}
}

// peerAuth authenticates calls as calls of this node.
type peerAuth struct {
	name, secret string
	spelling     Spelling
}

func (a peerAuth) setHeaders(h http.Header) {
	h.Set(NodeHeader, a.name)
	h.Set(SecretHeader, a.secret)
	if a.spelling != "" {
		h.Set(SpellingHeader, string(a.spelling))
	}
	// net/http does not send a header without values. But this one makes it retry a request
	// if the server has closed the idle connection.
	h["Idempotency-Key"] = nil
}

func (a peerAuth) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		a.setHeaders(req.Header())
		return next(ctx, req)
	}
}

func (a peerAuth) WrapStreamingClient(
	next connect.StreamingClientFunc,
) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		a.setHeaders(conn.RequestHeader())
		return conn
	}
}

func (a peerAuth) WrapStreamingHandler(
	next connect.StreamingHandlerFunc,
) connect.StreamingHandlerFunc {
	return next
}
