package server

import (
	"errors"
	"hash/maphash"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
)

const (
	// maxCalls bounds the active calls of a server. A call is active once its request has arrived.
	maxCalls = 50_000
	// maxArriving bounds the requests that have not arrived yet. Each takes about 20 KB.
	maxArriving = 30_000
	// maxBodyBytes bounds the total size of the request bodies that are larger than smallBody.
	// A caller that stops in the middle of a large body holds its memory for readTimeout.
	maxBodyBytes = 128 << 20
	smallBody    = 16 << 10
	// greed is how many times the free capacity one client may have. So a lone client gets 8/9 of the
	// capacity. While there is room for a new client, only clients with many calls are refused.
	greed = 8
	// maxShares is the number of counters for the clients. Two clients rarely have the same one.
	maxShares = 4096
)

var (
	errBodyLimit = connect.NewError(connect.CodeResourceExhausted,
		errors.New("limit exceeded: bytes of request bodies"))
	// errSlowBody replaces the error of the connection, which names addresses.
	errSlowBody = connect.NewError(connect.CodeInvalidArgument,
		errors.New("the request did not arrive within 30s"))
)

// callLimiter shares the capacity for calls among the clients. It also bounds the size of request
// bodies, and the time that a call waits for a slow caller. The read and write timeouts of net/http
// would also end streams.
type callLimiter struct {
	next    http.Handler
	conns   *connLimiter
	client  func(*http.Request) string // see [Server.IdentifyClients]
	name    func(*http.Request) string
	refused RefusedFunc

	maxCalls, maxArriving int64

	seed      maphash.Seed
	shares    [maxShares]share // by the hash of the client
	calls     atomic.Int64
	arriving  atomic.Int64
	bodyBytes atomic.Int64 // of large bodies
}

// share counts the calls and the large bodies of one client.
type share struct{ calls, bodyBytes atomic.Int64 }

// fits reports whether a client may use this much, while all together use total.
func fits(own, total, capacity int64) bool { return own <= greed*(capacity-total) }

func newCallLimiter(next http.Handler, conns *connLimiter) *callLimiter {
	host := func(r *http.Request) string { return Host(r.Context()) }
	return &callLimiter{
		next: next, conns: conns, client: host, name: host, refused: func(Limit, func() string) {},
		maxCalls: maxCalls, maxArriving: maxArriving, seed: maphash.MakeSeed(),
	}
}

// report reports that a request exceeds a limit.
func (l *callLimiter) report(limit Limit, r *http.Request) {
	l.refused(limit, func() string { return l.name(r) })
}

func (l *callLimiter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 && r.Context().Err() != nil { // the client canceled it at once
		connOf(r.Context()).countReset(r.Context())
		return
	}
	c := call{
		limiter: l, conn: connOf(r.Context()),
		share: &l.shares[maphash.String(l.seed, l.client(r))%maxShares],
	}
	if r.Body != nil && r.Body != http.NoBody {
		b := &incomingBody{call: c, body: r.Body, writer: w, clearAtEOF: r.ProtoMajor == 1, request: r}
		r.Body = b
		b.start()
		defer b.release()
	} else {
		c.start()
		defer c.end()
	}
	if r.ProtoMajor == 2 {
		c.conn.turn.CountCall()
		w = &deadlineWriter{ResponseWriter: w}
		defer c.conn.countReset(r.Context())
	}
	if !fits(c.share.calls.Load(), l.calls.Load(), l.conns.scale(l.maxCalls)) {
		l.report(LimitCalls, r)
		writeBusy(w, r)
		return
	}
	l.next.ServeHTTP(w, r)
}

func writeBusy(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Retry-After", "1")
	if r.Header.Get("Accept") == "text/event-stream" { // an EventSource gives up after a 503
		h.Set("Content-Type", "text/event-stream")
		h.Set("Cache-Control", "no-store")
		h.Set("Access-Control-Allow-Origin", "*") // the response has no data
		_, _ = io.WriteString(w, "retry: 2000\n: busy: limit exceeded: active calls\n\n")
		return
	}
	h.Set("Content-Type", "application/json")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, `{"error":"limit exceeded: active calls","reason":"busy"}`)
}

// call is a call whose request has arrived.
type call struct {
	limiter *callLimiter
	share   *share
	conn    *conn
}

func (c *call) start() {
	c.limiter.calls.Add(1)
	c.share.calls.Add(1)
	c.conn.calls.Add(1)
}

func (c *call) end() {
	c.limiter.calls.Add(-1)
	c.share.calls.Add(-1)
	if c.conn.calls.Add(-1) == 0 {
		c.conn.markWaiting(time.Now().Add(activeBonus))
	}
}

// incomingBody is the body of a request. Its end starts the call. A deadline bounds the time until
// then, also if the handler does not read the body, because net/http does. In HTTP/1.1 the deadline
// belongs to the connection, so the end of the body clears it.
type incomingBody struct {
	call

	body       io.ReadCloser
	request    *http.Request
	writer     http.ResponseWriter
	clearAtEOF bool
	arrived    bool
	read       int64
}

// start counts a request that has not arrived. If there are too many, the connection with the most
// of them is closed: requests arrive within milliseconds, unless somebody holds them back.
func (b *incomingBody) start() {
	now := time.Now()
	b.conn.markWaiting(now)
	b.conn.arriving.Add(1)
	if n := b.limiter.arriving.Add(1); n > b.limiter.conns.scale(b.limiter.maxArriving) {
		b.limiter.conns.closeMostArriving(n)
	}
	b.deadline(now.Add(readTimeout))
}

func (b *incomingBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if b.read += int64(n); b.read > smallBody && !b.reserve(int64(n)) {
		b.limiter.report(LimitBodies, b.request)
		return 0, errBodyLimit
	}
	switch {
	case err == io.EOF && !b.arrived:
		b.arrive()
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errSlowBody
	}
	return n, err
}

func (b *incomingBody) arrive() {
	b.arrived = true
	b.stopArriving()
	b.call.start()
	if b.clearAtEOF {
		b.deadline(time.Time{})
	}
}

func (b *incomingBody) stopArriving() {
	b.limiter.arriving.Add(-1)
	b.conn.arriving.Add(-1)
}

// reserve counts the last n bytes. Once a body is larger than smallBody, all of its bytes count.
func (b *incomingBody) reserve(n int64) bool {
	if b.read-n <= smallBody {
		n = b.read
	}
	capacity := b.limiter.conns.scale(maxBodyBytes)
	return fits(b.share.bodyBytes.Add(n), b.limiter.bodyBytes.Add(n), capacity)
}

// NextMessage tells a [Server] that the body of a request is a stream, and that the handler is done
// with its messages so far. They no longer count, and the call is active. From then on, the handler
// must bound the time between two messages. Do not call it during a Read.
func NextMessage(body io.Reader) {
	if b, ok := body.(*incomingBody); ok {
		b.conn.turn.CountCall()
		if b.releaseBytes(); !b.arrived {
			b.arrive()
			b.deadline(time.Time{})
		}
	}
}

func (b *incomingBody) releaseBytes() {
	if b.read > smallBody {
		b.limiter.bodyBytes.Add(-b.read)
		b.share.bodyBytes.Add(-b.read)
	}
	b.read = 0
}

// release ends the call, or the wait for its request.
func (b *incomingBody) release() {
	if b.releaseBytes(); b.arrived {
		b.end()
	} else {
		b.stopArriving()
	}
}

func (b *incomingBody) Close() error { return b.body.Close() }

func (b *incomingBody) deadline(t time.Time) {
	_ = http.NewResponseController(b.writer).SetReadDeadline(t) // best effort
}
