package limit

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/puzpuzpuz/xsync/v4"
	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// refusalDelay slows down clients that ignore Retry-After and wait for each response. A refusal
// takes nearly as much processor time as a served request.
const refusalDelay = 100 * time.Millisecond

// maxQuickRefusals bounds the refusals of a tenant without that delay, per second and at once.
const maxQuickRefusals = 20

// maxRatedTenants bounds the tenants whose requests are counted. A node forgets those that were
// silent while the most others appeared.
const maxRatedTenants = 100_000

// Rates limits the requests of each tenant. It remembers only tenants with a limit. Nil: no limits.
type Rates struct {
	limit   request.RateLimit
	refused func(tenant string)
	tenants atomic.Pointer[generations]
}

// usage is about one tenant.
type usage struct {
	perSecond, burst int

	// mu makes each take one step. It also keeps the times in order: a limiter that gets an earlier
	// time than before grants the tokens since then twice.
	mu       sync.Mutex
	requests *rate.Limiter
	refusals *rate.Limiter // counts those without a delay
}

func newUsage(perSecond, burst int) *usage {
	quick := min(perSecond, maxQuickRefusals)
	return &usage{
		perSecond: perSecond,
		burst:     burst,
		requests:  rate.NewLimiter(rate.Limit(perSecond), burst),
		refusals:  rate.NewLimiter(rate.Limit(quick), min(burst, maxQuickRefusals)),
	}
}

func (u *usage) hasLimit(perSecond, burst int) bool {
	return u.perSecond == perSecond && u.burst == burst
}

// generations holds the tenants. When current is full, it replaces previous.
type generations struct{ current, previous *xsync.Map[string, *usage] }

// NewRates returns a limiter. Refused is called for each refused request.
func NewRates(limit request.RateLimit, refused func(tenant string)) *Rates {
	r := &Rates{limit: limit, refused: refused}
	r.tenants.Store(&generations{newUsages(), newUsages()})
	return r
}

func newUsages() *xsync.Map[string, *usage] { return xsync.NewMap[string, *usage]() }

// Limits reports whether a tenant has a limit.
func (r *Rates) Limits(tenant string) bool {
	perSecond, _ := r.limit(tenant)
	return perSecond > 0
}

// Take counts n requests of a tenant, or returns an error. A batch with more items than the burst
// needs the whole burst, and then the tenant waits longer.
func (r *Rates) Take(tenant string, n int) error {
	perSecond, burst := r.limit(tenant)
	if perSecond <= 0 {
		return nil
	}
	wait, isQuick := r.usage(tenant, perSecond, burst).take(n)
	if wait == 0 {
		return nil
	}
	r.refused(tenant)
	e := &request.Error{
		Code: connect.CodeResourceExhausted, Reason: request.ReasonTenantRate, Retry: wait,
		Message: fmt.Sprintf("limit exceeded: %d requests per second of tenant %s", perSecond, tenant),
	}
	if !isQuick {
		e.Delay = refusalDelay * time.Duration(max(1, n/100)) // a large batch takes long to decode
	}
	return e
}

// take counts n requests, or returns the time until there is room for them. IsQuick is set if
// the refusal needs no delay.
func (u *usage) take(n int) (wait time.Duration, isQuick bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	if allow(u.requests, now, n) {
		return 0, false
	}
	missing := float64(min(n, u.burst)) - u.requests.TokensAt(now)
	wait = time.Duration(math.Ceil(missing * float64(time.Second) / float64(u.perSecond)))
	return wait, allow(u.refusals, now, 1+n/10)
}

// allow is [rate.Limiter.AllowN], but lends the tokens beyond the burst.
func allow(l *rate.Limiter, now time.Time, n int) bool {
	burst := l.Burst()
	if !l.AllowN(now, min(n, burst)) {
		return false
	}
	for rest := n - burst; rest > 0; rest -= burst {
		l.ReserveN(now, min(rest, burst))
	}
	return true
}

// usage returns the usage of a tenant. Under a changed limit, the tenant begins with a full burst.
func (r *Rates) usage(tenant string, perSecond, burst int) *usage {
	g := r.tenants.Load()
	u, ok := g.current.Load(tenant)
	if ok && u.hasLimit(perSecond, burst) {
		return u
	}
	name := strings.Clone(tenant) // it may be a part of a whole request
	u, _ = g.current.Compute(name, func(u *usage, ok bool) (*usage, xsync.ComputeOp) {
		if !ok {
			u, ok = g.previous.Load(tenant)
		}
		if !ok || !u.hasLimit(perSecond, burst) {
			u = newUsage(perSecond, burst)
		}
		return u, xsync.UpdateOp
	})
	if g.current.Size() >= maxRatedTenants/2 {
		r.tenants.CompareAndSwap(g, &generations{newUsages(), g.current})
	}
	return u
}
