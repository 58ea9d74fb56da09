package measure

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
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
	few := testsize.Choose([]int{3}, []int{3, 4, 8})
	eight := testsize.Choose([]int{3}, []int{8})
	sixteen := testsize.Choose([]int{3}, []int{16})
	rest := []protocol{overREST()}
	all := []protocol{overREST(), overRedis(), overPipelines()}
	return []*scaleLoad{
		{even, "even", "crm-live", "", few, all},
		{uneven, "uneven", "crm-live", "", few, rest},
		{even, "even-large", "crm-live", "", sixteen, all},
		{uneven, "uneven-large", "crm-live", "", sixteen, rest},
		{uneven, "gateway", "crm-live", gatewayConfig(), eight, []protocol{overGateway()}},
		{wallets, "wallets", "crm-live", "decisions: {payer: tenant}", eight, rest},
		{uneven, "crm", "crm", "", eight, rest},
		{uneven, "postgres", "", "", eight, rest},
	}
}

// BenchmarkScaleOut compares the capacity of larger clusters with two nodes, with the hot cache
// and without. Each node has one thread. All clusters of a load run side by side, and take turns.
// Sixteen nodes have their own cases, because the background work of all would overload two cores.
//
// The nodes share the machine, so the capacity follows from CPU time. Under the even load, it is
// the number of nodes, divided by the time of all for a decision. Under the others, it is the
// inverse of the time of the busiest node. "forwards" and "bytes" are for 100 decisions and for
// one. The bytes are all that nodes send to anybody but their callers.
//
// The cases that begin with "reads" have plain reads in place of decisions. For them, PROFILES
// names a folder for CPU profiles.
func BenchmarkScaleOut(b *testing.B) {
	for _, l := range scaleLoads() {
		b.Run(l.name, l.run)
	}
	few := testsize.Choose([]int{3}, []int{3, 4, 8})
	large := testsize.Choose([]int{3}, []int{8, 16})
	b.Run("reads", func(b *testing.B) { evenReads(b, few) })
	b.Run("reads-large", func(b *testing.B) { evenReads(b, large) })
	b.Run("reads-zipf", func(b *testing.B) { zipfReads(b, few) })
	b.Run("reads-zipf-large", func(b *testing.B) { zipfReads(b, large) })
	b.Run("reads-once", singleReads)
	b.Run("reads-loop", loopingReads)
	b.Run("cold-path", func(b *testing.B) { firstSeconds(b, true) })
	b.Run("cold-tenants", func(b *testing.B) { firstSeconds(b, false) })
}

// BenchmarkScaleOutProtected compares two clusters under the uneven load of BenchmarkScaleOut. One
// has tokens, TLS for clients and between nodes, and encrypted gossip. The handshakes of the
// callers precede the measurement.
func BenchmarkScaleOutProtected(b *testing.B) {
	l := scaleLoads()[1]
	size := testsize.Choose(3, 8)
	plaintext := startScaleCluster(b, l, size, true, nil)
	protected := startScaleCluster(b, l, size, true, nodetest.NewProtection(b))
	l.takeTurns(b, []*scaleCluster{plaintext, protected})

	b.ReportMetric(0, "ns/op")
	way := l.bursts()[0].way()
	for name, c := range map[string]*scaleCluster{"plaintext": plaintext, "protected": protected} {
		u := c.usage[way]
		b.ReportMetric(u.capacity(l.isEven())/plaintext.usage[way].capacity(l.isEven()), name)
		b.ReportMetric(u.microsOfAll()/u.answers, name+"-µs")
		b.ReportMetric(100*u.forwards/u.answers, name+"-forwards")
	}
	b.ReportMetric(float64(plaintext.failed.Load()+protected.failed.Load()), "failed")
}

