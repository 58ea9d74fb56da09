package cache

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// listFetch reads one list from the origin. It begins a [listLoad], and another one if that has to
// start again.
type listFetch struct {
	tenant *Tenant
	kind   *Kind
	demand *demand.Demand
	wait   func(context.Context) error // before each request
	// A shared fetch is in the schedule of its store, where others join it. It is needless if another
	// list arrives while it waits, which changes the readAt of the schedule.
	shared bool
	readAt instant
	done   chan struct{}
	paged  chan struct{} // closed when the list turns out to have a second page
	err    error         // written before done is closed

	// Guarded by the tenant's mutex.
	load    *listLoad // the last one
	queued  bool      // the first page waits for its turn at the origin
	isPaged bool
	sentAt  instant // of the first page, or else the creation of the fetch
}

func (t *Tenant) newFetch(kind *Kind, p demand.Priority,
	wait func(context.Context) error) *listFetch {
	f := &listFetch{
		tenant: t, kind: kind, wait: wait, sentAt: t.cache.clock.now(),
		done: make(chan struct{}), paged: make(chan struct{}),
	}
	f.demand = demand.New(p, f)
	return f
}

func noWait(context.Context) error { return nil }

// Load reads the list of a kind from the origin and stores its items. If the kind allows it, the
// store becomes complete. Loads of one kind run one after the other. Load does nothing for a closed
// tenant and for a kind that is no longer in use.
//
// Errors: [ErrAbsent] if the origin has no such list (single items may still exist), a
// [*FaultError], [ErrOverflow], or the error of ctx.
func (t *Tenant) Load(ctx context.Context, kind *Kind) error {
	return t.LoadPaced(ctx, kind, noWait)
}

// LoadPaced is [Tenant.Load] at a limited rate: it calls wait before each request to the origin,
// also for further pages. An error of wait ends the load.
func (t *Tenant) LoadPaced(ctx context.Context, kind *Kind,
	wait func(context.Context) error) error {
	return t.newFetch(kind, demand.Background, wait).run(ctx)
}

// Refresh is [Tenant.LoadPaced] for a list that is due; see [ListState]. Otherwise it does nothing.
// It shares its list with the misses of the kind, and stops calling wait when one of them joins.
func (t *Tenant) Refresh(ctx context.Context, kind *Kind, wait func(context.Context) error) error {
	for range 2 { // the first list may have begun before a doubt
		f := t.joinRefresh(ctx, kind, wait)
		if f == nil {
			return nil
		}
		select {
		case <-f.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if f.err != nil || t.ListState(kind).Current {
			return f.err
		}
	}
	return nil
}

func (t *Tenant) joinRefresh(ctx context.Context, kind *Kind,
	wait func(context.Context) error) *listFetch {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.ensureStore(kind)
	switch {
	case s == nil:
		return nil
	case s.schedule.fetch == nil && s.listDueAt() > t.cache.clock.now():
		return nil
	case s.schedule.awaited:
		return s.shareFetch(ctx, demand.List, wait)
	}
	return s.shareFetch(ctx, demand.Background, wait)
}

// shareFetch returns the shared fetch of a store, and starts one if needed. Callers hold the
// tenant's mutex.
func (s *store) shareFetch(ctx context.Context, p demand.Priority,
	wait func(context.Context) error) *listFetch {
	t, r := s.tenant, &s.schedule
	s.raiseList(p)
	if r.fetch != nil {
		return r.fetch
	}
	f := t.newFetch(s.kind, p, wait)
	f.shared, f.readAt, r.fetch = true, r.readAt, f
	subscribed := t.subscription()
	//nolint:gosec // the semaphore always has room, so its wait needs no context
	go func() {
		c := t.cache
		_ = c.inFlight.Acquire(context.Background(), 1)
		defer c.inFlight.Release(1)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.running, cancel)()
		subscribed(ctx)
		f.err = f.run(ctx)
		t.mu.Lock()
		r.fetch = nil
		t.mu.Unlock()
		close(f.done)
	}()
	return f
}

