package dispatch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Responses bounds the memory of the responses that clients have not read yet. A call counts from
// its first read until its response has been sent. A tenant may use as much as stays free: half of
// the limit if it is alone. So several tenants together cannot take all of it.
type Responses struct {
	limit   func() int64
	refused func(tenant string)

	mu      sync.Mutex
	total   int64
	tenants map[string]int64
}

// smallValue is the largest value that does not count alone. The number of calls is limited, too.
const smallValue = 4 << 10

// NewResponses returns a limiter. Limit returns the limit in bytes. Refused is called for each
// value without room.
func NewResponses(limit func() int64, refused func(tenant string),
	reg prometheus.Registerer) *Responses {
	r := &Responses{limit: limit, refused: refused, tenants: make(map[string]int64)}
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_response_bytes",
		Help: "Size of the values in responses that clients have not read yet.",
	}, func() float64 {
		r.mu.Lock()
		defer r.mu.Unlock()
		return float64(r.total)
	})
	return r
}

// TrackedCall is the context of a call whose response counts.
type TrackedCall struct {
	context.Context //nolint:containedctx // it is a context

	responses *Responses
	weight    int64
	tenant    string
	// bytes is the size of the values. Only the holder of responses.mu may raise it.
	bytes atomic.Int64
}

// released is the size of a call that has ended. A read that outlives its call counts nothing.
const released = -1

type trackedCallKey struct{}

// Value implements [context.Context].
func (c *TrackedCall) Value(key any) any {
	if key == (trackedCallKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Track returns the context for a call. Its values count as many times as weight. Call
// [TrackedCall.Release] when the response has been sent.
func (r *Responses) Track(ctx context.Context, weight int64) *TrackedCall {
	return &TrackedCall{Context: ctx, responses: r, weight: weight}
}

// Release ends the call, which may be nil.
func (c *TrackedCall) Release() {
	if c == nil || c.bytes.CompareAndSwap(0, released) {
		return // most calls: no lock
	}
	r := c.responses
	r.mu.Lock()
	defer r.mu.Unlock()
	bytes := c.bytes.Swap(released)
	r.total -= bytes
	if r.tenants[c.tenant] -= bytes; r.tenants[c.tenant] == 0 {
		delete(r.tenants, c.tenant)
	}
}

// ReserveSmall adds the small values of a response together. The large ones count when they are
// read.
func ReserveSmall[T interface{ GetValue() []byte }](ctx context.Context, tenant string,
	values []T) error {
	bytes := 0
	for _, v := range values {
		if n := len(v.GetValue()); n <= smallValue {
			bytes += n
		}
	}
	if bytes <= smallValue {
		return nil
	}
	return Reserve(ctx, tenant, bytes)
}

// ErrUnread is the cause of the error for a value that has no room.
var ErrUnread = errors.New("clients do not read their responses")

// Reserve adds values to the response of a call. It returns an error if there is no room.
func Reserve(ctx context.Context, tenant string, bytes int) error {
	c, ok := ctx.Value(trackedCallKey{}).(*TrackedCall)
	if !ok {
		return nil
	}
	return c.reserve(tenant, int64(bytes)*c.weight)
}

// An item of a batch takes itemBytes without its value. A waiting goroutine takes readerBytes.
const (
	itemBytes   = 512
	readerBytes = 12 << 10
)

// ReserveItems adds n items without their values to a call, before it reads them. It returns an
// error if there is no room.
func ReserveItems(ctx context.Context, tenant string, n int) error {
	c, ok := ctx.Value(trackedCallKey{}).(*TrackedCall)
	if !ok || n*itemBytes <= smallValue {
		return nil
	}
	return c.reserve(tenant, int64(n)*itemBytes)
}

// ReserveReaders adds up to n goroutines to a call, and returns their number. A call can do without
// them, so they leave most of the room to values. Other nodes bound their own calls.
func ReserveReaders(ctx context.Context, tenant string, n int) int {
	c, ok := ctx.Value(trackedCallKey{}).(*TrackedCall)
	if !ok || n == 0 || request.IsForwarded(ctx) {
		return n
	}
	r, limit := c.responses, c.responses.limit()
	r.mu.Lock()
	defer r.mu.Unlock()
	if n = min(n, int(((limit-r.total)/4-r.tenants[tenant])/readerBytes)); n <= 0 {
		return 0
	}
	c.add(tenant, int64(n)*readerBytes)
	return n
}

func (c *TrackedCall) reserve(tenant string, bytes int64) error {
	r, limit := c.responses, c.responses.limit()
	r.mu.Lock()
	fits := r.tenants[tenant]+bytes <= limit-r.total-bytes
	if fits {
		c.add(tenant, bytes)
	}
	r.mu.Unlock()
	if fits {
		return nil
	}
	r.refused(tenant)
	return &request.Error{
		Code: connect.CodeResourceExhausted, Reason: "unread_responses", Retry: request.DefaultRetry,
		Cause:   ErrUnread,
		Message: "limit exceeded: limits.response_bytes of responses that clients have not read yet",
	}
}

// add counts bytes. The caller holds responses.mu.
func (c *TrackedCall) add(tenant string, bytes int64) {
	if before := c.bytes.Load(); before == released || !c.bytes.CompareAndSwap(before, before+bytes) {
		return
	}
	c.tenant = tenant // a call concerns only one
	c.responses.total += bytes
	c.responses.tenants[tenant] += bytes
}
