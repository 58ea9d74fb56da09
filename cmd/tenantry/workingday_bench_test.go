package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/samplewrapper"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	dayTenants   = 1000
	dayUsers     = 20               // of each tenant
	dayRound     = 10 * time.Second // each user asks once, at a random moment
	dayCallers   = 384              // calls in flight, at most
	dayLatency   = 100 * time.Millisecond
	dayOperation = "crm.leads.create"
)

// BenchmarkWorkingDay measures decisions at a person's pace, with three nodes as processes. In each
// iteration, every user asks a random node, and a tenth of the calls spend credits. Plain reads of
// a status go the same ways in between, as the yardstick.
//
// A node does not time forwarded calls separately. So in one more round all users ask owners, whose
// tenantry_request_seconds then gives the time inside, as the bound of a bucket.
//
// With 36 iterations, a run outlasts the TTL of the balances.
func BenchmarkWorkingDay(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the callers share the cores with the nodes
	b.Run("crm-live", func(b *testing.B) { startDay(b, "crm-live").measure(b, false) })
	b.Run("crm", func(b *testing.B) {
		d := startDay(b, "crm")
		b.Run("credits", func(b *testing.B) { d.measure(b, false) })
		b.Run("skip_credits", func(b *testing.B) { d.measure(b, true) })
	})
}

// workingDay is a cluster whose tenants are live.
type workingDay struct {
	origin      *samplewrapper.Wrapper
	originReads atomic.Int64
	nodes       []dayNode
	processes   sizedNodes
}

type dayNode struct {
	*sizedNode
	decisions tenantryv1connect.EntitlementServiceClient
	reads     tenantryv1connect.CacheServiceClient
	owns      map[string]bool
}

func startDay(b *testing.B, preset string) *workingDay {
	redis := redistest.Start(b).Addr()
	p, err := subscriber.NewPublisher(subscriber.Config{Addresses: []string{redis}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { p.Close() })
	d := &workingDay{origin: samplewrapper.New(samplewrapper.Config{
		Tenants: dayTenants, Users: dayUsers, Latency: dayLatency, Publisher: samplePublisher{p},
	})}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.originReads.Add(1)
		d.origin.ServeHTTP(w, r)
	}))
	b.Cleanup(origin.Close)
	c := &http.Client{
		Timeout:   dayRound,
		Transport: &http.Transport{MaxIdleConnsPerHost: dayCallers, DisableCompression: true},
	}
	b.Cleanup(c.CloseIdleConnections)
	// With crm, about 200 reads are at the origin at any time. They should not also wait in a queue.
	d.processes = startNodes(b, redis, origin.URL, "TENANTRY_KINDS_PRESET="+preset,
		"TENANTRY_ORIGIN_CONCURRENCY=256")
	for _, n := range d.processes {
		d.nodes = append(d.nodes, dayNode{
			n, tenantryv1connect.NewEntitlementServiceClient(c, n.url),
			tenantryv1connect.NewCacheServiceClient(c, n.url), map[string]bool{},
		})
	}
	d.activate(b)
	return d
}

// activate reads each tenant once, and waits until it is live on both owners.
func (d *workingDay) activate(b *testing.B) {
	var reads []func()
	for i := range dayTenants {
		reads = append(reads, func() {
			n, tenant := d.nodes[i%len(d.nodes)], samplewrapper.TenantName(i+1)
			if _, err := n.client.Get(b.Context(), tenant, "role", "admin"); err != nil {
				b.Error(err)
			}
		})
	}
	atRandom(dayRound/2, reads)
	untilB(b, "all tenants are live", func() bool {
		<-time.After(time.Second)
		live := 0
		for _, n := range d.nodes {
			for t, err := range n.client.Tenants(b.Context(), "", n.name) {
				if err == nil && t.GetState() == tenantryv1.TenantState_TENANT_STATE_LIVE {
					n.owns[t.GetTenant()] = true
					live++
				}
			}
		}
		return live == 2*dayTenants
	})
	// Nodes verify the lists of a new tenant once more. Afterward only the auditor reads.
	untilB(b, "the origin is quiet", func() bool {
		before := d.originReads.Load()
		<-time.After(time.Second)
		return d.originReads.Load()-before < 50
	})
}

// atRandom makes each call at a random moment of the period. If the machine cannot keep up, the
// period grows, which shows in decisions/s.
func atRandom(period time.Duration, calls []func()) {
	due := make(chan func(), len(calls))
	defer close(due)
	var pending sync.WaitGroup
	pending.Add(len(calls))
	for range dayCallers {
		go func() {
			for call := range due {
				call()
				pending.Done()
			}
		}()
	}
	for _, call := range calls {
		time.AfterFunc(rand.N(period), func() { due <- call })
	}
	pending.Wait()
}

