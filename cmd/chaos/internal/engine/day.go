package engine

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

// Day is a scenario in which something happens to a service with a limited origin. Its settings
// need a shape, and neither reads nor writes.
type Day struct {
	Limit origin.Limit
	// Near makes the decisions through the Go library, with a near cache.
	Near bool
	// Cold activates no tenant before the incident.
	Cold bool
	// LimitWarmUp applies the limit while the tenants become active. Without it, the origin has the
	// same latency, but any number of workers.
	LimitWarmUp bool
	// Traffic goes on all day.
	Traffic []workload.Traffic
	// Only is the one tenant whose decisions count; empty means all but the witness.
	Only string
	// Changes are made all day, so that the checker has something to judge.
	Changes Changes
	// Incident returns when the incident is over.
	Incident func(context.Context, *Stage) error
	// Watch is the time from the end of the incident to the end of the day. Losses count until
	// LossesFor after that end.
	Watch, LossesFor time.Duration
}

// Changes selects the tenants whose items change.
type Changes int

// The witness gets a change and five decisions a second, which only the checker sees. The others
// together get another change.
const (
	NoChanges Changes = iota
	WitnessChanges
	AllChange
)

// Stage is a running day.
type Stage struct {
	*Run

	service *workload.Service
}

// leadTime is the time with the limit and the usual traffic before the incident.
const leadTime = 10 * time.Second

// Scenario returns the scenario of the day. See [Day.measure] for the values of its only row. The
// value "stall s" is the longest time in which the machine did not run this process.
func (d *Day) Scenario(name string) *Scenario {
	return &Scenario{
		Steps: func(*Run) []Step { return []Step{{Name: name, Do: d.play}} },
		Derive: func(r *Run, _, row *Row) {
			row.Set("stall s", r.stalls.longest(row.Begin, row.End+d.Watch).Seconds())
		},
	}
}

func (d *Day) play(ctx context.Context, r *Run, row *Row) error {
	service, err := r.readers(0).NewService(d.Near)
	if err != nil {
		return err
	}
	defer service.Close()
	s := &Stage{r, service}
	if !d.Cold {
		if err := d.warmUp(ctx, s); err != nil {
			return err
		}
	}
	r.Origin.SetLimit(d.Limit)
	stop := d.startTraffic(ctx, s)
	defer stop()
	if !d.Cold {
		testbed.Sleep(ctx, leadTime)
	}
	row.Begin = r.Log.Now()
	if err := d.Incident(ctx, s); err != nil {
		return err
	}
	row.End = r.Log.Now()
	testbed.Sleep(ctx, d.Watch)
	stop()
	d.measure(r, row)
	return nil
}

// activating makes the days of a process take turns. Six at once overload two cores, so that some
// decisions fail, and their tenants begin the day cold.
var activating sync.Mutex //nolint:gochecknoglobals // all days share the machine

// warmUp makes a decision for each tenant, and waits until the nodes have read all lists again
// after origin.max_lag.
func (d *Day) warmUp(ctx context.Context, s *Stage) error {
	limit, perSecond := d.Limit, 50.0
	limit.Workers, limit.PerSecond = 0, 0
	if d.LimitWarmUp {
		limit, perSecond = d.Limit, 15
	}
	s.Origin.SetLimit(limit)
	tenants := []string{origin.Witness}
	if s.Shape.LargeUsers > 0 {
		tenants = append(tenants, origin.Large)
	}
	for t := range s.Tenants {
		tenants = append(tenants, origin.Tenant(t))
	}
	activating.Lock()
	s.Decide(ctx, workload.Traffic{
		PerSecond: perSecond, Count: len(tenants),
		Tenant: func(_ *rand.Rand, n int) string { return tenants[n] },
	})
	activating.Unlock()
	return s.awaitLastList(ctx, s.Log.Now(), 5*time.Minute)
}

