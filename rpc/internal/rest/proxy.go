package rest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Proxy sends requests for on-demand kinds to the origin.
type Proxy interface {
	// Forward sends a request for the segments below the path of a tenant and a kind. There is
	// at least one segment. Each is decoded, has 1 to 512 bytes without control characters, and
	// must be sent as one percent-encoded segment. The query is printable ASCII without "#",
	// and is sent as it is. The origin gets nothing else of the caller's request.
	//
	// The body ends with ctx. The Proxy bounds its size, and the caller closes it.
	//
	// Errors: *shard.UnknownKindError, *cache.FaultError, and the errors of ctx. If the origin
	// answers with a status that does not concern the request (see isCallerStatus), the error
	// is a *cache.FaultError with the retry delay of the origin.
	Forward(ctx context.Context, tenant, kind string, segments []string,
		rawQuery string) (*ProxyResponse, error)
}

// ProxyResponse is an answer of the origin.
type ProxyResponse struct {
	Status int
	// Header is the origin's. The caller gets only the headers that describe the body.
	Header http.Header
	// Body is not nil.
	Body io.ReadCloser
}

const (
	// proxyTimeout bounds a request until the end of its response.
	proxyTimeout = time.Minute
	// maxProxyBytes bounds a body, even if the Proxy allows more.
	maxProxyBytes = 64 << 20
	// proxyPeekBytes is how much of a body is read before the response begins. Until then,
	// the caller still gets an error status.
	proxyPeekBytes = 16 << 10
	// proxyChunkBytes is the most that is sent at once.
	proxyChunkBytes = 64 << 10
	// maxQueryBytes bounds a query.
	maxQueryBytes = 8 << 10
)

var errProxyTimeout = errors.New("the origin's answer did not end in time")

// handleProxy adds a route that sends its requests to the origin.
func (h *Handler) handleProxy(pattern, kind string) {
	h.handle(pattern, func(ctx context.Context, r *http.Request, args []string) (response, error) {
		tenant, err := h.tenantOf(ctx, r)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(validateProxyPath(args), validateProxyQuery(r.URL.RawQuery)); err != nil {
			return nil, err
		}
		if err := h.dispatcher.Admit(ctx, tenant, 1); err != nil {
			return nil, err
		}
		return h.proxyRequest(ctx, tenant, kind, args, r.URL.RawQuery)
	})
}

// proxyRequest sends a request to the origin and waits for the beginning of the response.
func (h *Handler) proxyRequest(ctx context.Context, tenant, kind string, segments []string,
	query string) (_ response, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, proxyTimeout, errProxyTimeout)
	p := &proxiedBody{ctx: ctx, cancel: cancel}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	if p.ProxyResponse, err = h.proxy.Forward(ctx, tenant, kind, segments, query); err != nil {
		return nil, contextError(ctx, err)
	}
	if !isCallerStatus(p.Status) {
		return nil, &cache.FaultError{Reason: "status", Err: fmt.Errorf("status %d", p.Status)}
	}
	return p, p.peek()
}

// contextError returns the reason for an error if it is the timeout of the proxy or the end
// of the caller's context.
func contextError(ctx context.Context, err error) error {
	switch {
	case errors.Is(context.Cause(ctx), errProxyTimeout):
		return &cache.FaultError{Reason: "timeout", Err: errProxyTimeout}
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return err
}

// isCallerStatus reports whether a status is about the caller's request. All others are about
// the origin, or about this node's access to it.
func isCallerStatus(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusNotAcceptable, http.StatusConflict,
		http.StatusGone, http.StatusRequestURITooLong, http.StatusRequestedRangeNotSatisfiable,
		http.StatusUnprocessableEntity, http.StatusUnavailableForLegalReasons:
		return true
	}
	return status >= 200 && status < 300
}

// validateProxyPath refuses segments that could lead a server or proxy to another path:
// empty ones and dots, also between encoded slashes.
func validateProxyPath(segments []string) error {
	if len(segments) == 0 {
		return request.InvalidField("path", "missing")
	}
	for _, s := range segments {
		if err := request.ValidateKey("path", s); err != nil {
			return err
		}
		isSlash := func(c rune) bool { return c == '/' || c == '\\' }
		for part := range strings.FieldsFuncSeq(s, isSlash) {
			if request.IsDots(part) {
				return request.InvalidField("path", `"." and ".." are not allowed`)
			}
		}
	}
	return nil
}