func (d *workingDay) measure(b *testing.B, skipCredits bool) {
	owners := &dayCalls{workingDay: d, b: b, skipCredits: skipCredits, onlyOwners: true}
	all := &dayCalls{workingDay: d, b: b, skipCredits: skipCredits}
	reads, cpu := d.originReads.Load(), d.processes.cpu(b)
	for b.Loop() {
		all.round()
	}
	b.ReportMetric(float64(d.originReads.Load()-reads)/b.Elapsed().Seconds(), "origin-reads/s")
	b.ReportMetric((d.processes.cpu(b)-cpu)/b.Elapsed().Seconds(), "cores-of-nodes")
	before := d.histogram()
	owners.round()
	inside, p99 := d.histogram(), math.Inf(1)
	total := inside[p99] - before[p99]
	for bound, n := range inside {
		if n-before[bound] >= 0.99*total {
			p99 = min(p99, bound)
		}
	}
	decisions := slices.Concat(all.times["decision-owner"], all.times["decision-forwarded"])
	if total < dayTenants*dayUsers/2 || all.allowed < len(decisions)/4 {
		b.Fatalf("the owners timed %v decisions of a round; %d of %d decisions were a yes", total,
			all.allowed, len(decisions))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(all.failed.Load()+owners.failed.Load()), "failed")
	b.ReportMetric(100-100*float64(all.waited)/float64(len(decisions)), "no-origin-%")
	b.ReportMetric(float64(len(decisions))/b.Elapsed().Seconds(), "decisions/s")
	b.ReportMetric(1e3*p99, "inside-p99-ms")
	b.ReportMetric(100*(inside[.00025]-before[.00025])/total, "inside-0.25ms-%")
	b.ReportMetric(percentileMs(decisions, 99), "decision-p99-ms")
	for name, times := range all.times {
		b.ReportMetric(percentileMs(times, 50), name+"-p50-ms")
	}
}

func percentileMs(all []time.Duration, p int) float64 {
	slices.Sort(all)
	return all[len(all)*p/100].Seconds() * 1e3
}

// histogram returns the number of decisions of all nodes by the bound of their time in seconds.
func (d *workingDay) histogram() map[float64]float64 {
	bucket := regexp.MustCompile(`tenantry_request_seconds_bucket{.*Authorize",le="(.*)"} (.*)`)
	counts := map[float64]float64{}
	for _, n := range d.nodes {
		for _, m := range bucket.FindAllStringSubmatch(readPage(n.admin+"/metrics"), -1) {
			bound, _ := strconv.ParseFloat(m[1], 64)
			count, _ := strconv.ParseFloat(m[2], 64)
			counts[bound] += count
		}
	}
	return counts
}

// dayCalls makes calls and collects their results.
type dayCalls struct {
	*workingDay
	b                       *testing.B
	skipCredits, onlyOwners bool
	failed                  atomic.Int64

	mu              sync.Mutex
	times           map[string][]time.Duration // by call and way
	waited, allowed int
}

func (c *dayCalls) round() {
	var calls []func()
	for i := range dayTenants * dayUsers {
		tenant, user := samplewrapper.TenantName(i/dayUsers+1), fmt.Sprint("user-", i%dayUsers+1)
		calls = append(calls, func() {
			c.decide(tenant, user)
			if rand.IntN(10) == 0 {
				c.spend(tenant, user)
			}
		})
		if rand.IntN(5) == 0 {
			calls = append(calls, func() { c.read(tenant, user) })
		}
	}
	atRandom(dayRound, calls)
}

func (c *dayCalls) decide(tenant, user string) {
	var res *tenantryv1.AuthorizeResponse
	c.timed("decision", tenant, func(n *dayNode) (err error) {
		res, err = n.decisions.Authorize(c.b.Context(), &tenantryv1.AuthorizeRequest{
			Tenant: tenant, UserId: user, Operation: dayOperation, SkipCredits: c.skipCredits,
		})
		return err
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if res == nil || res.GetFreshness().GetSource() == tenantryv1.Freshness_ORIGIN {
		c.waited++
	}
	if res.GetAllowed() {
		c.allowed++
	}
}

func (c *dayCalls) read(tenant, user string) {
	c.timed("read", tenant, func(n *dayNode) error {
		_, err := n.reads.Get(c.b.Context(), &tenantryv1.GetRequest{
			Tenant: tenant, Kind: "user-status", Key: user,
		})
		return err
	})
}

// timed calls a random node.
func (c *dayCalls) timed(name, tenant string, call func(*dayNode) error) {
	var n *dayNode
	for n == nil || c.onlyOwners && !n.owns[tenant] {
		n = &c.nodes[rand.IntN(len(c.nodes))]
	}
	begin := time.Now()
	err := call(n)
	took, way := time.Since(begin), "-forwarded"
	if n.owns[tenant] {
		way = "-owner"
	}
	if err != nil && c.failed.Add(1) == 1 {
		c.b.Logf("%s%s: %v", name, way, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.times == nil {
		c.times = map[string][]time.Duration{}
	}
	c.times[name+way] = append(c.times[name+way], took)
}

// spend debits a user at the origin, which publishes the balance with its version. A user without
// credits buys new ones, so that each call has its event.
func (c *dayCalls) spend(tenant, user string) {
	send := func(method, route, body string) int {
		res := httptest.NewRecorder()
		c.origin.ServeHTTP(res, httptest.NewRequest(method,
			"/api/tenants/"+tenant+"/users/"+user+route, strings.NewReader(body)))
		return res.Code
	}
	status := send(http.MethodPost, "/spend", `{"operation":"`+dayOperation+`"}`)
	if status == http.StatusPaymentRequired {
		status = send(http.MethodPut, "/credits", `{"availableCredits":100}`)
	}
	if status != http.StatusOK && c.failed.Add(1) == 1 {
		c.b.Logf("the origin answers %d to a debit", status)
	}
}
