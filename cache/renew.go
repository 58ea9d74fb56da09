package cache

import (
	"context"
	"math/bits"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// Loader is the node that runs a cache. The cache renews a current list by itself. It leaves the
// other lists of critical kinds to the loader, because another node may have them.
type Loader interface {
	// Follows reports whether another node reads the lists of a tenant, so that the loader also sees
	// to the current ones. It must not wait.
	Follows(tenant string) bool
	// ListsDue says that the time of a list has come, and that the loader must see to it. A first
	// list and a doubt need not cause a call. It must not wait.
	ListsDue(tenant string)
	// Renewed gets the result of a list that the cache has renewed, as from [Tenant.Refresh].
	Renewed(ctx context.Context, tenant string, kind *Kind, err error)
}

// SetLoader sets the loader. Call it before the first tenant.
func (c *Cache) SetLoader(l Loader) { c.loader = l }

// alone is the [Loader] and the [Leader] of a cache without a node.
type alone struct{}

func (alone) Follows(string) bool                           { return false }
func (alone) ListsDue(string)                               {}
func (alone) Renewed(context.Context, string, *Kind, error) {}
func (alone) Exists(string) bool                            { return false }

func (alone) Peek(context.Context, string, *Kind, string) (a Answer, ok bool) { return a, false }

// SetPace limits the background requests in a second that no event has caused.
func (c *Cache) SetPace(perSecond int) { c.queue.SetPace(perSecond) }

// Pace waits for the turn of a loader's request; see [Tenant.Refresh]. It needs [Cache.Run], and
// fails only if ctx ends.
func (c *Cache) Pace(ctx context.Context) error { return c.queue.Wait(ctx, due.Load) }

// paceAfterTurn returns the pace of a list. A turn covers only the first request of its first list.
func (c *Cache) paceAfterTurn(isFirst bool) func(context.Context) error {
	return func(ctx context.Context) error {
		if isFirst {
			isFirst = false
			return nil
		}
		return c.queue.Wait(ctx, due.Page)
	}
}

// renewer starts the due lists of a tenant. They share one [due.Review] in the queue, at the time
// of the earliest, and then one turn as a [due.List].
type renewer struct{ tenant *Tenant }

// lookAgain is the time between two reviews of a due list that must wait for the bus or a leader.
const lookAgain = time.Second

// reviewBy plans a review by the given time. It needs no lock.
func (r renewer) reviewBy(at instant) {
	if at != clock.End {
		r.tenant.cache.queue.PlanBy(due.Read{Reader: r, Reason: due.Review, At: at})
	}
}

// awaitTurn puts the tenant in line. A late list makes its readers wait, so in a backlog each
// doubling of the tenant's reads counts as a second of waiting.
func (r renewer) awaitTurn() {
	c := r.tenant.cache
	lead := time.Duration(bits.Len64(r.tenant.Reads())) * time.Second
	c.queue.PlanBy(due.Read{Reader: r, Reason: due.List, At: c.clock.Now(), Lead: lead})
}

// Start implements [due.Reader].
func (r renewer) Start(turn due.Turn) (started bool) {
	t, loader := r.tenant, r.tenant.cache.loader
	follows := loader.Follows(t.name)
	var needsLoader, needsTurn bool
	t.mu.Lock()
	now := t.cache.clock.Now()
	for s := range t.stores.all {
		l := &s.list
		switch at := l.plannedAt(); {
		case l.fetch != nil: // its end plans the next review
		case at > now:
			r.reviewBy(at)
		case l.isScheduled() && !l.isCurrent():
			needsLoader = needsLoader || l.ReadAt != 0 || l.Failures > 0
		case !s.isFollowed():
			r.reviewBy(now.Add(lookAgain))
		case l.isScheduled() && follows:
			needsLoader = true
			r.reviewBy(now.Add(lookAgain))
		case turn.Reason == due.Review:
			needsTurn = true
		default:
			r.renew(l, !started, turn.Release)
			started = true
		}
	}
	t.mu.Unlock()
	if needsTurn {
		r.awaitTurn()
	}
	if needsLoader {
		loader.ListsDue(t.name)
	}
	return started
}

func (r renewer) renew(l *listState, isFirst bool, release func()) {
	c := r.tenant.cache
	pace := c.paceAfterTurn(isFirst)
	l.startFetch(context.Background(), l.priority(), pace, func(f *lists.Fetch) {
		release()
		if l.isScheduled() {
			c.loader.Renewed(c.running, r.tenant.name, l.store.kind, f.Err)
		}
	})
	l.fetch.OnSent = release
}
