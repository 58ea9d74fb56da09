package guard

import (
	"container/list"
	"errors"
	"sync"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/tenantry/tenantry/cache"
)

const (
	// A route's breaker opens after routeFailures failures in the last routeReads reads.
	routeFailures, routeReads = 5, 10
	// routeDelay is the time between two probes of a route whose breaker is open. It limits how
	// long a recovery goes unnoticed.
	routeDelay = time.Second
	// failureMemory is how long a failure is remembered.
	failureMemory = 10 * time.Second
	// maxRoutes limits the routes with recent failures, which take about 1 KB each. Beyond it, the
	// route whose last failure is the oldest is forgotten.
	maxRoutes = 4096
)

// Route identifies reads that tend to fail together: the items or the lists of one kind of one
// tenant.
type Route struct {
	Tenant string
	Kind   int
	List   bool
}

// Trial is the [Route.Kind] of all kinds that are not in force. Their results are not reported.
const Trial = -2

// breakers reject reads that the origin would probably not answer. There is one breaker for the
// whole host, and one for each route that failed recently. An open breaker admits one read per
// delay as a probe. It does not wait for the previous probe, so a probe that hangs or is canceled
// does not postpone the recovery.
type breakers struct {
	mu     sync.Mutex
	host   hostBreaker
	routes map[Route]*list.Element // of *routeBreaker
	recent list.List               // of *routeBreaker, most recent failure first
	// pausedLists counts, by tenant, the lists that wait to read a page again.
	pausedLists map[string]int
}

// routeBreaker is the state of a route with recent failures.
type routeBreaker struct {
	route       Route
	breaker     circuitbreaker.CircuitBreaker[any]
	lastFailure time.Time
	pausedUntil time.Time // from Retry-After
}

func newBreakers() *breakers {
	return &breakers{
		host: newHostBreaker(), routes: make(map[Route]*list.Element),
		pausedLists: make(map[string]int),
	}
}

func newBreaker(failures, reads uint, delay time.Duration) circuitbreaker.CircuitBreaker[any] {
	return circuitbreaker.NewBuilder[any]().WithFailureThresholdRatio(failures, reads).
		WithDelay(delay).Build()
}

// startProbe reports whether a read that was admitted probes an open breaker. If so, it starts the
// delay until the next probe.
func startProbe(b circuitbreaker.CircuitBreaker[any]) bool {
	if !b.IsOpen() {
		return false
	}
	b.HalfOpen()
	b.Open()
	return true
}

// permit allows one read. [breakers.end] takes it back.
type permit struct {
	route   Route
	probe   bool // of the route's breaker
	trial   bool // see [hostBreaker.allowsTrial]
	suspect bool // the route has failed recently
	// responses is the count of the host's breaker when the read left.
	responses uint64
}

// delay returns how long reads of the route are rejected; 0 if they are admitted.
func (b *breakers) delay(rt Route) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.delayLocked(rt)
}

func (b *breakers) delayLocked(rt Route) time.Duration {
	now := time.Now()
	b.forget(now)
	d := b.host.delay(rt.Tenant)
	if e := b.routes[rt]; e != nil {
		rb := e.Value.(*routeBreaker)
		d = max(d, rb.breaker.RemainingDelay(), rb.pausedUntil.Sub(now))
	}
	return d
}

// isDown reports whether the breaker of the host is open.
func (b *breakers) isDown() bool { return b.host.breaker.IsOpen() }

// isOpen reports whether a read of the route would be rejected, or be a probe or a trial. It also
// returns the result of [breakers.delay].
func (b *breakers) isOpen(rt Route) (isOpen bool, delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delay = b.delayLocked(rt)
	e := b.routes[rt]
	return b.isDown() || (e != nil && e.Value.(*routeBreaker).breaker.IsOpen()), delay
}

// isCalm reports whether the route is far from opening its breaker.
func (b *breakers) isCalm(rt Route) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.delayLocked(rt) > 0 {
		return false
	}
	e := b.routes[rt]
	if e == nil {
		return true
	}
	rb, _ := e.Value.(*routeBreaker)
	return rb.breaker.IsClosed() && rb.breaker.Metrics().Failures() < routeFailures/2
}

