package measure

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const costMembers = 20

// The sides. Nodes have their defaults, and applications have near caches, unless a side differs.
const (
	writesSide      = "writes"      // serves the requests without deciding
	querySide       = "query"       // sends one prepared query for each decision
	redisSide       = "redis"       // is cache-aside, with a DEL after each write of a cached value
	previousSide    = "previous"    // is a cluster of the previous release, with its migration
	clusterSide     = "cluster"     // has nodes with Redis
	replicasSide    = "replicas"    // has nodes without Redis, behind HAProxy
	unconfirmedSide = "unconfirmed" // is a cluster without confirm_no
	respSide        = "resp"        // asks a cluster for each decision, over the Redis protocol
	httpSide        = "http"        // does so over REST
)

var comparedSides = []string{
	redisSide, previousSide, clusterSide, replicasSide, unconfirmedSide, respSide, httpSide,
}

// costWrites says which requests write.
type costWrites int

const (
	noWrites  costWrites = iota
	debits               // each yes with a price debits its tenant
	lastSeen             // each request sets a column that no kind reads
	oneWallet            // all requests go to one tenant, and each yes has a price and debits it
	unrelated            // each request inserts into a table that no kind reads
)

// costCase is a load. [costCase.setDefaults] fills in the zero values.
type costCase struct {
	name   string
	rate   int // requests a second
	writes costWrites
	rests  bool // no request decides after the warm-up
	sides  []string
	nodes  int

	isOnCurve bool // of the break-even

	tenants, members, processes int
	isNodeJS                    bool
	command                     []string // of an application
	warmRequests                int      // of each application

	rounds int
	period time.Duration // of a turn
}

// BenchmarkCost compares the CPU time of several ways to decide about step 5 of docs/postgres.md.
// The time of [writesSide] is subtracted from the other sides. Only the databases of nodes have
// triggers, so those count against Tenantry. The sides take turns. Each pays only for its own
// applications, nodes, Redis or balancer, and all processes of its PostgreSQL.
//
// Tenants follow Zipf's law. 5 % of the decisions are noes, and 10 % are yeses with a price. Each
// answer is checked, but no write changes one. Nothing uses TLS, and commits do not wait for the
// disk. The cold start does not count: Redis has all keys, and each near cache all that fit. Each
// case has new nodes, and none lasts until a refresh. The formulas of "tenantry size" include them.
//
// SIDES (names with commas), RATE, ROUNDS, PERIOD (seconds), and NEAR_MIB (the size of a near
// cache) change a case. PROFILES names a folder for the statements and the nodes' CPU profiles of
// the last round. Collecting them adds to the results.
func BenchmarkCost(b *testing.B) {
	var rows []costRow
	var curve []costPoint
	run := func(b *testing.B, c costCase) {
		b.Run(c.name, func(b *testing.B) {
			row := c.measure(b)
			rows = append(rows, row)
			if c.isOnCurve && slices.Contains(c.sides, clusterSide) {
				curve = append(curve, row.point())
			}
		})
	}
	b.Run("table", func(b *testing.B) {
		clusters := []string{previousSide, clusterSide}
		resting := []string{previousSide, clusterSide, replicasSide}
		for _, c := range []costCase{
			{
				name: "2000-debits", rate: 2000, writes: debits, sides: comparedSides, isOnCurve: true,
				period: 30 * time.Second, rounds: 4,
			},
			{name: "200-debits", rate: 200, writes: debits, sides: comparedSides, isOnCurve: true},
			{name: "500-eight-nodes", rate: 500, writes: debits, sides: clusters, nodes: 8},
			{name: "rest", rate: 20, rests: true, sides: resting, isOnCurve: true},
			{name: "rest-writes", rate: 20, rests: true, writes: unrelated, sides: resting},
		} {
			run(b, c)
		}
	})
	b.Run("loads", func(b *testing.B) {
		for _, c := range []costCase{
			{name: "200", rate: 200},
			{name: "200-last-seen", rate: 200, writes: lastSeen},
			{name: "200-one-wallet", rate: 200, writes: oneWallet},
			{name: "100-debits", rate: 100, writes: debits, isOnCurve: true},
			{name: "700-debits", rate: 700, writes: debits, isOnCurve: true},
		} {
			run(b, c)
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
			{name: "many-tenants", tenants: 10_000, rounds: 1, period: 5 * time.Minute},
		} {
			c.rate = 2000
			c.writes = debits
			run(b, c)
		}
	})
	printCostTable(rows)
}

func (c *costCase) setDefaults(b *testing.B) {
	c.chooseSides(b)
	c.nodes = cmp.Or(c.nodes, 2)
	c.tenants = cmp.Or(c.tenants, 1000)
	c.members = cmp.Or(c.members, costMembers)
	c.processes = cmp.Or(c.processes, 4)
	c.warmRequests = cmp.Or(c.warmRequests, 300)
	if !testsize.IsLarge() {
		c.shrink()
	}
	c.rate = setting(b, "RATE", c.rate)
	c.rounds = setting(b, "ROUNDS", cmp.Or(c.rounds, 2))
	// Nodes renew their plans once a minute, at the next use. Short turns would overstate that.
	seconds := setting(b, "PERIOD", cmp.Or(int(c.period.Seconds()), 15))
	c.period = time.Duration(seconds) * time.Second
	c.command = buildApplication(b, c.isNodeJS)
}

