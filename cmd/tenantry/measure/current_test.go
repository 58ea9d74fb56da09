package measure

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	currentTenants = 20
	floodCallers   = nodetest.MaxCallers
)

// BenchmarkCurrent compares plain decisions, current ones, and those with a maximum age of 0 s.
// They take turns at three nodes with default settings.
func BenchmarkCurrent(b *testing.B) {
	b.Run("http", func(b *testing.B) {
		c := startCurrentOverHTTP(b)
		c.compare(b, "reads", c.originReads, c.askAfterWrites)
	})
	b.Run("postgres", func(b *testing.B) {
		c, _ := startCurrentOverPostgres(b)
		c.compare(b, "reads", c.originReads, c.askAfterWrites)
	})
	b.Run("flood", func(b *testing.B) {
		c, d := startCurrentOverPostgres(b)
		c.compare(b, "statements", d.statements, c.flood)
	})
}

// currentRig is a cluster with an origin. It asks about one user of each tenant, numbered from 1.
type currentRig struct {
	nodes    nodetest.Cluster
	deciders []nodetest.Decider
	names    func(n int) (tenant, user string)
	write    func(n int, credits string) error // returns after the COMMIT, or the event
	writes   atomic.Int64
}

func startCurrentOverHTTP(b *testing.B) *currentRig {
	redis := redistest.Start(b)
	p, err := subscriber.NewPublisher(subscriber.Config{Addresses: []string{redis.Addr()}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { p.Close() })
	origin := samplewrapper.New(samplewrapper.Config{
		Tenants: currentTenants, Latency: 50 * time.Millisecond, Publisher: publisher{p},
	})
	url := nodetest.StartOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		<-time.After(rand.N(150 * time.Millisecond))
		origin.ServeHTTP(w, r)
	}))
	return &currentRig{
		nodes: nodetest.Rig{
			Redis: redis, Origin: url, Config: "kinds: {preset: crm-live}",
		}.StartCluster(b, 3),
		names: func(n int) (string, string) { return samplewrapper.TenantName(n), "user-1" },
		write: func(n int, credits string) error {
			res := httptest.NewRecorder()
			path := "/api/tenants/" + samplewrapper.TenantName(n) + "/users/user-1/credits"
			body := strings.NewReader(`{"availableCredits":` + credits + `}`)
			origin.ServeHTTP(res, httptest.NewRequest(http.MethodPut, path, body))
			if res.Code != http.StatusOK {
				return fmt.Errorf("the origin answers %d to a write", res.Code)
			}
			return nil
		},
	}
}

func startCurrentOverPostgres(b *testing.B) (*currentRig, *appDatabase) {
	d := newCRMDatabase(b, currentTenants, dayUsers, "shared_preload_libraries=pg_stat_statements")
	d.MustExec("create extension pg_stat_statements")
	return &currentRig{
		nodes: d.StartNodes(3),
		names: func(n int) (string, string) { return strconv.Itoa(n), strconv.Itoa(d.member(n, 0)) },
		write: func(n int, credits string) error {
			const update = "update members set credits = $1 where id = $2"
			_, err := d.Exec(b.Context(), update, credits, d.member(n, 0))
			return err
		},
	}, d
}

// statements counts all that the nodes have sent to the database: reads, polls, and proofs.
func (d *appDatabase) statements() (calls float64) {
	const sum = "select sum(calls) from pg_stat_statements where userid = 'tenantry'::regrole"
	if err := d.QueryRow(d.TB.Context(), sum).Scan(&calls); err != nil {
		d.TB.Fatal(err)
	}
	return calls
}

func (c *currentRig) originReads() (sum float64) {
	for _, n := range c.nodes {
		sum += n.MetricOrZero("tenantry_origin_requests_total")
	}
	return sum
}

// demand is one way to ask, with its results.
type demand struct {
	name      string
	isCurrent bool
	maxAge    *durationpb.Duration

	cost, seconds         float64
	writes, wrong, failed atomic.Int64

	mu    sync.Mutex
	waits []float64 // ms
}

