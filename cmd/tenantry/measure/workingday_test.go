package measure

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/bench"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	dayUsers   = 20  // of each tenant
	dayPause   = 20  // seconds between the questions of an average user
	dayCallers = 512 // calls in flight, at most
	dayTimeout = 10 * time.Second
	dayLatency = 100 * time.Millisecond
)

func dayRound() time.Duration { return testsize.Choose(2*time.Second, 6*time.Second) }

// BenchmarkWorkingDay measures decisions with the generator of "tenantry bench", and three nodes as
// processes. It has 1,000 tenants, or 100 with -short. Users spend credits once for ten decisions.
// PLOT names a file for a plot of the service alone, a node, and the library.
//
// With 60 iterations, a run outlasts the TTL of the balances.
func BenchmarkWorkingDay(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the callers share the cores with the nodes
	var curves []*bench.Summary
	b.Run("crm-live", func(b *testing.B) {
		d := startDay(b, "crm-live")
		add := func(name string, r *load.Result) { curves = append(curves, bench.Summarize(name, r)) }
		b.Run("node", func(b *testing.B) { add("through a node", d.throughNodes(b, false)) })
		b.Run("service", func(b *testing.B) { add("the service alone", d.serviceAlone(b)) })
		b.Run("library", func(b *testing.B) { add("through the library", d.throughLibrary(b)) })
	})
	b.Run("crm", func(b *testing.B) {
		d := startDay(b, "crm")
		b.Run("skip_credits", func(b *testing.B) { d.throughNodes(b, true) })
		b.Run("credits", func(b *testing.B) { d.throughNodes(b, false) })
	})
	if path := os.Getenv("PLOT"); path != "" {
		svg := bench.Distribution("A working day: latency of decisions by percentile", curves...).SVG()
		if err := os.WriteFile(path, []byte(svg), 0o644); err != nil {
			b.Fatal(err)
		}
	}
}

// workingDay is a cluster whose tenants are live.
type workingDay struct {
	origin      *samplewrapper.Wrapper
	originURL   string
	originReads atomic.Int64
	failed      atomic.Int64 // calls of the current variant
	tenants     []load.Tenant
	rate        int // decisions per second
	nodes       []dayNode
	processes   nodetest.Cluster
}

type dayNode struct {
	*nodetest.Process
	owns map[string]bool
}

func startDay(b *testing.B, preset string) *workingDay {
	redis := redistest.Start(b)
	p, err := subscriber.NewPublisher(subscriber.Config{Addresses: []string{redis.Addr()}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { p.Close() })
	tenants := testsize.Choose(100, 1000)
	d := &workingDay{tenants: make([]load.Tenant, tenants), rate: tenants * dayUsers / dayPause}
	d.origin = samplewrapper.New(samplewrapper.Config{
		Tenants: tenants, Users: dayUsers, Latency: dayLatency, Publisher: publisher{p},
	})
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.originReads.Add(1)
		d.origin.ServeHTTP(w, r)
	})
	d.originURL = nodetest.StartOrigin(b, handler)
	// With crm, about 200 reads are at the origin at any time. They should not also wait in a queue.
	settings := "{origin: {concurrency: 256}, kinds: {preset: " + preset + "}}"
	d.processes = nodetest.Rig{Redis: redis, Origin: d.originURL, Config: settings}.StartCluster(b, 3)
	for _, n := range d.processes {
		d.nodes = append(d.nodes, dayNode{n, map[string]bool{}})
	}
	d.activate(b)
	return d
}

type publisher struct{ *subscriber.Publisher }

func (p publisher) Publish(ctx context.Context, tenant, topic string, payload []byte) error {
	_, err := p.Publisher.Publish(ctx, tenant, topic, payload)
	return err
}

// eachTenant calls f for all tenants, several at a time.
func (d *workingDay) eachTenant(b *testing.B, f func(i int, t *load.Tenant) error) {
	var g errgroup.Group
	g.SetLimit(testsize.Choose(4, 32))
	for i := range d.tenants {
		g.Go(func() error { return f(i, &d.tenants[i]) })
	}
	if err := g.Wait(); err != nil {
		b.Fatal(err)
	}
}

// activate reads each tenant once, and waits until it is live on both owners.
func (d *workingDay) activate(b *testing.B) {
	d.eachTenant(b, func(i int, t *load.Tenant) error {
		t.Name = samplewrapper.TenantName(i + 1)
		_, err := d.nodes[i%len(d.nodes)].Client.Get(b.Context(), t.Name, "role", "admin")
		return err
	})
	nodetest.Until(b, "all tenants are live", func() bool {
		<-time.After(time.Second)
		live := 0
		for _, n := range d.nodes {
			for t, err := range n.Client.Tenants(b.Context(), "", n.Name) {
				if err == nil && t.GetState() == tenantryv1.TenantState_TENANT_STATE_LIVE {
					n.owns[t.GetTenant()] = true
					live++
				}
			}
		}
		return live == 2*len(d.tenants)
	})
	users, operations := d.keys(b, "user-status"), d.keys(b, "credit-config")
	for i := range d.tenants {
		d.tenants[i].Keys, d.tenants[i].Operations = users, operations
	}
	awaitQuiet(b, time.Second, func() float64 { return float64(d.originReads.Load()) })
}

