package guard

import (
	"context"
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

var (
	errQueueFull = errors.New("too many reads wait for the origin")
	// errTenantFull means that slots may be free, but not for this tenant.
	errTenantFull = errors.New("the tenant has too many reads of the origin at once")
)

// overloadMemory is how long a long wait or a refusal counts as overload.
const overloadMemory = 5 * time.Second

// acquire waits for a slot, at the priority of the context's demand. The read of a caller waits for
// at most the time-out, unless it resumes a list. Other reads wait until ctx ends. The error is
// errQueueFull, errTenantFull, or the cause of ctx.
func (q *queue) acquire(ctx context.Context, tenant string, resumes bool) (ticket, error) {
	d := demand.From(ctx)
	priority, raised := d.Priority()
	w := &waiter{priority: priority, resumes: resumes, admitted: make(chan struct{})}
	waits, err := q.enter(w, tenant, max(q.cfg.TenantConcurrency(tenant), 0))
	if !waits {
		return w.ticket, err
	}
	q.onWait()
	d.Queued()
	var expired, nearlyOverdue <-chan time.Time
	if overdue, ok := d.Overdue(); ok {
		nearlyOverdue = time.After(time.Until(overdue) - q.cfg.Timeout)
	}
	for {
		if expired == nil && priority >= demand.Item && !resumes {
			expired = time.After(q.cfg.Timeout)
		}
		select {
		case <-w.admitted:
			return w.ticket, nil
		case <-nearlyOverdue:
			d.Raise(demand.Due)
		case <-raised:
			priority, raised = d.Priority()
			q.move(w, priority)
		case <-expired:
			err := q.expire(w)
			return w.ticket, err
		case <-ctx.Done():
			q.cancel(w)
			return ticket{}, context.Cause(ctx)
		}
	}
}

// expire ends a wait that took too long. It returns nil if the read has just got its slot.
func (q *queue) expire(w *waiter) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.admitAll() // a lower limit may have expired
	if w.place == nil {
		return nil
	}
	err := errTenantFull
	if w.tenant.inFlight < w.tenant.limit {
		err = q.overload()
	}
	q.remove(w)
	q.dispatch(w.tenant)
	return err
}

// cancel removes the waiter, or returns its slot if it has just got one.
func (q *queue) cancel(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.place == nil {
		q.free(w.tenant, w.ticket)
		return
	}
	q.noteWait(w)
	q.remove(w)
	q.dispatch(w.tenant)
}

// refusal returns why a read that has just entered its lane may not wait there, or nil. Reads of
// callers and other reads have separate bounds, so a backlog leaves the callers their room. The
// caller holds mu.
func (q *queue) refusal(w *waiter) error {
	if w.resumes {
		return nil
	}
	hasCaller := w.priority >= demand.Item
	low, high := demand.Audit, demand.Due
	if hasCaller {
		low, high = demand.Item, demand.List
	}
	all, own := 0, 0
	for p := low; p <= high; p++ {
		all += q.lanes[p].waiting
		own += w.tenant.lanes[p].waiters.Len()
	}
	switch {
	case all > q.cfg.MaxWaiting && hasCaller:
		return q.overload()
	case all > q.cfg.MaxWaiting:
		return errQueueFull
	case own > q.cfg.MaxTenantWaiting:
		return errTenantFull
	}
	return nil
}

// overload records that a caller's read found no room. The caller holds mu.
func (q *queue) overload() error {
	q.noteOverload()
	return errQueueFull
}

// noteOverload blames the origin for a full queue, unless this process is too slow to empty it. The
// caller holds mu.
func (q *queue) noteOverload() {
	if !q.cfg.isStarved() {
		q.overloadedAt = time.Now()
	}
}

// noteWait records the end of a wait. The caller holds mu.
func (q *queue) noteWait(w *waiter) {
	isFull := q.inFlight >= q.slots() || q.pace.isOn()
	if w.priority >= demand.Item && isFull && time.Since(w.since) >= q.cfg.Timeout/2 {
		q.noteOverload()
	}
}