// compare runs a round for each demand in turn. The cost is a counter of the origin's work.
func (c *currentRig) compare(b *testing.B, unit string, cost func() float64,
	round func(*testing.B, *demand)) {
	for _, n := range c.nodes {
		c.deciders = append(c.deciders, nodetest.NewDecider(b, n))
	}
	c.askAfterWrites(b, new(demand))
	if testsize.IsLarge() {
		<-time.After(11 * time.Second) // nodes read a new tenant again after origin.max_lag
	}
	current := &demand{name: "current", isCurrent: true}
	demands := []*demand{{name: "plain"}, current, {name: "age0", maxAge: durationpb.New(0)}}
	for b.Loop() {
		for _, d := range demands {
			before, began := cost(), time.Now()
			round(b, d)
			d.cost += cost() - before
			d.seconds += time.Since(began).Seconds()
		}
	}
	b.ReportMetric(0, "ns/op")
	for _, d := range demands {
		slices.Sort(d.waits)
		decisions := float64(len(d.waits))
		for unit, v := range map[string]float64{
			"p50-ms": median(d.waits), "p99-ms": d.waits[len(d.waits)*99/100],
			unit + "/decision": d.cost / decisions, unit + "/s": d.cost / d.seconds,
			"decisions/s": decisions / d.seconds, "failed": float64(d.failed.Load()),
			"writes": float64(d.writes.Load()), "wrong": float64(d.wrong.Load()),
		} {
			b.ReportMetric(v, d.name+"-"+unit)
		}
	}
	if wrong := current.wrong.Load(); wrong > 0 {
		b.Errorf("%d current decisions missed an earlier write", wrong)
	}
}

// askAfterWrites has one caller for each tenant. Each fifth decision follows a write at once.
func (c *currentRig) askAfterWrites(b *testing.B, d *demand) {
	var callers sync.WaitGroup
	for n := 1; n <= currentTenants; n++ {
		callers.Go(func() {
			for i := range 10 {
				<-time.After(rand.N(100 * time.Millisecond))
				if (n+i)%5 == 0 {
					c.writeAndAsk(b, d, n)
				} else {
					c.ask(b, d, n)
				}
			}
		})
	}
	callers.Wait()
}

// flood has many callers without a pause, and one that writes.
func (c *currentRig) flood(b *testing.B, d *demand) {
	var callers sync.WaitGroup
	end := time.Now().Add(2 * time.Second)
	for i := range floodCallers {
		callers.Go(func() {
			for time.Now().Before(end) {
				c.ask(b, d, 1+i%currentTenants)
			}
		})
	}
	for time.Now().Before(end) {
		<-time.After(rand.N(100 * time.Millisecond))
		c.writeAndAsk(b, d, 1+rand.IntN(currentTenants))
	}
	callers.Wait()
}

func (c *currentRig) writeAndAsk(b *testing.B, d *demand, n int) {
	credits := strconv.FormatInt(c.writes.Add(1), 10)
	if err := c.write(n, credits); err != nil {
		b.Error(err)
	}
	d.writes.Add(1)
	res := c.ask(b, d, n)
	if res != nil && res.GetAvailableCredits() != credits {
		d.wrong.Add(1)
	}
}

// ask asks a random node. It returns nil after a failure.
func (c *currentRig) ask(b *testing.B, d *demand, n int) *tenantryv1.AuthorizeResponse {
	req := &tenantryv1.AuthorizeRequest{
		Operation: "crm.leads.create", Current: d.isCurrent, MaxAge: d.maxAge,
	}
	req.Tenant, req.UserId = c.names(n)
	began := time.Now()
	res, err := c.deciders[rand.IntN(len(c.deciders))].Authorize(b.Context(), req)
	wait := time.Since(began)
	if err != nil {
		failures := d.failed.Add(1)
		if failures == 1 {
			b.Logf("%s: %v", d.name, err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waits = append(d.waits, wait.Seconds()*1e3)
	return res
}
