package guard

import (
	"context"
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

// Admission allows one read, retries included. It holds a slot of the queue and a permit of the
// breakers.
type Admission struct {
	guard    *Guard
	queue    *queue
	read     Read
	ticket   ticket
	permit   permit
	admitted time.Time
	// wasStalled is set if this process did not run at the deadline of the read.
	wasStalled bool
}

// admit waits for a slot. It checks the breakers before the wait, to fail at once, and after it,
// because many reads may have failed since.
func (g *Guard) admit(ctx context.Context, q *queue, read Read) (*Admission, error) {
	kind, rt := read.Kind, read.Route
	if d := g.breakers.delay(rt); d > 0 {
		return nil, g.openFault(kind, d)
	}
	t, err := q.acquire(ctx, rt.Tenant, read.resumes)
	if errors.Is(err, ErrWithdrawn) {
		return nil, err
	}
	if err != nil {
		g.metrics.notSent(kind)
		err = queueFault(ctx, err)
		g.reportNotSent(kind, rt, err)
		return nil, err
	}
	if read.isNeeded != nil && !read.isNeeded() {
		q.release(rt.Tenant, t, g.breakers.isDown())
		return nil, ErrWithdrawn
	}
	p, d := g.breakers.begin(rt)
	if d > 0 {
		q.release(rt.Tenant, t, g.breakers.isDown())
		return nil, g.openFault(kind, d)
	}
	demand.From(ctx).Sent()
	return &Admission{
		guard: g, queue: q, read: read, ticket: t, permit: p, admitted: time.Now(),
	}, nil
}

var errBreakerOpen = errors.New("not sent: recent reads failed, or the origin asked for a pause")

func (g *Guard) openFault(kind string, delay time.Duration) error {
	g.metrics.open(kind)
	return openRefusal(delay)
}

func openRefusal(delay time.Duration) error {
	f := refusal(ReasonOpen, errBreakerOpen)
	f.RetryAfter = delay
	return f
}

// queueFault returns the fault of a read that got no slot: the caller gave up, or there are too
// many reads.
func queueFault(ctx context.Context, err error) error {
	if errors.Is(err, errTenantFull) {
		return refusal(ReasonTenantReads, err)
	}
	if errors.Is(err, errQueueFull) || errors.Is(err, ErrTimeout) {
		return refusal(ReasonThrottled, errQueueFull)
	}
	return &cache.FaultError{Reason: ReasonCanceled, Err: context.Cause(ctx), NotSent: true}
}

// run makes the attempts of a read and ends the admission.
func (a *Admission) run(ctx context.Context, timeout time.Duration,
	attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	err := a.Retry(ctx, deadline, func() error {
		sent := time.Now()
		err := a.guard.Blame(Classify(ctx, attempt(ctx)))
		a.wasStalled = time.Since(deadline) > a.guard.cfg.Timeout/8
		a.Count(ctx, sent, err)
		a.observe(sent, a.breakerError(err))
		return err
	})
	a.End(err)
	return err
}

// observe tells the queue what an attempt shows about the origin's capacity.
func (a *Admission) observe(sent time.Time, err error) {
	trouble, result := troubleOf(err), Outcome(err)
	s := sample{ticket: a.ticket, tenant: a.read.Route.Tenant, took: time.Since(sent)}
	switch {
	case trouble == RateLimited, trouble == Unavailable:
		// A limit of the whole origin hits routes at random. A tenant's limit hits the same ones again.
		if !a.permit.suspect {
			a.queue.observeRefusal(a.read.Route.Tenant)
		}
	case result == ReasonTimeout:
		s.timedOut = true
		a.queue.observe(s)
	case result == ReasonCanceled, isOriginFailure(err): // a quick failure is no latency
	default:
		a.queue.observe(s)
	}
}

// Count records an attempt in the metrics.
func (a *Admission) Count(ctx context.Context, started time.Time, err error) {
	a.guard.metrics.read(ctx, a.read.Kind, started, err)
}

// End returns the slot and the permit, and records the result of the read.
func (a *Admission) End(err error) {
	g := a.guard
	var wasOpen, isOpen bool
	if !g.cfg.NoBreakers {
		wasOpen, isOpen = g.breakers.end(a.permit, a.read.Exchange.Progress(), a.breakerError(err))
	}
	if !isOriginFailure(err) && Outcome(err) != ReasonCanceled {
		a.ticket.answerTook = time.Since(a.admitted)
	}
	// The breakers come first, since they may refuse the read that gets this slot.
	a.queue.release(a.permit.route.Tenant, a.ticket, isOpen)
	a.report(err)
	switch {
	case !wasOpen && isOpen:
		g.reportDown(err)
	case wasOpen && !isOpen:
		g.reportUp()
	}
}

// breakerError returns the result for the breakers and the queue. Some time-outs do not prove that
// the origin hangs: a page may have had only the last moment of its list, and a stalled or starved
// process may have missed the response.
func (a *Admission) breakerError(err error) error {
	if f, ok := errors.AsType[*cache.FaultError](err); ok && f.NotSent { // it has waited in this node
		return Fault(ReasonCanceled, "%w", f.Err)
	}
	isShort := time.Since(a.admitted) < a.guard.cfg.Timeout/2
	isOwn := isShort || a.wasStalled || errors.Is(err, cache.ErrStarved)
	if Outcome(err) == ReasonTimeout && isOwn {
		return Fault(ReasonCanceled, "%w", ErrTimeout)
	}
	return err
}
