package cache

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// pendingConfirms holds the keys of a store that the origin must confirm: those of entries
// with an unconfirmed flag (C3, C4). Guarded by the tenant's mutex.
type pendingConfirms struct {
	due      map[string]instant  // by key
	oneByOne map[string]struct{} // keys that a list read did not confirm
}

const (
	// listThreshold is the number of pending keys above which one list read replaces their single
	// reads (C4), if the node has not read that list yet. Otherwise it is keysPerPage for each page.
	listThreshold, keysPerPage = 20, 4
	// listedPerRead is the number of listed items that cost the origin about one single read.
	listedPerRead = 50
	// maxConfirms limits the confirmations in flight on a node. They are background work and must
	// not slow down the reads of clients.
	maxConfirms = 16
	// recheckAfter is the delay before a document below the floor is read again, for kinds without
	// ConfirmAfter.
	recheckAfter = 200 * time.Millisecond
	// maxBackoff limits the delay between failed confirmations.
	maxBackoff = 30 * time.Second
)

// scheduleConfirm schedules an origin read that confirms a key, unless an earlier one is pending.
// Callers hold the tenant's mutex.
func (s *store) scheduleConfirm(key string, after time.Duration) {
	if s.confirms == nil {
		s.confirms = &pendingConfirms{
			due: make(map[string]instant), oneByOne: make(map[string]struct{}),
		}
	}
	c := s.tenant.cache
	due := c.clock.now().add(after)
	if earlier, pending := s.confirms.due[key]; pending && earlier <= due {
		return
	}
	s.confirms.due[key] = due
	c.confirms.add(confirmTask{s, due})
}

// followUp schedules another confirmation if an entry still needs one after an origin read. After a
// failure, the delay is the time since the event, so it doubles with each try. Callers hold the
// tenant's mutex.
func (s *store) followUp(key string, failed bool) {
	e := s.entry(key)
	if e == nil || !e.has(unconfirmed) {
		s.confirmed(key)
		return
	}
	if s.postpone(key, e) {
		if s.confirms != nil {
			delete(s.confirms.due, key)
		}
		s.confirmed(key)
		return
	}
	after := cmp.Or(s.kind.ConfirmAfter, recheckAfter)
	if failed {
		age := s.tenant.cache.clock.now().sub(e.verified)
		after = min(max(2*after, age), max(after, maxBackoff))
	}
	s.scheduleConfirm(key, after)
}

// confirmed removes a key that needs no further confirmation.
func (s *store) confirmed(key string) {
	if s.confirms != nil {
		delete(s.confirms.oneByOne, key)
		s.freeConfirms()
	}
}

func (s *store) freeConfirms() {
	if c := s.confirms; len(c.due) == 0 && len(c.oneByOne) == 0 {
		s.confirms = nil
	}
}

// confirmTask is the time at which a store has keys to confirm or claims to review.
type confirmTask struct {
	store *store
	due   instant
}

// takeDue removes and returns the keys that are due. With list set, one list read should confirm
// them, and the result includes keys that are not due yet.
func (t confirmTask) takeDue() (keys []string, list bool) {
	s := t.store
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	if s.isClosed() {
		return nil, false
	}
	now := s.tenant.cache.clock.now()
	s.review(now)
	c := s.confirms
	if c == nil {
		return nil, false
	}
	anyDue, listable := c.count(now)
	if !anyDue {
		return nil, false
	}
	list = s.load == nil && s.prefersList(listable) // a second load would wait with its slot
	for key, due := range c.due {
		if _, single := c.oneByOne[key]; due <= now || list && !single {
			keys = append(keys, key)
			delete(c.due, key)
		}
	}
	s.freeConfirms()
	return keys, list
}

// prefersList reports whether the list is cheaper than single reads of some keys. Callers hold the
// tenant's mutex.
func (s *store) prefersList(keys int) bool {
	threshold := cmp.Or(keysPerPage*int(s.schedule.pages), listThreshold)
	return s.kind.Listed && keys > max(threshold, s.table.Load().entries/listedPerRead)
}

// count reports whether any key is due, and counts the keys that a list read may confirm.
func (c *pendingConfirms) count(now instant) (anyDue bool, listable int) {
	for key, due := range c.due {
		anyDue = anyDue || due <= now
		if _, single := c.oneByOne[key]; !single {
			listable++
		}
	}
	return anyDue, listable
}

