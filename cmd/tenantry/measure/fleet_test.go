package measure

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	thisTree = "../../.."

	decisionsPerDebit = 10
	warmMinutes       = 5
	// An application wakes once in this time and asks its due questions one by one, because a timer
	// for each would cost far more than a local decision.
	wakeInterval = 500 * time.Millisecond
)

// fleetSize returns the number of applications of a side.
func fleetSize() int { return testsize.Choose(3, 20) }

// BenchmarkFleet measures the visits of the crowd at 20 applications behind a round-robin balancer,
// with a debit for each tenth decision. It checks each answer. Two sides get the same load at the
// same time, each with its own node and Redis: "ours" with copies, and "remote" without.
//
// Their CPU time includes all background work, and the load generator. Two more applications decide
// nothing, and so measure the generator.
//
// An iteration is a minute of visits, and five more warm up. SPEED divides the times of visits and
// of [compressedConfig]. Pings, leases, heartbeats, the bound, the gathering of debits, and the
// timers of libraries keep their real times. So at a higher rate, more decisions share a ping, and
// more debits share a message. TENANTS sets the size of the crowd. The defaults suit two cores.
func BenchmarkFleet(b *testing.B) {
	b.Run("go", func(b *testing.B) {
		program := buildProgram(b, "fleet")
		newFleetRun(b, crowdTenants, 2).measure(program)
	})
	b.Run("nodejs", func(b *testing.B) {
		runIn(b, thisTree, "bash", "rpc/client-ts/build")
		const script = thisTree + "/rpc/client-ts/test/bench-fleet.mjs"
		newFleetRun(b, crowdTenants/10, 5).measure("node", script)
	})
}

// compressedConfig returns the defaults that shape the reads of the origin, at a higher speed.
func compressedConfig(speed time.Duration) string {
	return fmt.Sprintf(`
kinds:
  preset: crm-live
  overrides:
    credit-balance: {ttl: %[1]v}
    credit-config: {ttl: %[2]v}
    role: {ttl: %[2]v}
    user-status: {ttl: %[2]v}
    config: {ttl: %[2]v}
origin: {max_lag: %v}
tenants: {idle_timeout: %v}
coherence: {resync_per_second: %d}
telemetry: {audit_per_second: %d}`,
		5*time.Minute/speed, time.Hour/speed, 10*time.Second/speed, 15*time.Minute/speed,
		500*speed, 10*speed)
}

// fleetRun is the load that all sides share.
type fleetRun struct {
	b       *testing.B
	tenants int
	speed   time.Duration
	visits  *visits
	ledger  ledger
	sides   []*fleetSide
	idle    []*fleetApp // decide nothing
}

type fleetSide struct {
	name         string
	node         *nodetest.Process
	bus          *subscriber.Publisher
	applications []*fleetApp
	originReads  atomic.Int64
}

// newFleetRun takes the defaults of TENANTS and SPEED.
func newFleetRun(b *testing.B, tenants, speed int) *fleetRun {
	tenants = setting(b, "TENANTS", testsize.Choose(50, tenants))
	speed = setting(b, "SPEED", testsize.Choose(6, speed)) // a minute still outlasts the bound
	return &fleetRun{
		b: b, tenants: tenants, speed: time.Duration(speed),
		visits: newVisits(tenants), ledger: ledger{debits: make(map[account][]debit)},
	}
}

// measure takes the command of the application.
func (f *fleetRun) measure(command ...string) {
	b := f.b
	f.sides = []*fleetSide{
		f.startSide("ours", command, "copies"),
		f.startSide("remote", command, "remote"),
	}
	for range 2 {
		f.idle = append(f.idle, f.startApp(command, f.sides[0].node.URL, "nothing"))
	}
	for _, s := range f.sides {
		loadCrowd(b, s.node, f.tenants)
	}
	for range testsize.Choose(0, warmMinutes) {
		f.playMinute()
	}
	idle, warm := tallyOf(f.idle), make(map[*fleetSide]fleetTally)
	for _, s := range f.sides {
		warm[s] = s.tally()
	}
	for b.Loop() {
		f.playMinute()
	}
	for _, s := range f.sides {
		s.report(b, warm[s])
	}
	end := tallyOf(f.idle)
	b.ReportMetric((end.appCPU-idle.appCPU)/(end.decisions-idle.decisions), "generator-cpu-µs")
	b.ReportMetric(100*float64(b.N)/float64(f.speed)/b.Elapsed().Minutes(), "pace-%")
	b.ReportMetric(0, "ns/op")
}