// awaitQuiet waits until only the auditors read. Nodes verify the lists of a new tenant once more,
// after origin.max_lag. A pause before that proves nothing.
func awaitQuiet(b *testing.B, window time.Duration, reads func() float64) {
	<-time.After(config.Default().Origin.MaxLag)
	nodetest.Until(b, "the origin is quiet", func() bool {
		before := reads()
		<-time.After(window)
		return reads()-before < 50
	})
}

// keys returns the keys of a kind, which are the same in all tenants.
func (d *workingDay) keys(b *testing.B, kind string) (all []string) {
	for key, err := range d.nodes[0].Client.Keys(b.Context(), d.tenants[0].Name, kind) {
		if err != nil {
			b.Fatal(err)
		}
		all = append(all, key)
	}
	return all
}

type askFunc = func(context.Context, load.Question) (load.Answer, error)

func (d *workingDay) generator(rate int, ask askFunc) *load.Generator {
	return &load.Generator{
		Rate: rate, Concurrency: dayCallers, Timeout: dayTimeout, Ask: ask,
		Next: load.WorkingDay(d.tenants, load.Zipf, rand.Uint64()),
	}
}

// background sends other requests until the benchmark ends. Their errors count as failed calls.
func (d *workingDay) background(b *testing.B, rate int, ask askFunc) {
	g, ctx := d.generator(rate, ask), b.Context()
	g.Interval, g.Report = dayRound()/20, func(r *load.Result) { d.countErrors(b, r) }
	var running sync.WaitGroup
	running.Go(func() { g.Run(ctx, load.Forever) })
	b.Cleanup(running.Wait)
}

func (d *workingDay) countErrors(b *testing.B, r *load.Result) {
	if d.failed.Add(r.Errors + r.Unsent); r.Errors > 0 {
		b.Log(r.Failures)
	}
}

// measure asks for decisions while users spend credits.
func (d *workingDay) measure(b *testing.B, rate int, ask askFunc) *load.Result {
	d.failed.Store(0)
	d.background(b, rate/10, d.spend)
	r, reads, cpu := load.NewResult(), d.originReads.Load(), d.processes.CPU()
	for b.Loop() {
		r.Add(d.generator(rate, ask).Run(b.Context(), dayRound()))
	}
	d.countErrors(b, r)
	s := bench.Summarize("", r)
	for unit, v := range map[string]float64{
		"ns/op": 0, "failed": float64(d.failed.Load()), "decisions/s": s.Rate,
		"no-origin-%": 100 - s.Waited, "no-request-%": s.Near, "p50-ms": s.P50, "p99-ms": s.P99,
		"call-p50-ms": s.Call.P50, "call-p99-ms": s.Call.P99, "lag-p99-ms": s.Generator.Lag.P99,
		"origin-reads/s": float64(d.originReads.Load()-reads) / s.Seconds,
		"cores-of-nodes": (d.processes.CPU() - cpu).Seconds() / s.Seconds,
	} {
		b.ReportMetric(v, unit)
	}
	if r.FellBehind() {
		b.Log("the generator fell behind")
	}
	if s.Waited < 100 && s.Allowed < 10 {
		b.Errorf("only %.1f %% of the decisions were a yes", s.Allowed)
	}
	return r
}

// serviceAlone asks the origin. It gets a tenth of the rate, because the four or more reads of each
// decision would overload a small machine.
func (d *workingDay) serviceAlone(b *testing.B) *load.Result {
	test := bench.Test{Origin: d.originURL, Concurrency: dayCallers, Timeout: dayTimeout}
	service, err := test.NewService()
	if err != nil {
		b.Fatal(err)
	}
	defer service.Close()
	return d.measure(b, d.rate/10, service.Ask)
}

// throughLibrary decides in this process, after it has seen each user and operation once.
func (d *workingDay) throughLibrary(b *testing.B) *load.Result {
	c, err := client.New(client.Config{
		Nodes: []string{d.nodes[0].URL}, Route: true, NearCache: client.NearCache{Tenants: []string{"*"}},
	})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	nodetest.Until(b, "the library has a session with each node", func() bool {
		t := &d.tenants[rand.IntN(len(d.tenants))]
		_, err := c.UserStatus(b.Context(), t.Name, t.Keys[0])
		return err == nil && c.Stats().Sessions >= len(d.nodes)
	})
	d.eachTenant(b, func(_ int, t *load.Tenant) (err error) {
		for i := 0; i < len(t.Keys) && err == nil; i++ {
			_, err = c.Authorize(b.Context(), t.Name, t.Operations[i%len(t.Operations)], t.Keys[i])
		}
		return err
	})
	return d.measure(b, d.rate, (&bench.Client{Client: c}).Ask)
}

