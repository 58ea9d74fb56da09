package shard

import (
	"math"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// The cache keeps the schedule of each list; see [cache.ListState]. This file sums them up for a
// tenant, and keeps the tenant in at most one queue.

// loadState is the progress of a tenant's work in the background. tenant.mu guards it.
type loadState struct {
	// queued is set while the tenant has a task, in a queue or with a worker. A task counts only if it
	// has the newest ticket.
	queued, working, hurried bool
	ticket                   uint16
	left                     uint16 // the lists of a recovery at the last look; see [work]

	// The generations in which the bus last confirmed the channels, and all lists that somebody reads
	// were current. 0: none.
	confirmed, verified uint64

	oldReads uint64 // the reads that no longer count as recent
	agedAt   time.Duration
}

// work describes the reads that a tenant needs.
type work struct {
	generation uint64 // of the tenant, before the lists were looked at
	// lists are due now. Those that only other tenants have read wait for all others.
	lists []*cache.Kind
	spare bool // lists has only such kinds
	// unread are in doubt, and nobody here reads them. Another owner may have them.
	unread []*cache.Kind
	// left counts the lists that are missing or in doubt, apart from the unread.
	left int
	// loaded is set if each list has been read at some time, and none of those left fails.
	loaded bool
	// verify is set if no list is left, but the tenant does not count as verified yet.
	verify bool
}

func (w *work) isDue() bool { return len(w.lists) > 0 || w.verify }

// isInDoubt reports whether a list was read before the last doubt of its kind.
func isInDoubt(s *cache.ListState) bool { return !s.Current && s.ReadAt != 0 }

// isSpare reports whether a list is in doubt, and no client has read it for this tenant.
func isSpare(s *cache.ListState) bool { return isInDoubt(s) && s.Interest < cache.TenantInterest }

// listWork returns the part of a tenant's work that concerns its lists.
func (l *loader) listWork(t *tenant, now time.Duration) work {
	w := work{generation: t.cache.Generation(), loaded: true}
	var spare []*cache.Kind
	for _, k := range l.kinds.Load().listed { // after the generation, which began later than the kinds
		s := t.cache.ListState(k)
		switch {
		case isInDoubt(&s) && s.Interest == cache.NoInterest && s.DueAt > now:
			w.unread = append(w.unread, k)
		case !s.Current:
			w.left++
			w.loaded = w.loaded && isInDoubt(&s) && s.Failures == 0
		}
		switch {
		case s.DueAt > now:
		case s.Current && len(l.leaders(t)) == 0: // the cache renews it
		case isSpare(&s):
			spare = append(spare, k)
		default:
			w.lists = append(w.lists, k)
		}
	}
	if len(w.lists) == 0 && len(spare) > 0 {
		w.lists, w.spare = spare, true
	}
	return w
}

// nextWork returns what is due for a tenant. After a doubt, a live tenant waits for a proof or
// a confirmation, because the reconnect begins another generation.
func (l *loader) nextWork(t *tenant, now time.Duration) work {
	w := l.listWork(t, now)
	proven := t.conn.isProven()

	t.mu.Lock()
	defer t.mu.Unlock()
	state := &t.load
	state.left = uint16(w.left)
	isFollowed := proven || state.confirmed == w.generation || t.state == Loading
	if !isFollowed || t.state == Subscribing || t.state == Draining {
		return work{generation: w.generation, left: w.left}
	}
	w.verify = w.left == 0 && state.verified != w.generation
	return w
}

// rank returns the place of the work in a queue.
func (w *work) rank(state State) rank {
	switch {
	case state != Live:
		return rankWaited
	case w.spare:
		return rankSpare
	}
	return rankLists
}

// newTask returns the task for some work, unless the tenant has one. With hurry, it replaces a task
// that still waits, once.
func (t *tenant) newTask(w *work, now time.Duration, hurry bool) (todo task, ok bool) {
	reads := t.cache.Reads()
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.load
	if l.queued && (!hurry || l.hurried || l.working) {
		return task{}, false
	}
	todo = t.claim()
	todo.rank, todo.reads = w.rank(t.state), l.recentReads(reads, now)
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
	if w.verify {
		t.load.verified = w.generation
	}
	if t.state == Loading && w.loaded {
		t.setState(Live, now)
	}
	t.recount()
}

// MeanRefreshAge returns the average age at which a node reads a list with this TTL again.
func MeanRefreshAge(ttl time.Duration) time.Duration { return cache.MeanRefreshAge(ttl) }

// MeanListTTL returns the TTL at which lists would be refreshed as often as lists with these TTLs
// are. There must be at least one.
func MeanListTTL(ttls []time.Duration) time.Duration {
	reads := 0.0 // per nanosecond
	for _, ttl := range ttls {
		reads += 1 / float64(ttl)
	}
	return time.Duration(math.Round(float64(len(ttls)) / reads))
}
