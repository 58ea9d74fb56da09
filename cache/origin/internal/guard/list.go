package guard

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

const (
	// maxPageFailures limits the failures of one page, apart from requests to slow down.
	maxPageFailures = 3
	// minPagePause is the pause before a page is read again. It doubles up to maxPagePause.
	minPagePause, maxPagePause = 250 * time.Millisecond, time.Second
)

// List guards the pages of one list. It is not safe for concurrent use.
type List struct {
	guard *Guard
	limit time.Duration
	// deadline moves by the time that the pages wait for slots.
	deadline time.Time
	pages    int // read so far
}

// BeginList begins a list that may take the given time, without its waits for slots.
func (g *Guard) BeginList(limit time.Duration) *List {
	return &List{guard: g, limit: limit, deadline: time.Now().Add(limit)}
}

// Do is [Guard.Do] for the next page. A failure of a later page would waste the earlier ones. So
// such a page is never refused, and is read again after a pause if the service fails. The fault
// wraps [cache.ErrListTooLong] if the pages arrive, but not within the time of the list.
func (l *List) Do(ctx context.Context, read Read, attempt func(context.Context) error) error {
	read.resumes = l.pages > 0
	began := l.left()
	failures, backoff := 0, minPagePause
	for {
		err := l.try(ctx, read, attempt)
		if err == nil {
			l.pages++
		}
		f, failed := errors.AsType[*cache.FaultError](err)
		if !failed || !f.Outage || !read.resumes {
			return err
		}
		if !f.NotSent && f.RetryAfter == 0 && troubleOf(f) != RateLimited {
			failures++
		}
		// The jitter keeps the lists of a tenant from always returning in the same order.
		pause := max(l.guard.breakers.delay(read.Route), backoff)
		pause += Jitter(l.guard.cfg.Random, minPagePause)
		backoff = min(2*backoff, maxPagePause)
		outOfTime := pause >= l.left()
		isStuck := began-l.left()+pause > l.limit/2 // this page alone is too slow
		switch {
		case outOfTime && !isStuck:
			return l.tooLong()
		case outOfTime, failures == maxPageFailures:
			return err
		}
		if err := l.pause(ctx, read.Route.Tenant, pause); err != nil {
			return err
		}
	}
}

func (l *List) pause(ctx context.Context, tenant string, d time.Duration) error {
	demand.From(ctx).Queued()
	l.guard.breakers.countPausedList(tenant, 1)
	defer l.guard.breakers.countPausedList(tenant, -1)
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return Classify(ctx, ctx.Err())
	}
}

func (l *List) left() time.Duration { return time.Until(l.deadline) }

func (l *List) tooLong() error {
	f := Fault(ReasonTimeout, "%w: %d pages in %v; serve larger pages", cache.ErrListTooLong,
		l.pages, l.limit)
	f.Outage = false // the origin answers
	return l.guard.Blame(f)
}

// try reads the page with one slot.
func (l *List) try(ctx context.Context, read Read, attempt func(context.Context) error) error {
	g, left := l.guard, l.left()
	if left <= 0 {
		return l.tooLong()
	}
	a, err := g.admit(ctx, g.reads, read)
	l.deadline = time.Now().Add(left)
	if err != nil {
		return err
	}
	return a.run(ctx, min(g.cfg.Timeout, left), attempt)
}

// Jitter returns a random time below limit. A nil source stands for the global one.
func Jitter(source rand.Source, limit time.Duration) time.Duration {
	if source == nil {
		return rand.N(limit)
	}
	return time.Duration(rand.New(source).Int64N(int64(limit)))
}
