package cache

import (
	"cmp"
	"context"
	"hash/maphash"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/tenantry/tenantry/cache/faults"
)

// Config configures a [Cache]. Fields without a default are required.
type Config struct {
	// Kinds lists all kinds. Kinds[i].ID is i. [Cache.ReplaceKinds] replaces them.
	Kinds []*Kind
	// Origin is the authoritative service.
	Origin Origin
	// Bound is how long a value stays FRESH without a proof from the bus, counted from the start of
	// the origin read that verified it (C0 b). Default 4 s.
	Bound time.Duration
	// ProofTTL is how long a proof from the bus is valid (C0 a). Default 3 s.
	ProofTTL time.Duration
	// OriginTimeout limits an origin read of one item, from the time when its request leaves. It
	// should be slightly longer than the timeout of Origin itself. Default 3 s.
	OriginTimeout time.Duration
	// SoftTimeout is how long a read of a reference kind waits for the origin before it accepts a
	// STALE value. The origin read continues. Default: no soft timeout.
	SoftTimeout time.Duration
	// MaxLag is how long the origin may show a value that is older than its event. Default: never.
	MaxLag time.Duration
	// MaxOutage is how long a critical entry stays PROVISIONAL after its TTL, while the origin fails
	// and the bus proves that no event is missing. Default: not at all.
	MaxOutage time.Duration
	// DecisionTimeout limits the wait of a decision for an origin that is behind an event. Default:
	// OriginTimeout.
	DecisionTimeout time.Duration
	// AdaptiveTTL adapts the TTLs of reference kinds to the reads. Default: fixed TTLs.
	AdaptiveTTL AdaptiveTTL
	// TenantBytes returns the memory budget of a tenant in bytes. It is called at each write and
	// must be fast. Default: 16 MiB for each tenant.
	TenantBytes func(tenant string) int64
	// NodeBytes is the memory budget of all tenants together; see [Cache.SetNodeBytes]. Default 1 GiB.
	NodeBytes int64
	// Faults gets the entries for which the origin returned to an older version. Default: a new log.
	Faults *faults.Log
	// Random decides the jitter of TTLs and of the pace, and the evictions. It must be safe for
	// concurrent use. Default: the global source of math/rand/v2.
	Random rand.Source
	// Logger defaults to none.
	Logger *slog.Logger
	// Registerer registers the metrics. Default: no metrics.
	Registerer prometheus.Registerer
}

// The defaults that the configuration documents.
const (
	defaultBound         = 4 * time.Second
	defaultProofTTL      = 3 * time.Second
	defaultOriginTimeout = 3 * time.Second
	defaultTenantBytes   = 16 << 20
	defaultNodeBytes     = 1 << 30
)

