package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	roleUsers     = 20 // of a tenant
	roleTenantHz  = 25 // decisions of a tenant in a second
	roleLatency   = 20 * time.Millisecond
	roleOperation = "op.9" // the role gains and loses it, and always has op.0 to op.8
)

func roleTenants() int { return testsize.Choose(4, 40) }

// rolePeriod is the time between two changes of a tenant.
func rolePeriod() time.Duration { return testsize.Choose(time.Second, 10*time.Second) }

// BenchmarkRoleChanges lets each of 40 tenants change a role every 10 s, beside the nodes of the
// previous release. Half of the changes add a permission, and half remove it. One application makes
// 1,000 decisions a second: with the library for Go or Node.js of this tree, or over REST at one of
// three nodes. All its users have that role, and a tenth of the decisions need that permission.
//
// The sides take turns of two periods. The first shows how long a change lasts: until the last
// decision that has the old answer or, in a library, is not local. The second gives the other
// figures. An answer is wrong if it is still the old one after the bound.
func BenchmarkRoleChanges(b *testing.B) {
	for _, origin := range []string{"http", "postgres"} {
		b.Run(origin, func(b *testing.B) {
			ours := startRoleCluster(b, origin, nodetest.Binary(b))
			previous := startRoleCluster(b, origin, previousBinary)
			for _, way := range []string{"go", "nodejs", "rest"} {
				b.Run(way, func(b *testing.B) {
					command := buildApplication(b, way == "nodejs")
					sides := []*roleSide{
						startRoleSide(b, "ours", ours, command, way),
						startRoleSide(b, previousSide, previous, command, way),
					}
					if testsize.IsLarge() { // nodes read the lists of a new tenant once more
						<-time.After(config.Default().Origin.MaxLag + 3*time.Second)
					}
					for b.Loop() {
						for _, s := range sides {
							s.turn()
						}
					}
					b.ReportMetric(0, "ns/op")
					for _, s := range sides {
						s.report()
					}
				})
			}
		})
	}
}

// roleCluster has three nodes with an origin of their own.
type roleCluster struct {
	nodes   nodetest.Cluster
	changes []atomic.Int64 // of each tenant's first role
	// commit makes the origin and the nodes know the latest change of a tenant.
	commit func(ctx context.Context, tenant int) error
}

// isWide reports whether the role of a tenant has [roleOperation].
func (c *roleCluster) isWide(tenant int) bool {
	return (int64(tenant)+c.changes[tenant].Load())%2 == 1
}

func (c *roleCluster) document(tenant, role int) string {
	permissions := strings.Fields("op.0 op.1 op.2 op.3 op.4 op.5 op.6 op.7 op.8")
	changes := int64(0)
	if role == 0 {
		changes = c.changes[tenant].Load()
		if (int64(tenant)+changes)%2 == 1 {
			permissions = append(permissions, roleOperation)
		}
	}
	return fmt.Sprintf(`{"roleId":"%d","permissions":%s,"version":%d}`,
		tenant*userStride+role, jsonList(permissions), changes+1)
}

