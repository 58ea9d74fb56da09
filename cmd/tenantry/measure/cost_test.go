package measure

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	costNodes   = 2
	costMembers = 20
)

// costWrites says which requests write.
type costWrites int

const (
	noWrites  costWrites = iota
	debits               // each yes with a price debits its tenant
	lastSeen             // each request sets a column that no kind reads
	oneWallet            // all requests go to one tenant, and each yes has a price and debits it
)

// costCase is a load. [costCase.setDefaults] fills in the zero values.
type costCase struct {
	name   string
	rate   int // decisions a second
	writes costWrites
	rests  bool // Redis and Tenantry get no requests

	tenants, members, processes int
	isNodeJS                    bool
	command                     []string // of an application
	warmRequests                int      // of each application

	rounds int
	period time.Duration // of a turn of Tenantry
}

// BenchmarkCost compares the CPU time of three ways to decide about step 5 of docs/postgres.md:
//
//   - "query" sends one prepared query for each request.
//   - "redis" is cache-aside, with a DEL after each write of a cached value.
//   - "tenantry" has two nodes with their defaults, and near caches.
//
// A fourth side, "writes", serves the same requests without deciding, and its time is subtracted.
// Only Tenantry's database has triggers, so they count against it. The sides take turns, and each
// pays only for its own applications, nodes, Redis, and all processes of PostgreSQL.
//
// Tenants follow Zipf's law. 5 % of the decisions are noes, and 10 % are yeses with a price. Each
// answer is checked, but no write changes one. Nothing uses TLS, and commits do not wait for the
// disk. The cold start does not count: Redis has all keys, and each near cache all that fit. Each
// case has new nodes, and only "whole-ttl" lasts until a refresh. It has about one per balance,
// and none for the kinds with a TTL of an hour. The formulas of "tenantry size" include them all.
//
// RATE, ROUNDS, PERIOD (seconds), and NEAR_MIB (the size of a near cache) change a case. PROFILES
// names a folder for the statements and the nodes' CPU profiles of the last round. Collecting them
// adds to the results.
func BenchmarkCost(b *testing.B) {
	b.Run("table", func(b *testing.B) {
		var curve []costPoint
		for _, c := range []costCase{
			{name: "200", rate: 200},
			{name: "200-debits", rate: 200, writes: debits},
			{name: "2000-debits", rate: 2000, writes: debits},
			{name: "200-last-seen", rate: 200, writes: lastSeen},
			{name: "200-one-wallet", rate: 200, writes: oneWallet},
			{name: "rest", rate: 200, rests: true},
			{name: "100-debits", rate: 100, writes: debits}, // these two lie near the break-even
			{name: "700-debits", rate: 700, writes: debits},
		} {
			b.Run(c.name, func(b *testing.B) {
				point := c.measure(b)
				if c.rests || c.writes == debits {
					curve = append(curve, point)
				}
			})
		}
		if len(curve) == 5 { // no filter has left one out
			b.Run("break-even", func(b *testing.B) {
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(breakEven(curve, func(u usage) float64 { return u.database }), "database")
				b.ReportMetric(breakEven(curve, usage.system), "system")
			})
		}
	})
	b.Run("variants", func(b *testing.B) {
		for _, c := range []costCase{
			{name: "nodejs", isNodeJS: true, warmRequests: 3000}, // for its compiler
			{name: "20-processes", processes: 20},
			{name: "large-tenant", tenants: 1, members: 100_000},
			{name: "whole-ttl", tenants: 10_000, rounds: 1, period: 5 * time.Minute},
		} {
			c.rate = 2000
			c.writes = debits
			b.Run(c.name, func(b *testing.B) { c.measure(b) })
		}
	})
}

func (c *costCase) setDefaults(b *testing.B) {
	c.tenants = cmp.Or(c.tenants, 1000)
	c.members = cmp.Or(c.members, costMembers)
	c.processes = cmp.Or(c.processes, 4)
	c.warmRequests = cmp.Or(c.warmRequests, 300)
	c.rate = setting(b, "RATE", c.rate)
	c.rounds = setting(b, "ROUNDS", cmp.Or(c.rounds, 3))
	c.period = time.Duration(setting(b, "PERIOD", cmp.Or(int(c.period.Seconds()), 5))) * time.Second
	if c.isNodeJS {
		runIn(b, thisTree, "bash", "cmd/tenantry/measure/cost/build")
		c.command = []string{"node", thisTree + "/cmd/tenantry/measure/cost/app.js"}
	} else {
		c.command = []string{buildIn(b, thisTree, "cmd/tenantry/measure/cost")}
	}
}