// buildApplication returns the command of the program in the folder cost.
func buildApplication(b *testing.B, isNodeJS bool) []string {
	if !isNodeJS {
		return []string{buildProgram(b, "cost")}
	}
	runIn(b, thisTree, "bash", "cmd/tenantry/measure/cost/build")
	return []string{"node", thisTree + "/cmd/tenantry/measure/cost/app.js"}
}

// shrink keeps the sides, nodes, and processes of a case, and a tenant with an empty wallet.
func (c *costCase) shrink() {
	c.tenants = max(c.tenants/20, 1)
	c.members = max(c.members/20, costMembers)
	c.rate = min(c.rate, 200)
	c.warmRequests = 50
	c.rounds = 1
	c.period = time.Second
}

// chooseSides applies SIDES, and adds the yardsticks.
func (c *costCase) chooseSides(b *testing.B) {
	if names := os.Getenv("SIDES"); names != "" {
		c.sides = strings.Split(names, ",")
	} else if c.sides == nil {
		c.sides = []string{redisSide, clusterSide}
	}
	for _, name := range c.sides {
		if !slices.Contains(comparedSides, name) {
			b.Fatalf("SIDES: %q is not one of %s", name, strings.Join(comparedSides, ", "))
		}
		if c.isNodeJS && (name == respSide || name == httpSide) {
			b.Fatalf("SIDES: the application in Node.js has no side %q", name)
		}
	}
	yardsticks := []string{writesSide, querySide}
	if c.rests {
		yardsticks = []string{writesSide}
	}
	c.sides = slices.Concat(yardsticks, c.sides)
}

func (c *costCase) measure(b *testing.B) costRow {
	c.setDefaults(b)
	sides := c.startSides(b)
	for b.Loop() {
		for round := range c.rounds {
			for _, s := range sides {
				period := c.period
				if s.nodes == nil { // only nodes have periodic work
					period = min(period, 10*time.Second)
				}
				s.turn(c.turnRequests(period, uint64(1+round)), period)
			}
		}
	}

	fmt.Printf("progress: %s: CPU in ms a second, beyond the writes\n", b.Name())
	fmt.Printf("progress: %11s %9s %13s %7s %15s %7s  %s\n",
		"", "database", "applications", "nodes", "Redis, HAProxy", "system", "database in each turn")
	baseline := sides[0].report(usage{})
	if c.rests { // one busy turn would hide much of the nodes' small cost
		baseline = slices.MinFunc(sides[0].turns, func(a, b usage) int {
			return cmp.Compare(a.database, b.database)
		})
	}
	row := costRow{c, make(map[string]usage)}
	for _, s := range sides[1:] {
		s.checkBalance()
		if s.name == replicasSide && !c.rests {
			s.checkSpread()
		}
		row.used[s.name] = s.report(baseline)
	}
	for _, s := range sides[1:] {
		database, system := row.cell(s.name)
		b.ReportMetric(database, s.name+"-database")
		b.ReportMetric(system, s.name+"-system")
		if s.name == clusterSide && c.nodes == 2 {
			c.reportFormulas(b, s.database)
		}
		isNear := s.name == previousSide || s.name == clusterSide || s.name == replicasSide
		if !c.rests && isNear {
			// The preset confirms each no, so all local decisions are yeses.
			b.ReportMetric(100-100*s.local/s.yeses, s.name+"-yeses-wait-%")
		}
	}
	reportRequests(b, sides)
	b.ReportMetric(0, "ns/op")
	return row
}

// report reports and returns the CPU time of a second, less a baseline.
func (s *costSide) report(baseline usage) (u usage) {
	var spread []float64
	for _, turn := range s.turns {
		beyond := turn.plus(-1, baseline)
		u = u.plus(1/float64(len(s.turns)), beyond)
		spread = append(spread, beyond.database)
	}
	fmt.Printf("progress: %11s %9.1f %13.1f %7.1f %15.1f %7.1f  %.1f\n",
		s.name, u.database, u.applications, u.nodes, u.others, u.system(), spread)
	s.b.ReportMetric(u.database, s.name+"-database-ms/s")
	s.b.ReportMetric(u.system(), s.name+"-system-ms/s")
	if len(s.noes) > 0 {
		s.b.ReportMetric(median(s.noes), s.name+"-no-p50-ms")
	}
	return u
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
	if len(paces) > 0 {
		b.ReportMetric(slices.Min(paces), "pace-%")
	}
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
	cfg, err := config.Options{}.Parse("tenantry.yaml", []byte(d.Config), d.Env)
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
