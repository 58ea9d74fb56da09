package cache

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// settling is the state of a tenant whose first reads must be verified once more. A node may have
// missed an event just before a generation began, and the origin may lag behind it; see lag.go.
type settling struct {
	due atomic.Int64 // an instant; 0 if there is nothing to do
	// imported is the start of the last import with unsettled data. Guarded by the tenant's mutex.
	imported instant
}

// request asks for a call of [Tenant.Settle] at the given instant or earlier.
func (s *settling) request(at instant) {
	for due := s.due.Load(); (due == 0 || int64(at) < due) && !s.due.CompareAndSwap(due, int64(at)); {
		due = s.due.Load()
	}
}

// settledFrom returns when the origin shows all changes whose events the node may have missed.
// Callers hold mu.
func (t *Tenant) settledFrom() instant {
	return max(t.generationStart(), t.settling.imported).add(t.cfg.MaxLag)
}

// unsettledFlag returns unsettled for a response that is too early, and requests its verification.
// Callers hold mu.
func (t *Tenant) unsettledFlag(start instant) flags {
	if t.cfg.MaxLag <= 0 || start >= t.settledFrom() {
		return 0
	}
	t.settling.request(t.settledFrom())
	return unsettled
}

// NeedsSettling reports whether a call of [Tenant.Settle] is due.
func (t *Tenant) NeedsSettling() bool {
	due := instant(t.settling.due.Load())
	return due != 0 && due <= t.cache.clock.now()
}

// settleReads limits the concurrent item reads of one call of Settle.
const settleReads = 4

// Settle verifies the lists and entries again that were read within [Config.MaxLag] of the start of
// the generation. It also reads the lists that may have gained a page. It calls wait before each
// request. If a read fails, another call is due after MaxLag. Calls must not overlap.
func (t *Tenant) Settle(ctx context.Context, wait func(context.Context) error) {
	start := t.cache.clock.now()
	for s := range t.usedStores {
		keys, list := s.toSettle()
		if wanted := s.growth.takeWanted(); wanted || list {
			_ = t.LoadPaced(ctx, s.kind, wait) // after a failure, the list stays unsettled
			if keys, _ = s.toSettle(); s.isListUnsettled() && len(keys) > listThreshold {
				continue // its next try is cheaper than a read of each item
			}
		}
		s.settleItems(ctx, keys, wait)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.settledFrom()
	if next <= start {
		next = t.cache.clock.now().add(t.cfg.MaxLag)
	}
	t.settling.due.Store(0)
	for s := range t.usedStores {
		if keys, list := s.unsettled(); list || len(keys) > 0 {
			t.settling.request(next)
		}
	}
}

// isTransient reports whether a list has failed, and another try may do better.
func isTransient(err error) bool {
	f, isFault := errors.AsType[*FaultError](err)
	tooLarge := isFault && f.Reason == "oversized" || errors.Is(err, ErrListTooLong)
	return err != nil && !errors.Is(err, ErrAbsent) && !tooLarge
}

func (s *store) settleItems(ctx context.Context, keys []string, wait func(context.Context) error) {
	t := s.tenant
	var reads errgroup.Group
	reads.SetLimit(settleReads)
	for _, key := range keys {
		if e := s.entry(key); e == nil || !t.isUnsettled(e) {
			continue
		}
		if t.isClosed() || wait(ctx) != nil {
			break
		}
		reads.Go(func() error { return t.revalidate(ctx, itemKey{s.kind, key}, t.isUnsettled) })
	}
	_ = reads.Wait() // the entry stays unsettled
}

// toSettle is unsettled, but returns nothing while a read would be too early again.
func (s *store) toSettle() (keys []string, list bool) {
	t := s.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cache.clock.now() < t.settledFrom() {
		return nil, false
	}
	return s.unsettled()
}

// unsettled returns the keys to verify, and whether to read the list. Callers hold the tenant's
// mutex.
func (s *store) unsettled() (keys []string, list bool) {
	t := s.tenant
	for _, e := range s.table.Load().all {
		if t.isUnsettled(e) {
			keys = append(keys, e.key())
		}
	}
	return keys, s.isListUnsettled() || s.prefersList(len(keys))
}

func (s *store) isListUnsettled() bool {
	g := generation(s.listUnsettled.Load())
	return g.started() && g == s.tenant.generation()
}

// isUnsettled skips the entries that their next read verifies anyway.
func (t *Tenant) isUnsettled(e *entry) bool {
	return e.has(unsettled) && e.isValid() && e.generation == t.generation() &&
		t.cache.clock.now() < e.expires
}

// listGrowth tracks whether a list may have gained a second page. The ETag of a full page stays the
// same then, so a 304 verifies the items on it, but does not make other keys absent. The node reads
// such a list without an ETag as soon as a reader needs to know.
type listGrowth struct {
	possible atomic.Bool // the last list or import has left it open
	wanted   atomic.Bool // a reader has needed to know since
	matters  atomic.Bool // a reader has needed to know at any time
}

func (g *listGrowth) takeWanted() bool { return g.wanted.Swap(false) && g.possible.Load() }

// needCompleteness records that a reader asks for more than the entries of the store.
func (s *store) needCompleteness() {
	if g := &s.growth; g.possible.Load() {
		g.matters.Store(true)
		g.wanted.Store(true)
		s.tenant.settling.request(s.tenant.cache.clock.now())
	}
}
