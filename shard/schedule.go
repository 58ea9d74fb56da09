package shard

import (
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/duty"
)

// This file keeps a tenant in at most one queue of the loader.

// loadState is the progress of a tenant's work in the background. tenant.mu guards it.
type loadState struct {
	// queued is set while the tenant has a task, in a queue or with a worker. A task counts only if it
	// has the newest ticket.
	queued, working, hurried bool
	ticket                   uint16
	left                     uint16 // the lists of a recovery at the last look; see [duty.Plan]

	// The generations in which the bus last confirmed the channels, and all lists that somebody reads
	// were current. 0: none.
	confirmed, verified uint64

	oldReads uint64 // the reads that no longer count as recent
	agedAt   time.Duration
}

// rank returns the place of the work in a queue.
func (w *work) rank(state State) rank {
	switch {
	case state != Live:
		return rankWaited
	case w.Urgency == duty.Spare:
		return rankSpare
	}
	return rankLists
}

// newTask returns the task for some work, unless the tenant has one. With hurry, it replaces a task
// that still waits, once.
func (t *tenant) newTask(w *work, hurry bool) (todo task, ok bool) {
	reads := t.cache.Reads()
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.load
	if l.queued && (!hurry || l.hurried || l.working) {
		return task{}, false
	}
	todo = t.claim()
	todo.rank, todo.reads = w.rank(t.state), l.recentReads(reads, w.Now)
	if l.hurried = hurry; hurry {
		todo.rank = rankWaited
	}
	return todo, true
}

// claim returns the only valid task of the tenant. The caller holds mu.
func (t *tenant) claim() task {
	t.load.queued = true
	t.load.ticket++
	return task{tenant: t, ticket: t.load.ticket}
}

// readsHalfLife is about the time after which a read counts half for the order of the tenants.
const readsHalfLife = 5 * time.Minute

// recentReads returns the part of all reads that is recent.
func (l *loadState) recentReads(all uint64, now time.Duration) uint64 {
	if now-l.agedAt >= readsHalfLife {
		l.oldReads, l.agedAt = (l.oldReads+all)/2, now
	}
	return all - min(all, l.oldReads)
}

// beginTask reports whether a task is still valid. If so, the caller must call endTask.
func (t *tenant) beginTask(todo task) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if todo.ticket != t.load.ticket || t.state == Draining {
		return false
	}
	t.load.working = true
	return true
}

// endTask allows the tenant's next task.
func (t *tenant) endTask() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.load.queued, t.load.working, t.load.hurried = false, false, false
	t.rest.until.Store(0)
}

// conclude records the state of the lists after a task.
func (t *tenant) conclude(w *work, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Draining {
		return
	}
	if w.Verify {
		t.load.verified = w.generation
	}
	if t.state == Loading && w.Loaded {
		t.setState(Live, now)
	}
	t.recount()
}

// MeanRefreshAge returns the average age at which a node reads a list with this TTL again.
func MeanRefreshAge(ttl time.Duration) time.Duration { return cache.MeanRefreshAge(ttl) }
