package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// Limits of a passthrough's URL, in bytes.
const (
	maxPassthroughPath  = 4 << 10
	maxPassthroughQuery = 8 << 10
)

// Response is a response of the origin that is passed on to a client.
type Response struct {
	// Status is 2xx or 4xx. It is never 401, 403, or 429, which concern this node and not the client.
	Status int
	// Header contains only headers that describe the body: Content-Type, Content-Length,
	// Content-Encoding, ETag, Last-Modified, Cache-Control, Link, and Retry-After.
	Header http.Header
	// Body occupies one of the tenant's slots until it has arrived from the origin, has failed, or is
	// closed. The node reads it ahead of the receiver. The receiver must close it.
	//
	// It returns a [*cache.FaultError] if the origin's connection breaks, if the body exceeds
	// [Config.MaxBytes], if 64 KiB take longer than [Config.Timeout], if the whole body takes longer
	// than [Config.ListTimeout], if the context of [Reader.Passthrough] ends, or if the receiver is
	// slow and others need the slot.
	Body io.ReadCloser
}

// Passthrough requests a path below one item of the kind and streams the response, which is never
// cached. The segments take the place of the key. The query is sent unchanged, after the template's
// own query.
//
// Passthroughs have the same protection as [Reader.Get]. The head of the response must arrive
// within [Config.Timeout], retries included. There are no retries afterward. Every error is a
// [*cache.FaultError]. It wraps [errName] if the tenant, path, or query is invalid.
func (r *Reader) Passthrough(ctx context.Context, tenant string, ck *cache.Kind, segments []string,
	rawQuery string) (*Response, error) {
	k := r.kinds.Load().find(ck)
	to, err := r.passthroughTarget(k, tenant, segments, rawQuery)
	if err != nil {
		return nil, fault(reasonMalformed, "%w", err)
	}
	x := &exchange{
		reader: r, kind: k, route: guard.Route{Tenant: tenant, Kind: ck.ID},
		key: strings.Join(segments, "/"), to: to, accept: "application/json, */*;q=0.5",
	}
	a, err := r.guard.AdmitStream(ctx, x.guarded())
	if err != nil {
		return nil, err
	}
	w := newWatchdog(ctx, r.cfg)
	s := &stream{reader: r, watchdog: w, admission: a, bytesLeft: r.cfg.MaxBytes}
	resp, err := s.open(x)
	if err != nil {
		w.stop()
		a.End(err)
		return nil, err
	}
	return &Response{
		Status: resp.StatusCode, Header: forwardHeader(resp), Body: r.backlog.readAhead(ctx, tenant, s),
	}, nil
}

func (r *Reader) passthroughTarget(k *kind, tenant string, segments []string,
	rawQuery string) (target, error) {
	if k.ItemPath == "" {
		return target{}, ErrNotServed
	}
	if err := checkTenant(tenant); err != nil {
		return target{}, err
	}
	length := 0
	for _, s := range segments {
		if err := checkKey(s); err != nil {
			return target{}, err
		}
		length += len(s)
	}
	if length == 0 || length > maxPassthroughPath {
		return target{}, fmt.Errorf("%w: path of %d bytes", errName, length)
	}
	if err := checkQuery(rawQuery); err != nil {
		return target{}, err
	}
	if err := k.item.checkAddition(rawQuery); err != nil {
		return target{}, err
	}
	to, err := k.item.expand(r.base, tenant, segments...)
	if err == nil && rawQuery != "" {
		to.url.RawQuery = strings.TrimPrefix(to.url.RawQuery+"&"+rawQuery, "&")
	}
	return to, err
}

// checkQuery accepts queries that can be sent unchanged in the request line.
func checkQuery(query string) error {
	invalid := func(r rune) bool { return r <= ' ' || r >= 0x7f || r == '#' }
	if len(query) > maxPassthroughQuery || strings.ContainsFunc(query, invalid) {
		return fmt.Errorf("%w: query %.80q", errName, query)
	}
	return nil
}

func isForwardable(status int) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return false
	}
	return status >= 200 && status < 300 || status >= 400 && status < 500
}

// forwardHeader returns the headers that describe a body and how long it may be cached. All others,
// above all cookies, are meant for this node only.
func forwardHeader(resp *http.Response) http.Header {
	h := make(http.Header)
	for _, name := range []string{
		"Content-Type", "Content-Length", "Content-Encoding", "ETag", "Last-Modified",
		"Cache-Control", "Link", "Retry-After",
	} {
		name = http.CanonicalHeaderKey(name)
		if values := resp.Header[name]; len(values) > 0 {
			h[name] = values
		}
	}
	return h
}

