package shard

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// reconcileInterval is the time between two scans of all tenants.
	reconcileInterval = time.Second
	// doubtLogInterval is the shortest time between two lines about tenants in doubt.
	doubtLogInterval = 10 * time.Second
)

// runReconciler scans the tenants at each interval until ctx ends.
func (n *Node) runReconciler(ctx context.Context) {
	ticker := time.NewTicker(reconcileInterval)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			n.reportDoubts()
			n.reconcile()
			n.unknown.sweep(now)
			n.refuted.sweep(now)
			n.dropped.sweep(now)
		case <-ctx.Done():
			return
		}
	}
}

// reconcile deactivates idle, cold, and empty tenants, and queues the work that is due for the
// others. It queues all tasks together, so that the most read tenants come first.
func (n *Node) reconcile() {
	tasks, left := make(map[*queue][]task), 0
	n.makeRoom(0)
	n.deactivateCold()
	now := n.Now()
	statuses := n.bus.Status()
	var s snapshot
	for t := range n.all() {
		switch {
		case t.isResting(now):
		case n.isIdle(t):
			n.deactivate(t)
			n.metrics.deactivated(deactivatedIdle)
		case n.mayNotExist(t):
			n.rejectUnknown(t)
			n.metrics.deactivated(deactivatedEmpty)
		default:
			lists, queued := t.queuedLists()
			if queued {
				left += lists
				continue
			}
			n.loader.retake(&s, t, &statuses[t.conn.number])
			w := t.decide(&s)
			left += w.Left
			if !w.IsDue() {
				n.beginRest(t, &w, now)
			} else if todo, ok := t.newTask(&w, false); ok {
				q := n.loader.queueFor(&w)
				tasks[q] = append(tasks[q], todo)
			}
		}
	}
	for q, all := range tasks {
		q.add(all...)
	}
	n.listsLeft.Store(int64(left))
}

// queuedLists reports whether the tenant has a task, and how many lists it lacked at the last look.
func (t *tenant) queuedLists() (lists int, queued bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return int(t.load.left), t.load.queued
}

// rest is a time in which no deactivation and no load of a tenant can be due. Most tenants rest,
// and a scan passes them without a lock. A new generation ends a rest, and so do the end of a task
// and a list that becomes due.
type rest struct {
	until      atomic.Int64 // by [Node.Now]
	generation atomic.Uint64
}

func (t *tenant) isResting(now time.Duration) bool {
	return int64(now) < t.rest.until.Load() && t.rest.generation.Load() == t.cache.Generation()
}

// beginRest lets a tenant rest until it may be idle, if it is live and verified.
// A read only postpones that, so it need not end the rest.
func (n *Node) beginRest(t *tenant, w *work, now time.Duration) {
	until := now + n.tenantSet.idleTimeout - t.cache.LastRead()
	if t.pinned { // it is idle only after it has moved, and then the releaser sees to it
		until = now + n.tenantSet.idleTimeout
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.load
	if t.state != Live || l.queued || l.verified != w.generation || !w.Loaded {
		return
	}
	if !t.exists && !t.pinned {
		until = min(until, t.stateSince+emptyTimeout)
	}
	t.rest.generation.Store(w.generation)
	t.rest.until.Store(int64(until))
}
