package origin

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Limit is the capacity of the origin. The zero value answers any number of requests at once.
type Limit struct {
	// Work is the mean time that a request takes a worker, also if its caller has left.
	Work time.Duration
	// Sigma makes that time log-normal. It is the standard deviation of its logarithm.
	Sigma float64
	// SlowTenant is a tenant whose responses come 6 to 14 times Work later, or empty. That delay takes
	// no worker, so the capacity stays the same.
	SlowTenant string
	// Workers is the number of concurrent requests; 0 means any. Others wait in order of arrival.
	Workers int
	// PerSecond is the number of requests in each second; 0 means any. Others get the status 429.
	PerSecond int
}

// draw returns the time that a request of a tenant takes a worker, and the delay after that.
func (l *Limit) draw(tenant string) (work, delay time.Duration) {
	work = time.Duration(float64(l.Work) * math.Exp(l.Sigma*rand.NormFloat64()-l.Sigma*l.Sigma/2))
	if l.SlowTenant != "" && tenant == l.SlowTenant {
		delay = 6*l.Work + rand.N(8*l.Work)
	}
	return work, delay
}

// workers schedules requests when they arrive, so that a busy machine does not lower the capacity.
type workers struct {
	Limit

	free     []history.Time // when each worker has finished its queue
	second   history.Time
	admitted int // in that second
}

// SetLimit replaces the limit for new requests.
func (o *Origin) SetLimit(l Limit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.workers.setLimit(l)
}

func (w *workers) setLimit(l Limit) {
	free := make([]history.Time, l.Workers)
	copy(free, w.free)
	w.Limit = l
	w.free = free
}

// admit returns the time at which a worker begins a request, or false if the rate is too high.
func (w *workers) admit(now history.Time, work time.Duration) (begin history.Time, ok bool) {
	if second := now.Truncate(time.Second); second > w.second {
		w.second, w.admitted = second, 0
	}
	w.admitted++
	if w.PerSecond > 0 && w.admitted > w.PerSecond {
		return now, false
	}
	if w.Workers == 0 {
		return now, true
	}
	first := slices.Min(w.free)
	begin = max(now, first)
	w.free[slices.Index(w.free, first)] = begin + work
	return begin, true
}

// work waits until a worker has finished a request. It returns false if the request is refused.
func (o *Origin) work(ctx context.Context, number int, tenant string) bool {
	o.mu.Lock()
	r := &o.requests[number]
	work, delay := o.workers.draw(tenant)
	begin, ok := o.workers.admit(r.at, work)
	r.queued, r.refused = begin-r.at, !ok
	o.mu.Unlock()
	if !ok || work == 0 {
		return ok
	}
	select {
	case <-time.After(begin + work + delay - o.log.Now()):
	case <-ctx.Done(): // the worker stays busy
		o.mu.Lock()
		o.requests[number].wasted = true
		o.mu.Unlock()
	}
	return true
}

// Usage describes the requests of a period.
type Usage struct {
	// Lists counts each page.
	Lists, Items int
	// Of these, Wasted lost their caller before the answer, and Refused got the status 429.
	Wasted, Refused int
	// Queue is the longest wait for a worker.
	Queue time.Duration
}

// Usage describes the requests that arrived from one time to another.
func (o *Origin) Usage(from, to history.Time) (u Usage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.requests {
		if r.at <= from || r.at > to {
			continue
		}
		if r.list {
			u.Lists++
		} else {
			u.Items++
		}
		if r.wasted {
			u.Wasted++
		}
		if r.refused {
			u.Refused++
		}
		u.Queue = max(u.Queue, r.queued)
	}
	return u
}