// forward sends the request and returns the response with its body unread.
func (x *exchange) forward(ctx context.Context) (*http.Response, error) {
	maxBytes := x.reader.cfg.MaxBytes
	resp, _, err := x.follow(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case !isForwardable(resp.StatusCode):
		err = statusFault(resp)
	case resp.ContentLength > maxBytes:
		err = fault(reasonOversized, "body of %d bytes, limit %d", resp.ContentLength, maxBytes)
	default:
		return resp, nil
	}
	discard(resp)
	return nil, err
}

// extendEvery is the number of bytes after which the origin gets another [Config.Timeout].
const extendEvery = 64 << 10

// watchdog cancels the context of a passthrough that takes too long. The whole passthrough may take
// [Config.ListTimeout]. Only the time spent waiting for the origin counts toward [Config.Timeout].
type watchdog struct {
	ctx     context.Context //nolint:containedctx // it also ends the body, which is read later
	cancel  context.CancelCauseFunc
	release context.CancelFunc
	timer   *time.Timer // runs while the stream waits for the origin
	resumed time.Time
	timeout time.Duration
	left    time.Duration // for the next extendEvery bytes
	bytes   int64         // received since the last extension
}

// newWatchdog returns a running watchdog.
func newWatchdog(ctx context.Context, cfg Config) *watchdog {
	w := &watchdog{resumed: time.Now(), timeout: cfg.Timeout, left: cfg.Timeout}
	ctx, w.release = context.WithTimeoutCause(ctx, cfg.ListTimeout, guard.ErrTimeout)
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(cfg.Timeout, func() { w.cancel(guard.ErrTimeout) })
	return w
}

func (w *watchdog) resume() {
	w.resumed = time.Now()
	w.timer.Reset(w.left)
}

// pause stops the clock after n more bytes have arrived.
func (w *watchdog) pause(n int) {
	w.timer.Stop()
	w.left -= time.Since(w.resumed)
	if w.bytes += int64(n); w.bytes >= extendEvery {
		w.bytes, w.left = 0, w.timeout
	}
}

// stop ends the context and frees the timers.
func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
	w.release()
}

// stream is the body of a [Response].
type stream struct {
	watchdog  *watchdog
	reader    *Reader
	admission *guard.Admission
	started   time.Time // the last attempt
	bytesLeft int64
	body      io.ReadCloser
	once      sync.Once

	mu  sync.Mutex
	err error // returned by all further reads
}

// open waits for the head of the response, retries included. If the receiver forgets the body, the
// slot is freed when the watchdog's context ends.
func (s *stream) open(x *exchange) (resp *http.Response, err error) {
	w, a := s.watchdog, s.admission
	err = a.Retry(w.ctx, w.resumed.Add(w.timeout), func() error {
		s.started = time.Now()
		resp, err = x.forward(w.ctx)
		// A 4xx may be the right answer to the client's request, or a sick server's answer to all.
		if err != nil || resp.StatusCode < http.StatusBadRequest {
			x.judgeConnection(w.ctx, err)
		}
		if err == nil {
			return nil
		}
		err = s.reader.guard.Blame(guard.Classify(w.ctx, err))
		a.Count(w.ctx, s.started, err)
		return err
	})
	if err != nil {
		return nil, err
	}
	w.pause(0)
	s.body = resp.Body
	context.AfterFunc(w.ctx, func() { s.end(guard.Classify(w.ctx, w.ctx.Err())) })
	return resp, nil
}

// Read implements [io.Reader]. Calls must not overlap.
func (s *stream) Read(p []byte) (int, error) {
	if err := s.ended(); err != nil {
		return 0, err
	}
	if int64(len(p)) > s.bytesLeft {
		p = p[:s.bytesLeft+1] // one more, to notice a body that is too long
	}
	s.watchdog.resume()
	n, err := s.body.Read(p)
	s.watchdog.pause(n)
	if int64(n) > s.bytesLeft {
		n = int(s.bytesLeft)
		err = fault(reasonOversized, "body over %d bytes", s.reader.cfg.MaxBytes)
	}
	s.bytesLeft -= int64(n)
	if err != nil {
		if err != io.EOF { //nolint:errorlint // readers return it unwrapped
			err = guard.Classify(s.watchdog.ctx, err)
		}
		s.end(err)
	}
	return n, err
}

func (s *stream) ended() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

var errClosed = errors.New("closed before the end of the body")

// Close implements [io.Closer].
func (s *stream) Close() error {
	s.end(fault(reasonCanceled, "%w", errClosed))
	return nil
}

// end frees everything that the stream holds. Only the first call has an effect.
func (s *stream) end(err error) {
	s.once.Do(func() {
		err = s.reader.guard.Blame(err)
		s.mu.Lock()
		s.err = err
		s.mu.Unlock()
		if err == io.EOF { //nolint:errorlint // readers return it unwrapped
			err = nil
		}
		_ = s.body.Close()
		a := s.admission
		a.Count(s.watchdog.ctx, s.started, err)
		a.End(err)
		s.watchdog.stop()
		s.reader.backlog.wake()
	})
}
