package audit

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// Config configures an [Auditor]. All fields except Registerer are required.
type Config struct {
	Cache *cache.Cache
	// PerSecond is the ceiling of origin reads for samples. With 0, only operators compare.
	PerSecond int
	// MaxLag is how long the origin may show a value that is older than its event.
	MaxLag time.Duration
	// HasRoom reports whether the origin can take a read without delaying one of a client.
	HasRoom func(tenant string, kind *cache.Kind) bool
	// Heal invalidates an entry on the other owners, and has its kind verified. It must not wait.
	Heal       func(*Disagreement)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Auditor compares the answers of a cache with the origin.
type Auditor struct {
	*ledger

	cfg      Config
	limiter  *rate.Limiter
	budget   *budget
	reads    *readQueue
	followed followed
	suspects *suspects
	habits   habits
}

// New returns an auditor that observes the cache. Call it before the first read.
func New(cfg Config) *Auditor {
	a := &Auditor{
		cfg: cfg, ledger: newLedger(cfg.Logger, cfg.Registerer),
		limiter:  rate.NewLimiter(rate.Limit(max(cfg.PerSecond, 1)), 1+cfg.PerSecond/100),
		budget:   newBudget(cfg.PerSecond),
		reads:    newReadQueue(min(max(25*cfg.PerSecond, 250), 4096)),
		followed: followed{tenants: make(map[*cache.Tenant]*followers)},
		suspects: newSuspects(),
		habits:   habits{kinds: make(map[*cache.Kind]habit)},
	}
	if cfg.PerSecond > 0 {
		cfg.Cache.Observe(a)
	}
	return a
}

// Served implements [cache.Observer].
func (a *Auditor) Served(t *cache.Tenant, kind *cache.Kind, key string) bool {
	return a.reads.tryOffer(item{t, kind, key})
}

// Replaced implements [cache.Observer].
func (a *Auditor) Replaced(t *cache.Tenant, kind *cache.Kind, key string, served cache.Sample,
	origin cache.Answer) {
	c := newComparison(item{t, kind, key}, served, origin)
	c.replaced = true
	if !a.isExcused(c) && !a.isNoise(c) {
		a.suspects.add(c)
	}
}

// CountAnswer counts a decision or a read. Twelve of them allow an origin read.
func (a *Auditor) CountAnswer() { a.budget.earn(answerWeight) }

// CountInputs counts reads of a client that decides for itself, each as a quarter of an answer.
func (a *Auditor) CountInputs(n int64) { a.budget.earn(min(n*inputWeight, a.budget.limit)) }

// Follow changes the number of a tenant's watches. While it has any, all its entries count as read.
func (a *Auditor) Follow(t *cache.Tenant, watches int) { a.followed.add(t, watches) }

const (
	// workers is the number of concurrent verdicts, and of concurrent reads of a full audit.
	workers = 4
	// renewInterval is the time after which the cache reports the read of an item again.
	renewInterval = time.Second
	// idleTime is the pause when no item is due.
	idleTime = 200 * time.Millisecond
	// minAge is the age from which a value is worth a sample. It exceeds the resolution of most
	// timestamps, so a document that agrees contains no clock.
	minAge = 2 * time.Second
	// followedTurn gives followed tenants one of this many samples, and all that reads leave unused.
	followedTurn = 8
	// followedInterval is the time between samples of followed tenants that need no traffic. It is
	// for the whole node, because thousands of tenants may be followed and nearly idle.
	followedInterval = 4 * time.Second
	// gatherTime is how long samples of relayed kinds wait for each other. Their reads then share
	// statements, and a database pays mostly for the statement.
	gatherTime = 2 * time.Second
	// maxSamples limits the samples that start together, and the others in flight.
	maxSamples = 32
	// maxLooks limits the items of one source that the search for a sample examines.
	maxLooks = 256
)

// Run takes samples and judges differences until ctx ends.
func (a *Auditor) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for range workers {
		running.Go(func() { a.judgeSuspects(ctx) })
	}
	if a.cfg.PerSecond > 0 {
		running.Go(func() { a.takeSamples(ctx) })
	}
	for wakeup.Sleep(ctx, renewInterval) == nil {
		a.cfg.Cache.RenewObserver()
		a.reads.sweep()
		a.noteAbsences()
	}
}

