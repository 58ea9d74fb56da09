package measure

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// This file has the plain reads of BenchmarkScaleOut. All read profiles under crm-events, and ask
// all nodes. The sub-benchmarks of one function share its clusters.

const (
	smallProfile = 100 // bytes
	largeProfile = 2000
)

// readData describes the profiles and the nodes of some plain reads.
type readData struct {
	population

	profileBytes int
	config       string
}

func newReadData(profileBytes int) readData {
	p := population{tenants: testsize.Choose(20, 100), users: 20}
	return readData{population: p, profileBytes: profileBytes}
}

// comparedSize is the size of the cluster without a hot cache.
func comparedSize() int { return testsize.Choose(3, 8) }

// evenReads reads small profiles that never change. Each is equally likely.
func evenReads(b *testing.B, sizes []int) {
	d := newReadData(smallProfile)
	clusters := d.startSizes(b, sizes)
	if slices.Max(sizes) == comparedSize() {
		clusters = append(clusters, d.startUnsharded(b))
	}
	loadProfiles(clusters)
	for _, c := range clusters {
		c.next = d.questions()
	}
	for _, p := range []protocol{overProfileRoute(), overGet(), overGetPipelines()} {
		b.Run(p.name, func(b *testing.B) {
			load := &burst{protocol: p, time: testsize.Choose(50*time.Millisecond, time.Second/2)}
			compareSizes(b, clusters, load)
			reportSizes(b, clusters, load, true)
		})
	}
}

// zipfReads reads large profiles by Zipf's law. Each hundredth read changes its profile, so the
// most popular ones also change most often.
func zipfReads(b *testing.B, sizes []int) {
	d := newReadData(largeProfile)
	clusters := d.startSizes(b, sizes)
	loadProfiles(clusters)
	rank := zipfRanks(d.tenants * d.users)
	for _, c := range clusters {
		c.next = func() scaleQuestion { return d.nthProfile(rank() - 1) }
	}
	load := &burst{
		protocol:    overProfileRoute(),
		changeEvery: 100,
		time:        testsize.Choose(200*time.Millisecond, 2*time.Second),
		// An owner confirms a user's status 2 s after its event. The reads for the lead-in's events
		// stand in for those that follow the measurement.
		leadIn: testsize.Choose(0, 2*time.Second),
	}
	b.Run(load.name, func(b *testing.B) {
		compareSizes(b, clusters, load)
		// After the bound, no node may have an old profile.
		<-time.After(config.Default().Coherence.Bound)
		for _, c := range clusters {
			c.askEverywhere()
		}
		reportSizes(b, clusters, load, false)
	})
}

// singleReads asks for each key only once, so each read reaches the origin. A scan reads large
// profiles, and the other load reads keys that do not exist. The tenants are hot, because only
// those can waste work on copies.
func singleReads(b *testing.B) {
	d := newReadData(largeProfile)
	pair := d.startPair(b)
	for _, keys := range []struct {
		name      string
		firstUser int
	}{{"scan", d.users}, {"unknown", firstUnknownUser}} {
		for _, c := range pair {
			var asked atomic.Int64
			c.next = func() scaleQuestion {
				q := d.nthProfile(int(asked.Add(1)))
				q.user += keys.firstUser
				return q
			}
		}
		for _, p := range []protocol{overProfileRoute(), overGetPipelines()} {
			b.Run(keys.name+"-"+p.name, func(b *testing.B) { comparePair(b, pair, p, d.everybody()) })
		}
	}
}

// loopingReads scans profiles that the owners have in memory, and the hot cache has no room for.
// They cost less than [singleReads], which wait for the origin, so waste shows more. The hot cache
// is small, because ten times its default would take minutes to load.
func loopingReads(b *testing.B) {
	d := newReadData(largeProfile)
	d.users = 100
	d.config = "limits: {hot_bytes: " + testsize.Choose("256KiB", "2MiB") + "}"
	pair := d.startPair(b)
	for _, c := range pair {
		var asked atomic.Int64
		c.next = func() scaleQuestion { return d.nthProfile(int(asked.Add(1)) % (d.tenants * d.users)) }
	}
	for _, p := range []protocol{overProfileRoute(), overGetPipelines()} {
		b.Run(p.name, func(b *testing.B) { comparePair(b, pair, p, nil) })
	}
}

// nthProfile counts through the first user of each tenant, then the second, and so on.
func (d readData) nthProfile(n int) scaleQuestion {
	return scaleQuestion{tenant: n % d.tenants, user: n / d.tenants}
}

func (d readData) start(b *testing.B, size int, hasCopies bool) *scaleCluster {
	c, env := newScaleCluster(b, d.population, size, hasCopies)
	origin := newProfileOrigin(c.scaleOrigin, d.profileBytes)
	bus := redistest.Start(b)
	c.commit = origin.changing(bus.Client())
	c.verify = origin.verify
	c.bulk = overGet()
	c.nodes = nodetest.Rig{
		Redis: bus, Origin: nodetest.StartOrigin(b, origin.handler()), Env: env,
		Config: "kinds: {preset: crm-events}\n" + d.config,
	}.StartCluster(b, size)
	return c
}

