package rpctest

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"
)

// Network is an [http.RoundTripper] that calls handlers in memory, by the host of the URL. It
// works in a testing/synctest bubble. The zero value has no hosts and refuses every connection.
type Network struct {
	mu    sync.Mutex
	hosts map[string]*Host
}

// Serve adds a host, or replaces it.
func (n *Network) Serve(host string, h http.Handler) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts == nil {
		n.hosts = make(map[string]*Host)
	}
	to := &Host{handler: h}
	to.set(hostState{})
	n.hosts[host] = to
	return to
}

// RoundTrip sends a request to its host.
func (n *Network) RoundTrip(req *http.Request) (*http.Response, error) {
	n.mu.Lock()
	to := n.hosts[req.URL.Host]
	n.mu.Unlock()
	if to == nil {
		closeBody(req)
		return nil, errRefused
	}
	return to.roundTrip(req)
}

// Host is a server in a [Network]. It can be slow, frozen, or dead. An open stream in both
// directions, such as a session, freezes and dies with it.
type Host struct {
	handler http.Handler

	mu       sync.Mutex
	state    hostState
	requests []string
}

type hostState struct {
	dead, frozen bool
	delay        time.Duration
	changed      chan struct{}
}

var (
	errRefused = &net.OpError{Op: "dial", Net: "memory", Err: syscall.ECONNREFUSED}
	errReset   = &net.OpError{Op: "read", Net: "memory", Err: syscall.ECONNRESET}
)

// Work makes the host answer each request after a delay.
func (h *Host) Work(delay time.Duration) { h.set(hostState{delay: delay}) }

// Freeze makes the host accept requests and not answer them until it works again.
func (h *Host) Freeze() { h.set(hostState{frozen: true}) }

// Kill breaks the host's connections. It refuses new ones until it works again.
func (h *Host) Kill() { h.set(hostState{dead: true}) }

func (h *Host) set(s hostState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.state.changed != nil {
		close(h.state.changed)
	}
	s.changed = make(chan struct{})
	h.state = s
}

func (h *Host) current() hostState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state
}

// Requests returns the paths of the requests since the last call, in order.
func (h *Host) Requests() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	requests := h.requests
	h.requests = nil
	return requests
}

// wait returns when the host is not frozen.
func (h *Host) wait(ctx context.Context) error {
	for {
		s := h.current()
		switch {
		case s.dead:
			return errRefused
		case !s.frozen:
			return nil
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (h *Host) roundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if h.current().dead {
		closeBody(req)
		return nil, errRefused
	}
	h.mu.Lock()
	h.requests = append(h.requests, req.URL.Path)
	h.mu.Unlock()
	if err := errors.Join(h.sleep(ctx), h.wait(ctx)); err != nil {
		closeBody(req)
		return nil, err
	}
	res := h.call(req)
	for {
		s := h.current()
		select {
		case <-res.started:
			if err := h.wait(ctx); err != nil {
				res.cancel()
				return nil, err
			}
			return res.toHTTP(req), nil
		case <-s.changed:
			if h.current().dead {
				res.cancel()
				return nil, errReset
			}
		case <-ctx.Done():
			res.cancel()
			return nil, ctx.Err()
		}
	}
}

func (h *Host) sleep(ctx context.Context) error {
	d := h.current().delay
	if d == 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// call calls the handler with a context that ends with the caller's but has no values.
func (h *Host) call(req *http.Request) *response {
	ctx, cancel := context.WithCancel(context.WithoutCancel(req.Context()))
	stop := context.AfterFunc(req.Context(), cancel)
	r := req.Clone(ctx)
	r.RequestURI, r.RemoteAddr = req.URL.RequestURI(), "192.0.2.1:1234"
	if r.Host == "" {
		r.Host = req.URL.Host
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	res := &response{header: make(http.Header), started: make(chan struct{}), cancel: cancel}
	res.body, res.write = io.Pipe()
	if _, ok := req.Body.(*io.PipeReader); ok { // as Connect sends a stream
		r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/2.0", 2, 0
		res.duplex = func() error { return h.wait(ctx) }
		go h.breakOnKill(ctx, res)
	}
	context.AfterFunc(ctx, func() { _ = res.write.CloseWithError(context.Canceled) })
	go func() {
		defer func() {
			recovered := recover()
			res.WriteHeader(http.StatusOK)
			if recovered != nil {
				_ = res.write.CloseWithError(io.ErrUnexpectedEOF)
			}
			_ = res.write.Close()
			closeBody(req)
			stop()
			cancel()
		}()
		h.handler.ServeHTTP(res, r)
	}()
	return res
}

func (h *Host) breakOnKill(ctx context.Context, res *response) {
	for s := h.current(); !s.dead; s = h.current() {
		select {
		case <-s.changed:
		case <-ctx.Done():
			return
		}
	}
	_ = res.write.CloseWithError(errReset)
	res.cancel()
}

func closeBody(req *http.Request) {
	if req.Body != nil {
		_ = req.Body.Close()
	}
}

// response is the [http.ResponseWriter] of a call.
type response struct {
	header  http.Header
	status  int
	sent    http.Header   // a copy of header when the response started
	started chan struct{} // closed when status and sent are set
	body    *io.PipeReader
	write   *io.PipeWriter
	cancel  context.CancelFunc
	duplex  func() error // of a stream in both directions; waits while the host is frozen
}

func (r *response) Header() http.Header { return r.header }

func (r *response) WriteHeader(status int) {
	if r.status == 0 {
		r.status, r.sent = status, r.header.Clone()
		close(r.started)
	}
}

func (r *response) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	if r.duplex != nil {
		if err := r.duplex(); err != nil {
			return 0, err
		}
	}
	return r.write.Write(b)
}

// Flush implements [http.Flusher].
func (r *response) Flush() { r.WriteHeader(http.StatusOK) }

func (r *response) toHTTP(req *http.Request) *http.Response {
	res := &http.Response{
		Status: http.StatusText(r.status), StatusCode: r.status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: r.sent, Body: &responseBody{r.body, r.cancel}, ContentLength: -1, Request: req,
	}
	if r.duplex != nil {
		res.Proto, res.ProtoMajor, res.ProtoMinor = "HTTP/2.0", 2, 0
	}
	return res
}

// responseBody ends the call when it is closed.
type responseBody struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (b *responseBody) Close() error {
	defer b.cancel()
	return b.PipeReader.Close()
}
