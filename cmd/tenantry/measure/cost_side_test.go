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

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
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
	costServers
	costTally

	name         string
	postmaster   *nodetest.Process
	applications []contestant
}

// costTally sums up the turns of a side.
type costTally struct {
	turns                []usage // in ms a second
	planned, begun       float64 // requests within the turns
	yeses, local, failed float64
	noes                 []float64 // the time of each, in ms
}

// usage is CPU time in ms, or in ms a second.
type usage struct{ database, applications, nodes, others float64 }

func (u usage) system() float64 { return u.database + u.applications + u.nodes + u.others }

// plus returns u + factor × v.
func (u usage) plus(factor float64, v usage) usage {
	u.database += factor * v.database
	u.applications += factor * v.applications
	u.nodes += factor * v.nodes
	u.others += factor * v.others
	return u
}

// startSides starts the sides of a case. The first one only writes.
func (c *costCase) startSides(b *testing.B) (all []*costSide) {
	began := time.Now()
	plain := costServers{b: b, database: newGuideDatabase(b, c.tenants, c.members)}
	var remote costServers
	for _, name := range c.sides {
		s := &costSide{costServers: plain, name: name}
		setup := map[string]any{"side": name, "statements": costStatements}
		switch name {
		case writesSide, querySide:
		case redisSide:
			cache := s.startRedis()
			s.database.fillCache(cache)
			setup["redis"] = cache.Addr()
		case respSide, httpSide:
			if remote.nodes == nil {
				remote = startCostNodes(b, name, c)
			}
			s.costServers = remote
		default:
			s.costServers = startCostNodes(b, name, c)
			setup["side"] = "library"
			setup["nodes"] = []string{s.url}
			if os.Getenv("NEAR_MIB") != "" {
				setup["nearBytes"] = setting(b, "NEAR_MIB", 0) << 20
			}
		}
		s.postmaster = s.database.postmaster()
		s.startApplications(c, setup)
		all = append(all, s)
	}
	for _, s := range all {
		s.awaitTenants()
	}
	for _, s := range all {
		s.warmUp(c)
	}
	fmt.Printf("progress: %s: the sides are warm after %.0f s\n", b.Name(),
		time.Since(began).Seconds())
	return all
}

// startApplications starts the processes. Those without a library ask one node each.
func (s *costSide) startApplications(c *costCase, setup map[string]any) {
	setup["postgres"] = s.database.Server.URL("postgres", "postgres")
	for i := range c.processes {
		switch s.name {
		case respSide:
			setup["redis"] = s.nodes[i%c.nodes].RESP
		case httpSide:
			setup["nodes"] = []string{s.nodes[i%c.nodes].URL}
		}
		argument, err := json.Marshal(setup)
		if err != nil {
			s.b.Fatal(err)
		}
		command := append(slices.Clone(c.command), string(argument))
		s.applications = append(s.applications, startContestant(s.b, command...))
	}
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
		rush(c.firstRequests(), testsize.Choose(4, fillingCallers/c.processes))
	}
	rush(c.requests(c.warmRequests*c.processes, 0), fewCallers)
	s.costTally = costTally{failed: s.failed}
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
	used := s.cpu().plus(-1, before)
	s.turns = append(s.turns, usage{}.plus(1/(to-from).Seconds(), used))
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
	IsLocal     bool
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
		case s.name == writesSide || requests[i].Operation == "": // no decision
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
		others:   s.others.CPU().Seconds() * 1e3,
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

// profile writes the statements that PostgreSQL gets in a period, and each node's CPU profile.
func (s *costSide) profile(period time.Duration) {
	const statements = `
		select calls, plans, rows, total_plan_time::numeric(9, 1) as plan_ms,
			total_exec_time::numeric(9, 1) as exec_ms, toplevel, userid::regrole as role,
			left(regexp_replace(query, '\s+', ' ', 'g'), 300) as query
		from pg_stat_statements where query not like '%pg_sleep%'
		order by total_plan_time + total_exec_time desc`
	prefix := filepath.Join(profileFolder(), filepath.Base(s.b.Name())) + "-" + s.name
	wait := profileNodes(s.b, s.nodes, prefix, period)
	defer wait()
	server := s.database.Server
	sleep := fmt.Sprintf("do 'begin perform pg_stat_statements_reset(), pg_sleep(%g); end'",
		period.Seconds())
	psql := exec.Command(server.Program("psql"), "-XqA", "-F", "\t", "-c", sleep, "-c", statements,
		"-o", prefix+".tsv", server.URL("postgres", "postgres"))
	if out, err := psql.CombinedOutput(); err != nil {
		s.b.Errorf("psql: %v\n%s", err, out)
	}
}