// begin returns a permit for a read, or how long reads of the route are rejected.
func (b *breakers) begin(rt Route) (permit, time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if d := b.delayLocked(rt); d > 0 {
		return permit{}, d
	}
	p := permit{route: rt, trial: b.host.begin(), responses: b.host.responses}
	if e := b.routes[rt]; e != nil {
		p.suspect = true
		p.probe = startProbe(e.Value.(*routeBreaker).breaker)
	}
	return p, 0
}

// end records the result of a read. It returns whether the host's breaker was open before and is
// open now.
func (b *breakers) end(p permit, reached Progress, err error) (wasOpen, isOpen bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	wasOpen = b.host.breaker.IsOpen()
	b.host.end(p, reached, err)
	switch {
	case Outcome(err) == ReasonCanceled: // proves nothing about the origin
	case isOriginFailure(err):
		b.recordFailure(p.route, err)
	default:
		b.recordSuccess(p)
	}
	return wasOpen, b.host.breaker.IsOpen()
}

const (
	// maxPause limits the effect of a mistaken Retry-After.
	maxPause = time.Minute
	// listHeadStart prolongs the pause of a tenant's items while one of its lists pauses, too. They
	// would otherwise take all requests that a rate limit allows, and the list would never end.
	listHeadStart = 3 * time.Second
)

// countPausedList adds n to the paused lists of a tenant.
func (b *breakers) countPausedList(tenant string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pausedLists[tenant] += n
	if b.pausedLists[tenant] == 0 {
		delete(b.pausedLists, tenant)
	}
}

func (b *breakers) recordFailure(rt Route, err error) {
	now := time.Now()
	e := b.routes[rt]
	if e == nil {
		breaker := newBreaker(routeFailures, routeReads, routeDelay)
		e = b.recent.PushFront(&routeBreaker{route: rt, breaker: breaker})
		b.routes[rt] = e
	}
	b.recent.MoveToFront(e)
	rb := e.Value.(*routeBreaker)
	rb.lastFailure = now
	if f, ok := errors.AsType[*cache.FaultError](err); ok && f.RetryAfter > 0 {
		pause := f.RetryAfter
		if !rt.List && b.pausedLists[rt.Tenant] > 0 {
			pause += listHeadStart
		}
		rb.pausedUntil = now.Add(min(pause, maxPause))
	}
	if rb.breaker.IsClosed() {
		rb.breaker.RecordFailure()
	}
	b.forget(now)
}

// recordSuccess closes an open breaker only after a probe. Other reads that end now started before
// it opened.
func (b *breakers) recordSuccess(p permit) {
	e := b.routes[p.route]
	if e == nil {
		return
	}
	breaker := e.Value.(*routeBreaker).breaker
	if p.probe {
		breaker.Close()
	}
	if breaker.IsClosed() {
		breaker.RecordSuccess()
	}
}

// forget drops routes without recent failures, and the oldest routes beyond maxRoutes.
func (b *breakers) forget(now time.Time) {
	for e := b.recent.Back(); e != nil; e = b.recent.Back() {
		rb := e.Value.(*routeBreaker)
		isRecent := now.Sub(rb.lastFailure) <= failureMemory || now.Before(rb.pausedUntil)
		if isRecent && b.recent.Len() <= maxRoutes {
			return
		}
		b.recent.Remove(e)
		delete(b.routes, rb.route)
	}
}

const (
	// hostFailures failures without a response in between open the host's breaker.
	hostFailures = 5
	// hostDelay is the time between two probes of a host whose breaker is open.
	hostDelay = 500 * time.Millisecond
	// maxTrials limits the trials in flight while the host's breaker is open.
	maxTrials = 4
	// maxFailingTenants limits the tenants that are remembered because their reads fail. If the limit
	// is reached and nobody gets a response, the origin is at fault, not the tenants' paths.
	maxFailingTenants = 64
	// unavailableTime is how long the origin must be unavailable for all reads before that counts.
	// A full origin refuses at once, long before it answers the reads that it has accepted.
	unavailableTime = time.Second
)