// validateProxyQuery accepts the characters that a request line may have.
func validateProxyQuery(query string) error {
	if len(query) > maxQueryBytes {
		return request.InvalidField("query", "longer than 8 KiB")
	}
	for i := range len(query) {
		if c := query[i]; c <= ' ' || c >= 0x7f || c == '#' {
			return request.InvalidField("query", "has a character that must be percent-encoded")
		}
	}
	return nil
}

// proxiedBody is a response of the origin that is being sent to the caller.
type proxiedBody struct {
	*ProxyResponse
	ctx      context.Context //nolint:containedctx // bounds the body, which is read later
	cancel   context.CancelFunc
	head     []byte // the beginning of the body
	complete bool   // head is all of it
}

func (p *proxiedBody) close() {
	if p.ProxyResponse != nil {
		_ = p.Body.Close()
	}
	p.cancel()
}

// peek reads the beginning of the body.
func (p *proxiedBody) peek() error {
	if n, err := strconv.ParseInt(p.Header.Get("Content-Length"), 10, 64); err == nil &&
		n > maxProxyBytes {
		return &cache.FaultError{Reason: "oversized", Err: errProxyBodyTooLarge}
	}
	buf, n := make([]byte, proxyPeekBytes), 0
	for n < len(buf) && !p.complete {
		m, err := p.Body.Read(buf[n:])
		n += m
		if p.complete = errors.Is(err, io.EOF); err != nil && !p.complete {
			return p.bodyError(err)
		}
	}
	p.head = buf[:n]
	return nil
}

var errProxyBodyTooLarge = errors.New("the origin's answer is too large to be passed on")

// bodyError returns the reason why a body ended early.
func (p *proxiedBody) bodyError(err error) error {
	if err = contextError(p.ctx, err); p.ctx.Err() != nil {
		return err
	}
	if _, ok := errors.AsType[*cache.FaultError](err); ok {
		return err
	}
	return &cache.FaultError{Reason: "connect", Err: err}
}

// code translates the origin's status.
func (p *proxiedBody) code() connect.Code {
	switch {
	case p.Status < 300:
		return 0
	case p.Status == http.StatusNotFound || p.Status == http.StatusGone:
		return connect.CodeNotFound
	}
	return connect.CodeInvalidArgument
}

// send sends the response. If the body ends early, it breaks the connection to the caller.
func (p *proxiedBody) send(w http.ResponseWriter, r *http.Request) {
	defer p.close()
	p.setHeader(w.Header())
	w.WriteHeader(p.Status)
	if r.Method == http.MethodHead {
		return
	}
	if _, err := w.Write(p.head); err != nil || p.complete {
		return
	}
	if err := p.stream(w); err != nil {
		panic(http.ErrAbortHandler) // the caller must not mistake a part for the whole body
	}
}

// setHeader copies the origin's headers that describe the body. The others concern its
// connection, caches, and cookies, or addresses that the caller cannot reach.
func (p *proxiedBody) setHeader(h http.Header) {
	setFreshness(h, cache.Fresh, 0)
	h.Set("Cache-Control", "private, no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h["Content-Type"] = nil // net/http must not guess it
	for _, name := range []string{
		"Content-Type", "Content-Encoding", "Content-Language", "Content-Disposition",
	} {
		if values := p.Header.Values(name); len(values) > 0 {
			h[name] = values
		}
	}
	length := p.Header.Get("Content-Length")
	if p.complete && p.Status != http.StatusNoContent {
		length = strconv.Itoa(len(p.head))
	}
	if n, err := strconv.ParseInt(length, 10, 64); err == nil && n >= int64(len(p.head)) {
		h.Set("Content-Length", length)
	}
}

// stream sends the rest of the body as it arrives.
func (p *proxiedBody) stream(w http.ResponseWriter) error {
	buf, flush := make([]byte, proxyChunkBytes), http.NewResponseController(w).Flush
	for sent := int64(len(p.head)); ; {
		n, err := p.Body.Read(buf)
		if sent += int64(n); sent > maxProxyBytes {
			return errProxyBodyTooLarge
		}
		if _, err := w.Write(buf[:n]); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := flush(); err != nil {
			return err
		}
	}
}
