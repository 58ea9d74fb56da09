package shard

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// loader does the work of tenants in the background, by the cheapest way: another node, a list, or
// single items. It has four queues, each with its own workers:
//
//   - imports: tenants that move here (import.go)
//   - following: tenants whose lists another owner reads (leader.go)
//   - leading: other tenants that lack a list
//   - renewing: all others. Their entries are about to expire, so they must not wait for workers
//     that a long recovery holds.
type loader struct {
	imports, following, leading, renewing queue

	tenants     *tenantSet
	placement   *placement
	peers       peerClient // nil without a cluster
	kinds       *atomic.Pointer[kindSet]
	exists      func(ctx context.Context, tenant string) (bool, error) // see [Config.Exists]
	pace        *pacer                                                 // of refreshes
	now         func() time.Duration
	faults      *faults.Log
	log         *slog.Logger
	metrics     *metrics
	absentLists sync.Map // names of the kinds that noteAbsent has logged
}

func newLoader(cfg *Config, tenants *tenantSet, kinds *atomic.Pointer[kindSet],
	m *metrics) *loader {
	return &loader{
		imports: newQueue(), following: newQueue(), leading: newQueue(), renewing: newQueue(),
		tenants: tenants, placement: tenants.placement, kinds: kinds,
		exists: cfg.Exists, pace: newPacer(cfg.ResyncPerSecond),
		now: cfg.Cache.Now, faults: cfg.Faults, log: cfg.Logger, metrics: m,
	}
}

const (
	// leadingWorkers each read the lists of one tenant, side by side. The guard of the origin decides
	// when a request leaves. More workers would only fill its queue, which knows no order of tenants.
	leadingWorkers = 32
	// followingWorkers mostly wait for another node.
	followingWorkers = 64
	// importWorkers is small because imports take CPU time from reads, while no client waits for them.
	importWorkers = 2
)

// enqueue queues the work that is due for a tenant. With hurry, callers wait for it.
func (l *loader) enqueue(t *tenant, hurry bool) {
	now := l.now()
	w := l.nextWork(t, now)
	if !w.isDue() {
		return
	}
	if todo, ok := t.newTask(&w, now, hurry && len(w.lists) > 0 && !w.spare); ok {
		l.queueOf(t, &w).add(todo)
	}
}

// enqueueFirst is enqueue for a tenant that has just been subscribed. It may move here.
func (l *loader) enqueueFirst(t *tenant) {
	if t.currentState() == Live || len(l.importSources(t)) == 0 {
		l.enqueue(t, false)
	} else if todo, ok := t.newTask(new(work), l.now(), false); ok {
		l.imports.add(todo)
	}
}

func (l *loader) queueOf(t *tenant, w *work) *queue {
	switch {
	case len(l.leaders(t)) > 0:
		return &l.following
	case w.left > 0 || w.verify:
		return &l.leading
	}
	return &l.renewing
}

// handle does the work of a tenant. The reconciler finds what is left.
func (l *loader) handle(ctx context.Context, todo task) {
	t := todo.tenant
	if !t.beginTask(todo) {
		return
	}
	again := l.loadLists(ctx, t) && l.loadItems(ctx, t)
	t.endTask()
	if again {
		l.enqueue(t, false)
	}
}

// loadLists brings the lists that are due from another node, and the rest from the origin. It
// returns false if the tenant's other work has to wait.
func (l *loader) loadLists(ctx context.Context, t *tenant) (done bool) {
	w := l.nextWork(t, l.now())
	if l.takeFromOthers(ctx, t, &w) == leaderLoads {
		return false
	}
	// A list that has become due since waits for the next task, which asks the leader for it.
	isLater := func(k *cache.Kind) bool { return !slices.Contains(w.lists, k) }
	due := slices.DeleteFunc(l.nextWork(t, l.now()).lists, isLater)
	wait := l.pace.wait
	isNew := t.currentState() == Loading
	if isNew {
		wait = context.Context.Err
	}
	var reads sync.WaitGroup
	for _, k := range due {
		reads.Go(func() { l.reportList(ctx, t, k, t.cache.Refresh(ctx, k, wait)) })
	}
	reads.Wait()

	w = l.nextWork(t, l.now())
	if (isNew || len(due) > 0) && !l.checkLists(ctx, t, isNew && w.loaded) {
		l.tenants.rejectUnknown(t)
		return false
	}
	t.conclude(&w, l.now())
	return true
}

// checkLists reports the lists that are absent. It returns false if the origin has neither a list
// nor an item of the tenant.
func (l *loader) checkLists(ctx context.Context, t *tenant, becomesLive bool) (known bool) {
	kinds, absent := l.kinds.Load(), make(map[*cache.Kind]error)
	for _, k := range kinds.listed {
		switch s := t.cache.ListState(k); {
		case errors.Is(s.Err, cache.ErrAbsent):
			absent[k] = s.Err
		case becomesLive && s.Err != nil && s.Failures == 0: // a miss may have read it
			l.reportTooLarge(t, k, s.Err)
		}
	}
	if len(absent) > 0 && !l.checkAbsent(ctx, t, absent) {
		return false
	}
	return !becomesLive || l.isKnown(ctx, t, kinds.cached)
}

// revalidateBatchSize is the number of entries that one task revalidates. Then it is the
// turn of another tenant.
const revalidateBatchSize = 64

// loadItems asks the origin for entries that are in no list. It reports whether there are more.
func (l *loader) loadItems(ctx context.Context, t *tenant) (more bool) {
	if !t.conn.isProven() {
		return false
	}
	if t.cache.NeedsSettling() {
		t.cache.SettleItems(ctx, l.pace.wait)
	}
	generation := t.cache.Generation()
	if !t.needsRevalidation(generation) {
		return false
	}
	more, err := t.cache.Revalidate(ctx, revalidateBatchSize, l.pace.wait)
	switch {
	case err != nil && ctx.Err() == nil:
		l.log.Debug("cannot revalidate entries, retrying", "tenant", t.name, "error", err)
	case err == nil && !more:
		t.setRevalidated(generation)
	}
	return more
}