func (l *scaleLoad) run(b *testing.B) {
	clusters := []*scaleCluster{startScaleCluster(b, l, 2, true, nil)}
	for _, size := range l.sizes {
		clusters = append(clusters,
			startScaleCluster(b, l, size, true, nil), startScaleCluster(b, l, size, false, nil))
	}
	l.takeTurns(b, clusters)
	l.report(b, clusters)
}

// takeTurns loads the tenants, and measures each cluster once in each round.
func (l *scaleLoad) takeTurns(b *testing.B, clusters []*scaleCluster) {
	activateClusters(clusters)
	for round := 1; b.Loop(); round++ {
		fmt.Printf("progress: %s, round %d\n", l.name, round)
		for _, c := range clusters {
			if l.keepsCopies(c) {
				c.warm(l.everybody())
			}
			for _, load := range l.bursts() {
				c.measure(load)
			}
		}
	}
}

// report compares each cluster with the first one, which has two nodes.
func (l *scaleLoad) report(b *testing.B, clusters []*scaleCluster) {
	b.ReportMetric(0, "ns/op")
	for _, c := range clusters {
		for way, u := range c.usage {
			name := way + "-" + c.name
			b.ReportMetric(u.capacity(l.isEven())/clusters[0].usage[way].capacity(l.isEven()), name)
			b.ReportMetric(u.microsOfAll()/u.answers, name+"-µs")
			b.ReportMetric(100*u.forwards/u.answers, name+"-forwards")
			b.ReportMetric(u.bytes/u.answers, name+"-bytes")
		}
	}
	reportFailures(b, clusters)
}

// reportFailures reports the failed calls and the answers that were not fresh, and resets both.
func reportFailures(b *testing.B, clusters []*scaleCluster) {
	var failed, notFresh int64
	for _, c := range clusters {
		notFresh += c.notFresh.Swap(0)
		failed += c.failed.Swap(0)
	}
	b.ReportMetric(float64(failed), "failed")
	b.ReportMetric(float64(notFresh), "not-fresh")
}

func (l *scaleLoad) bursts() (all []*burst) {
	round := testsize.Choose(100*time.Millisecond, time.Second)
	for _, p := range l.protocols {
		if l.isEven() {
			all = append(all,
				&burst{protocol: p, time: round / 2, atOneNode: true}, &burst{protocol: p, time: round / 2})
		} else {
			all = append(all, &burst{protocol: p, time: round * 3, changeEvery: 10})
		}
	}
	return all
}

// keepsCopies reports whether a cluster can be warmed. Under crm, a balance lasts only 5 s.
func (l *scaleLoad) keepsCopies(c *scaleCluster) bool {
	return c.hasCopies && len(c.nodes) > 2 && l.preset != "crm"
}

// firstSeconds gives one node of a new cluster the full even load at once. The owners have loaded
// the tenants, or else must read them from an origin that takes 100 ms.
func firstSeconds(b *testing.B, isLoaded bool) {
	l := scaleLoads()[0]
	var slowest time.Duration
	var worst []float64
	var failed int64
	for b.Loop() {
		c := startScaleCluster(b, l, testsize.Choose(3, 8), true, nil)
		if isLoaded {
			c.activate()
		}
		c.latency.Store(int64(100 * time.Millisecond))
		load := &burst{protocol: overREST(), atOneNode: true, time: 500 * time.Millisecond}
		conns := c.dial(load)
		var rates []float64
		for range testsize.Choose(2, 10) {
			began := time.Now()
			t := c.run(load, conns)
			rates = append(rates, float64(t.answers)/time.Since(began).Seconds())
			slowest = max(slowest, t.slowest)
		}
		worst = append(worst, 100*slices.Min(rates)/rates[len(rates)-1])
		failed += c.failed.Load()
		closeAll(conns)
		for _, n := range c.nodes {
			_ = n.Kill()
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slowest.Seconds(), "slowest-s")
	b.ReportMetric(slices.Min(worst), "worst-rate-%")
	b.ReportMetric(float64(failed), "failed")
}
