package audit

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// item identifies an item in one activation of a tenant.
type item struct {
	tenant *cache.Tenant
	kind   *cache.Kind
	key    string
}

const (
	// restTime is the shortest time between two samples of an item.
	restTime = 10 * time.Second
	// replaceOneIn is the share of the offers that enter a full queue.
	replaceOneIn = 16
)

// readQueue holds the items that clients have read. Each is in it once, so a hot item gets no more
// samples than a rare one. In a full queue, new items replace random ones.
type readQueue struct {
	limit int

	mu      sync.Mutex
	waiting []waitingItem // by due
	queued  map[item]struct{}
	resting map[item]time.Time // until
}

type waitingItem struct {
	item
	due time.Time
}

func newReadQueue(limit int) *readQueue {
	return &readQueue{
		limit: limit, queued: make(map[item]struct{}), resting: make(map[item]time.Time),
	}
}

// tryOffer adds an item without waiting. It reports false if the queue is busy.
func (q *readQueue) tryOffer(it item) bool {
	if !q.mu.TryLock() {
		return false
	}
	defer q.mu.Unlock()
	if len(q.waiting) < q.limit || rand.IntN(replaceOneIn) == 0 {
		q.insert(it, time.Now())
	}
	return true
}

// postpone returns an item to the queue.
func (q *readQueue) postpone(it item, d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.insert(it, time.Now().Add(d))
}

func (q *readQueue) insert(it item, due time.Time) {
	if _, ok := q.queued[it]; ok {
		return
	}
	if len(q.waiting) >= q.limit {
		q.remove(rand.IntN(len(q.waiting)))
	}
	if until := q.resting[it]; until.After(due) {
		due = until
	}
	at := sort.Search(len(q.waiting), func(i int) bool { return q.waiting[i].due.After(due) })
	q.waiting, q.queued[it] = slices.Insert(q.waiting, at, waitingItem{it, due}), struct{}{}
}

func (q *readQueue) remove(i int) item {
	it := q.waiting[i].item
	q.waiting = slices.Delete(q.waiting, i, i+1)
	delete(q.queued, it)
	return it
}

// next removes the item that has been due for the longest time.
func (q *readQueue) next() (item, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for now := time.Now(); len(q.waiting) > 0 && !q.waiting[0].due.After(now); {
		it := q.remove(0)
		if !q.resting[it].After(now) {
			return it, true
		}
		q.insert(it, now)
	}
	return item{}, false
}

// items returns the waiting items.
func (q *readQueue) items() []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := make([]item, len(q.waiting))
	for i, w := range q.waiting {
		items[i] = w.item
	}
	return items
}

// rest records an origin read of an item.
func (q *readQueue) rest(it item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.resting[it] = time.Now().Add(restTime)
}

// restLeft returns the time until the next origin read of an item may begin.
func (q *readQueue) restLeft(it item) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return max(0, time.Until(q.resting[it]))
}

// sweep forgets the rests that are over.
func (q *readQueue) sweep() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(q.resting, func(_ item, until time.Time) bool { return !until.After(now) })
}

// followed holds the tenants that have a watch. A node does not see the reads of a near cache, so
// all their entries count as read.
type followed struct {
	mu      sync.Mutex
	tenants map[*cache.Tenant]*followers
}

type followers struct {
	watches int
	// absent has the latest absences that clients have read. A complete kind has no entries for them.
	absent []item
}

// maxAbsent limits the remembered absences of a tenant.
const maxAbsent = 32

// add changes the number of a tenant's watches.
func (f *followed) add(t *cache.Tenant, watches int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.tenants[t] == nil {
		f.tenants[t] = new(followers)
	}
	if f.tenants[t].watches += watches; f.tenants[t].watches == 0 {
		delete(f.tenants, t)
	}
}

func (f *followed) noteAbsent(it item) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if of := f.tenants[it.tenant]; of != nil && !slices.Contains(of.absent, it) {
		of.absent = append(of.absent[max(0, len(of.absent)+1-maxAbsent):], it)
	}
}

// absences returns the absences of a tenant, and whether it is still followed.
func (f *followed) absences(t *cache.Tenant) ([]item, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if of := f.tenants[t]; of != nil {
		return of.absent, true
	}
	return nil, false
}

// tour yields the items of all followed tenants again and again. The zero item ends each pass.
func (f *followed) tour(yield func(item) bool) {
	for yield(item{}) {
		f.mu.Lock()
		tenants := slices.Collect(maps.Keys(f.tenants))
		f.mu.Unlock()
		// A stable order keeps the time between two samples of an item at one pass.
		slices.SortFunc(tenants, func(a, b *cache.Tenant) int { return cmp.Compare(a.Name(), b.Name()) })
		for _, t := range tenants {
			if !f.visit(t, yield) {
				return
			}
		}
	}
}

func (f *followed) visit(t *cache.Tenant, yield func(item) bool) bool {
	for kind, key := range t.Items() {
		if _, ok := f.absences(t); !ok {
			break
		}
		if !yield(item{t, kind, key}) {
			return false
		}
	}
	absent, _ := f.absences(t)
	return !slices.ContainsFunc(absent, func(it item) bool { return !yield(it) })
}
