package measure

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/bench"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// appDatabase is a database with organizations of the same size.
type appDatabase struct {
	*nodetest.Database

	members int // of each organization
}

// newCRMDatabase fills the tables. Each member is active, and may run both operations.
func newCRMDatabase(b testing.TB, orgs, members int, settings ...string) *appDatabase {
	schema := nodetest.ReadTestdata(b, "crm.sql")
	config := nodetest.ReadTestdata(b, "crm.yaml")
	d := &appDatabase{nodetest.NewDatabase(b, schema, config, settings...), members}
	d.MustExec(fmt.Sprintf(`
		truncate orgs cascade;
		insert into orgs select generate_series(1, %d);
		insert into roles select id, id from orgs;
		insert into permissions select id, 'crm.*' from roles;
		insert into prices values ('crm.leads.read', 0.5);
		insert into members
			select orgs.id * %[2]d + n, orgs.id, 'active', 1e6 from orgs, generate_series(0, %[2]d - 1) n;
		insert into grants select id, org from members;
		analyze`, orgs, members))
	return d
}

// member returns the ID of an organization's nth member.
func (d *appDatabase) member(org, n int) int { return org*d.members + n }

// shows reports whether a node gives a member's credits this value.
func (d *appDatabase) shows(n *nodetest.Process, member, credits int) bool {
	entry, err := n.Client.Get(d.TB.Context(), strconv.Itoa(member/d.members), "credit-balance",
		strconv.Itoa(member))
	return err == nil && n.Number(string(entry.Value), `"availableCredits":`) == float64(credits)
}

// BenchmarkCommitVisible measures the time from the end of a COMMIT until a read through any of
// three nodes returns its value, under two presets. The old value is in memory before.
func BenchmarkCommitVisible(b *testing.B) {
	const orgs = 10
	b.Run("crm-live", func(b *testing.B) {
		d := newCRMDatabase(b, orgs, dayUsers)
		d.measureCommits(b, d.StartNodes(3), orgs, "members")
	})
	b.Run("postgres", func(b *testing.B) {
		d := newGuideDatabase(b, orgs, 1) // so that a member's number is the key of its balance
		d.measureCommits(b, d.StartDerived(3), orgs, "orgs")
	})
}

// measureCommits takes the table with the credits.
func (d *appDatabase) measureCommits(b *testing.B, nodes nodetest.Cluster, orgs int, table string) {
	var took []time.Duration
	for credits := 1; b.Loop(); credits++ {
		org := 1 + credits%orgs
		n, member := nodes[credits%len(nodes)], d.member(org, rand.IntN(d.members))
		nodetest.Until(b, "the balance is in memory", func() bool {
			a, err := n.Client.Get(b.Context(), strconv.Itoa(org), "credit-balance", strconv.Itoa(member))
			return err == nil && a.Freshness.GetSource() != tenantryv1.Freshness_ORIGIN
		})
		<-time.After(rand.N(500 * time.Millisecond)) // at any moment between two polls
		d.MustExec("update "+table+" set credits = $1 where id = $2", credits, member)
		committed := time.Now()
		for !d.shows(n, member, credits) {
			if <-time.After(time.Millisecond); time.Since(committed) > 10*time.Second {
				b.Fatal("the change stays invisible")
			}
		}
		took = append(took, time.Since(committed))
	}
	slices.Sort(took)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[len(took)/2].Seconds()*1e3, "p50-ms")
	b.ReportMetric(took[len(took)*99/100].Seconds()*1e3, "p99-ms")
}

// BenchmarkTriggerCost measures the CPU time of the writer's backend, beside a database without the
// migration: for a transaction with one row, and for each row of a large statement.
func BenchmarkTriggerCost(b *testing.B) {
	const orgs, members, single = 100, 100, 1000
	sides := [2]*appDatabase{newCRMDatabase(b, orgs, members), newCRMDatabase(b, orgs, members)}
	sides[0].Migrate()
	var commit, row [2][]float64
	for b.Loop() {
		for i, d := range sides {
			commit[i] = append(commit[i],
				d.backendMicros(single, "update members set credits = credits - 1 where id = $1")/single)
			row[i] = append(row[i],
				d.backendMicros(1, "update members set credits = credits - $1")/(orgs*members))
		}
		sides[0].MustExec("truncate tenantry_outbox.outbox")
	}
	b.ReportMetric(0, "ns/op")
	for unit, times := range map[string][2][]float64{"µs/commit": commit, "µs/row": row} {
		ours, yardstick := median(times[0]), median(times[1])
		reportPair(b, unit, ours, yardstick, ours/yardstick)
	}
}

