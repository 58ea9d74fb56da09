package cache

import (
	"context"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// NeedsSettling reports whether a list or a second read is due.
//
// Deprecated: [Cache.Run] makes these reads, or tells the [Loader].
func (t *Tenant) NeedsSettling() bool {
	isResting := t.cache.clock.Now().Sub(instant(t.settledAt.Load())) < t.cache.cfg.Bound/2
	return len(dueLists(t)) > 0 || (!isResting && len(dueItems(t, due.Second)) > 0)
}

// Settle reads the lists that are due, and then calls [Tenant.SettleItems].
//
// Deprecated: [Cache.Run] makes these reads, or tells the [Loader].
func (t *Tenant) Settle(ctx context.Context, wait func(context.Context) error) {
	for _, k := range dueLists(t) {
		_ = t.Refresh(ctx, k, wait) // it stays due
	}
	t.SettleItems(ctx, wait)
}

// SettleItems makes the due second reads that no list replaces. It calls wait before each one.
//
// Deprecated: [Cache.Run] makes these reads.
func (t *Tenant) SettleItems(ctx context.Context, wait func(context.Context) error) {
	for _, item := range dueItems(t, due.Second) {
		if wait(ctx) != nil {
			return
		}
		_ = readItem(ctx, t, item) // it stays due
		t.settledAt.Store(int64(t.cache.clock.Now()))
	}
}

// Revalidate makes at most n reads of [Tenant.PlanRevalidation], and reports whether there are
// more. It calls wait before each one, and stops at an error of wait or of the origin.
//
// Deprecated: Use [Tenant.PlanRevalidation].
func (t *Tenant) Revalidate(ctx context.Context, n int,
	wait func(context.Context) error) (more bool, err error) {
	items := dueItems(t, due.Doubt)
	for _, item := range items[:min(n, len(items))] {
		if err := wait(ctx); err != nil {
			return false, err
		}
		if err := readItem(ctx, t, item); err != nil {
			return false, err
		}
	}
	return len(items) > n, nil
}

// Load reads the list of a kind, even if it is not due. It fails like [Tenant.Refresh].
//
// Deprecated: Use [Tenant.Refresh], which shares its list with others.
func (t *Tenant) Load(ctx context.Context, kind *Kind) error {
	return t.LoadPaced(ctx, kind, noWait)
}

// LoadPaced is [Tenant.Load] at a limited rate: it calls wait before each request.
//
// Deprecated: Use [Tenant.Refresh], which shares its list with others.
func (t *Tenant) LoadPaced(ctx context.Context, kind *Kind,
	wait func(context.Context) error) error {
	f := lists.NewFetch(&t.mu, t.cache.clock.Now(), demand.Background, wait)
	return runFetch(ctx, t, kind, f, func() bool { return true })
}

func dueLists(t *Tenant) (kinds []*Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.stores.all {
		if s.list.plannedAt() <= s.now() {
			kinds = append(kinds, s.kind)
		}
	}
	return kinds
}

// dueItems returns the items that a walk would read now, recently used ones first.
func dueItems(t *Tenant, why due.Reason) []itemKey {
	t.mu.Lock()
	defer t.mu.Unlock()
	byUse := make(map[bool][]itemKey)
	for s := range t.stores.all {
		needs, since := rereader{s}.needsRead(why)
		haveExpired := why == due.Second && s.now().Sub(since) > s.bound()
		if s.now() < since || haveExpired || s.list.willVerify(needs) {
			continue
		}
		for e := range s.table.All {
			if used := s.table.WasReadLately(e); needs(e) {
				byUse[used] = append(byUse[used], itemKey{s.kind, e.Key()})
			}
		}
	}
	return append(byUse[true], byUse[false]...)
}

func readItem(ctx context.Context, t *Tenant, item itemKey) error {
	t.mu.Lock()
	f, _ := t.flights.find(item, func(*flight) bool { return true })
	if f == nil {
		f = newFlight(t, item, demand.Background)
		f.launch(context.Background())
	}
	t.mu.Unlock()
	if !f.wait(ctx) {
		return ctx.Err()
	}
	return f.err
}
