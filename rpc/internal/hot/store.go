package hot

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/puzpuzpuz/xsync/v4"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
)

const (
	// tickInterval is the time between two reports to the owners.
	tickInterval = 500 * time.Millisecond
	// idleTime is how long a tenant stays hot without a hit, and also how long one rests.
	idleTime = time.Minute
	// tenantBytes is about the memory of a tenant and its feed, without copies.
	tenantBytes = 1 << 10
	// tenantsShare divides the budget. The tenants themselves may use one part, and so may one copy.
	tenantsShare = 4
	// samples is the number of tenants or slots among which an eviction chooses.
	samples = 5
	// maxHeated limits the tenants that wait to be followed. The others become hot again.
	maxHeated = 256
)

// Config configures a [Store]. All fields but Registerer are required.
type Config struct {
	// Feeds configures the hub of the store.
	Feeds feed.Config
	// Budget returns the maximum memory of the store. 0 turns it off.
	Budget     func() int64
	Registerer prometheus.Registerer
}

// Store has the copies of a node.
type Store struct {
	hub        *feed.Hub
	dispatcher *dispatch.Dispatcher
	budget     func() int64
	metrics    metrics

	heat    heat
	repeats repeats
	heated  chan string

	byName  *xsync.Map[string, *Tenant]
	slots   *xsync.Map[uint64, *slot] // by [dispatch.EntryID]
	bytes   atomic.Int64
	bytesOf [ranks]atomic.Int64 // of the slots

	// The hub's lock guards the rest.
	tenants []*Tenant
	resting map[string]time.Time // until
	// These are exact after a tick, or nil. The coldest tenant yields to one newcomer.
	largest [ranks]*pool
	coldest *Tenant
}

// New returns an empty store. It keeps no copies unless [Store.Run] runs.
func New(cfg Config) *Store {
	cfg.Feeds.Registerer = nil
	cfg.Feeds.ReportsReads = true
	s := &Store{
		hub:        feed.NewHub(cfg.Feeds),
		dispatcher: cfg.Feeds.Dispatcher,
		budget:     cfg.Budget,
		heated:     make(chan string, maxHeated),
		byName:     xsync.NewMap[string, *Tenant](),
		slots:      xsync.NewMap[uint64, *slot](),
		resting:    make(map[string]time.Time),
	}
	s.metrics = newMetrics(cfg.Registerer, s)
	return s
}

// hot returns a hot tenant, or nil.
func (s *Store) hot(tenant string) *Tenant {
	t, _ := s.byName.Load(tenant)
	return t
}

// CountForward counts a decision that went to an owner. Only a yes that copies could have given
// heats a tenant, so strangers cannot.
func (s *Store) CountForward(tenant string, heats bool) {
	if t := s.hot(tenant); t != nil {
		t.decisions.forwards.Add(1)
	} else if heats && s.budget() > 0 {
		s.warm(tenant)
	}
}

// warm counts a forward that copies could have saved. Enough of them make a cold tenant hot.
func (s *Store) warm(tenant string) {
	if !s.heat.count(tenant, time.Now()) {
		return
	}
	select {
	case s.heated <- strings.Clone(tenant):
	default:
	}
}

// Run follows the hot tenants until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	for {
		select {
		case first := <-s.heated:
			s.runWhileHot(ctx, first)
		case <-ctx.Done():
			return nil
		}
	}
}

// runWhileHot returns when no tenant is hot. So an unused store has no timers.
func (s *Store) runWhileHot(ctx context.Context, first string) {
	defer s.hub.Use()()
	defer s.endAll()
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	s.follow(first)
	for s.byName.Size() > 0 {
		select {
		case tenant := <-s.heated:
			s.follow(tenant)
		case <-ticker.C:
			s.tick()
		case <-ctx.Done():
			return
		}
	}
}

func (s *Store) maxTenants() int { return int(s.budget() / tenantsShare / tenantBytes) }

// follow makes a tenant hot, if it may be.
func (s *Store) follow(name string) {
	s.hub.Lock()
	defer s.hub.Unlock()
	now := time.Now()
	_, isHot := s.byName.Load(name)
	if isHot || now.Before(s.resting[name]) {
		return
	}
	if len(s.tenants) >= s.maxTenants() && s.coldest != nil {
		s.end(s.coldest)
	}
	if len(s.tenants) >= s.maxTenants() {
		return
	}
	f := s.hub.Follow(name)
	if f == nil {
		return
	}
	t := &Tenant{
		store: s, name: name, feed: f, definitions: s.dispatcher.Definitions(),
		index: len(s.tenants), began: now, agedAt: now, hitAt: now,
	}
	for r := range ranks {
		t.pools[r] = pool{tenant: t, rank: r}
	}
	f.Add(t)
	s.tenants = append(s.tenants, t)
	s.byName.Store(name, t)
	t.charge(tenantBytes)
	s.fit(t)
}

// end makes a tenant cold.
func (s *Store) end(t *Tenant) {
	s.hub.End(t.feed)
	s.byName.Delete(t.name)
	t.Reset()
	t.charge(-t.bytes)
	t.hasEnded = true

	last := len(s.tenants) - 1
	s.tenants[t.index] = s.tenants[last]
	s.tenants[t.index].index = t.index
	s.tenants = slices.Delete(s.tenants, last, last+1)
	if s.coldest == t {
		s.coldest = nil
	}
}

func (s *Store) endAll() {
	s.hub.Lock()
	defer s.hub.Unlock()
	for len(s.tenants) > 0 {
		s.end(s.tenants[0])
	}
}

// tick reports the reads of all tenants, and ends those that are not worth their costs.
func (s *Store) tick() {
	s.hub.Lock()
	defer s.hub.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.resting, func(_ string, until time.Time) bool { return now.After(until) })
	s.largest = [ranks]*pool{}
	s.coldest = nil
	for _, t := range slices.Clone(s.tenants) {
		t.review(now)
		isUseless := now.Sub(t.hitAt) >= idleTime || !t.IsValid() || s.dispatcher.HasTenant(t.name)
		switch {
		case !t.changes.isPaidBy(t.hits()):
			s.resting[t.name] = now.Add(idleTime)
			s.end(t)
		case isUseless, len(s.tenants) > s.maxTenants():
			s.end(t)
		default:
			s.compare(t, now)
		}
	}
	if len(s.tenants) > 0 {
		s.fit(s.tenants[0])
	}
}

// compare notes whether a tenant is the largest or the coldest one so far. A new tenant has had no
// time for hits.
func (s *Store) compare(t *Tenant, now time.Time) {
	for r := range ranks {
		s.largest[r] = larger(&t.pools[r], s.largest[r])
	}
	isColder := s.coldest == nil || t.hits() < s.coldest.hits()
	if isColder && now.Sub(t.began) >= heatPeriod {
		s.coldest = t
	}
}
