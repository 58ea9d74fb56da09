package measure

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The most requests that an application serves at a time.
const (
	fewCallers  = 8
	manyCallers = 64
)

// fillingCallers fill the near caches of all applications together, without a pause. More would
// only queue for the cores. After a second of that, a library asks a node, and gets no copies.
const fillingCallers = 256

// costSide is one way to decide, with the processes that work for it.
type costSide struct {
	b            *testing.B
	name         string
	database     *appDatabase
	postmaster   *nodetest.Process
	nodes, redis nodetest.Cluster // may be empty
	applications []contestant
	costTally
}

// costTally sums up the turns of a side.
type costTally struct {
	used                 usage
	seconds              float64
	planned, begun       float64 // requests within these seconds
	yeses, local, failed float64
	noes                 []float64 // the time of each, in ms
}

// usage is CPU time in ms, or in ms a second.
type usage struct{ database, applications, nodes, redis float64 }

func (u usage) system() float64 { return u.database + u.applications + u.nodes + u.redis }

// plus returns u + factor × v.
func (u usage) plus(factor float64, v usage) usage {
	u.database += factor * v.database
	u.applications += factor * v.applications
	u.nodes += factor * v.nodes
	u.redis += factor * v.redis
	return u
}

// startCostSide starts the side "writes", "query", "redis", or "tenantry".
func startCostSide(b *testing.B, name string, c *costCase, d *appDatabase) *costSide {
	s := &costSide{b: b, name: name, database: d, postmaster: d.postmaster()}
	setup := map[string]any{
		"side": name, "postgres": d.Server.URL("postgres", "postgres"), "statements": costStatements,
	}
	switch name {
	case "redis":
		cache := s.startRedis()
		d.fillCache(cache)
		setup["redis"] = cache.Addr()
	case "tenantry":
		d.Redis = s.startRedis()
		s.nodes = d.StartDerived(costNodes)
		setup["nodes"] = []string{s.nodes[0].URL}
		if os.Getenv("NEAR_MIB") != "" {
			setup["nearBytes"] = setting(b, "NEAR_MIB", 0) << 20
		}
	}
	argument, err := json.Marshal(setup)
	if err != nil {
		b.Fatal(err)
	}
	command := append(slices.Clone(c.command), string(argument))
	for range c.processes {
		s.applications = append(s.applications, startContestant(b, command...))
	}
	s.warmUp(c)
	return s
}

func (s *costSide) startRedis() *redistest.Server {
	server := redistest.Start(s.b)
	pid := int(redisInfo(s.b, server, "server", "process_id"))
	s.redis = nodetest.Cluster{{TB: s.b, Process: &os.Process{Pid: pid}}}
	return server
}

// warmUp fills the caches, opens the connections, and prepares the statements.
func (s *costSide) warmUp(c *costCase) {
	rush := func(requests []costRequest, callers int) {
		for i := range requests {
			requests[i].At = 0
		}
		s.begin(requests, callers)
		s.finish(requests)
	}
	if s.nodes != nil {
		s.loadTenants(c.tenants)
		rush(c.firstRequests(), fillingCallers/c.processes)
	}
	rush(c.requests(c.warmRequests*c.processes, 0), fewCallers)
	s.costTally = costTally{failed: s.failed}
}

// loadTenants activates the tenants at all nodes, and waits for as long as they make progress.
func (s *costSide) loadTenants(tenants int) {
	began := time.Now()
	pace := time.NewTicker(2 * time.Millisecond) // below limits.activations_per_second
	defer pace.Stop()
	reads := duel{callers: 32, calls: tenants}
	reads.round(s.b, &side{call: func(i int) error {
		<-pace.C
		tenant := strconv.Itoa(1 + i)
		for _, n := range s.nodes {
			if _, err := n.Client.Get(s.b.Context(), tenant, "credit-balance", tenant); err != nil {
				return err
			}
		}
		return nil
	}})
	const metric = "tenantry_loading_tenants"
	for _, n := range s.nodes {
		for left := n.Metric(metric); left > 0; left = n.Metric(metric) {
			<-time.After(250 * time.Millisecond)
			nodetest.Until(s.b, "more tenants are live", func() bool { return n.Metric(metric) != left })
		}
	}
	fmt.Printf("progress: %s: the nodes loaded the tenants in %.0f s\n", s.b.Name(),
		time.Since(began).Seconds())
}

// turn measures a period. The requests begin one slot earlier, so the period inherits as much
// unfinished work as it leaves.
func (s *costSide) turn(requests []costRequest, period time.Duration) {
	s.begin(requests, manyCallers)
	start := time.Now()
	<-time.After(costSlot)
	var profiles sync.WaitGroup
	if profileFolder() != "" {
		profiles.Go(func() { s.profile(period) })
	}
	from := time.Since(start)
	before := s.cpu()
	<-time.After(costSlot + period - time.Since(start))
	to := time.Since(start)
	s.used = s.used.plus(1, s.cpu()).plus(-1, before)
	s.seconds += (to - from).Seconds()
	profiles.Wait()
	for i, a := range s.finish(requests) {
		if requests[i].At >= costSlot.Microseconds() {
			s.planned++
		}
		if a.Began >= from.Microseconds() && a.Began < to.Microseconds() {
			s.begun++
		}
	}
}

// begin deals the requests to the applications in turn, and starts them.
func (s *costSide) begin(requests []costRequest, callers int) {
	for place, a := range s.applications {
		share := []costRequest{}
		for i := place; i < len(requests); i += len(s.applications) {
			share = append(share, requests[i])
		}
		a.send(map[string]any{"callers": callers, "requests": share})
		a.receive(new(string))
	}
	for _, a := range s.applications {
		a.send("begin")
	}
}