func startRoleCluster(b *testing.B, origin, binary string) *roleCluster {
	c := &roleCluster{changes: make([]atomic.Int64, roleTenants())}
	data := newScaleOrigin(population{tenants: roleTenants(), users: roleUsers, topUsers: roleUsers})
	rig := nodetest.Rig{Binary: binary, Redis: redistest.Start(b)}
	if origin == "http" {
		data.role = c.document
		data.latency.Store(int64(roleLatency))
		rig.Origin = nodetest.StartOrigin(b, data)
		rig.Config = "kinds: {preset: crm-live}"
		bus := rig.Redis.Client()
		c.commit = func(ctx context.Context, tenant int) error {
			version := c.changes[tenant].Load() + 1
			event := fmt.Sprintf(`{"version":%d,"data":%s}`, version, c.document(tenant, 0))
			return bus.Publish(ctx, fmt.Sprintf("crm:%d:roles", tenant), event).Err()
		}
		c.nodes = rig.StartCluster(b, 3)
		return c
	}

	d, _ := data.startDatabase(b)
	c.commit = func(ctx context.Context, tenant int) error {
		statement := "delete from permissions where role = $1 and pattern = $2"
		if c.isWide(tenant) {
			statement = "insert into permissions values ($1, $2)"
		}
		_, err := d.Exec(ctx, statement, tenant*userStride, roleOperation)
		return err
	}
	for tenant := range roleTenants() {
		if err := c.commit(b.Context(), tenant); err != nil {
			b.Fatal(err)
		}
	}
	servers := costServers{b: b, database: &appDatabase{d, roleUsers}}
	rig.Config = servers.install(binary)
	rig.Env = d.Env
	c.nodes = rig.StartCluster(b, 3)
	for _, n := range c.nodes {
		nodetest.Until(b, n.Name+" has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
	}
	return c
}

// roleChange is a change in a turn. Its times count from the start of the turn.
type roleChange struct {
	began, ended time.Duration
	widens       bool
}

// changeRoles changes the role of each tenant once in each of two periods, evenly spread.
func (c *roleCluster) changeRoles(ctx context.Context, start time.Time) ([][2]roleChange, error) {
	changes := make([][2]roleChange, len(c.changes))
	step := rolePeriod() / time.Duration(len(changes))
	for period := range 2 {
		for tenant := range changes {
			due := time.Duration(period*len(changes)+tenant) * step
			<-time.After(due - time.Since(start))
			began := time.Since(start)
			c.changes[tenant].Add(1)
			if err := c.commit(ctx, tenant); err != nil {
				return nil, err
			}
			changes[tenant][period] = roleChange{began, time.Since(start), c.isWide(tenant)}
		}
	}
	return changes, nil
}

// roleSide is an application with its cluster.
type roleSide struct {
	*roleCluster

	b           *testing.B
	name        string
	application contestant
	isLibrary   bool

	failed, wrong float64
	figures       map[string][]float64 // by unit; the report has their medians
}

func startRoleSide(b *testing.B, name string, c *roleCluster, command []string,
	way string) *roleSide {
	s := &roleSide{
		roleCluster: c, b: b, name: name, isLibrary: way != "rest", figures: map[string][]float64{},
	}
	setup := map[string]any{"side": "http", "nodes": []string{c.nodes[0].URL}}
	if s.isLibrary {
		setup["side"] = "authorize"
	}
	argument, err := json.Marshal(setup)
	if err != nil {
		b.Fatal(err)
	}
	s.application = startContestant(b, append(slices.Clone(command), string(argument))...)
	warmUp := roleRequests(2 * rolePeriod())
	for i := range warmUp {
		warmUp[i].At = 0
	}
	s.begin(warmUp, fewCallers)
	s.finish()
	return s
}

// roleRequests returns random questions of the users with the first role, at even intervals.
func roleRequests(length time.Duration) []costRequest {
	rate := roleTenants() * roleTenantHz
	all := make([]costRequest, rate*int(length.Seconds()))
	for i := range all {
		q := scaleQuestion{rand.N(roleTenants()), scaleRoles * rand.N(roleUsers/scaleRoles), 0}
		all[i] = costRequest{
			At: int64(i) * 1e6 / int64(rate), Tenant: q.tenant, User: q.userID(),
			Operation: fmt.Sprint("op.", rand.N(scaleOperations)),
		}
	}
	return all
}

func (s *roleSide) begin(requests []costRequest, callers int) {
	s.application.send(map[string]any{"callers": callers, "requests": requests})
	s.application.receive(new(string))
	s.application.send("begin")
}

// finish waits for the answers, and counts the failures.
func (s *roleSide) finish() []costAnswer {
	var report struct{ Answers []costAnswer }
	s.application.send("report")
	s.application.receive(&report)
	for _, a := range report.Answers {
		if a.Error == "" {
			continue
		}
		if s.failed == 0 {
			fmt.Printf("progress: %s: %s: first failure: %s\n", s.b.Name(), s.name, a.Error)
		}
		s.failed++
	}
	return report.Answers
}

func (s *roleSide) note(unit string, figure float64) {
	s.figures[unit] = append(s.figures[unit], figure)
}

func (s *roleSide) originReads() (sum float64) {
	for _, n := range s.nodes {
		sum += n.MetricOrZero(originRequests)
	}
	return sum
}

func (s *roleSide) turn() {
	period := rolePeriod()
	requests := roleRequests(2 * period)
	s.begin(requests, manyCallers)
	start := time.Now()
	var changes [][2]roleChange
	var changing errgroup.Group
	changing.Go(func() (err error) {
		changes, err = s.changeRoles(s.b.Context(), start)
		return err
	})
	<-time.After(period)
	reads := s.originReads()
	nodes := s.nodes.CPU()
	application := s.application.CPU()
	<-time.After(2*period - time.Since(start))
	application = s.application.CPU() - application
	nodes = s.nodes.CPU() - nodes
	reads = s.originReads() - reads
	if err := changing.Wait(); err != nil {
		s.b.Fatal(err)
	}
	answers := s.finish()

	var local float64
	var times []float64
	for _, a := range answers[len(answers)/2:] {
		times = append(times, float64(a.Took)/1000)
		if a.IsLocal {
			local++
		}
	}
	slices.Sort(times)
	decisions := float64(len(times))
	s.note("cpu-µs", (nodes+application).Seconds()*1e6/decisions)
	s.note("node-cpu-µs", nodes.Seconds()*1e6/decisions)
	s.note("local-%", 100*local/decisions)
	s.note("p99-ms", times[len(times)*99/100])
	s.note("reads/change", reads/float64(len(changes)))
	s.followChanges(requests, answers, changes)
}

// followChanges checks the answers, and notes how long the first change of each tenant has lasted.
func (s *roleSide) followChanges(requests []costRequest, answers []costAnswer,
	changes [][2]roleChange) {
	bound := config.Default().Coherence.Bound
	lasted := make([]time.Duration, len(changes))
	for i, a := range answers {
		r := requests[i]
		if a.Error == "" && r.Operation != roleOperation && !a.Allowed {
			s.wrong++
		}
		change, next := changes[r.Tenant][0], changes[r.Tenant][1]
		began := time.Duration(a.Began) * time.Microsecond
		ended := began + time.Duration(a.Took)*time.Microsecond
		// The clock of the application may start a moment later, so its last answers do not count.
		if began < change.began || ended > next.began-rolePeriod()/10 {
			continue
		}
		isOld := a.Error == "" && r.Operation == roleOperation && a.Allowed != change.widens
		if isOld && began > change.ended+bound {
			s.wrong++
		}
		if isOld || (s.isLibrary && !a.IsLocal) {
			lasted[r.Tenant] = max(lasted[r.Tenant], ended-change.began)
		}
	}
	for tenant, d := range lasted {
		if changes[tenant][0].widens {
			s.note("wider-ms", d.Seconds()*1000)
		} else {
			s.note("narrower-ms", d.Seconds()*1000)
		}
	}
}

func (s *roleSide) report() {
	s.b.ReportMetric(s.failed, s.name+"-failed")
	s.b.ReportMetric(s.wrong, s.name+"-wrong")
	for unit, figures := range s.figures {
		s.b.ReportMetric(median(figures), s.name+"-"+unit)
	}
	longest := slices.Max(slices.Concat(s.figures["wider-ms"], s.figures["narrower-ms"]))
	s.b.ReportMetric(longest, s.name+"-longest-ms")
}