func (c Config) withDefaults() Config {
	c.Bound = cmp.Or(c.Bound, defaultBound)
	c.ProofTTL = cmp.Or(c.ProofTTL, defaultProofTTL)
	c.OriginTimeout = cmp.Or(c.OriginTimeout, defaultOriginTimeout)
	c.DecisionTimeout = cmp.Or(c.DecisionTimeout, c.OriginTimeout)
	c.NodeBytes = cmp.Or(c.NodeBytes, defaultNodeBytes)
	if c.TenantBytes == nil {
		c.TenantBytes = func(string) int64 { return defaultTenantBytes }
	}
	if c.Faults == nil {
		c.Faults = faults.New()
	}
	if c.Random == nil {
		c.Random = globalSource{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

type globalSource struct{}

func (globalSource) Uint64() uint64 { return rand.Uint64() }

// Cache holds the state that the tenants of a node share.
type Cache struct {
	cfg     Config
	clock   clock
	seed    maphash.Seed
	metrics *metrics
	tenants tenantSet
	budget  nodeBudget
	lag     lagRule
	events  *eventTimes
	commits *BusState // of the relayed kinds; see relayed.go
	// emptyTable is the table of each store until its first entry. It never changes.
	emptyTable *table

	kinds       atomic.Pointer[kindSet]
	adaptiveTTL atomic.Pointer[AdaptiveTTL]

	confirms     *confirmQueue
	refreshSlots chan struct{}       // one for each refresh in flight
	inFlight     *semaphore.Weighted // one for each flight, so that Run can wait for all of them
	// running ends with Run. It cancels the lists, and the requests that still wait for their turn.
	running context.Context //nolint:containedctx // of detached reads
	stop    context.CancelFunc

	observation observation
	vanishing   vanishing
	leader      Leader   // nil: this node reads for itself
	weakTags    sync.Map // by ID, the kinds whose validators miss changes
}

// maxInFlight exceeds any possible number of flights.
const maxInFlight = 1 << 40

// New returns a cache. Call [Cache.Run] to start its background work.
func New(cfg Config) *Cache {
	c := &Cache{
		cfg: cfg.withDefaults(), clock: newClock(), seed: maphash.MakeSeed(),
		emptyTable:   newTable(minSlots),
		refreshSlots: make(chan struct{}, maxRefreshes),
		inFlight:     semaphore.NewWeighted(maxInFlight),
	}
	c.running, c.stop = context.WithCancel(context.Background())
	c.budget.limit.Store(c.cfg.NodeBytes)
	c.budget.reduced = make(chan struct{}, 1)
	c.vanishing.probes = make(map[*Tenant]*probe)
	c.lag, c.events = newLagRule(&c.cfg), new(eventTimes)
	c.confirms, c.commits = newConfirmQueue(c.clock), c.NewBusState()
	c.kinds.Store(&kindSet{
		byID: cfg.Kinds, inUse: cfg.Kinds, criticalStale: criticalStale(cfg.Kinds),
		reads: growReads(nil, len(cfg.Kinds)), anyRelayed: anyRelayed(cfg.Kinds),
	})
	c.SetAdaptiveTTL(cfg.AdaptiveTTL)
	c.metrics = newMetrics(cfg.Registerer, c)
	return c
}

// Run confirms entries and removes expired ones until ctx ends. It then waits for the origin reads
// in flight, at most for OriginTimeout.
func (c *Cache) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.confirms.run(ctx) })
	g.Go(func() error { return c.runSweeps(ctx) })
	err := g.Wait()
	c.stop()
	_ = c.inFlight.Acquire(context.Background(), maxInFlight)
	defer c.inFlight.Release(maxInFlight)
	return err
}

// Now returns the current time on the clock of [Answer.AsOf].
func (c *Cache) Now() time.Duration { return time.Duration(c.clock.now()) }

// Bound returns [Config.Bound].
func (c *Cache) Bound() time.Duration { return c.cfg.Bound }

// ProofTTL returns [Config.ProofTTL].
func (c *Cache) ProofTTL() time.Duration { return c.cfg.ProofTTL }

// Bytes returns the bytes charged to all tenants.
func (c *Cache) Bytes() int64 { return c.budget.bytes.Load() }

// Budget returns the most bytes that all tenants may be charged with; see [Cache.SetNodeBytes].
func (c *Cache) Budget() int64 { return c.budget.limit.Load() }

// Entries returns the number of entries of a class, including absences and stubs.
func (c *Cache) Entries(class Class) int64 { return c.budget.entries[class].Load() }

// CountPassthrough counts a read of an on-demand kind that bypassed this cache, and its error.
func (c *Cache) CountPassthrough(k *Kind, err error) {
	if err != nil {
		c.readTotals(k)[resultFailed].Add(1)
		return
	}
	c.readTotals(k)[resultPassthrough].Add(1)
}

// hash returns the hash of a key. Each cache has its own seed, so that clients cannot choose keys
// that collide.
func (c *Cache) hash(key string) uint32 { return uint32(maphash.String(c.seed, key)) }

// tenantSet holds the active tenants of a node.
type tenantSet struct {
	mu      sync.Mutex
	tenants []*Tenant // unordered
}

func (s *tenantSet) add(t *Tenant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.index = len(s.tenants)
	s.tenants = append(s.tenants, t)
}