// throughNodes asks random nodes. Plain reads of a status go the same ways, as the yardstick.
func (d *workingDay) throughNodes(b *testing.B, skipCredits bool) *load.Result {
	calls := &dayCalls{nodes: d.nodes, times: map[string][]time.Duration{}}
	decisions := bench.Workload{SkipCredits: skipCredits}
	d.background(b, d.rate/5, calls.timed("read", bench.Workload{Kind: "user-status"}))
	r := d.measure(b, d.rate, calls.timed("decision", decisions))
	calls.report(b)
	d.timeInside(b, decisions)
	return r
}

// timeInside reports the time inside an owner, as the bound of a bucket. A node does not time
// forwarded calls separately, so these decisions go to owners only.
func (d *workingDay) timeInside(b *testing.B, w bench.Workload) {
	before := d.histogram()
	r := d.generator(d.rate, func(ctx context.Context, q load.Question) (load.Answer, error) {
		for {
			if n := d.nodes[rand.IntN(len(d.nodes))]; n.owns[q.Tenant] {
				return (&bench.Client{Client: n.Client, Workload: w}).Ask(ctx, q)
			}
		}
	}).Run(b.Context(), dayRound()/3)
	inside, p99 := d.histogram(), math.Inf(1)
	total := inside[p99] - before[p99]
	if d.countErrors(b, r); total < float64(r.Requests)/2 {
		b.Errorf("the owners timed %v of %d decisions", total, r.Requests)
	}
	for bound, n := range inside {
		if n-before[bound] >= 0.99*total {
			p99 = min(p99, bound)
		}
	}
	b.ReportMetric(float64(d.failed.Load()), "failed")
	b.ReportMetric(1e3*p99, "inside-p99-ms")
	b.ReportMetric(100*(inside[.00025]-before[.00025])/total, "inside-0.25ms-%")
}

// histogram returns the number of decisions of all nodes by the bound of their time in seconds.
func (d *workingDay) histogram() map[float64]float64 {
	bucket := regexp.MustCompile(`tenantry_request_seconds_bucket{.*Authorize",le="(.*)"} (.*)`)
	counts := map[float64]float64{}
	for _, n := range d.nodes {
		for _, m := range bucket.FindAllStringSubmatch(n.Get("/metrics"), -1) {
			bound, _ := strconv.ParseFloat(m[1], 64)
			count, _ := strconv.ParseFloat(m[2], 64)
			counts[bound] += count
		}
	}
	return counts
}

// dayCalls times calls separately for owners and other nodes.
type dayCalls struct {
	nodes []dayNode

	mu    sync.Mutex
	times map[string][]time.Duration // by call and way
}

// timed returns a function that asks a random node.
func (c *dayCalls) timed(name string, w bench.Workload) askFunc {
	return func(ctx context.Context, q load.Question) (load.Answer, error) {
		n, begin := c.nodes[rand.IntN(len(c.nodes))], time.Now()
		answer, err := (&bench.Client{Client: n.Client, Workload: w}).Ask(ctx, q)
		took, way := time.Since(begin), name+"-forwarded"
		if n.owns[q.Tenant] {
			way = name + "-owner"
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.times[way] = append(c.times[way], took)
		return answer, err
	}
}

func (c *dayCalls) report(b *testing.B) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for way, times := range c.times {
		slices.Sort(times)
		b.ReportMetric(times[len(times)/2].Seconds()*1e3, way+"-p50-ms")
	}
}

// spend debits a user at the origin, which publishes the balance with its version. A user without
// credits buys new ones, so that each call has its event.
func (d *workingDay) spend(_ context.Context, q load.Question) (_ load.Answer, err error) {
	send := func(method, route, body string) int {
		res := httptest.NewRecorder()
		d.origin.ServeHTTP(res, httptest.NewRequest(method,
			"/api/tenants/"+q.Tenant+"/users/"+q.Key+route, strings.NewReader(body)))
		return res.Code
	}
	status := send(http.MethodPost, "/spend", `{"operation":"`+q.Operation+`"}`)
	if status == http.StatusPaymentRequired {
		status = send(http.MethodPut, "/credits", `{"availableCredits":100}`)
	}
	if status != http.StatusOK {
		err = fmt.Errorf("the origin answers %d to a debit", status)
	}
	return load.Answer{}, err
}
