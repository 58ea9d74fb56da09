package measure

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// BenchmarkClientGet compares single gets of 64 callers through the Go client, without copies, to
// GETs of values of the same size from one Redis through rueidis.
func BenchmarkClientGet(b *testing.B) {
	for _, size := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) {
			f := startFleet(b, size, benchKeys, client.NearCache{})
			fillRedis(b, f.redis)
			d := duel{callers: 64, calls: 32000, keys: 1}
			d.ours.call, d.yardstick.call = f.get, getThroughRueidis(b, f.redis.Addr())
			d.ours.cpu = func() time.Duration { return ownCPU() + f.nodes.CPU() }
			d.yardstick.cpu = func() time.Duration { return ownCPU() + f.redisCPU() }
			d.run(b)
			d.report(b, "keys/s", keysPerSecond)
			d.report(b, "cpu-µs/call", cpuPerCall) // of the client and the servers
		})
	}
}

// BenchmarkClientScale measures the CPU time of all nodes for a read without a copy. Each node has
// the same load: 32 tenants, and 16 reads every 8 ms. The client knows one address.
func BenchmarkClientScale(b *testing.B) {
	const tenants, callers, ticks = 32, 16, 125
	for _, size := range []int{1, 2, 4, 8} {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) {
			f := startFleet(b, size, size*tenants, client.NearCache{})
			(&duel{callers: 16, calls: len(f.tenants)}).round(b, &side{call: f.get})
			reads, perRead := float64(size*callers*ticks), []float64(nil)
			ticker := time.NewTicker(time.Second / ticks)
			defer ticker.Stop()
			for b.Loop() {
				used := f.nodes.CPU()
				for range ticks {
					<-ticker.C
					burst := duel{callers: size * callers, calls: size * callers}
					burst.round(b, &side{call: func(int) error { return f.get(rand.Int()) }})
				}
				perRead = append(perRead, (f.nodes.CPU()-used).Seconds()*1e6/reads)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(perRead), "cpu-µs/read")
			b.ReportMetric(100-100*f.forwards()/float64(f.client.Stats().Misses), "no-hop-%")
			f.client = f.nodes[0].Client
			(&duel{callers: 16, calls: len(f.tenants)}).round(b, &side{call: f.get})
			if size > 2 && f.forwards() == 0 {
				b.Error("the nodes count no hops, even for a client that does not route")
			}
		})
	}
}

// BenchmarkFrozenNode measures the time from SIGSTOP of a node until the last decision from its
// copies. It reports the longest.
func BenchmarkFrozenNode(b *testing.B) {
	f := startFleet(b, 1, 1, client.NearCache{Tenants: []string{"*"}})
	var longest time.Duration
	for b.Loop() {
		f.awaitCopies(0)
		<-time.After(rand.N(time.Second)) // any phase of the pings
		_ = f.nodes[0].Signal(syscall.SIGSTOP)
		frozen := time.Now()
		ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second)
		for begin := frozen; ; begin = time.Now() {
			if _, err := f.client.Authorize(ctx, f.tenants[0], "crm.leads.create", "user-1"); err != nil {
				break
			}
			longest = max(longest, begin.Sub(frozen))
			<-time.After(time.Millisecond)
		}
		cancel()
		_ = f.nodes[0].Signal(syscall.SIGCONT)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(longest.Seconds(), "last-hit-s")
}

// fleet is a cluster of processes with a client that routes.
type fleet struct {
	b       *testing.B
	ctx     context.Context //nolint:containedctx // of the benchmark
	redis   *redistest.Server
	nodes   nodetest.Cluster
	tenants []string
	client  *client.Client
}

// fleetConfig has no lists, so that no tenant still loads during a measurement.
const fleetConfig = `
origin: {max_lag: 0s} # or a node reads each entry again
limits: {activations_per_second: 100000}
kinds:
  preset: crm-live
  overrides:
    config: {origin: {list: null}}
    role: {origin: {list: null}}
    user-status: {origin: {list: null}, bulk: null}
    credit-config: {origin: {list: null}}
    credit-balance: {origin: {list: null}, bulk: null}`

func startFleet(b *testing.B, size, tenants int, near client.NearCache) *fleet {
	f := &fleet{b: b, ctx: b.Context(), redis: redistest.Start(b)}
	origin := nodetest.StartOrigin(b, http.HandlerFunc(serveAnyTenant))
	f.nodes = nodetest.Rig{Redis: f.redis, Origin: origin, Config: fleetConfig}.StartCluster(b, size)
	for i := range tenants {
		f.tenants = append(f.tenants, fmt.Sprintf("tenant-%05d", i))
	}
	f.client = nodetest.NewClient(b, client.Config{
		Nodes: []string{f.nodes[0].URL}, Token: client.StaticToken("any"), Route: true, NearCache: near,
		Logger: slog.New(slog.DiscardHandler),
	})
	return f
}

// serveAnyTenant is the origin. The user has a role with ten permissions, and the last one matches.
func serveAnyTenant(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.URL.Path, "/configs/") {
		io.WriteString(w, benchDocument(0))
		return
	}
	fmt.Fprintf(w, `{"version":1,"userId":%[1]q,"status":"active","roles":["sales"],"roleId":%[1]q,`+
		`"availableCredits":97.5,"operationCode":%[1]q,"creditCost":2.5,"permissions":[%s"crm.leads.*"]}`,
		path.Base(strings.TrimSuffix(r.URL.Path, "/credits")), strings.Repeat(`"crm.contacts.merge",`, 9))
}

// until also works in other goroutines than the benchmark's.
func (f *fleet) until(what string, condition func() bool) {
	for begin := time.Now(); !f.b.Failed() && !condition(); <-time.After(time.Millisecond) {
		if time.Since(begin) > 30*time.Second {
			f.b.Error("timed out waiting until " + what)
		}
	}
}

func (f *fleet) get(i int) error {
	e, err := f.client.Get(f.ctx, f.tenants[i%len(f.tenants)], "config", "crm.setting.000000")
	if err == nil && len(e.Value) != 256 {
		err = fmt.Errorf("%d bytes", len(e.Value))
	}
	return err
}

func (f *fleet) authorize(i int) (near bool, err error) {
	a, err := f.client.Authorize(f.ctx, f.tenants[i], "crm.leads.create", "user-1")
	if err == nil && !a.Allowed {
		err = fmt.Errorf("denied: %q", a.Reasons)
	}
	return a.Freshness.GetSource() == tenantryv1.Freshness_NEAR, err
}

func (f *fleet) awaitCopies(i int) {
	f.until("copies decide", func() bool { near, err := f.authorize(i); return near && err == nil })
}

// ownCPU returns the CPU time of this process.
func ownCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func (f *fleet) redisCPU() (sum time.Duration) {
	info := f.redis.Client().InfoMap(f.ctx, "cpu")
	for _, field := range []string{"used_cpu_user", "used_cpu_sys"} {
		used, err := time.ParseDuration(info.Item("CPU", field) + "s")
		if err != nil {
			f.b.Fatal(err)
		}
		sum += used
	}
	return sum
}

// forwards returns the number of reads that took a hop, as the nodes count them.
func (f *fleet) forwards() (sum float64) {
	for _, n := range f.nodes {
		sum += n.MetricOrZero("tenantry_forwards_total")
	}
	return sum
}
