package engine

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

// Scenario describes a run and its report.
type Scenario struct {
	// Warm activates all tenants before the first step. Fill also reads every entry once.
	Warm, Fill bool
	// Separate runs each node as a cluster of its own, side by side. Rows of the same name add up.
	Separate bool
	Steps    func(*Run) []Step
	// Place returns the row that counts a read; nil counts it in the row of its step.
	Place func(*Run, *history.Read) *Row
	// Derive adds values to a row that depend on its other values and on the first row.
	Derive func(r *Run, first, row *Row)
	// Columns are the names of the printed values, separated by commas.
	Columns string
	Checks  []Check
}

// Settings configure a run.
type Settings struct {
	testbed.Config
	Load
	Limits

	// Previous is the path of the binary that the nodes run at first; empty means Binary.
	Previous string
	// Seed determines changes, reads, and faults, but not the timing of the machine.
	Seed uint64
	// For is the duration of a run, Hold the duration of a fault, and Quiet the time without faults.
	// With a For of 0, the step [Faults] injects each fault once.
	For, Hold, Quiet time.Duration
	// Faults are the names of the faults to inject; empty means the default ones. MoreFaults
	// occur in addition.
	Faults, MoreFaults []string
	// Overlap injects faults into several parts of the cluster at the same time.
	Overlap bool
	// Calm injects no faults, and publishes every change.
	Calm bool
	// Times is the number of measurements, or of repetitions of a fault.
	Times int
	// Until ends the run at the first violation of one of these rules.
	Until []checker.Rule
}

// Load describes the tenants and their clients.
type Load struct {
	// Tenants is the number of tenants. The first Hot ones get most of the changes and a third of
	// the reads; 0 means all.
	Tenants, Hot int
	// Items is the number of items of each of five families that a tenant has.
	Items int
	// Shape replaces Items, TTL, and MaxStale with the tenants of a service and the preset crm-live.
	Shape *origin.Shape
	// Writes and Reads are requests per second. Readers is the number of concurrent readers.
	Writes, Reads float64
	Readers       int
	// Timeout limits a request; 0 means 1.5 s. A decision gets twice that, or DecisionTimeout if
	// that is longer.
	Timeout, DecisionTimeout time.Duration
	// Copies is the number of reads per second through near caches, in addition to Reads.
	Copies float64
	// Decisions is the number of calls of Authorize per second, in addition to Reads.
	Decisions float64
	// HotDecisions are further ones for a few tenants, so that nodes decide from their hot caches.
	// They need a cluster that forwards.
	HotDecisions float64
	// HotReads are further requests per second for the entries of those tenants, so that nodes answer
	// plain reads from their hot caches. They need such a cluster too.
	HotReads float64
	// Libraries is the number of reads and decisions per second through the client libraries.
	Libraries float64
	// Scenes is the number of further tenants with commits that widen and narrow at once, and with
	// rolled-back and replayed events. They need 3 Items.
	Scenes int
	// Current is the percentage of changes that requests for current answers follow at once.
	Current int
	// LiveBalances makes balances critical, as the preset crm-live does.
	LiveBalances bool
	// EventBalances takes their list away, as the preset crm-events does.
	EventBalances bool
	// BusyWallets is the number of tenants with a balance whose events never pause.
	BusyWallets int
	// SaaS uses the preset saas with plans, and gives some decisions a quantity.
	SaaS bool
	// BuiltIn replaces the kinds file, TTL, and MaxStale with each binary's own preset crm-live.
	BuiltIn bool
	// Changed has the lists whose kinds differ between those presets on purpose, such as roles.
	Changed []string
	// Paged gives the lists of all tenants two pages.
	Paged bool
	// MeetsPrevious means that nodes may run the previous release.
	MeetsPrevious bool
	// SlowOrigin is the part of the origin's answers, per thousand, that are slow.
	SlowOrigin int
	// TTL and MaxStale apply to the critical kinds.
	TTL, MaxStale time.Duration
	// Churn deletes and invalidates items far more often.
	Churn bool
}

// Limits are the limits that checks use.
type Limits struct {
	// Fresh is the smallest percentage of critical reads that are FRESH from memory without a fault.
	// It is 0.9 lower from 5 to 10 s after a fault; 0 means no limit.
	Fresh float64
	// Settle is the longest time until the cluster has adapted to a change.
	Settle time.Duration
	// Heal is the longest time after the last step until the cluster is healthy; 0 means no check.
	Heal time.Duration
	// Slowest is the longest duration of a read after a node was killed.
	Slowest time.Duration
	// Slower is the largest factor between the 99th percentiles during a change and before it; 0
	// means no limit.
	Slower float64
	// Slack is the number of MB by which memory may grow in addition to the usual limit.
	Slack float64
	// OnlyPromise judges no timeouts, shares of hits, or loads, because a busy machine changes them.
	OnlyPromise bool
	// MayRefuse counts the calls that a node refuses on a full machine apart from errors.
	MayRefuse bool
}