func (c *costCase) measure(b *testing.B) costPoint {
	c.setDefaults(b)
	plain := newGuideDatabase(b, c.tenants, c.members)
	writes := startCostSide(b, "writes", c, plain)
	query := startCostSide(b, "query", c, plain)
	redis := startCostSide(b, "redis", c, plain)
	ours := startCostSide(b, "tenantry", c, newGuideDatabase(b, c.tenants, c.members))
	sides := []*costSide{redis, query, writes, ours}
	for b.Loop() {
		for round := range c.rounds {
			for _, s := range sides {
				period := c.period
				if s != ours { // only nodes have periodic work
					period = min(period/2, 10*time.Second)
				}
				count := int(float64(c.rate) * (costSlot + period).Seconds())
				if c.rests && (s == ours || s == redis) {
					count = 0
				}
				s.turn(c.requests(count, uint64(1+round)), period)
			}
		}
	}
	ours.checkBalance()

	fmt.Printf("progress: %s: CPU in ms a second, beyond the writes\n", b.Name())
	fmt.Printf("progress: %10s %9s %13s %7s %7s %7s\n",
		"", "database", "applications", "nodes", "Redis", "system")
	baseline := writes.report(usage{})
	yardstick := query.report(baseline)
	if c.rests {
		baseline = usage{} // it is the cost of the requests
	}
	reportRatios(b, redis.name, redis.report(baseline), yardstick)
	used := ours.report(baseline)
	reportRatios(b, ours.name, used, yardstick)
	reportRequests(b, sides)
	c.reportFormulas(b, ours.database)
	b.ReportMetric(0, "ns/op")
	if c.rests {
		return costPoint{more: used}
	}
	// The preset confirms each no, so all local decisions are yeses.
	b.ReportMetric(100-100*ours.local/ours.yeses, "yeses-wait-%")
	return costPoint{rate: float64(c.rate), more: used.plus(-1, yardstick)}
}

// report reports and returns the CPU time of a second, less a baseline.
func (s *costSide) report(baseline usage) usage {
	u := usage{}.plus(1/s.seconds, s.used).plus(-1, baseline)
	fmt.Printf("progress: %10s %9.1f %13.1f %7.1f %7.1f %7.1f\n",
		s.name, u.database, u.applications, u.nodes, u.redis, u.system())
	s.b.ReportMetric(u.database, s.name+"-database-ms/s")
	s.b.ReportMetric(u.system(), s.name+"-system-ms/s")
	if len(s.noes) > 0 {
		s.b.ReportMetric(median(s.noes), s.name+"-no-p50-ms")
	}
	return u
}

func reportRatios(b *testing.B, name string, u, yardstick usage) {
	b.ReportMetric(u.database/yardstick.database, name+"-database-ratio")
	b.ReportMetric(u.system()/yardstick.system(), name+"-system-ratio")
}

// reportRequests shows whether a side was cheap only because it failed or fell behind.
func reportRequests(b *testing.B, sides []*costSide) {
	var failed float64
	var paces []float64
	for _, s := range sides {
		failed += s.failed
		if s.planned > 0 {
			paces = append(paces, 100*s.begun/s.planned)
		}
	}
	b.ReportMetric(failed, "failed")
	b.ReportMetric(slices.Min(paces), "pace-%")
}

// reportFormulas reports what "tenantry size" of this tree expects of PostgreSQL.
func (c *costCase) reportFormulas(b *testing.B, d *appDatabase) {
	l := sizing.Load{
		Tenants: c.tenants, Active: c.tenants, Reads: c.rate, Noes: 100 / decisionsPerNo,
		Cores: 64, Memory: 64 << 30, // so that two nodes suffice
	}
	switch {
	case c.rests:
		l.Reads = 1 // the minimum
	case c.writes == debits:
		l.Events = c.rate / decisionsPerDebit
	case c.writes == oneWallet:
		l.Events = c.rate - c.rate/decisionsPerNo
	}
	cfg, err := config.Parse("tenantry.yaml", []byte(d.Config), os.Environ())
	if err != nil {
		b.Fatal(err)
	}
	if err := l.Configure(cfg); err != nil {
		b.Fatal(err)
	}
	plan, err := l.Plan()
	if err != nil {
		b.Fatal(err)
	}
	for _, r := range plan.Results() {
		if strings.HasPrefix(r.Key, "postgres") && r.Key != "postgresConnections" {
			fmt.Printf("progress: tenantry size: %-21s %12s  %s\n", r.Name, r.Text, r.Formula)
		}
		if r.Key == "postgresCPU" {
			b.ReportMetric(r.Value, "formula-database-ms/s")
		}
	}
}

// costPoint says how much more than the plain query Tenantry costs at a rate of decisions.
type costPoint struct {
	rate float64
	more usage
}

// breakEven returns the rate from which Tenantry is cheaper, by straight lines between the points.
// It is infinite if the plain query is cheaper at the highest rate.
func breakEven(curve []costPoint, part func(usage) float64) float64 {
	slices.SortFunc(curve, func(a, b costPoint) int { return cmp.Compare(a.rate, b.rate) })
	high := curve[len(curve)-1]
	if part(high.more) > 0 {
		return math.Inf(1)
	}
	for _, low := range slices.Backward(curve) {
		if loss := part(low.more); loss > 0 {
			return low.rate + (high.rate-low.rate)*loss/(loss-part(high.more))
		}
		high = low
	}
	return 0
}

func TestBreakEven(t *testing.T) {
	for more, want := range map[[3]float64]float64{
		{10, -30, -300}: 50, {10, 20, -40}: 800, {10, -5, 1}: math.Inf(1),
	} {
		curve := []costPoint{
			{200, usage{nodes: more[1]}}, {2000, usage{nodes: more[2]}}, {0, usage{nodes: more[0]}},
		}
		if got := breakEven(curve, usage.system); got != want {
			t.Errorf("%v: got %v, want %v", more, got, want)
		}
	}
}
