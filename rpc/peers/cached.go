package peers

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"runtime"
	"sync"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/codec"
)

// contentType marks an uncompressed unary call of the Connect protocol.
const contentType = "application/proto"

// cachedClient calls PeerService.Get for answers from memory. Connect's own client takes
// longer than the called node does.
type cachedClient struct {
	url       string
	header    http.Header
	transport http.RoundTripper
}

// get returns one result for each read of the request.
func (c *cachedClient) get(ctx context.Context,
	req *tenantryv1.PeerServiceGetRequest) (*tenantryv1.PeerServiceGetResponse, error) {
	body, err := codec.Proto{}.Marshal(req)
	if err != nil {
		return nil, err
	}
	if body, err = c.post(ctx, body); err != nil {
		return nil, err
	}
	res := new(tenantryv1.PeerServiceGetResponse)
	err = res.UnmarshalVT(body) // the codec is strict with clients, and takes twice as long
	if err != nil || len(res.GetResults()) != len(req.GetReads()) {
		return nil, errInvalidResponse
	}
	return res, nil
}

func (c *cachedClient) post(ctx context.Context, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost,
		c.url+tenantryv1connect.PeerServiceGetProcedure, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = c.header
	res, err := c.transport.RoundTrip(req)
	if err != nil {
		return nil, transportError(ctx, err)
	}
	defer func() { _ = res.Body.Close() }()
	return readBody(ctx, res)
}

// readBody returns the body of a successful response, or the error of a failed one.
func readBody(ctx context.Context, res *http.Response) ([]byte, error) {
	if res.ContentLength > maxResponseBytes {
		return nil, errTooLarge
	}
	body := bytes.NewBuffer(make([]byte, 0, max(res.ContentLength, 0)+bytes.MinRead))
	_, err := body.ReadFrom(io.LimitReader(res.Body, maxResponseBytes+1))
	switch {
	case err != nil:
		return nil, transportError(ctx, err)
	case body.Len() > maxResponseBytes:
		return nil, errTooLarge
	case res.StatusCode != http.StatusOK:
		return nil, errorFromBody(body.Bytes())
	case res.Header.Get("Content-Type") != contentType || res.Header.Get("Content-Encoding") != "":
		return nil, errInvalidResponse
	}
	return body.Bytes(), nil
}

// transportError converts the error of a call without a complete response.
func transportError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return connect.NewError(connect.CodeUnavailable, err)
}

// errorFromBody decodes an error of the Connect protocol.
func errorFromBody(body []byte) error {
	var e struct{ Code, Message string }
	code := connect.CodeUnknown
	if json.Unmarshal(body, &e) == nil {
		_ = code.UnmarshalText([]byte(e.Code)) // leaves code unchanged if it fails
	}
	return connect.NewError(code, errors.New(e.Message))
}

const (
	// maxBatch is the maximum number of items in a call, as the protocol defines it. Further items
	// wait for the next call.
	maxBatch = 1000
	// maxBatchBytes keeps a call below the limit of a request. A batch of decisions may have 100 KiB.
	maxBatchBytes = 1 << 20
	// minSlowCall is the least time after which a call is slow, so that another one may start. In a
	// typical network, calls take a fraction of it.
	minSlowCall = time.Millisecond
)

// batcher combines concurrent requests to a node into calls. If no call is in flight, a
// request starts one at once. Otherwise it joins the next call, which starts when a call
// ends or when the latest one becomes slow.
type batcher[T any] struct {
	// call makes one call for up to maxBatch items and delivers their results.
	call      func(items []T)
	size      func(T) int          // nil if items are small
	slowCall  func() time.Duration // needed if maxCalls is above 1
	tasks     *tasks
	maxCalls  int // concurrent calls
	maxQueued int // items

	mu        sync.Mutex
	queue     []T
	inFlight  int
	lastCall  time.Time   // start of the latest call
	slowTimer *time.Timer // fires when the latest call becomes slow; nil if unused
}

// add queues items. It reports false if the queue has no room for all.
func (b *batcher[T]) add(items ...T) bool {
	b.mu.Lock()
	if len(b.queue)+len(items) > b.maxQueued {
		b.mu.Unlock()
		return false
	}
	b.queue = append(b.queue, items...)
	start := b.reserveCall()
	b.mu.Unlock()
	if start {
		b.start()
	}
	return true
}

// reserveCall reports whether the caller must start another call. If it is too early for
// that, it schedules a check for the time when the latest call becomes slow. The caller
// holds mu.
func (b *batcher[T]) reserveCall() bool {
	if b.inFlight >= b.maxCalls {
		return false
	}
	var wait time.Duration
	if b.inFlight > 0 {
		wait = b.slowCall() - time.Since(b.lastCall)
	}
	if wait <= 0 {
		b.inFlight++
		return true
	}
	if b.slowTimer == nil {
		b.slowTimer = time.AfterFunc(wait, b.checkSlow)
	}
	return false
}

// checkSlow starts another call if items wait and the latest call is slow.
func (b *batcher[T]) checkSlow() {
	b.mu.Lock()
	b.slowTimer = nil
	start := len(b.queue) > 0 && b.reserveCall()
	b.mu.Unlock()
	if start {
		b.start()
	}
}

func (b *batcher[T]) start() {
	if !b.tasks.tryGo(b.run) {
		b.run() // closed: the calls fail at once
	}
}

// run makes calls until the queue is empty.
func (b *batcher[T]) run() {
	// Goroutines that are about to add an item join the first call. With 16 concurrent
	// readers, this makes reads 10 % faster.
	runtime.Gosched()
	for items := b.next(); items != nil; items = b.next() {
		b.call(items)
	}
}

// fitting returns how many of the queued items fit into a call. The caller holds mu.
func (b *batcher[T]) fitting() int {
	n := min(len(b.queue), maxBatch)
	for i, bytes := 0, 0; i < n && b.size != nil; i++ {
		if bytes += b.size(b.queue[i]); bytes > maxBatchBytes {
			return max(i, 1)
		}
	}
	return n
}

// next returns the items of the next call. With an empty queue, it returns nil and ends the
// caller's call.
func (b *batcher[T]) next() []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.fitting()
	if n == 0 {
		b.inFlight--
		return nil
	}
	b.lastCall = time.Now()
	items := b.queue[:n:n]
	if b.queue = b.queue[n:]; len(b.queue) == 0 {
		b.queue = nil
	}
	return items
}