// hostBreaker detects that the whole origin is down, as opposed to some of its paths. Every failure
// to connect counts. A read without a response counts only once per tenant. So one tenant's hanging
// paths never open the breaker, however often they are read. [Unavailable] counts as no response,
// because a gateway sends it in place of the service. Any other response closes the breaker.
//
// The mutex of [breakers] guards it.
type hostBreaker struct {
	breaker circuitbreaker.CircuitBreaker[any]
	// failingTenants are the tenants whose reads got no response since the last response to anyone.
	failingTenants map[string]struct{}
	// unreachable is set if the last failure was a failure to connect.
	unreachable bool
	// unavailableSince is the time of the first [Unavailable] since the last response, or zero.
	unavailableSince time.Time
	trials           int // in flight
	responses        uint64
	last             Contact
}

func newHostBreaker() hostBreaker {
	return hostBreaker{
		breaker:        newBreaker(hostFailures, hostFailures, hostDelay),
		failingTenants: make(map[string]struct{}),
	}
}

// delay returns how long the tenant's reads are rejected.
func (h *hostBreaker) delay(tenant string) time.Duration {
	if h.allowsTrial(tenant) {
		return 0
	}
	return h.breaker.RemainingDelay()
}

// allowsTrial reports whether the tenant may read while the breaker is open. A few reads of tenants
// without trouble are admitted, because perhaps only the paths of other tenants fail.
func (h *hostBreaker) allowsTrial(tenant string) bool {
	if h.trials >= maxTrials {
		return false
	}
	// On a quiet node, the outage may have ended long ago, and one request needs several reads.
	if time.Since(h.last.At) > failureMemory {
		return true
	}
	_, fails := h.failingTenants[tenant]
	return !fails && !h.unreachable && len(h.failingTenants) < maxFailingTenants
}

// begin reports whether the read that starts now is a trial.
func (h *hostBreaker) begin() (trial bool) {
	if h.breaker.RemainingDelay() == 0 {
		startProbe(h.breaker)
		return false
	}
	h.trials++
	return true
}

func (h *hostBreaker) end(p permit, reached Progress, err error) {
	if p.trial {
		h.trials--
	}
	result := Outcome(err)
	switch {
	case result == ReasonCanceled:
	case !reached.Connected:
		h.unreachable = true
		h.recordFailure()
	case result == ReasonTimeout && p.responses != h.responses:
		// The origin has answered others meanwhile. The slowest reads of a burst end like this.
	case !reached.Answered:
		h.unreachable = false
		h.markFailing(p.route.Tenant)
	case troubleOf(err) == Unavailable:
		h.unreachable = false
		if h.unavailableSince.IsZero() {
			h.unavailableSince = time.Now()
		}
		if time.Since(h.unavailableSince) >= unavailableTime {
			h.markFailing(p.route.Tenant)
		}
	case result == ReasonTimeout || result == ReasonConnect:
		// The origin responded at first, but may have gone down since.
	default:
		h.unreachable = false
		h.unavailableSince = time.Time{}
		h.responses++
		h.last = Contact{At: time.Now()}
		clear(h.failingTenants)
		h.breaker.Close()
		h.breaker.RecordSuccess()
	}
	hasNoResponse := !reached.Answered || troubleOf(err) == Unavailable
	if result != ReasonCanceled && hasNoResponse {
		h.last.fail(err, h.breaker.IsOpen())
	}
}

func (h *hostBreaker) markFailing(tenant string) {
	if _, known := h.failingTenants[tenant]; known || len(h.failingTenants) >= maxFailingTenants {
		return
	}
	h.failingTenants[tenant] = struct{}{}
	h.recordFailure()
}

func (h *hostBreaker) recordFailure() {
	if h.breaker.IsClosed() {
		h.breaker.RecordFailure()
	}
}