type costAnswer struct {
	Allowed     bool
	Error       string
	Began, Took int64 // µs
}

// finish waits for the answers, and checks and counts them.
func (s *costSide) finish(requests []costRequest) []costAnswer {
	answers := make([]costAnswer, len(requests))
	for place, a := range s.applications {
		var report struct {
			Answers []costAnswer
			Local   float64
		}
		a.send("report")
		a.receive(&report)
		s.local += report.Local
		for i, answer := range report.Answers {
			answers[place+i*len(s.applications)] = answer
		}
	}
	for i, a := range answers {
		switch {
		case a.Error != "":
			if s.failed == 0 {
				fmt.Printf("progress: %s: first failure: %+v: %s\n", s.name, requests[i], a.Error)
			}
			s.failed++
		case s.name == "writes": // decides nothing
		case a.Allowed != requests[i].isAllowed():
			s.b.Fatalf("%s: %+v: allowed is %t", s.name, requests[i], a.Allowed)
		case a.Allowed:
			s.yeses++
		default:
			s.noes = append(s.noes, float64(a.Took)/1000)
		}
	}
	return answers
}

// checkBalance fails unless the nodes have followed the debits of the busiest tenant.
func (s *costSide) checkBalance() {
	var want float64
	row := s.database.QueryRow(s.b.Context(), "select credits from orgs where id = 1")
	if err := row.Scan(&want); err != nil {
		s.b.Fatal(err)
	}
	for _, n := range s.nodes {
		nodetest.Until(s.b, "the balance is current", func() bool {
			entry, err := n.Client.Get(s.b.Context(), "1", "credit-balance", "1")
			return err == nil && n.Number(string(entry.Value), `"availableCredits":`) == want
		})
	}
}

func (c contestant) send(message any) {
	if err := json.NewEncoder(c.in).Encode(message); err != nil {
		c.TB.Fatalf("write to process %d: %v", c.Pid, err)
	}
}

func (c contestant) receive(message any) {
	if err := json.NewDecoder(c.out).Decode(message); err != nil {
		c.TB.Fatalf("read from process %d: %v", c.Pid, err)
	}
}

// cpu returns the CPU time so far.
func (s *costSide) cpu() usage {
	u := usage{
		database: cpuWithChildren(s.postmaster).Seconds() * 1e3,
		nodes:    s.nodes.CPU().Seconds() * 1e3,
		redis:    s.redis.CPU().Seconds() * 1e3,
	}
	for _, a := range s.applications {
		u.applications += a.CPU().Seconds() * 1e3
	}
	return u
}

// postmaster returns the parent of all processes of the server.
func (d *appDatabase) postmaster() *nodetest.Process {
	const query = `select split_part(pg_read_file('postmaster.pid'), E'\n', 1)::int`
	var pid int
	if err := d.QueryRow(d.TB.Context(), query).Scan(&pid); err != nil {
		d.TB.Fatal(err)
	}
	return &nodetest.Process{TB: d.TB, Process: &os.Process{Pid: pid}}
}

// cpuWithChildren adds the CPU time of the children, which must have one thread each. Linux counts
// nanoseconds for a running child, but only clock ticks for the children that have exited.
func cpuWithChildren(p *nodetest.Process) (total time.Duration) {
	const tick = 10 * time.Millisecond
	read := func(name string) string {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/%s", p.Pid, name))
		if err != nil {
			p.TB.Fatal(err)
		}
		return string(text)
	}
	nodetest.Until(p.TB, "no child ends during the count", func() bool {
		children := read("children")
		total = p.CPU()
		for child := range strings.FieldsSeq(children) {
			total += nodetest.ThreadCPU("/proc/" + child + "/schedstat")
		}
		for _, field := range strings.Fields(read("stat"))[15:17] { // cutime and cstime
			ticks, _ := strconv.Atoi(field)
			total += time.Duration(ticks) * tick
		}
		return read("children") == children
	})
	return total
}

func profileFolder() string { return os.Getenv("PROFILES") }

// profile writes the statements that PostgreSQL gets in a period, and each node's CPU profile.
func (s *costSide) profile(period time.Duration) {
	const statements = `
		select calls, plans, rows, total_plan_time::numeric(9, 1) as plan_ms,
			total_exec_time::numeric(9, 1) as exec_ms, toplevel, userid::regrole as role,
			left(regexp_replace(query, '\s+', ' ', 'g'), 300) as query
		from pg_stat_statements where query not like '%pg_sleep%'
		order by total_plan_time + total_exec_time desc`
	prefix := filepath.Join(profileFolder(), filepath.Base(s.b.Name())) + "-"
	if err := os.MkdirAll(profileFolder(), 0o750); err != nil {
		s.b.Error(err)
		return
	}
	var nodes sync.WaitGroup
	defer nodes.Wait()
	for _, n := range s.nodes {
		nodes.Go(func() {
			seconds := min(period.Seconds(), 30) // fetch has a timeout
			page, err := nodetest.Fetch(fmt.Sprint(n.Admin, "/debug/pprof/profile?seconds=", seconds))
			if err == nil {
				err = os.WriteFile(prefix+n.Name+".pprof", []byte(page), 0o600)
			}
			if err != nil {
				s.b.Error(err)
			}
		})
	}
	server := s.database.Server
	wait := fmt.Sprintf("do 'begin perform pg_stat_statements_reset(), pg_sleep(%g); end'",
		period.Seconds())
	psql := exec.Command(server.Program("psql"), "-XqA", "-F", "\t", "-c", wait, "-c", statements,
		"-o", prefix+s.name+".tsv", server.URL("postgres", "postgres"))
	if out, err := psql.CombinedOutput(); err != nil {
		s.b.Errorf("psql: %v\n%s", err, out)
	}
}