func (f *fleetRun) startSide(name string, command []string, way string) *fleetSide {
	b, redis := f.b, redistest.Start(f.b)
	bus, err := subscriber.NewPublisher(subscriber.Config{Addresses: []string{redis.Addr()}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { bus.Close() })
	s := &fleetSide{name: name, bus: bus}
	origin := nodetest.StartOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.originReads.Add(1)
		crowdOrigin(f.ledger.member).ServeHTTP(w, r)
	}))
	config := compressedConfig(f.speed)
	s.node = nodetest.Rig{Redis: redis, Origin: origin, Config: config}.Start(b)
	for range fleetSize() {
		s.applications = append(s.applications, f.startApp(command, s.node.URL, way))
	}
	return s
}

// playMinute returns when all sides have answered the questions of a minute.
func (f *fleetRun) playMinute() {
	actions := f.visits.minute()
	begin, step := time.Now(), time.Minute/f.speed/time.Duration(len(actions))
	var g errgroup.Group
	// Applications wake at different times, so that they seldom wait for a core.
	play := func(a *fleetApp, place, side int) {
		phase := wakeInterval * time.Duration(place*len(f.sides)+side) /
			time.Duration(fleetSize()*len(f.sides))
		var questions []timedQuestion
		for i := place; i < len(actions); i += fleetSize() {
			at := begin.Add(phase + (step * time.Duration(i)).Truncate(wakeInterval))
			questions = append(questions, timed(actions[i], at))
		}
		g.Go(func() error { return a.ask(questions, &f.ledger) })
	}
	for side, s := range f.sides {
		for place, a := range s.applications {
			play(a, place, side)
		}
	}
	for place, a := range f.idle {
		play(a, place, 0)
	}
	for i := 0; i < len(actions); i += decisionsPerDebit {
		// Debits at even intervals would always meet the decisions of the same side.
		at := begin.Add(step*time.Duration(i) + rand.N(step*decisionsPerDebit))
		<-time.After(time.Until(at))
		tenant, event := crowdTenant(actions[i].tenant), f.ledger.spend(actions[i])
		for _, s := range f.sides {
			g.Go(func() error {
				return publisher{s.bus}.Publish(f.b.Context(), tenant, "credit-balances", event)
			})
		}
	}
	if err := g.Wait(); err != nil {
		f.b.Fatal(err)
	}
	fmt.Printf("progress: %s: a minute took %.1f s, of %v in the plan\n",
		f.b.Name(), time.Since(begin).Seconds(), time.Minute/f.speed)
}

// fleetTally counts from the start of a side. Its times are microseconds.
type fleetTally struct {
	decisions, local, failed, originReads float64
	appCPU, nodeCPU                       float64
	firsts                                []float64 // latencies of first decisions of a tenant
}

func tallyOf(applications []*fleetApp) (t fleetTally) {
	for _, a := range applications {
		t.decisions += float64(a.decisions)
		t.local += float64(a.local)
		t.failed += float64(a.failed)
		t.appCPU += float64(a.CPU().Microseconds())
		for _, took := range a.firsts {
			t.firsts = append(t.firsts, float64(took.Microseconds()))
		}
	}
	return t
}

func (s *fleetSide) tally() fleetTally {
	t := tallyOf(s.applications)
	t.nodeCPU, t.originReads = float64(s.node.CPU().Microseconds()), float64(s.originReads.Load())
	return t
}