// Run is a running scenario.
type Run struct {
	Settings
	Log     *history.Log
	Origin  *origin.Origin
	Cluster *testbed.Cluster
	// Index is the index of this run among Count parallel ones.
	Index, Count int

	scenario   *Scenario
	checker    *checker.Checker
	checked    int // reads
	broken     map[checker.Rule]int
	violations []*checker.Violation
	stalls     stalls
	full       []period // in which the machine had no idle time, once the run has ended
	metrics    metrics
	samples    samples
	cold       []string // nodes that had no hot tenant before the first step
	healings   []Healing
	endScenes  func()
	rows       []*Row
	faults     []history.Fault // of the whole run, once it has ended
	prometheus *testbed.Prometheus
	alerts     map[string]string // expressions by name
}

// Execute runs a scenario and reports the result. An error means that the cluster did not work,
// so that nothing is known about the promise.
func Execute(ctx context.Context, sc *Scenario, s Settings) (*Report, error) {
	count, dir := 1, s.Dir
	if sc.Separate {
		count, s.Nodes = s.Nodes, 1
	}
	var runs []*Run
	defer func() {
		for _, r := range runs {
			r.Cluster.Close()
		}
	}()
	for index := range count {
		if sc.Separate {
			s.Dir = filepath.Join(dir, strconv.Itoa(index))
		}
		r := newRun(sc, s, index, count)
		err := r.start(ctx)
		if r.Cluster != nil {
			runs = append(runs, r)
		}
		if err != nil {
			return nil, err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, r := range runs {
		g.Go(func() error { return r.execute(ctx) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return newReport(runs), nil
}

// start starts the cluster. Nodes run in the folder Dir, so all paths must be absolute.
func (r *Run) start(ctx context.Context) (err error) {
	for _, path := range []*string{&r.Binary, &r.Previous, &r.Dir} {
		if *path != "" {
			if *path, err = filepath.Abs(*path); err != nil {
				return err
			}
		}
	}
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return err
	}
	cfg := r.Config
	cfg.Gateway = r.Current > 0 || r.Scenes > 0
	cfg.RESP = r.Copies > 0 || r.Decisions > 0 || r.hasHotTenants() || cfg.Gateway
	cfg.View = r.replacesView()
	cfg.Binary = cmp.Or(r.Previous, r.Binary)
	r.Cluster, err = testbed.New(ctx, cfg, r.Log, r.Origin)
	return err
}

func newRun(sc *Scenario, s Settings, index, count int) *Run {
	s.Seed += uint64(index)
	kinds := origin.Kinds(s.TTL, s.MaxStale, s.LiveBalances)
	if s.EventBalances {
		origin.UnlistBalances(kinds)
	}
	if s.SaaS {
		kinds = origin.SaaSKinds(s.TTL, s.MaxStale)
		s.LiveBalances, s.MaxOutage = true, cmp.Or(s.MaxOutage, time.Hour) // as the preset says
	}
	if s.OriginType == testbed.Postgres {
		s.MaxOutage = cmp.Or(s.MaxOutage, time.Hour) // it must end with the proof
	}
	s.Hot = min(cmp.Or(s.Hot, s.Tenants), s.Tenants)
	if !s.forwards() {
		s.HotDecisions = 0
		s.HotReads = 0
	}
	r := &Run{
		Settings: s, Index: index, Count: count, scenario: sc,
		broken: make(map[checker.Rule]int),
	}
	r.Log = history.NewLog(kinds)
	if s.Shape != nil || s.BuiltIn {
		r.Preset, r.Log = origin.Preset, history.NewLog(origin.PresetKinds())
	}
	if s.Shape != nil {
		r.Origin = origin.NewShaped(r.Log, s.Tenants, s.Shape)
	} else {
		r.Origin = origin.New(r.Log, s.Tenants+s.Scenes, s.Items, s.SlowOrigin)
		r.Origin.Paged = s.Paged
	}
	perResync := time.Second / time.Duration(cmp.Or(s.Resyncs, testbed.DefaultResyncs))
	r.checker = checker.New(r.Log, checker.Promise{
		Bound: s.Bound, MaxLag: s.MaxLag, MaxOutage: s.MaxOutage, Grace: s.Grace,
		Resync: time.Duration(len(r.Log.Entries)) * perResync,
		Whole:  !s.MeetsPrevious,
	})
	return r
}

// checkInterval is the time between two checks of the new reads.
const checkInterval = 200 * time.Millisecond

// execute plays the steps while clients read and write.
func (r *Run) execute(ctx context.Context) (err error) {
	if r.scenario.Warm {
		if err := r.warmUp(ctx); err != nil {
			return err
		}
	}
	readers := r.readers(r.Reads)
	readers.Copies = r.Copies
	readers.Decisions = r.Decisions
	readers.MeetsPrevious = r.MeetsPrevious
	readers.HotDecisions = r.HotDecisions
	readers.HotReads = r.HotReads
	var libraries workload.Libraries
	defer func() { err = errors.Join(err, libraries.Close()) }()
	if r.Libraries > 0 {
		if libraries, err = readers.StartLibraries(r.Seed, history.Libraries()...); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { readers.Run(ctx, r.Seed); return nil })
	g.Go(func() error { libraries.Run(ctx, r.Libraries); return nil })
	g.Go(func() error { readers.AskCurrent(ctx, r.Seed, r.Current, libraries); return nil })
	g.Go(func() error { r.writer().Run(ctx, r.Seed, time.Second); return nil })
	playing, endScenes := context.WithCancel(ctx)
	defer endScenes()
	r.endScenes = endScenes
	g.Go(func() error {
		readers.PlayScenes(playing, r.Seed, r.writer(), r.sceneTenants(), libraries)
		return nil
	})
	if r.hasCustomers() {
		g.Go(func() error { readers.RunCustomers(ctx, r.Seed); return nil })
	}
	if r.MayRefuse {
		g.Go(func() error { r.full = watchMachine(ctx, r.Log); return nil })
	}
	if r.hasHotTenants() || r.judgesLoad() || r.MayRefuse || r.mayStandIn() {
		g.Go(func() error { r.samples.watch(ctx, r.Cluster, r.Log); return nil })
	}
	g.Go(func() error { r.stalls.watch(ctx, r.Log); return nil })
	g.Go(func() error {
		for testbed.Sleep(ctx, checkInterval) {
			if r.check(r.Log.Now() - r.Bound/2); r.broke(r.Until) {
				cancel()
			}
		}
		return nil
	})
	g.Go(func() error { defer cancel(); return r.play(ctx) })
	err = g.Wait()
	r.check(history.Never)
	if r.mayStandIn() && len(r.violations) > 0 {
		r.samples.read(context.WithoutCancel(ctx), r.Cluster, r.Log)
		r.checkAgain()
	}
	return err
}

// mayStandIn reports whether nodes may answer PROVISIONAL in place of the origin.
func (r *Run) mayStandIn() bool { return r.Grace > 0 || r.MaxOutage > 0 }

// hotShare is the percentage of reads that go to hot tenants. The percentage of changes is twice
// as high.
const hotShare = 35

// The near caches have copies of a few tenants, which get a part of the changes, in percent.
const copiedTenants, copiedShare = 12, 25

func (r *Run) readers(perSecond float64) *workload.Readers {
	return &workload.Readers{
		Log: r.Log, Origin: r.Origin, Cluster: r.Cluster, Count: r.Readers, PerSecond: perSecond,
		ProofTTL: r.ProofTTL, Bound: r.Bound, MaxLag: r.MaxLag, Timeout: r.Timeout,
		DecisionTimeout: r.DecisionTimeout,
		CopiedTenant: func(random *rand.Rand) string {
			return origin.Tenant(random.IntN(min(copiedTenants, r.Tenants)))
		},
		Tenant: func(random *rand.Rand) string {
			if random.IntN(100) < hotShare {
				return origin.Tenant(random.IntN(r.Hot))
			}
			return origin.Tenant(random.IntN(r.Tenants))
		},
	}
}

func (r *Run) writer() *workload.Writer {
	all := len(r.Log.Items) / (r.Tenants + r.Scenes) * r.Tenants
	hot := all / r.Tenants * r.Hot // the first ones
	return &workload.Writer{
		Log: r.Log, Origin: r.Origin, Publish: r.Cluster.Publish, PerSecond: r.Writes, MaxDelay: r.Bound,
		Silent: !r.Calm && (r.For == 0 || r.TTL < r.For), Churn: r.Churn, Database: r.Cluster.Database,
		Ends: r.Ends, Topics: r.Topics, Wallets: r.Origin.BusyWallets(min(r.BusyWallets, r.Tenants)),
		Choose: func(random *rand.Rand) int {
			if r.Copies+r.Libraries+r.HotReads > 0 && random.IntN(100) < copiedShare {
				return random.IntN(all / r.Tenants * min(copiedTenants, r.Tenants))
			}
			if hot == all || random.IntN(100) < 2*hotShare {
				return random.IntN(hot)
			}
			return hot + random.IntN(all-hot)
		},
	}
}

// check checks the new reads that ended before a time. The history of later ones may be
// incomplete.
func (r *Run) check(before history.Time) {
	for q := range r.Log.Reads(r.checked) {
		if q.Done > before {
			return
		}
		if v := r.checker.Check(&q); v != nil {
			r.broken[v.Rule]++
			r.violations = append(r.violations, v)
		}
		r.checked++
	}
}

// checkAgain drops the violations that later evidence explains. A full queue of a node shows only
// in the next sample of its metrics.
func (r *Run) checkAgain() {
	r.violations = slices.DeleteFunc(r.violations, func(v *checker.Violation) bool {
		if r.checker.Check(&v.Answer) != nil {
			return false
		}
		r.broken[v.Rule]--
		return true
	})
	maps.DeleteFunc(r.broken, func(_ checker.Rule, n int) bool { return n == 0 })
}

// broke reports whether an answer broke one of the rules.
func (r *Run) broke(rules []checker.Rule) bool {
	return slices.ContainsFunc(rules, func(rule checker.Rule) bool { return r.broken[rule] > 0 })
}
