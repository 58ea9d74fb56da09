package shard

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// loader fills tenants from another node (see import.go) or from the origin. It has four
// queues, each with its own workers:
//
//   - imports: tenants that another node may hold
//   - first: other tenants that have never been loaded
//   - refresh: live tenants after a doubt, or before their TTL ends
//   - unsettled: tenants that were read while the origin may have lagged
type loader struct {
	imports, first, refresh, unsettled queue

	tenants     *tenantSet
	placement   *placement
	peers       peerClient // nil without a cluster
	kinds       *atomic.Pointer[kindSet]
	exists      func(ctx context.Context, tenant string) (bool, error) // see [Config.Exists]
	pace        *pacer                                                 // of refreshes
	seed        maphash.Seed                                           // for refreshAfter
	now         func() time.Duration
	faults      *faults.Log
	log         *slog.Logger
	metrics     *metrics
	absentLists sync.Map // names of the kinds that noteAbsent has logged
}

func newLoader(cfg *Config, tenants *tenantSet, kinds *atomic.Pointer[kindSet],
	m *metrics) *loader {
	return &loader{
		imports: newQueue(), first: newQueue(), refresh: newQueue(), unsettled: newQueue(),
		tenants: tenants, placement: tenants.placement, kinds: kinds,
		exists: cfg.Exists, pace: newPacer(cfg.ResyncPerSecond), seed: maphash.MakeSeed(),
		now: cfg.Cache.Now, faults: cfg.Faults, log: cfg.Logger, metrics: m,
	}
}

const (
	// loadWorkers is the number of workers of first, and of refresh: a resync does not delay
	// new tenants. Each worker reads one list at a time. The limit of the origin reader
	// leaves the larger part to reads that a client waits for.
	loadWorkers = 16
	// importWorkers is the number of workers of imports. It is small because imports take
	// CPU time from reads, while no client waits for them.
	importWorkers = 2
)

// enqueue queues a tenant whose lists must be loaded.
func (l *loader) enqueue(t *tenant) {
	switch {
	case t.currentState() == Live:
		l.refresh.add(task{tenant: t, reads: t.recentReads()})
	case len(l.importSources(t)) > 0:
		l.imports.add(task{tenant: t})
	default:
		l.first.add(task{tenant: t})
	}
}

// dueRefresh returns the refresh of a live tenant if one is due. If a load of another
// tenant is due, it queues that one itself.
func (l *loader) dueRefresh(t *tenant) (refresh task, ok bool) {
	now, kinds := l.now(), l.kinds.Load()
	switch {
	case t.retryDue(now), t.needsRefresh(now, l.refreshAfter(t.name, kinds.longTTL), kinds):
		if t.currentState() == Live {
			return task{tenant: t, reads: t.recentReads()}, true
		}
		l.enqueue(t)
	case len(kinds.short) > 0 && t.needsShortLists(now, l.refreshAfter(t.name, kinds.shortTTL)):
		return task{tenant: t, short: true, reads: t.recentReads()}, true
	case t.conn.isProven() && t.needsRevalidation():
		return task{tenant: t, revalidate: true, reads: t.recentReads()}, true
	}
	return task{}, false
}

// Lists are refreshed after 6/10 to 8/10 of their TTL. The TTL has a jitter of a tenth, so
// no read ever waits for an expired list. If 100,000 tenants with four lists and a TTL of
// one hour are activated together, they ask the origin for 555 lists per second, over
// 12 minutes.
const (
	minRefreshTenths = 6
	maxRefreshTenths = 8
	maxRefreshAge    = 1000 * time.Hour // if no kind is listed
)

// MeanRefreshAge returns the average age at which a node reads a list again. ttl is the longest TTL
// of the listed kinds if the list has it, and otherwise the shortest.
func MeanRefreshAge(ttl time.Duration) time.Duration {
	return ttl / 20 * (minRefreshTenths + maxRefreshTenths)
}

// refreshAfter returns the age at which the lists of a tenant are refreshed. It differs
// between tenants, so that those activated together drift apart.
func (l *loader) refreshAfter(name string, ttl time.Duration) time.Duration {
	const steps = 1 << 16
	least, most := ttl/10*minRefreshTenths, ttl/10*maxRefreshTenths
	step := int64(maphash.String(l.seed, name) % steps)
	return least + time.Duration(int64(most-least)/steps*step)
}

func (l *loader) handleFirst(ctx context.Context, todo task) {
	if a := todo.tenant.startLoad(l.now(), l.kinds); a != nil {
		l.loadFromOrigin(ctx, todo.tenant, a, todo.tenant.cache.Load)
	}
}

// handleRefresh loads the lists of a live tenant again, at the pace of resyncs. After a
// doubt it asks the other holders of the tenant first.
func (l *loader) handleRefresh(ctx context.Context, todo task) {
	t := todo.tenant
	if todo.short {
		l.refreshShort(ctx, t)
		return
	}
	if todo.revalidate {
		l.revalidate(ctx, t)
		return
	}
	a := t.startLoad(l.now(), l.kinds)
	if a == nil {
		return
	}
	if t.isDoubtful() && len(l.importSources(t)) > 0 {
		if l.pace.wait(ctx) != nil {
			return
		}
		l.importWithRetry(ctx, t, a)
	}
	l.loadFromOrigin(ctx, t, a, func(ctx context.Context, k *cache.Kind) error {
		return t.cache.LoadPaced(ctx, k, l.pace.wait)
	})
}

// loadFromOrigin loads the lists of the missing kinds, one after the other. If the origin has
// neither a list nor an item of the tenant, the tenant is unknown and is deactivated.
func (l *loader) loadFromOrigin(ctx context.Context, t *tenant, a *loadAttempt,
	load func(context.Context, *cache.Kind) error) {
	absent := make(map[*cache.Kind]error)
	for _, k := range a.kinds {
		switch err := load(ctx, k); {
		case errors.Is(err, cache.ErrAbsent):
			absent[k] = err
		case a.isTooSlow(err):
			l.reportTooLarge(t, k, err)
		case !l.settle(ctx, t, k, err):
			a.failed, a.lastError = append(a.failed, k), errorReason(err)
		}
	}
	if len(absent) > 0 && !l.checkAbsent(ctx, t, absent) ||
		len(a.failed) == 0 && !l.isKnown(ctx, t, l.kinds.Load().cached) {
		l.tenants.rejectUnknown(t)
		return
	}
	t.loadDone(l.now(), a)
}

// revalidateBatchSize is the number of entries that one task revalidates. Then it is the
// turn of another tenant.
const revalidateBatchSize = 64

// revalidate asks the origin for some of the entries that are in no list.
func (l *loader) revalidate(ctx context.Context, t *tenant) {
	generation := t.cache.Generation()
	more, err := t.cache.Revalidate(ctx, revalidateBatchSize, l.pace.wait)
	if err != nil && ctx.Err() == nil {
		l.log.Debug("cannot revalidate entries, retrying", "tenant", t.name, "error", err)
	}
	if t.revalidationDone(generation, more, err != nil) {
		l.refresh.add(task{tenant: t, revalidate: true, reads: t.recentReads()})
	}
}
