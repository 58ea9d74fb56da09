package guard

import (
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

// testConfig returns the defaults of a node.
func testConfig() Config {
	return Config{
		Timeout: 2 * time.Second, Retries: 2, Concurrency: 64, MaxWaiting: 4096, MaxTenantWaiting: 2048,
		TenantConcurrency: func(string) int { return 0 }, TenantShare: 8,
		TenantRefused: func(string) {},
		StreamWaits:   func() {}, Faults: faults.New(),
	}
}

func newGuard(t *testing.T, cfg Config) *Guard {
	t.Helper()
	g, err := New(cfg, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func newGuards(t *testing.T, n int) []*Guard {
	t.Helper()
	all := make([]*Guard, n)
	for i := range all {
		all[i] = newGuard(t, testConfig())
	}
	return all
}

func at(ctx context.Context, p demand.Priority) context.Context {
	return demand.With(ctx, demand.New(p, nil))
}

// fakeExchange is an exchange that always has a connection.
type fakeExchange struct{ answered bool }

func (x *fakeExchange) Progress() Progress {
	return Progress{Connected: true, Answered: x.answered}
}

func (*fakeExchange) Details() Details { return Details{} }

// simOrigin is a service with a number of workers and an unbounded queue. It finishes requests
// whose callers have left.
type simOrigin struct {
	noTransit bool // no attempt outlasts its deadline; only for tests with one reader

	mu       sync.Mutex
	workers  []time.Time // when each is free again; none: no limit
	latency  func(Route) time.Duration
	refuse   func(Route) error // may be nil
	log      []simRequest
	refused  int
	backlogs int
	served   map[*Guard]int
}

type simRequest struct {
	arrived, started, ended time.Time
	wasted                  bool
}

func newOrigin(workers int, latency time.Duration) *simOrigin {
	return &simOrigin{
		workers: make([]time.Time, workers), latency: constant(latency),
		served: make(map[*Guard]int),
	}
}

func constant(d time.Duration) func(Route) time.Duration {
	return func(Route) time.Duration { return d }
}

// change changes the origin while it serves. Requests that have arrived keep their times.
func (o *simOrigin) change(workers int, latency time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	slices.SortFunc(o.workers, func(a, b time.Time) int { return b.Compare(a) })
	o.workers = append(o.workers, make([]time.Time, workers)...)[:workers]
	o.latency = constant(latency)
}

// schedule returns when a request that arrives now ends.
func (o *simOrigin) schedule(rt Route, deadline time.Time,
	work func(Route) time.Duration) (time.Time, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if o.refuse != nil {
		if err := o.refuse(rt); err != nil {
			o.refused++
			return now.Add(time.Millisecond), err
		}
	}
	r := simRequest{arrived: now, started: now}
	worker := new(time.Time)
	if len(o.workers) > 0 {
		worker = &o.workers[slices.Index(o.workers, slices.MinFunc(o.workers, time.Time.Compare))]
	}
	if worker.After(now) {
		r.started = *worker
	}
	r.ended = r.started.Add(work(rt))
	r.wasted = !r.ended.Before(deadline)
	*worker = r.ended
	o.log = append(o.log, r)
	return r.ended, nil
}

// request returns a read and the function for its attempts.
func (o *simOrigin) request(rt Route) (Read, func(context.Context) error) {
	x := &fakeExchange{}
	return Read{Route: rt, Kind: "kind", Exchange: x}, func(ctx context.Context) error {
		transit := time.Duration(crc32.ChecksumIEEE(fmt.Append(nil, rt)) % 500_000)
		if o.noTransit {
			transit = 0
		}
		return o.serve(ctx, x, rt, transit, func(rt Route) time.Duration { return o.latency(rt) })
	}
}

// serve makes one attempt. With different transit times, no two requests arrive or time out at the
// same instant, so their order does not depend on the scheduler.
func (o *simOrigin) serve(ctx context.Context, x *fakeExchange, rt Route, transit time.Duration,
	work func(Route) time.Duration) error {
	time.Sleep(transit)
	deadline, _ := ctx.Deadline()
	end, err := o.schedule(rt, deadline, work)
	select {
	case <-time.After(time.Until(end)):
		x.answered = true
		return err
	case <-ctx.Done():
		time.Sleep(transit)
		x.answered = false
		return ctx.Err()
	}
}

func (o *simOrigin) read(ctx context.Context, g *Guard, rt Route) error {
	read, attempt := o.request(rt)
	err := g.Do(ctx, read, attempt)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		o.served[g]++
	}
	return err
}

// simStats describes a period.
type simStats struct {
	perSecond float64       // useful responses
	queue     time.Duration // the longest wait of a request that arrived
	wasted    float64       // share of the requests that arrived
}

func (s simStats) String() string {
	return fmt.Sprintf("%.1f/s, queue %v, %.1f %% wasted", s.perSecond, s.queue, 100*s.wasted)
}

// during lets the time pass, and describes it.
func (o *simOrigin) during(d time.Duration) simStats {
	from := time.Now()
	time.Sleep(d)
	return o.between(from, time.Now())
}

// between describes a period that has passed.
func (o *simOrigin) between(from, to time.Time) simStats {
	o.mu.Lock()
	defer o.mu.Unlock()
	var s simStats
	arrived, wasted := 0, 0
	for _, r := range o.log {
		if !r.wasted && r.ended.After(from) && !r.ended.After(to) {
			s.perSecond += 1 / to.Sub(from).Seconds()
		}
		if r.arrived.Before(from) || r.arrived.After(to) {
			continue
		}
		arrived++
		s.queue = max(s.queue, r.started.Sub(r.arrived))
		if r.wasted {
			wasted++
		}
	}
	s.wasted = float64(wasted) / float64(max(arrived, 1))
	return s
}

// smallestShare lets the time pass, and returns the lowest share of the responses that a guard got.
func (o *simOrigin) smallestShare(d time.Duration, guards []*Guard) float64 {
	o.mu.Lock()
	clear(o.served)
	o.mu.Unlock()
	time.Sleep(d)
	o.mu.Lock()
	defer o.mu.Unlock()
	all, least := 0, math.MaxInt
	for _, g := range guards {
		all, least = all+o.served[g], min(least, o.served[g])
	}
	return float64(least) / float64(all)
}

// backlog keeps 200 background reads of ever new tenants pending at each guard, until stop is
// called. The guards begin a little apart, as nodes do.
func (o *simOrigin) backlog(t *testing.T, guards ...*Guard) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(at(t.Context(), demand.Background))
	o.backlogs++
	id := o.backlogs
	var readers sync.WaitGroup
	for i := range 200 {
		for n, g := range guards {
			readers.Go(func() {
				time.Sleep(time.Duration(i*len(guards)+n) * 10 * time.Microsecond)
				for j := 0; ctx.Err() == nil; j++ {
					rt := Route{Tenant: fmt.Sprint(id, n, i, j), Kind: (i + j) % 4, List: true}
					if o.read(ctx, g, rt) != nil {
						time.Sleep(100 * time.Millisecond)
					}
				}
			})
		}
	}
	return func() { cancel(); readers.Wait() }
}

// callers starts reads of callers at a steady rate for the given time. It returns how many failed,
// and the longest time that one took.
func (o *simOrigin) callers(t *testing.T, g *Guard, perSecond int, d time.Duration,
	route func(i int) Route) (failed int, slowest time.Duration) {
	t.Helper()
	var mu sync.Mutex
	var all sync.WaitGroup
	for i := range perSecond * int(d/time.Second) {
		all.Go(func() {
			began := time.Now()
			err := o.read(t.Context(), g, route(i))
			mu.Lock()
			defer mu.Unlock()
			slowest = max(slowest, time.Since(began))
			if err != nil {
				failed++
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	all.Wait()
	return failed, slowest
}

func anyTenant(i int) Route { return Route{Tenant: fmt.Sprint(i)} }

// tokenBucket returns a function that reports whether a request is within a rate.
func tokenBucket(perSecond, burst float64) func() bool {
	tokens, last := burst, time.Now()
	return func() bool {
		tokens, last = min(tokens+time.Since(last).Seconds()*perSecond, burst), time.Now()
		if tokens < 1 {
			return false
		}
		tokens--
		return true
	}
}

// fixedWindow is like tokenBucket, but counts the requests of each second.
func fixedWindow(perSecond int) func() bool {
	second, n := int64(0), 0
	return func() bool {
		if now := time.Now().Unix(); now != second {
			second, n = now, 0
		}
		n++
		return n <= perSecond
	}
}

func rateLimit(retryAfter time.Duration) error {
	f := Fault(ReasonThrottled, "%w", sentError(RateLimited))
	f.RetryAfter = retryAfter
	return f
}