// startSizes starts two nodes, and a cluster of each further size. If the largest is the compared
// size, it also runs without a hot cache.
func (d readData) startSizes(b *testing.B, sizes []int) []*scaleCluster {
	clusters := []*scaleCluster{d.start(b, 2, true)}
	for _, size := range sizes {
		clusters = append(clusters, d.start(b, size, true))
	}
	if slices.Max(sizes) == comparedSize() {
		clusters = append(clusters, d.start(b, comparedSize(), false))
	}
	return clusters
}

// startUnsharded starts a cluster whose nodes each own every tenant. They neither forward nor copy,
// so their capacity is the most that nodes can show on a shared machine.
func (d readData) startUnsharded(b *testing.B) *scaleCluster {
	size := comparedSize()
	d.config = fmt.Sprintf("ring: {replicas: %d}", size)
	c := d.start(b, size, false)
	c.name = fmt.Sprint(size, "-unsharded")
	c.owners = size
	return c
}

// startPair starts a cluster with a hot cache, and then one without.
func (d readData) startPair(b *testing.B) []*scaleCluster {
	pair := []*scaleCluster{d.start(b, comparedSize(), true), d.start(b, comparedSize(), false)}
	loadProfiles(pair)
	return pair
}

// loadProfiles brings the profiles of the population into the memory of their owners.
func loadProfiles(clusters []*scaleCluster) {
	activateClusters(clusters)
	for _, c := range clusters {
		c.askEverywhere()
	}
}

// askEverywhere asks each node about each user, and verifies the answers.
func (c *scaleCluster) askEverywhere() {
	questions := c.everybody()
	for _, n := range c.nodes {
		c.askAll(n, questions, 250)
	}
}

// compareSizes measures each cluster once in each round.
func compareSizes(b *testing.B, clusters []*scaleCluster, load *burst) {
	takeOver(b, clusters)
	for round := 1; b.Loop(); round++ {
		fmt.Printf("progress: %s, round %d\n", b.Name(), round)
		for _, c := range clusters {
			if c.hasCopies {
				c.warm(c.everybody())
			}
			c.measure(load)
		}
	}
	profileClusters(b, clusters, load)
}

// comparePair measures both clusters in short turns. Their order alternates, so that a change in
// the machine's speed affects both alike.
//
// Before each round, the hot cache gets the questions in heat. Without hits, a tenant cools down
// after a minute.
func comparePair(b *testing.B, pair []*scaleCluster, p protocol, heat []scaleQuestion) {
	takeOver(b, pair)
	load := &burst{protocol: p, time: testsize.Choose(25*time.Millisecond, 300*time.Millisecond)}
	order := slices.Clone(pair)
	var hotTenants []float64
	for round := 1; b.Loop(); round++ {
		fmt.Printf("progress: %s, round %d\n", b.Name(), round)
		pair[0].warm(heat)
		for range 4 {
			for _, c := range order {
				c.measure(load)
			}
			slices.Reverse(order)
		}
		hot := pair[0].metric("tenantry_hot_tenants")
		hotTenants = append(hotTenants, hot/float64(len(pair[0].nodes)))
	}
	profileClusters(b, pair, load)
	b.ReportMetric(median(hotTenants), "hot-tenants")
	reportReads(b, pair, load)
}

// takeOver gives shared clusters to a sub-benchmark.
func takeOver(b *testing.B, clusters []*scaleCluster) {
	for _, c := range clusters {
		c.b = b
		clear(c.usage)
	}
}

// profileClusters writes the CPU profiles of all nodes, if PROFILES names a folder. They come from
// a further burst, so they add nothing to the results.
func profileClusters(b *testing.B, clusters []*scaleCluster, load *burst) {
	if profileFolder() == "" {
		return
	}
	longer := *load
	longer.time = 5 * time.Second
	name := strings.ReplaceAll(strings.TrimPrefix(b.Name(), "BenchmarkScaleOut/"), "/", "-")
	for _, c := range clusters {
		conns := c.dial(&longer)
		wait := profileNodes(b, c.nodes, filepath.Join(profileFolder(), name+"-"+c.name), longer.time)
		c.run(&longer, conns)
		wait()
		closeAll(conns)
	}
}

// reportSizes adds each capacity beside the first cluster, which has two nodes.
func reportSizes(b *testing.B, clusters []*scaleCluster, load *burst, isEven bool) {
	twoNodes := clusters[0].usage[load.way()].capacity(isEven)
	for _, c := range clusters {
		b.ReportMetric(c.usage[load.way()].capacity(isEven)/twoNodes, c.name)
	}
	reportReads(b, clusters, load)
}

// reportReads reports the CPU time for a read, and the forwards and copies for 100 reads.
func reportReads(b *testing.B, clusters []*scaleCluster, load *burst) {
	b.ReportMetric(0, "ns/op")
	for _, c := range clusters {
		u := c.usage[load.way()]
		b.ReportMetric(u.microsOfAll()/u.answers, c.name+"-µs")
		b.ReportMetric(100*u.forwards/u.answers, c.name+"-forwards")
		b.ReportMetric(100*u.hotReads/u.answers, c.name+"-copies")
	}
	reportFailures(b, clusters)
}
