package overload

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// HTTP1 is the way of net/http over HTTP/1.1.
func HTTP1() Way {
	const what = "net/http over HTTP/1.1: a request takes the first connection that is free"
	return Way{"http1", what, func(b *Bed, node *testbed.Node, timeout time.Duration) caller {
		return connectCaller{newEndpoint(b, node, b.transport("http/1.1", timeout))}
	}}
}

// Plain is the way of most pools outside Go.
func Plain() Way {
	const what = "HTTP/1.1: a request without an idle connection waits for its own dial"
	return Way{"plain", what, func(b *Bed, node *testbed.Node, timeout time.Duration) caller {
		pool := &plainPool{dial: b.sockets.dialer(b.clientTLS("http/1.1"), timeout)}
		return connectCaller{newEndpoint(b, node, pool)}
	}}
}

func http2(clients int) Way {
	name := fmt.Sprint("http2-", clients)
	what := fmt.Sprintf("net/http over HTTP/2, with %d separate transports", clients)
	return Way{name, what, func(b *Bed, node *testbed.Node, timeout time.Duration) caller {
		transports := make([]transport, clients)
		for i := range transports {
			transports[i] = b.transport("h2", timeout)
		}
		return connectCaller{newEndpoint(b, node, transports...)}
	}}
}

type transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

// transport returns a transport of net/http for "h2" or "http/1.1". It keeps all idle connections.
func (b *Bed) transport(protocol string, timeout time.Duration) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP1(protocol != "h2")
	protocols.SetHTTP2(protocol == "h2")
	protocols.SetUnencryptedHTTP2(protocol == "h2")
	dial := b.sockets.dialer(b.clientTLS(protocol), timeout)
	return &http.Transport{
		DialContext: dial, DialTLSContext: dial, Protocols: &protocols,
		MaxIdleConnsPerHost: int(b.sockets.limit), DisableCompression: true,
	}
}

// endpoint sends requests to a node, over its transports in turn.
type endpoint struct {
	url, token string
	transports []transport
	turn       atomic.Uint64
}

func newEndpoint(b *Bed, node *testbed.Node, transports ...transport) *endpoint {
	return &endpoint{url: node.URL, token: b.Secrets.Identity().Token, transports: transports}
}

func (e *endpoint) exchange(req *http.Request) (status int, body []byte, err error) {
	return exchange(e.transports[e.turn.Add(1)%uint64(len(e.transports))], req)
}

func exchange(t transport, req *http.Request) (status int, body []byte, err error) {
	res, err := t.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

func (e *endpoint) close() {
	for _, t := range e.transports {
		t.CloseIdleConnections()
	}
}

// connectCaller speaks the Connect protocol itself, which takes less CPU time than the library.
type connectCaller struct{ *endpoint }

func (c connectCaller) decide(ctx context.Context, q Question) error {
	message, err := proto.Marshal(q.request())
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost,
		c.url+tenantryv1connect.EntitlementServiceAuthorizeProcedure, bytes.NewReader(message))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/proto")
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	status, body, err := c.exchange(req)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("status %d: %s", status, body)
	}
	var res tenantryv1.AuthorizeResponse
	if err := proto.Unmarshal(body, &res); err != nil {
		return err
	}
	return checkFreshness(res.GetFreshness())
}

type gatewayCaller struct{ *endpoint }

func openGateway(b *Bed, node *testbed.Node, timeout time.Duration) caller {
	return gatewayCaller{newEndpoint(b, node, b.transport("http/1.1", timeout))}
}

func (c gatewayCaller) decide(ctx context.Context, q Question) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url+"/v1/gateway", nil)
	if err != nil {
		return err
	}
	req.Header = http.Header{
		"Tenantry-Token": {c.token}, "X-Tenant-Id": {q.Tenant}, "X-User": {q.User},
		"X-Original-Method": {http.MethodGet}, "X-Original-Uri": {"/orders"},
	}
	status, body, err := c.exchange(req)
	if err != nil {
		return err
	}
	isDenial := status == http.StatusForbidden && bytes.Contains(body, []byte(`"reasons"`))
	if status != http.StatusOK && !isDenial {
		return fmt.Errorf("status %d: %s", status, body)
	}
	return nil
}

// plainPool is a transport in which each request has a connection to itself, from dial to answer.
type plainPool struct {
	dial dialFunc

	mu   sync.Mutex
	idle []*plainConn
}

type plainConn struct {
	net.Conn

	in *bufio.Reader
}

// RoundTrip implements [http.RoundTripper]. The request must have GetBody.
func (p *plainPool) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	for c := p.take(); c != nil; c = p.take() {
		res, err := p.send(c, req)
		if err == nil || ctx.Err() != nil {
			return res, err
		}
		// The node may have closed the idle connection. Real pools look for that before they send.
	}
	conn, err := p.dial(ctx, "tcp", req.URL.Host)
	if err != nil {
		return nil, err
	}
	return p.send(&plainConn{conn, bufio.NewReaderSize(conn, 1<<10)}, req)
}

// send keeps the connection for later requests, or closes it.
func (p *plainPool) send(c *plainConn, req *http.Request) (*http.Response, error) {
	stop := context.AfterFunc(req.Context(), func() { _ = c.Close() })
	res, err := c.exchange(req)
	isOpen := stop()
	if !isOpen || err != nil || res.Close {
		_ = c.Close()
		return res, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
	return res, nil
}

// exchange returns a response whose body is in memory.
func (c *plainConn) exchange(req *http.Request) (_ *http.Response, err error) {
	again := *req
	again.Body, err = req.GetBody()
	if err != nil {
		return nil, err
	}
	if err := again.Write(c); err != nil {
		return nil, err
	}
	res, err := http.ReadResponse(c.in, req)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

// take returns the newest idle connection, or nil.
func (p *plainPool) take() *plainConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

// CloseIdleConnections implements transport.
func (p *plainPool) CloseIdleConnections() {
	for c := p.take(); c != nil; c = p.take() {
		_ = c.Close()
	}
}