// confirmOne starts the origin read that confirms an entry, and reports whether the read took the
// slot. A flight with a valid lease began after the last event, so it confirms the entry too.
func (t confirmTask) confirmOne(key string, slot chan struct{}) bool {
	s, tenant := t.store, t.store.tenant
	tenant.mu.Lock()
	defer tenant.mu.Unlock()
	e := s.entry(key)
	if s.isClosed() || e == nil || !e.has(unconfirmed) {
		s.confirmed(key)
		return false
	}
	if c := s.claims.byKey[key]; c != nil && c.asksLeader {
		c.asksLeader = false
		go s.checkAtLeader(e, slot)
		return true
	}
	item := itemKey{s.kind, key}
	confirms := func(f *flight) bool { return !f.revoked && (f.isRecheck || !e.has(recheck)) }
	if _, found := tenant.flights.find(item, confirms); found {
		return false
	}
	f := tenant.startFlight(context.Background(), item, demand.Background, slot)
	f.isRecheck = e.has(recheck)
	return true
}

// confirmByList reads the list once for many keys. Keys that it does not confirm are then read one
// by one.
func (t confirmTask) confirmByList(ctx context.Context, keys []string) {
	s := t.store
	fetch := s.tenant.newFetch(s.kind, demand.Background, noWait)
	fetch.demand.OverdueIn(s.cfg.Bound)
	err := fetch.run(ctx)
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	for _, key := range keys {
		s.followUp(key, err != nil && !errors.Is(err, ErrAbsent))
		if s.confirms == nil {
			continue
		}
		if _, pending := s.confirms.due[key]; pending {
			s.confirms.oneByOne[key] = struct{}{}
		}
	}
}

// confirmQueue holds the confirmations of a node, ordered by time. It has one task for each pending
// key. The tasks of keys that a list read has confirmed stay until they are due.
type confirmQueue struct {
	clock clock
	slots chan struct{} // one for each confirmation in flight
	wake  chan struct{} // capacity 1; receives when a task is added

	mu    sync.Mutex
	tasks confirmHeap
}

func newConfirmQueue(c clock) *confirmQueue {
	return &confirmQueue{
		clock: c, slots: make(chan struct{}, maxConfirms), wake: make(chan struct{}, 1),
	}
}

func (q *confirmQueue) add(task confirmTask) {
	q.mu.Lock()
	heap.Push(&q.tasks, task)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// next removes and returns the first task if it is due. Otherwise it returns the time until then.
func (q *confirmQueue) next() (task confirmTask, wait time.Duration, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.tasks) == 0 {
		return task, time.Hour, false
	}
	if wait = q.tasks[0].due.sub(q.clock.now()); wait > 0 {
		return task, wait, false
	}
	return heap.Pop(&q.tasks).(confirmTask), 0, true
}

// run starts the confirmations that are due until ctx ends.
func (q *confirmQueue) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		task, wait, due := q.next()
		if due {
			q.confirm(ctx, &running, task)
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-q.wake:
		case <-ctx.Done():
			timer.Stop()
			return nil
		}
		timer.Stop()
	}
}

// confirm starts the origin reads for the due keys of a task. It waits for a free slot for each.
func (q *confirmQueue) confirm(ctx context.Context, running *sync.WaitGroup, task confirmTask) {
	keys, list := task.takeDue()
	if list {
		if q.takeSlot(ctx) {
			running.Go(func() {
				defer func() { <-q.slots }()
				task.confirmByList(ctx, keys)
			})
		}
		return
	}
	for _, key := range keys {
		if q.takeSlot(ctx) && !task.confirmOne(key, q.slots) {
			<-q.slots
		}
	}
}

func (q *confirmQueue) takeSlot(ctx context.Context) bool {
	select {
	case q.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// confirmHeap orders tasks by time. It implements [heap.Interface].
type confirmHeap []confirmTask

func (h confirmHeap) Len() int           { return len(h) }
func (h confirmHeap) Less(i, j int) bool { return h[i].due < h[j].due }
func (h confirmHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *confirmHeap) Push(x any)        { *h = append(*h, x.(confirmTask)) }
func (h *confirmHeap) Pop() any {
	old := *h
	last := len(old) - 1
	x := old[last]
	old[last] = confirmTask{}
	*h = old[:last]
	return x
}
