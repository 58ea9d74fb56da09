package near

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"
)

// MinSize is the least size of a store that is sure to hold the usual inputs of one decision.
const MinSize = 4 << 10

// Store holds the copies of all sessions of a client.
type Store struct {
	started time.Time
	size    int64
	seed    maphash.Seed

	// mu serializes all writes to the store, its shelves, and its tenants. No lookup takes it.
	mu       sync.Mutex
	list     []*tenant // in no order
	stats    Stats
	history  history
	shortage shortage

	indexMu sync.RWMutex
	index   map[uint64]*tenant // by the hash of the name, which saves a cache miss
}

// Stats describes a store.
type Stats struct {
	Copies, Bytes    int64
	Drops, Evictions uint64
}

// NewStore returns a store of size bytes, which must be positive.
func NewStore(size int64) *Store {
	s := &Store{
		started: time.Now(), size: size, seed: maphash.MakeSeed(), index: make(map[uint64]*tenant),
	}
	s.history = history{calls: make(map[uint64]uint64), aged: s.Now()}
	return s
}

// Now reads the clocks.
func (s *Store) Now() Instant {
	now := time.Now()
	return Instant{now.Sub(s.started), time.Duration(now.UnixNano())}
}

// View returns the copies of a tenant.
func (s *Store) View(scope uint64, tenant string, now Instant) View {
	t := s.find(name{scope, tenant})
	if t == nil {
		return View{}
	}
	// The lease comes first: a pong vouches only for copies that are left after the drops before it.
	lease := t.shelf.Lease()
	if !lease.runs(now) {
		return View{}
	}
	return View{Lease: lease, tenant: t, now: now}
}

// Holder returns the shelf of a tenant's copies, also after they were dropped, or nil.
func (s *Store) Holder(scope uint64, tenant string) *Shelf {
	if t := s.find(name{scope, tenant}); t != nil {
		return t.shelf
	}
	return nil
}

func (s *Store) hash(n name) uint64 { return maphash.String(s.seed, n.tenant) + n.scope }

// find returns the tenant with a name, or nil.
func (s *Store) find(n name) *tenant {
	hash := s.hash(n)
	s.indexMu.RLock()
	t := s.index[hash]
	s.indexMu.RUnlock()
	if t == nil || t.name != n {
		return nil
	}
	return t
}

// Stats returns the current numbers.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// open returns the tenant with a name in a feed. Its copies from another session end.
func (s *Store) open(n name, shelf *Shelf, f *feed) *tenant {
	old := s.index[s.hash(n)]
	if old != nil && old.name == n && old.feed == f {
		return old
	}
	if old != nil {
		s.close(old)
	}
	n.tenant = strings.Clone(n.tenant)
	t := &tenant{name: n, shelf: shelf, feed: f, table: table{seed: s.seed}}
	t.calls.Store(s.recall(n) + 1)
	t.called.Store(int64(s.Now().monotonic))
	t.place, s.list = len(s.list), append(s.list, t)
	f.tenants = append(f.tenants, t)
	s.stats.Bytes += t.size()
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	s.index[s.hash(n)] = t
	return t
}

// close forgets a tenant and its copies. Loops over the tenants of its feed may go on.
func (s *Store) close(t *tenant) {
	s.remember(t)
	s.clear(t) // views may still have it
	s.stats.Bytes -= t.size()
	i := slices.Index(t.feed.tenants, t)
	t.feed.tenants = slices.Concat(t.feed.tenants[:i], t.feed.tenants[i+1:])
	last := s.list[len(s.list)-1]
	s.list[t.place], last.place = last, t.place
	s.list = slices.Delete(s.list, len(s.list)-1, len(s.list))
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	delete(s.index, s.hash(t.name))
}

// change runs a change of a tenant that lookups see as one step, and counts its effect.
func (s *Store) change(t *tenant, apply func()) {
	size, count := t.size(), t.table.count
	t.mu.Lock()
	apply()
	t.mu.Unlock()
	s.stats.Bytes += t.size() - size
	s.stats.Copies += int64(t.table.count - count)
}

// clear deletes the copies of a tenant.
func (s *Store) clear(t *tenant) {
	s.change(t, func() { t.table, t.data, t.aliases = table{seed: s.seed}, 0, nil })
	t.absences = 0
}

// remove deletes the copy of an entry, if there is one.
func (s *Store) remove(t *tenant, e entry) {
	if i := t.table.index(e); i >= 0 {
		s.change(t, func() { t.remove(i) })
	}
}

// put puts a copy in the place of any other of its entry, unless it would push out most others,
// or is one absence too many. The caller then makes room.
func (s *Store) put(t *tenant, c record) {
	if !s.admits(t, c) {
		s.remove(t, c.entry())
		return
	}
	if room := 2 * c.size(); room > s.size || t.table.headBytes > maxHeadBytes {
		s.remove(t, c.entry())
		s.evicted(t, c, room)
		return
	}
	s.shortage.kept(s.identify(t, c))
	s.change(t, func() {
		var hits uint32
		if i := t.table.index(c.entry()); i >= 0 {
			hits = t.table.hits(i)
			t.remove(i)
		}
		t.add(c, hits)
	})
}

// removeExpired deletes the copies of a tenant that have not counted for some time.
func (s *Store) removeExpired(t *tenant, now Instant, grace time.Duration) {
	var expired []entry
	for i := range t.table.slots {
		if t.table.isFree(i) {
			continue
		}
		if t.table.head(i).term().left(now) <= -grace {
			expired = append(expired, t.table.head(i).entry())
		}
	}
	for _, e := range expired {
		s.remove(t, e)
	}
}