// startTraffic starts decisions and changes. The returned function waits for the last answers.
func (d *Day) startTraffic(ctx context.Context, s *Stage) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	traffic := slices.Clone(d.Traffic)
	if d.Changes != NoChanges {
		traffic = append(traffic, OneTenant(origin.Witness, 5))
		witness := s.Origin.Items(origin.Witness, "users", "roles", "credit-configs", "credit-balances")
		w := s.writer()
		w.PerSecond = 1
		w.Choose = func(random *rand.Rand) int { return witness[random.IntN(len(witness))] }
		if chooseWitness := w.Choose; d.Changes == AllChange {
			w.PerSecond = 2
			w.Choose = func(random *rand.Rand) int {
				if random.IntN(2) == 0 {
					return chooseWitness(random)
				}
				return random.IntN(len(s.Log.Items))
			}
		}
		running.Go(func() { w.Run(ctx, s.Seed, time.Second) })
	}
	for i, t := range traffic {
		running.Go(func() { s.service.Decide(ctx, rand.New(rand.NewPCG(s.Seed, uint64(i)+1)), t) })
	}
	return func() { cancel(); running.Wait() }
}

// Zipf returns traffic in which the n-th tenant gets 1/n of the first one's decisions.
func Zipf(tenants int, perSecond float64) workload.Traffic {
	sums, sum := make([]float64, tenants), 0.0
	for t := range sums {
		sum += 1 / float64(t+1)
		sums[t] = sum
	}
	return workload.Traffic{PerSecond: perSecond, Tenant: func(random *rand.Rand, _ int) string {
		t, _ := slices.BinarySearch(sums, random.Float64()*sum)
		return origin.Tenant(t)
	}}
}

// InTurn returns traffic in which the tenants take turns.
func InTurn(tenants int, perSecond float64) workload.Traffic {
	return workload.Traffic{PerSecond: perSecond, Tenant: func(_ *rand.Rand, n int) string {
		return origin.Tenant(n % tenants)
	}}
}

// OneTenant returns the traffic of one tenant.
func OneTenant(tenant string, perSecond float64) workload.Traffic {
	return workload.Traffic{
		PerSecond: perSecond, Tenant: func(*rand.Rand, int) string { return tenant },
	}
}

// Decide makes decisions, and returns after the last answer.
func (s *Stage) Decide(ctx context.Context, t workload.Traffic) {
	s.service.Decide(ctx, rand.New(rand.NewPCG(s.Seed, 0)), t)
}

// Inject injects a fault of the nemesis.
func (s *Stage) Inject(ctx context.Context, fault string, hold time.Duration) error {
	return s.nemesis().Inject(ctx, fault, hold)
}

// StopRedis kills Redis, and starts it again after a time.
func (s *Stage) StopRedis(ctx context.Context, hold time.Duration) error {
	defer s.Log.Begin(history.Fault{Type: "redis-down", Loses: true})()
	start := s.Cluster.StopRedis(ctx)
	testbed.Sleep(ctx, hold)
	return start()
}

// Import changes all users, balances, and costs, for 100 tenants a second. The events have only
// keys.
func (s *Stage) Import(ctx context.Context) {
	const perTenant = 10 * time.Millisecond
	w, begin := s.writer(), s.Log.Now()
	for t := range s.Tenants {
		testbed.Sleep(ctx, begin+time.Duration(t)*perTenant-s.Log.Now())
		for _, item := range s.Origin.Items(origin.Tenant(t), "users", "credit-balances",
			"credit-configs") {
			w.Invalidate(ctx, item)
		}
	}
}

// PublishMalformed publishes a message that is no event on the topic of a tenant's users.
func (s *Stage) PublishMalformed(ctx context.Context, tenant string) error {
	defer s.Log.Begin(history.Fault{Type: "malformed-event", Loses: true})()
	return s.Cluster.Publish(ctx, origin.ChannelOf(tenant, "users"), "no JSON")
}

// ReadProfiles reads the profiles of the large tenant's users in concurrent batches. Profiles have
// no list.
func (s *Stage) ReadProfiles(ctx context.Context, batchSize int) {
	const profileView, timeout = 1, 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	entries := make([]int32, s.Shape.LargeUsers)
	for k := range entries {
		entries[k] = s.Origin.Entry(origin.Large, "users", k, profileView)
	}
	var calls sync.WaitGroup
	nodes := s.Cluster.Nodes()
	for n, batch := range slices.Collect(slices.Chunk(entries, batchSize)) {
		calls.Go(func() { s.service.ReadBatch(ctx, nodes[n%len(nodes)], batch) })
	}
	calls.Wait()
}