func (s *fleetSide) report(b *testing.B, warm fleetTally) {
	end := s.tally()
	decisions := end.decisions - warm.decisions
	// The first decision of a tenant is never local.
	later := decisions - float64(len(end.firsts)-len(warm.firsts))
	app, node := (end.appCPU-warm.appCPU)/decisions, (end.nodeCPU-warm.nodeCPU)/decisions
	for unit, value := range map[string]float64{
		"wait-%":       100 - 100*(end.local-warm.local)/later,
		"app-cpu-µs":   app,
		"node-cpu-µs":  node,
		"cpu-µs":       app + node,
		"origin-reads": (end.originReads - warm.originReads) / decisions,
		// These include the warm-up.
		"failed":   end.failed,
		"first-ms": median(end.firsts) / 1000,
	} {
		b.ReportMetric(value, s.name+"-"+unit)
	}
}

// fleetApp is a process with the input and output of cmd/tenantry/measure/fleet.
type fleetApp struct {
	contestant
	decisions, local, failed int
	firsts                   map[int]time.Duration // by tenant
}

// startApp asks about a tenant without visits, so that the applications connect one by one.
func (f *fleetRun) startApp(command []string, url, way string) *fleetApp {
	a := &fleetApp{
		contestant: startContestant(f.b, append(command, url, way)...),
		firsts:     make(map[int]time.Duration),
	}
	q := timed(action{account{tenant: f.tenants}, "crm.leads.read"}, time.Now())
	if err := a.ask([]timedQuestion{q}, &f.ledger); err != nil {
		f.b.Fatal(err)
	}
	return a
}

type timedQuestion struct {
	action    action
	At        int64  `json:"at"`
	Tenant    string `json:"tenant"`
	Operation string `json:"operation"`
	User      string `json:"user"`
}

func timed(a action, at time.Time) timedQuestion {
	user := crowdMember(a.tenant, a.user).id
	return timedQuestion{a, at.UnixMicro(), crowdTenant(a.tenant), a.operation, user}
}

// ask waits for the answers, and checks and counts them.
func (a *fleetApp) ask(questions []timedQuestion, l *ledger) error {
	var report struct {
		Allowed     []*bool // nil: the call failed
		Began, Took []int64
		Local       int
	}
	if err := json.NewEncoder(a.in).Encode(questions); err != nil {
		return fmt.Errorf("write to %s: %w", a.command, err)
	}
	if err := json.NewDecoder(a.out).Decode(&report); err != nil {
		return fmt.Errorf("read from %s: %w", a.command, err)
	}
	for i, q := range questions {
		began, took := time.UnixMicro(report.Began[i]), time.Duration(report.Took[i])*time.Microsecond
		switch allowed := report.Allowed[i]; {
		case allowed == nil:
			a.failed++
		case !l.isRight(q.action, *allowed, began, took):
			return fmt.Errorf("%s: %+v: allowed is %t", a.command, q.action, *allowed)
		}
		if _, hasMet := a.firsts[q.action.tenant]; !hasMet {
			a.firsts[q.action.tenant] = took
		}
	}
	a.decisions += len(questions)
	a.local += report.Local
	return nil
}

// setting returns the number in an environment variable.
func setting(b *testing.B, name string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(fallback)))
	if err != nil || n < 1 {
		b.Fatal(name + ": write a positive number")
	}
	return n
}

func runIn(b *testing.B, folder string, command ...string) {
	c := exec.CommandContext(b.Context(), command[0], command[1:]...)
	c.Dir = folder
	if out, err := c.CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", c, err, out)
	}
}

// buildProgram builds the Go program in a folder of this package, and returns its path.
func buildProgram(b *testing.B, folder string) string {
	program := filepath.Join(b.TempDir(), folder)
	_, err := nodetest.RunGo("build", "-C", folder, "-buildvcs=false", "-o", program)
	if err != nil {
		b.Fatal(err)
	}
	return program
}
