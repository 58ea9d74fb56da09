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

// loader brings tenants the lists that they lack, from another node or from the origin. The cache
// makes all other background reads; see [cache.Loader]. There are three queues, each with its own
// workers:
//
//   - imports: tenants that move here (import.go)
//   - following: tenants whose lists another owner reads (leader.go)
//   - leading: all others
type loader struct {
	imports, following, leading queue

	tenants     *tenantSet
	placement   *placement
	peers       peerClient // nil without a cluster
	lists       ListClient
	kinds       *atomic.Pointer[kindSet]
	exists      func(ctx context.Context, tenant string) (bool, error) // see [Config.Exists]
	pace        func(context.Context) error
	now         func() time.Duration
	faults      *faults.Log
	log         *slog.Logger
	metrics     *metrics
	background  atomic.Int32 // imports; see maxBackgroundImports
	absentLists sync.Map     // names of the kinds that noteAbsent has logged
}

func newLoader(cfg *Config, tenants *tenantSet, kinds *atomic.Pointer[kindSet],
	m *metrics) *loader {
	return &loader{
		imports: newQueue(), following: newQueue(), leading: newQueue(), lists: noLeader{},
		tenants: tenants, placement: tenants.placement, kinds: kinds,
		exists: cfg.Exists, pace: cfg.Cache.Pace,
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
		l.queueOf(t).add(todo)
	}
}

// enqueueFirst is enqueue for a tenant that has just been subscribed. It may move here.
func (l *loader) enqueueFirst(t *tenant) {
	awaitsLeader := t.mayWait(l.kinds.Load().listed) && len(l.leaders(t)) > 0
	if t.currentState() == Live || len(l.importSources(t)) == 0 || awaitsLeader {
		l.enqueue(t, false)
	} else if todo, ok := t.newTask(new(work), l.now(), false); ok {
		l.imports.add(todo)
	}
}

func (l *loader) queueOf(t *tenant) *queue {
	if len(l.leaders(t)) > 0 {
		return &l.following
	}
	return &l.leading
}

// Follows implements [cache.Loader].
func (l *loader) Follows(tenant string) bool {
	t := l.tenants.lookup(tenant)
	return t != nil && len(l.leaders(t)) > 0
}

// ListsDue implements [cache.Loader].
func (l *loader) ListsDue(tenant string) {
	if t := l.tenants.lookup(tenant); t != nil {
		t.rest.until.Store(0)
		l.enqueue(t, false)
	}
}

// Renewed implements [cache.Loader].
func (l *loader) Renewed(ctx context.Context, tenant string, k *cache.Kind, err error) {
	t := l.tenants.lookup(tenant)
	if t == nil {
		return
	}
	l.reportList(ctx, t, k, err)
	if errors.Is(err, cache.ErrAbsent) && !l.checkLists(ctx, t, false) {
		l.tenants.rejectUnknown(t)
	}
}

// handle brings the due lists of a tenant from another node, and the rest from the origin. The
// reconciler finds what is left.
func (l *loader) handle(ctx context.Context, todo task) {
	t := todo.tenant
	if !t.beginTask(todo) {
		return
	}
	defer t.endTask()
	w := l.nextWork(t, l.now())
	dueAt := make(map[*cache.Kind]time.Duration, len(w.lists))
	for _, k := range w.lists {
		dueAt[k] = t.cache.ListState(k).DueAt
	}
	if l.takeFromOthers(ctx, t, &w) == leaderLoads {
		return
	}
	// A list that has become due since waits for the next task, which asks the leader for it. That
	// may be the second read of a list that has just been imported.
	isLater := func(k *cache.Kind) bool {
		at, wasDue := dueAt[k]
		return !wasDue || at != t.cache.ListState(k).DueAt
	}
	due := slices.DeleteFunc(l.nextWork(t, l.now()).lists, isLater)
	wait := l.pace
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
		return
	}
	t.conclude(&w, l.now())
	if w.verify && !isNew { // reads revalidate the few entries from before a first load
		t.cache.PlanRevalidation()
	}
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