// noteAbsences adds the absences that clients of followed tenants have read to the tour. A near
// cache reads each only once, and without traffic they would never leave the queue.
func (a *Auditor) noteAbsences() {
	for _, it := range a.reads.items() {
		if _, followed := a.followed.absences(it.tenant); !followed {
			continue
		}
		if answer, ok := it.tenant.Peek(it.kind, it.key); ok && answer.Absent {
			a.followed.noteAbsent(it)
		}
	}
}

func (a *Auditor) takeSamples(ctx context.Context) {
	tour, stop := iter.Pull(a.followed.tour)
	defer stop()
	var alone, together errgroup.Group
	alone.SetLimit(min(workers+a.cfg.PerSecond/4, maxSamples)) // enough for reads of 250 ms
	together.SetLimit(maxSamples)
	var gathered []item
	var nextFree, nextBatch time.Time
	for turn := 0; ctx.Err() == nil; {
		if !time.Now().Before(nextBatch) || len(gathered) == maxSamples {
			for _, it := range gathered {
				together.Go(func() error { return a.sample(ctx, it) })
			}
			gathered = nil
			nextBatch = time.Now().Add(gatherTime)
		}
		var it item
		var ok bool
		if !time.Now().Before(nextFree) {
			it, ok = a.choose(tour)
		}
		if ok {
			nextFree = time.Now().Add(followedInterval)
		} else if it, ok = a.buy(tour, turn); ok {
			turn++
		}
		if !ok {
			_ = wakeup.Sleep(ctx, idleTime)
			continue
		}
		if a.limiter.Wait(ctx) != nil {
			break
		}
		a.reads.rest(it)
		if it.kind.Relayed {
			gathered = append(gathered, it)
		} else {
			alone.Go(func() error { return a.sample(ctx, it) })
		}
	}
	_ = alone.Wait() // the reader of the origin reports its own faults
	_ = together.Wait()
}

// buy chooses an item if the traffic allows a sample, and pays for it.
func (a *Auditor) buy(tour func() (item, bool), turn int) (item, bool) {
	if !a.budget.allowsRead() {
		return item{}, false
	}
	first, second := a.reads.next, tour
	if turn%followedTurn == 0 {
		first, second = second, first
	}
	it, ok := a.choose(first)
	if !ok {
		it, ok = a.choose(second)
	}
	if ok {
		a.budget.payRead()
	}
	return it, ok
}

// choose returns the next item of a source that is worth a sample now.
func (a *Auditor) choose(next func() (item, bool)) (item, bool) {
	for range maxLooks {
		it, _ := next()
		if it.tenant == nil {
			break
		}
		served, ok := it.tenant.Sample(it.kind, it.key)
		if ok && served.Absent {
			a.followed.noteAbsent(it)
		}
		switch {
		case !ok, a.reads.restLeft(it) > 0, a.suspects.has(it):
		case served.Age < minAge:
			a.reads.postpone(it, minAge-served.Age)
		case a.hasRoom(it):
			return it, true
		}
	}
	return item{}, false
}

func (a *Auditor) hasRoom(it item) bool { return a.cfg.HasRoom(it.tenant.Name(), it.kind) }

// sample compares an item with the origin. A difference waits for its verdict.
func (a *Auditor) sample(ctx context.Context, it item) error {
	if !a.hasRoom(it) { // clients have taken it since the choice
		return nil
	}
	c, err := a.compare(ctx, it)
	if c != nil && a.firstLook(c) == Differs {
		a.suspects.add(c)
	}
	return err
}

// compare reads an item from memory and from the origin. It returns nil without a FRESH answer.
func (a *Auditor) compare(ctx context.Context, it item) (*comparison, error) {
	served, ok := it.tenant.Sample(it.kind, it.key)
	if !ok {
		return nil, nil
	}
	origin, err := a.fetch(ctx, it)
	if err != nil {
		return nil, err
	}
	return newComparison(it, served, origin), nil
}

func (a *Auditor) fetch(ctx context.Context, it item) (cache.Answer, error) {
	a.reads.rest(it)
	origin, err := it.tenant.Fetch(ctx, it.kind, it.key)
	return clip(origin), err
}

// A pace waits until the next origin read may begin.
type pace = func(context.Context) error

// awaitTurn delays a read that must happen. It yields to clients for up to a second.
func (a *Auditor) awaitTurn(ctx context.Context, it item, wait pace) error {
	err := wait(ctx)
	for left := time.Second; err == nil && left > 0 && !a.hasRoom(it); left -= idleTime {
		err = wakeup.Sleep(ctx, idleTime)
	}
	return err
}