// remove removes a tenant. It does nothing if the tenant was removed before.
func (s *tenantSet) remove(t *Tenant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.tenants) - 1
	if t.index > last || s.tenants[t.index] != t {
		return
	}
	s.tenants[t.index] = s.tenants[last]
	s.tenants[t.index].index = t.index
	s.tenants[last] = nil
	s.tenants = s.tenants[:last]
}

func (s *tenantSet) all() []*Tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tenants)
}

// sampledTenants is the number of tenants among which largest searches. Tenants are stored in the
// order of activation, which does not depend on their size: the largest of a few is large.
const sampledTenants = 8

// largest returns the tenant with the most bytes among t and a random sample.
func (s *tenantSet) largest(t *Tenant) *Tenant {
	largest := t
	for o := range s.sample {
		if o.Bytes() > largest.Bytes() {
			largest = o
		}
	}
	return largest
}

// sample yields a few tenants from a random place. It holds the lock of the set meanwhile.
func (s *tenantSet) sample(yield func(*Tenant) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := rand.IntN(len(s.tenants) + 1)
	for i := range min(sampledTenants, len(s.tenants)) {
		if !yield(s.tenants[(first+i)%len(s.tenants)]) {
			return
		}
	}
}

// Class decides how an entry is kept and how its reads fail.
type Class uint8

const (
	// Critical entries are set by events, loaded as lists, and evicted last. A critical entry is
	// never served after an event has announced a change of its value.
	Critical Class = iota
	// Reference entries are read on demand and invalidated by events.
	Reference
	// OnDemand values pass through and are never kept.
	OnDemand
)

// String returns the class as configuration and metrics spell it.
func (c Class) String() string {
	return [...]string{"critical", "reference", "on-demand"}[c]
}

// Kind describes a kind of data. Kinds are compared by pointer. A [Cache] gets all of its kinds in
// [Config.Kinds].
type Kind struct {
	// ID is the index of the kind in [Config.Kinds], or what [Cache.ReplaceKinds] has set.
	ID int
	// Name is the configured name, such as "credit-config".
	Name  string
	Class Class
	// TTL limits the time since an entry was last verified, with a jitter of ± 10 % (C10).
	TTL time.Duration
	// NegativeTTL is the TTL of an item that does not exist at the origin.
	NegativeTTL time.Duration
	// MaxStale is how long an entry may be served STALE after it was last known to be current, while
	// the origin is unreachable or too slow (C9).
	MaxStale time.Duration
	// ConfirmAfter is the delay from the first unversioned event for an entry to the origin read
	// that confirms it (C4). Zero means that the publisher guarantees the order of its events:
	// unversioned values are then never PROVISIONAL.
	ConfirmAfter time.Duration
	// Listed reports whether the origin has a list of a tenant's entries of this kind.
	Listed bool
	// ListOnly marks a kind without a route for single items. [Origin.Get] searches its list.
	ListOnly bool
	// Snapshot reports whether the pages of a list show one consistent state. Only then does a list
	// of several pages make the kind complete (C10).
	Snapshot bool
	// Bulk marks a critical kind that grows with the tenant, such as one with an entry for each user.
	// Its entries are evicted before those of other critical kinds, and never evict them.
	Bulk bool
	// NoEvents marks a kind whose changes nobody publishes. The bus proves nothing about it, so
	// [Config.MaxOutage] does not apply.
	NoEvents bool
	// NoLag marks a kind whose origin shows each change before its event, as the primary of a database
	// does. [Config.MaxLag] does not apply.
	NoLag bool
	// CheckEvents gives an event with a value and a version one origin read in the background, because
	// its transaction may have been rolled back. It needs [Config.MaxLag].
	CheckEvents bool
	// Relayed marks a kind whose changes come from the outbox of a database. [Cache.ProveCommits]
	// gives its proofs, and a doubt of a bus connection does not concern it.
	Relayed bool
	// Definition is a hash of the topics, expressions, and origin of the kind. Nodes exchange
	// entries only if their definitions are equal.
	Definition uint64
}
