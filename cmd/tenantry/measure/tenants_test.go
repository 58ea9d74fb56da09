package measure

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// BenchmarkManyTenants measures the costs that must not grow with the number of active tenants. One
// node holds TENANTS tenants of the sample service, and the yardstick is a node with a tenth of
// them. They get no request after their tenants are loaded.
//
// A node reads each new list a second time, at the default rate of refreshes. The phase "due"
// measures that work. The phase "quiet" follows it, and lasts TENANTS_QUIET.
func BenchmarkManyTenants(b *testing.B) {
	tenants := setting(b, "TENANTS", testsize.Choose(200, 3000))
	if fewest := testsize.Choose(200, 2000); tenants < fewest {
		b.Fatalf("TENANTS: write a number of at least %d", fewest)
	}
	quiet, err := time.ParseDuration(cmp.Or(os.Getenv("TENANTS_QUIET"), testsize.Choose("1s", "5s")))
	if err != nil || quiet < time.Second {
		b.Fatal("TENANTS_QUIET: write a duration of at least 1s")
	}
	bus, origin := redistest.Start(b), nodetest.FreeAddress(b)
	nodetest.Spawn(b, nil, nodetest.Binary(b), "sample-wrapper", "--listen", origin,
		"--redis", bus.Addr(),
		"--latency", "0", "--tenants", strconv.Itoa(tenants))
	r := nodetest.Rig{Redis: bus, Origin: "http://" + origin}
	nodetest.Until(b, "the sample service answers", func() bool { return nodetest.Answers(r.Origin) })
	for b.Loop() {
		nodes := crowdedNodes{crowd(b, "few", r, tenants/10), crowd(b, "many", r, tenants)}
		<-time.After(config.Default().Origin.MaxLag) // then all second reads are due
		nodes[1:].measureCPU("due", nodes[1].awaitSecondReads)
		nodes.measureCPU("quiet", func() { <-time.After(quiet) })
		nodes.measureCall("scrape-ms", func(n *crowdedNode) { n.Get("/metrics") })
		nodes.measureCall("page-ms", func(n *crowdedNode) { n.nextPage(100) })
		for _, n := range nodes {
			n.measureMemory()
		}
	}
	b.ReportMetric(0, "ns/op")
}

// crowdedNode is a node with many tenants.
type crowdedNode struct {
	*nodetest.Process

	b         *testing.B
	label     string // of its results
	tenants   int
	cluster   tenantryv1connect.ClusterServiceClient
	pageToken string
}

// crowdedConfig lets the tenants in at once, and keeps them active without requests.
const crowdedConfig = `
tenants: {idle_timeout: 24h}
limits: {active_tenants: %d, activations_per_second: 100000}`

// crowd starts a node and waits until its tenants are live.
func crowd(b *testing.B, label string, r nodetest.Rig, tenants int) *crowdedNode {
	r.Config = fmt.Sprintf(crowdedConfig, tenants)
	n := &crowdedNode{Process: r.Start(b), b: b, label: label, tenants: tenants}
	n.cluster = tenantryv1connect.NewClusterServiceClient(newCaller(b, n.URL).client, n.URL)
	n.activate()
	n.report("tenants", n.Metric("tenantry_active_tenants"))
	n.report("entries", n.Metric("tenantry_entries"))
	return n
}

const originRequests = "tenantry_origin_requests_total"

// awaitSecondReads waits until the node has stopped reading its origin.
func (n *crowdedNode) awaitSecondReads() {
	first := n.Metric(originRequests)
	const step = 2 * time.Second
	last := first
	for waited := step; ; waited += step {
		<-time.After(step)
		reads := n.Metric(originRequests)
		if reads == last {
			return
		}
		last = reads
		if waited%time.Minute == 0 {
			fmt.Fprintf(os.Stderr, "progress: %.0f lists read again\n", reads-first)
		}
	}
}

// activate reads an entry of each tenant.
func (n *crowdedNode) activate() {
	c := redis.NewClient(&redis.Options{Addr: n.RESP, ReadTimeout: time.Minute})
	defer c.Close()
	reads := c.Pipeline()
	for i := 1; i <= n.tenants; i++ {
		reads.Get(n.b.Context(), samplewrapper.TenantName(i)+":credit-config:crm.leads.create")
		if i%32 == 0 || i == n.tenants {
			if _, err := reads.Exec(n.b.Context()); err != nil {
				n.b.Fatal(err)
			}
		}
		if i%4000 == 0 || i == n.tenants {
			nodetest.Until(n.b, "the tenants are live", func() bool {
				return n.Metric("tenantry_loading_tenants") == 0 &&
					n.Metric("tenantry_active_tenants") == float64(i)
			})
			fmt.Fprintf(os.Stderr, "progress: %d of %d tenants are live at %s\n", i, n.tenants, n.Admin)
		}
	}
}

func (n *crowdedNode) report(unit string, value float64) {
	n.b.ReportMetric(value, n.label+"-"+unit)
}

// nextPage lists the next tenants. The first page follows the last.
func (n *crowdedNode) nextPage(size uint32) {
	res, err := n.cluster.ListTenants(n.b.Context(),
		&tenantryv1.ListTenantsRequest{PageSize: size, PageToken: n.pageToken})
	if err != nil || len(res.GetTenants()) == 0 {
		n.b.Fatalf("the page is empty: %v", err)
	}
	n.pageToken = res.GetNextPageToken()
}

// measureMemory reports the live heap and the peak of the resident memory. The peak includes as
// much garbage as the collector permits.
func (n *crowdedNode) measureMemory() {
	n.Get("/debug/pprof/heap?gc=1")
	n.report("live-MiB", n.Metric("go_memstats_heap_alloc_bytes")/(1<<20))
	const cycles = "go_gc_duration_seconds_count"
	for before := n.Metric(cycles); n.Metric(cycles) == before; {
		for range 5 {
			n.nextPage(1000)
		}
	}
	n.report("resident-MiB", n.Peak())
}

type crowdedNodes []*crowdedNode

// measureCPU reports the CPU time and the origin reads of the nodes during a wait.
func (all crowdedNodes) measureCPU(phase string, wait func()) {
	fmt.Fprintf(os.Stderr, "progress: phase %s\n", phase)
	for _, n := range all {
		reads, used, start := n.Metric(originRequests), n.CPU(), time.Now()
		defer func() {
			seconds := time.Since(start).Seconds()
			n.report(phase+"-core-%", 100*(n.CPU()-used).Seconds()/seconds)
			n.report(phase+"-origin-reads/s", (n.Metric(originRequests)-reads)/seconds)
		}()
	}
	wait()
}

// measureCall calls the nodes in turns, and reports the median times.
func (all crowdedNodes) measureCall(unit string, call func(*crowdedNode)) {
	times := make([][]float64, len(all))
	for range 51 {
		for i, n := range all {
			start := time.Now()
			call(n)
			times[i] = append(times[i], 1000*time.Since(start).Seconds())
		}
	}
	for i, n := range all {
		n.report(unit, median(times[i]))
	}
}