// backendMicros runs a statement for the first members, and returns the CPU time of the server.
func (d *appDatabase) backendMicros(members int, sql string) float64 {
	conn, err := d.Acquire(d.TB.Context())
	if err != nil {
		d.TB.Fatal(err)
	}
	defer conn.Release()
	backend := nodetest.Process{TB: d.TB, Process: &os.Process{Pid: int(conn.Conn().PgConn().PID())}}
	before := backend.CPU()
	for n := range members {
		if _, err := conn.Exec(d.TB.Context(), sql, d.member(1, n)); err != nil {
			d.TB.Fatal(err)
		}
	}
	return (backend.CPU() - before).Seconds() * 1e6
}

// BenchmarkIdleDatabase measures what a polling node costs a database in which nothing changes. The
// bytes leave out the headers of TCP and TLS.
func BenchmarkIdleDatabase(b *testing.B) {
	const month = 30 * 24 * time.Hour
	period := testsize.Choose(time.Second, 10*time.Second)
	for _, poll := range []string{"20ms", "250ms", "1s"} {
		b.Run(poll, func(b *testing.B) {
			d := newCRMDatabase(b, 10, 10)
			proxy, url := nodetest.StartAnswerProxy(b, d.Server, "postgres")
			d.Env = append(d.Env, "TENANTRY_ORIGIN_POSTGRES_URL="+url, "TENANTRY_ORIGIN_POSTGRES_POLL="+poll)
			d.StartNodes(1)
			var cores, gigabytes []float64
			for b.Loop() {
				backends := d.nodeBackends()
				used, received := backends.CPU(), proxy.Total()
				<-time.After(period)
				cores = append(cores, (backends.CPU()-used).Seconds()/period.Seconds())
				gigabytes = append(gigabytes, float64(proxy.Total()-received)*float64(month/period)/1e9)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(100*median(cores), "core-%")
			b.ReportMetric(median(gigabytes), "GB/month")
		})
	}
}

// nodeBackends returns the processes of the server that work for nodes.
func (d *appDatabase) nodeBackends() (all nodetest.Cluster) {
	const query = "select array_agg(pid) from pg_stat_activity where usename = 'tenantry'"
	var pids []int
	if err := d.QueryRow(d.TB.Context(), query).Scan(&pids); err != nil || len(pids) == 0 {
		d.TB.Fatalf("no node is connected: %v", err)
	}
	for _, pid := range pids {
		all = append(all, &nodetest.Process{TB: d.TB, Process: &os.Process{Pid: pid}})
	}
	return all
}

// BenchmarkPostgresDay is BenchmarkWorkingDay through three nodes, with all kinds in PostgreSQL.
func BenchmarkPostgresDay(b *testing.B) {
	orgs := testsize.Choose(100, 1000)
	database := newCRMDatabase(b, orgs, dayUsers)
	d := &workingDay{tenants: make([]load.Tenant, orgs), rate: orgs * dayUsers / dayPause}
	d.processes = database.StartNodes(3)
	ask := func(ctx context.Context, q load.Question) (load.Answer, error) {
		return (&bench.Client{Client: d.processes[rand.IntN(len(d.processes))].Client}).Ask(ctx, q)
	}
	queries := func() (sum float64) {
		for _, n := range d.processes {
			sum += n.MetricOrZero("tenantry_origin_requests_total")
		}
		return sum
	}
	for i := range d.tenants {
		t := &d.tenants[i]
		t.Name, t.Operations = strconv.Itoa(i+1), []string{"crm.leads.create", "crm.leads.read"}
		for n := range dayUsers {
			t.Keys = append(t.Keys, strconv.Itoa(database.member(i+1, n)))
		}
		nodetest.Until(b, "the tenant answers", func() bool {
			_, err := ask(b.Context(), load.Question{Tenant: t.Name, Key: t.Keys[0], Operation: "any"})
			return err == nil
		})
	}
	awaitQuiet(b, 2*time.Second, queries)

	d.background(b, d.rate/10, func(ctx context.Context, q load.Question) (load.Answer, error) {
		_, err := database.Exec(ctx, "update members set credits = credits - 1 where id = $1", q.Key)
		return load.Answer{}, err
	})
	r, before := load.NewResult(), queries()
	for b.Loop() {
		r.Add(d.generator(d.rate, ask).Run(b.Context(), dayRound()))
	}
	d.countErrors(b, r)
	s := bench.Summarize("", r)
	for unit, v := range map[string]float64{
		"ns/op": 0, "failed": float64(d.failed.Load()), "decisions/s": s.Rate, "p50-ms": s.P50,
		"p99-ms": s.P99, "no-query-%": 100 - s.Waited, "queries/s": (queries() - before) / s.Seconds,
	} {
		b.ReportMetric(v, unit)
	}
	if s.Allowed < 99 {
		b.Errorf("only %.1f %% of the decisions were a yes", s.Allowed)
	}
}
