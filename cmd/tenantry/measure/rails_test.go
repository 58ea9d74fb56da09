package measure

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

const (
	railsExample   = thisTree + "/deploy/examples/rails"
	railsProcesses = 2
	railsMembers   = 20 // of each tenant; the first is a viewer

	railsRows = `
		insert into organizations (id, features, paid_until)
			select id, '{docs.*}', now() + interval '1 year' from generate_series(1, %d) id;
		insert into memberships (organization_id, user_id, role)
			select id, n, case n when 1 then 'viewer' else 'editor' end
			from organizations, generate_series(1, %d) n;
		analyze`
)

func railsTenants() int { return testsize.Choose(50, 1000) }

func railsTurn() time.Duration { return testsize.Choose(time.Second, 4*time.Second) }

// BenchmarkRails compares the guard of the example on Rails with two forms of the same check in
// ActiveRecord. Those have a database without triggers. The CPU time of a side that only writes
// there is subtracted from all three.
func BenchmarkRails(b *testing.B) {
	plain := startRails(b, false)
	systems := map[string]*railsSystem{
		"guard": startRails(b, true), "models": plain, "sql": plain, "nothing": plain,
	}
	var eachTenant []railsRequest
	for i := range railsTenants() {
		at := time.Duration(i) * 2 * time.Millisecond // below limits.activations_per_second
		eachTenant = append(eachTenant, railsRequest{At: at, Tenant: 1 + i, User: 2, Allowed: true})
	}
	for check, s := range systems {
		s.turn(b, check, [railsProcesses][]railsRequest{eachTenant, eachTenant})
	}
	for _, c := range []struct{ rate, writes int }{{40, 4}, {400, 40}, {400, 4}} {
		b.Run(fmt.Sprintf("%d-with-%d-writes", c.rate, c.writes), func(b *testing.B) {
			compareRails(b, systems, c.rate, c.writes)
		})
	}
}

func compareRails(b *testing.B, systems map[string]*railsSystem, rate, writes int) {
	random := rand.New(rand.NewPCG(1, 2))
	order := []string{"guard", "nothing", "models", "sql"}
	figures := make(map[string][]float64)
	add := func(unit string, value float64) { figures[unit] = append(figures[unit], value) }
	for b.Loop() {
		requests := railsRequests(random, rate, writes)
		results := make(map[string]railsResult)
		for _, check := range order {
			results[check] = systems[check].turn(b, check, requests)
		}
		slices.Reverse(order)
		base := results["nothing"]
		delete(results, "nothing")
		for check, r := range results {
			checks := float64(len(r.times))
			add(check+"-system-µs", (r.system-base.system).Seconds()*1e6/checks)
			add(check+"-database-µs", (r.database-base.database).Seconds()*1e6/checks)
			add(check+"-pace-%", 100*railsTurn().Seconds()/r.wall.Seconds())
			add(check+"-p50-ms", percentileMs(r.times, 50))
			add(check+"-p99-ms", percentileMs(r.times, 99))
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		b.ReportMetric(median(values), unit)
	}
}

// railsRequest is a check, which a change of the user's role may follow.
type railsRequest struct {
	At              time.Duration // since the start of the turn
	Tenant, User    int
	Allowed, Writes bool
}

// railsRequests returns a turn for each process. Both rates are per second.
func railsRequests(random *rand.Rand, rate, writes int) (all [railsProcesses][]railsRequest) {
	tenants := rand.NewZipf(random, 1.1, 1, uint64(railsTenants()-1))
	written := 0
	for i := range rate * int(railsTurn().Seconds()) {
		r := railsRequest{
			At:     time.Duration(i) * time.Second / time.Duration(rate),
			Tenant: 1 + int(tenants.Uint64()),
			User:   1 + random.IntN(railsMembers),
		}
		r.Allowed = r.User != 1
		if r.Allowed && written*rate < i*writes {
			r.Writes = true
			written++
		}
		process := random.IntN(railsProcesses)
		all[process] = append(all[process], r)
	}
	return all
}

// railsSystem is the application with its database, and perhaps a replica for each process.
type railsSystem struct {
	owner      string // URL of the database
	postmaster *nodetest.Process
	processes  nodetest.Cluster // Ruby and the nodes
	inputs     []*json.Encoder
	outputs    []*json.Decoder
}

func startRails(b *testing.B, hasNodes bool) *railsSystem {
	d := &appDatabase{Database: nodetest.NewDatabase(b, "", "")}
	owner := d.Server.URL("postgres", "postgres")
	d.Env = append(d.Env, "DATABASE_URL="+owner) // the example's file names it
	s := &railsSystem{owner: owner, postmaster: d.postmaster()}
	if out, err := s.runner(b, "db/schema.rb").CombinedOutput(); err != nil {
		b.Fatalf("db/schema.rb: %v\n%s", err, out)
	}
	d.MustExec(fmt.Sprintf(railsRows, railsTenants(), railsMembers))
	if !hasNodes {
		for range railsProcesses {
			s.startRuby(b)
		}
		return s
	}
	const file = railsExample + "/tenantry.yaml"
	out, err := d.Command("postgres", "apply", file, "--database", owner).CombinedOutput()
	if err != nil {
		b.Fatalf("postgres apply: %v\n%s", err, out)
	}
	config, err := os.ReadFile(file)
	if err != nil {
		b.Fatal(err)
	}
	rig := nodetest.Rig{Config: string(config), Env: d.Env}
	for _, n := range rig.StartReplicas(b, railsProcesses) {
		nodetest.Until(b, n.Name+" has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
		s.processes = append(s.processes, n)
		s.startRuby(b, "TENANTRY_URL=redis://"+n.RESP)
	}
	return s
}

// runner prepares a run of a script inside the application.
func (s *railsSystem) runner(b *testing.B, script string) *exec.Cmd {
	c := exec.CommandContext(b.Context(), "/usr/bin/ruby", "bin/rails", "runner", script)
	c.Dir = railsExample
	c.Env = append(c.Environ(),
		"RAILS_ENV=production", "SECRET_KEY_BASE=unused", "DATABASE_URL="+s.owner)
	return c
}

func (s *railsSystem) startRuby(b *testing.B, env ...string) {
	c := s.runner(b, "../../../cmd/tenantry/measure/rails/turns.rb")
	c.Env = append(c.Env, env...)
	c.Stderr = os.Stderr
	input, err := c.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	output, err := c.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := c.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Wait() })
	s.processes = append(s.processes, &nodetest.Process{TB: b, Process: c.Process})
	s.inputs = append(s.inputs, json.NewEncoder(input))
	s.outputs = append(s.outputs, json.NewDecoder(output))
}

type railsResult struct {
	database, system time.Duration // CPU time
	wall             time.Duration
	times            []time.Duration // of each check
}

func (s *railsSystem) turn(b *testing.B, check string,
	requests [railsProcesses][]railsRequest) (r railsResult) {
	database := cpuWithChildren(s.postmaster)
	others := s.processes.CPU()
	start := time.Now()
	for i, input := range s.inputs {
		if err := input.Encode(map[string]any{"Check": check, "Requests": requests[i]}); err != nil {
			b.Fatal(err)
		}
	}
	for _, output := range s.outputs {
		var times []time.Duration
		if err := output.Decode(&times); err != nil {
			b.Fatalf("%s: %v", check, err)
		}
		r.times = append(r.times, times...)
	}
	r.wall = time.Since(start)
	time.Sleep(250 * time.Millisecond) // sleep: the next poll pays for the last writes
	r.database = cpuWithChildren(s.postmaster) - database
	r.system = r.database + s.processes.CPU() - others
	return r
}
