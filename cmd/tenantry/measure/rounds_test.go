package measure

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	roundsKinds = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    postgres:
      query: select org as tenant, id as key, version from members
      tables: {members: {tenant: changed.org, key: changed.id}}`
	roundsSchema = `
		create table members (org int, id int, version int default 0, primary key (org, id));
		insert into members select org, id from generate_series(1, %d) org, generate_series(1, 3) id;
		analyze`
	roundsConfig = `
origin: {postgres: {url: %q}}
kinds: {preset: "", file: %q}
telemetry: {audit_per_second: 0}
tenants: {idle_timeout: 24h}
limits: {active_tenants: %d, activations_per_second: 100000, node_bytes: 64GiB}`
)

// BenchmarkRecoveryByRounds restarts Redis under a node with TENANTS tenants in PostgreSQL. One in
// a hundred changes just before Redis returns. The time runs from the node's subscription until no
// tenant is in doubt. Then each tenant must have its newest version in memory.
func BenchmarkRecoveryByRounds(b *testing.B) {
	tenants, err := strconv.Atoi(cmp.Or(os.Getenv("TENANTS"), testsize.Choose("300", "3000")))
	if err != nil || tenants < 100 {
		b.Fatal("TENANTS: write a number of at least 100")
	}
	set, err := kinds.Parse("kinds.yaml", []byte(roundsKinds), kinds.Options{})
	if err != nil {
		b.Fatal(err)
	}
	migration := outbox.Migration(set,
		outbox.Options{Schema: outbox.DefaultSchema, Role: "postgres"})
	database, bus := postgrestest.New(b), redistest.Start(b)
	exec := func(sql string) {
		if err := database.Exec("postgres", sql); err != nil {
			b.Fatal(err)
		}
	}
	exec(fmt.Sprintf(roundsSchema, tenants))
	exec(migration)
	config := fmt.Sprintf(roundsConfig, database.URL("postgres", "postgres"),
		nodetest.WriteFile(b, "kinds.yaml", roundsKinds), tenants)
	n := nodetest.Rig{Redis: bus, Origin: "http://" + nodetest.FreeAddress(b), Config: config}.Start(b)
	isCurrent := func() bool {
		return n.Metric("tenantry_outbox_proven") == 1 && n.Metric("tenantry_bus_live") == 1 &&
			n.Metric("tenantry_loading_tenants")+n.Metric("tenantry_doubtful_tenants") == 0
	}
	nodetest.Until(b, "the node has a proof", isCurrent)
	readMembers(b, n, tenants, 0)
	nodetest.Until(b, "the tenants are live", isCurrent)

	var recovery time.Duration
	var queries, late float64
	for version := 1; b.Loop(); version++ {
		before := n.Metric(originRequests)
		bus.Stop()
		nodetest.Until(b, "the bus is lost", func() bool { return n.Metric("tenantry_bus_live") == 0 })
		exec("update members set version = version + 1 where org % 100 = 0")
		changed := time.Now()
		bus.Restart()
		nodetest.Until(b, "the node has subscribed", func() bool {
			return n.Metric("tenantry_bus_live") == 1
		})
		subscribed := time.Now()
		nodetest.Until(b, "the node has recovered", func() bool {
			return n.Metric(originRequests) > before && isCurrent()
		})
		recovery += time.Since(subscribed)
		recovered := n.Metric(originRequests)
		nodetest.Until(b, "the bound has passed", func() bool {
			return time.Since(changed) > 4*time.Second
		})
		readMembers(b, n, tenants, version)
		queries, late = queries+recovered-before, late+n.Metric(originRequests)-recovered
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(tenants), "tenants")
	b.ReportMetric(recovery.Seconds()/float64(b.N), "recovery-s")
	b.ReportMetric(queries/float64(b.N), "queries")
	b.ReportMetric(late/float64(b.N), "later-queries")
}

// readMembers reads a member of each tenant. Each hundredth tenant must have the given version.
func readMembers(b *testing.B, n *nodetest.Process, tenants, version int) {
	c := redis.NewClient(&redis.Options{Addr: n.RESP, ReadTimeout: time.Minute})
	defer c.Close()
	const batch = 50
	for first := 1; first <= tenants; first += batch {
		reads := c.Pipeline()
		for i := first; i < first+batch && i <= tenants; i++ {
			reads.Get(b.Context(), fmt.Sprint(i, ":member:1"))
		}
		replies, err := reads.Exec(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		for i, reply := range replies {
			want := `{"version":0}`
			if (first+i)%100 == 0 {
				want = fmt.Sprintf(`{"version":%d}`, version)
			}
			if got := reply.(*redis.StringCmd).Val(); got != want {
				b.Fatalf("tenant %d has %s, want %s", first+i, got, want)
			}
		}
	}
}