// raiseList raises the priority of the lists in flight. A shared fetch may wait for another load.
func (s *store) raiseList(p demand.Priority) {
	if f := s.schedule.fetch; f != nil {
		f.demand.Raise(p)
	}
	if s.load != nil {
		s.load.demand.Raise(p)
	}
}

// subscribeTimeout is how long the first lists of a tenant wait for its subscription. A list that
// begins earlier must be read again (C1).
const subscribeTimeout = 250 * time.Millisecond

// isSubscribing reports whether the first generation is about to begin. Callers hold mu.
func (t *Tenant) isSubscribing(now instant) bool {
	return !t.hasBegun() && now.sub(t.doubtedAt) < subscribeTimeout &&
		now.sub(t.bus.lastProof()) <= t.cfg.ProofTTL
}

// subscription returns a function that waits while the tenant is subscribing. Callers hold mu.
func (t *Tenant) subscription() (wait func(context.Context)) {
	now := t.cache.clock.now()
	if !t.isSubscribing(now) {
		return func(context.Context) {}
	}
	if t.begun == nil {
		t.begun = make(chan struct{})
	}
	begun, left := t.begun, subscribeTimeout-now.sub(t.doubtedAt)
	return func(ctx context.Context) {
		select {
		case <-begun:
		case <-time.After(left):
		case <-ctx.Done():
		}
	}
}

// maxListTries limits the restarts after an overflow.
const maxListTries = 3

// run reads the list.
func (f *listFetch) run(ctx context.Context) error {
	t := f.tenant
	ctx = demand.With(ctx, f.demand)
	for try := 1; ; try++ {
		if err := f.pace(ctx); err != nil {
			return err
		}
		l, err := t.beginLoad(ctx, f.kind, f.begin)
		if err != nil || l == nil {
			return err
		}
		addPage := func(docs []Document, age time.Duration) error {
			if l.pages > 0 {
				if err := f.pace(ctx); err != nil {
					return err
				}
			}
			return l.addPage(docs, age)
		}
		result, err := listPages(ctx, t.cfg.Origin, t.name, f.kind, l.etag, addPage)
		err = l.weigh(err)
		restart := l.end(result, err, try == maxListTries)
		switch {
		case restart && try < maxListTries:
			continue
		case restart:
			return ErrOverflow
		}
		l.report()
		if err == nil || errors.Is(err, ErrNotModified) || errors.Is(err, ErrClosed) {
			return nil
		}
		return fmt.Errorf("list %s of tenant %s: %w", f.kind.Name, t.name, err)
	}
}

// pace calls wait, unless callers wait for the list or begin to.
func (f *listFetch) pace(ctx context.Context) error {
	p, raised := f.demand.Priority()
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
	err := f.wait(waiting)
	if p, _ = f.demand.Priority(); p >= demand.Item {
		return nil
	}
	return err
}

// begin begins a load, or returns nil if the fetch is needless. Callers hold the tenant's mutex.
func (f *listFetch) begin(s *store) *listLoad {
	now := s.tenant.cache.clock.now()
	if f.shared && f.load == nil && s.schedule.readAt != f.readAt && s.listDueAt() > now {
		return nil
	}
	f.load, f.sentAt = s.newLoad(), now
	f.load.demand = f.demand
	f.demand.OverdueIn(s.timeToRelist(now))
	s.tenant.requests++
	return f.load
}

// Queued implements [demand.Observer].
func (f *listFetch) Queued() {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	f.queued = f.load.pages == 0
	f.notePages()
}

// Sent implements [demand.Observer]. The time in the queue does not make the list older.
func (f *listFetch) Sent() {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	f.load.beginPage()
	if f.queued = false; f.load.pages == 0 {
		f.sentAt = f.load.start
	}
	f.notePages()
}

// notePages releases the callers of a list whose second page is about to be requested.
func (f *listFetch) notePages() {
	if f.load.pages > 0 && !f.isPaged {
		f.isPaged = true
		close(f.paged)
	}
}
