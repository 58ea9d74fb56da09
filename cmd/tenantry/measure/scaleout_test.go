package measure

import (
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// scaleLoad is a case of BenchmarkScaleOut.
type scaleLoad struct {
	population

	name           string
	preset, config string // without a preset, the origin is PostgreSQL
	sizes          []int  // besides two nodes
	protocols      []protocol
}

func scaleLoads() []*scaleLoad {
	even := population{tenants: testsize.Choose(20, 200), users: 1}
	uneven := population{tenants: testsize.Choose(20, 1000), users: 20, topUsers: 2000}
	wallets := uneven
	wallets.hasWallets = true
	all := testsize.Choose([]int{3}, []int{3, 4, 8, 16})
	eight := testsize.Choose([]int{3}, []int{8})
	rest := []protocol{overREST()}
	return []*scaleLoad{
		{even, "even", "crm-live", "", all, []protocol{overREST(), overRedis(), overPipelines()}},
		{uneven, "uneven", "crm-live", gatewayConfig(), all, []protocol{overREST(), overGateway()}},
		{wallets, "wallets", "crm-live", "decisions: {payer: tenant}", eight, rest},
		{uneven, "crm", "crm", "", eight, rest},
		{uneven, "postgres", "", "", eight, rest},
	}
}

// BenchmarkScaleOut measures the capacity of clusters beside that of two nodes, with the hot cache
// and without. Each node has one thread. All clusters of a load run side by side, and take turns.
//
// The nodes share the machine, so the capacity follows from CPU time. Under the even load, it is the
// number of nodes, divided by the time of all for a decision. Under the others, it is the inverse of
// the time of the busiest node. "forwards" and "bytes" are for 100 decisions and for one. The bytes
// are all that nodes send to anybody but their callers.
func BenchmarkScaleOut(b *testing.B) {
	for _, l := range scaleLoads() {
		b.Run(l.name, l.run)
	}
}

func (l *scaleLoad) run(b *testing.B) {
	clusters := []*scaleCluster{startScaleCluster(b, l, 2, true)}
	for _, size := range l.sizes {
		clusters = append(clusters,
			startScaleCluster(b, l, size, true), startScaleCluster(b, l, size, false))
	}
	for _, c := range clusters {
		c.activate()
	}
	if testsize.IsLarge() { // nodes read the lists of a new tenant once more
		<-time.After(config.Default().Origin.MaxLag + 3*time.Second)
	}
	for range testsize.Choose(1, l.warmUps()) {
		l.warm(clusters)
	}

	results := make(map[string][]float64)
	for b.Loop() {
		l.warm(clusters)
		for _, load := range l.bursts() {
			l.compare(clusters, load, results)
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, all := range results {
		b.ReportMetric(median(all), unit)
	}
	var failed int64
	for _, c := range clusters {
		failed += c.failed.Load()
		b.ReportMetric(c.nodes[0].Metric("tenantry_hot_bytes")/(1<<20), c.name+"-MiB")
	}
	b.ReportMetric(float64(failed), "failed")
}

// warmUps returns the passes before the first round. Under an uneven load, they give each node the
// decisions that it would get in about ten seconds at its limit.
func (l *scaleLoad) warmUps() int {
	if l.isEven() || l.preset == "crm" {
		return 1
	}
	return 8
}

func (l *scaleLoad) warm(clusters []*scaleCluster) {
	decisions := testsize.Choose(1000, 40_000)
	if l.isEven() || l.preset == "crm" {
		decisions /= 8
	}
	for _, c := range clusters {
		if c.hasCopies {
			c.warm(decisions)
		}
	}
}

func (l *scaleLoad) bursts() (all []*burst) {
	round := testsize.Choose(100*time.Millisecond, time.Second)
	for _, p := range l.protocols {
		if l.isEven() {
			all = append(all,
				&burst{protocol: p, time: round / 2, atOneNode: true}, &burst{protocol: p, time: round / 2})
		} else {
			all = append(all, &burst{protocol: p, time: round * 3 / 2, hasDebits: true})
		}
	}
	return all
}

// compare sends a burst to each cluster, and adds the results. The first cluster has two nodes.
func (l *scaleLoad) compare(clusters []*scaleCluster, load *burst, results map[string][]float64) {
	var ofTwo float64
	for _, c := range clusters {
		u := c.measure(load)
		capacity := 1 / u.busiestCPU
		if l.isEven() {
			capacity = float64(len(c.nodes)) / u.cpu
		}
		if c == clusters[0] {
			ofTwo = capacity
		}
		name := fmt.Sprint(load.name, "-all-", c.name)
		if load.atOneNode {
			name = fmt.Sprint(load.name, "-one-", c.name)
		}
		for unit, value := range map[string]float64{
			"": capacity / ofTwo, "-µs": u.cpu, "-forwards": 100 * u.forwards, "-bytes": u.bytes,
		} {
			results[name+unit] = append(results[name+unit], value)
		}
	}
}
