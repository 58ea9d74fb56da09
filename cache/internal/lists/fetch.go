package lists

import (
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
)

// Fetch reads one list from the origin.
type Fetch struct {
	Demand   *demand.Demand
	Done     chan struct{}
	Err      error      // written before Done is closed
	OnSent   func()     // called when a request leaves; may be nil
	Replaces []due.Read // the due reads of items that wait for it

	pace  func(context.Context) error
	paged chan struct{} // closed when the list turns out to have a second page

	mu       *sync.Mutex
	load     *Load         // the last one
	SentAt   clock.Instant // of the first page, or else the creation of the fetch
	IsQueued bool          // the first page waits for its turn at the origin
	IsPaged  bool
}

// NewFetch returns a fetch that calls pace before each request. Mu is the tenant's mutex.
func NewFetch(mu *sync.Mutex, now clock.Instant, p demand.Priority,
	pace func(context.Context) error) *Fetch {
	f := &Fetch{mu: mu, pace: pace, SentAt: now, Done: make(chan struct{}), paged: make(chan struct{})}
	f.Demand = demand.New(p, f)
	return f
}

// maxTries limits the restarts after an overflow.
const maxTries = 3

// Run calls try until it no longer asks for another call. Callers hold no lock.
func (f *Fetch) Run(ctx context.Context,
	try func(ctx context.Context, isLast bool) (again bool, err error)) error {
	ctx = demand.With(ctx, f.Demand)
	for n := 1; ; n++ {
		if err := f.Pace(ctx); err != nil {
			return err
		}
		again, err := try(ctx, n == maxTries)
		if !again || n == maxTries {
			return err
		}
	}
}

// Begin makes a load the current try.
func (f *Fetch) Begin(l *Load) { f.load, f.SentAt, l.Fetch = l, l.Start, f }

// Pace waits for the next request, unless callers wait for the list or begin to. Callers hold no
// lock.
func (f *Fetch) Pace(ctx context.Context) error {
	p, raised := f.Demand.Priority()
	if p >= demand.Item {
		return nil
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-raised:
			cancel()
		case <-waiting.Done():
		}
	}()
	err := f.pace(waiting)
	if p, _ = f.Demand.Priority(); p >= demand.Item {
		return nil
	}
	return err
}

// Await lets a caller wait, and reports whether the list has ended. It gives up if the list has
// several pages, or if no time is left. Callers hold no lock.
func (f *Fetch) Await(ctx context.Context, timeLeft func() time.Duration) (ended bool) {
	for left := timeLeft(); left > 0; left = timeLeft() {
		select {
		case <-f.Done:
			return true
		case <-f.paged:
			return false
		case <-ctx.Done():
			return false
		case <-time.After(left):
		}
	}
	return false
}

// Queued implements [demand.Observer].
func (f *Fetch) Queued() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.IsQueued = f.load.Pages == 0
	f.notePages()
}

// Sent implements [demand.Observer]. The time in the queue does not make the list older.
func (f *Fetch) Sent() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load.BeginPage()
	f.IsQueued, f.SentAt = false, f.load.Sent.At
	f.notePages()
	if f.OnSent != nil {
		f.OnSent()
	}
}

// notePages releases the callers of a list whose second page is about to be requested.
func (f *Fetch) notePages() {
	if f.load.Pages > 0 && !f.IsPaged {
		f.IsPaged = true
		close(f.paged)
	}
}
