package node

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"
)

var dayFlag = flag.Bool("day", false, `make TestWholeDay a benchmark, as "make bench" does`)

const (
	visitsOfAUser    = 3
	visitDecisions   = 20
	meanVisitPause   = 10 * time.Second
	decisionsToDebit = 10
	// A decision that takes shortestWait has waited for the origin.
	shortestWait = crmLatency / 10
)

// day describes tenants whose sizes follow Zipf's law, from the largest down to five users.
type day struct {
	tenants, largest int
	length           time.Duration
}

func (d day) users(rank int) int {
	exponent := math.Log(float64(d.largest)/5) / math.Log(float64(d.tenants))
	return int(math.Round(float64(d.largest) / math.Pow(float64(rank+1), exponent)))
}

// decider decides whether a user may do an operation.
type decider func(tenant string, user, operation int) (allowed bool, err error)

// dayResult is the result of some tenants.
type dayResult struct {
	crmLoad

	decisions, waited, failed, wrong int
	took                             time.Duration
}

func (r *dayResult) add(other *dayResult) {
	r.crmLoad.add(other.crmLoad)
	r.decisions += other.decisions
	r.waited += other.waited
	r.failed += other.failed
	r.wrong += other.wrong
	r.took += other.took
}

// dayPlayer plays the same day for each decider.
type dayPlayer struct {
	day

	service *crmService
	decide  decider
	actions sync.WaitGroup

	mu      sync.Mutex
	results []dayResult // by the rank of the tenant
}

func dayTenant(rank int) string { return fmt.Sprint("t", rank) }

// play returns the result of each tenant.
func (d day) play(s *crmService, decide decider) []dayResult {
	p := &dayPlayer{day: d, service: s, decide: decide, results: make([]dayResult, d.tenants)}
	random := rand.New(rand.NewPCG(1, 2))
	for rank := range d.tenants {
		s.add(dayTenant(rank), d.users(rank))
		for user := range d.users(rank) {
			p.planUser(random, rank, user)
		}
	}
	p.actions.Wait()
	for rank := range p.results {
		p.results[rank].crmLoad = s.takeLoad(dayTenant(rank))
	}
	return p.results
}

// planUser lets a fifth of the users come. A hundredth get another role, or are suspended.
func (p *dayPlayer) planUser(random *rand.Rand, rank, user int) {
	tenant := dayTenant(rank)
	p.service.edit(tenant, func(t *crmTenant) {
		t.users[user] = crmUser{role: random.IntN(crmRoles), credits: 1 + random.IntN(200)}
	})
	if user%5 == 0 {
		for range visitsOfAUser {
			own := rand.New(rand.NewPCG(random.Uint64(), 0))
			p.atAnyTime(random, func() { p.visit(own, rank, user) })
		}
	}
	switch random.IntN(200) {
	case 0:
		p.atAnyTime(random, func() {
			p.service.changeUser(tenant, user, func(u *crmUser) { u.isSuspended = true })
		})
	case 1:
		p.atAnyTime(random, func() {
			p.service.changeUser(tenant, user, func(u *crmUser) { u.role = (u.role + 1) % crmRoles })
		})
	}
}

func (p *dayPlayer) atAnyTime(random *rand.Rand, action func()) {
	p.actions.Add(1)
	time.AfterFunc(time.Duration(random.Int64N(int64(p.length))), func() {
		defer p.actions.Done()
		action()
	})
}

// visit makes the decisions of a visit. An answer is wrong if it was wrong both before and after
// its request.
func (p *dayPlayer) visit(random *rand.Rand, rank, user int) {
	tenant := dayTenant(rank)
	var r dayResult
	for i := range visitDecisions {
		operation := random.IntN(crmOperations)
		pause := time.Duration(random.ExpFloat64() * float64(meanVisitPause))
		before, began := p.service.user(tenant, user), time.Now()
		allowed, err := p.decide(tenant, user, operation)
		after, took := p.service.user(tenant, user), time.Since(began)
		r.decisions++
		r.took += took
		if took >= shortestWait {
			r.waited++
		}
		switch {
		case err != nil:
			r.failed++
		case allowed != before.may(operation) && allowed != after.may(operation):
			r.wrong++
		}
		if i%decisionsToDebit == decisionsToDebit/2 {
			p.service.debit(tenant, user, operation)
		}
		time.Sleep(max(pause, crmLatency))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.results[rank].add(&r)
}

// ttlCache decides without Tenantry. It reads a user's status, the balance, and the cost side by
// side, and then the role. All processes of the application share it.
type ttlCache struct {
	service *crmService
	ttl     time.Duration // 0: no cache

	mu      sync.Mutex
	entries map[[2]string]ttlEntry // by tenant and path
}

type ttlEntry struct {
	user    crmUser
	expires time.Time
}

func (c *ttlCache) decide(tenant string, user, operation int) (bool, error) {
	name := crmUserName(user)
	inputs := c.get(tenant, user, "user-status/"+name, "users/"+name+"/credits",
		"credit-configs/"+crmOperationName(operation))
	u := inputs[0]
	u.credits = inputs[1].credits
	c.get(tenant, user, fmt.Sprint("roles/r", u.role))
	return u.may(operation), nil
}

// get returns the user as of the read of each path. It reads the missing ones side by side.
func (c *ttlCache) get(tenant string, user int, paths ...string) (asOf []crmUser) {
	var waits bool
	c.mu.Lock()
	for _, path := range paths {
		key := [2]string{tenant, path}
		e := c.entries[key]
		if !time.Now().Before(e.expires) {
			c.service.edit(tenant, func(t *crmTenant) { t.respond(path, "") })
			e = ttlEntry{c.service.user(tenant, user), time.Now().Add(c.ttl)}
			c.entries[key] = e
			waits = true
		}
		asOf = append(asOf, e.user)
	}
	c.mu.Unlock()
	if waits {
		time.Sleep(crmLatency)
	}
	return asOf
}

// askAnyNode returns a decider behind a load balancer.
func (c *testCluster) askAnyNode() decider {
	random, nodes := c.random("balancer"), c.serving()
	return func(tenant string, user, operation int) (bool, error) {
		return c.ask(nodes[random.IntN(len(nodes))].client)(tenant, user, operation)
	}
}

// TestWholeDay plays a few minutes. With -day, it is the benchmark of three nodes with their
// defaults, because only a test can simulate time. Its latencies are the waits for the origin.
func TestWholeDay(t *testing.T) {
	t.Parallel()
	d := day{tenants: 20, largest: 200, length: 5 * time.Minute}
	if *dayFlag && !testing.Short() {
		d = day{tenants: 1000, largest: 20_000, length: 24 * time.Hour}
	}
	for _, preset := range []string{"crm", "crm-events", "crm-live"} {
		t.Run(preset, func(t *testing.T) {
			withCRM(t, 3, "kinds: {preset: "+preset+"}", func(c *testCluster, s *crmService) {
				tenants := d.play(s, c.askAnyNode())
				if r := sumOf(tenants); r.failed > 0 || r.wrong > 0 || r.requests > 2*r.decisions {
					c.Errorf("want only right answers, with half the requests of no cache; got %+v", r)
				}
				printDay(preset, tenants)
			})
		})
	}
	if *dayFlag {
		compareDays(t, d)
	}
}

// compareDays plays the day without Tenantry, and looks for the rate at which both cost the same.
func compareDays(t *testing.T, d day) {
	t.Helper()
	for name, ttl := range map[string]time.Duration{"none": 0, "ttl": 5 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withCRM(t, 0, "", func(_ *testCluster, s *crmService) {
				cache := &ttlCache{service: s, ttl: ttl, entries: make(map[[2]string]ttlEntry)}
				printDay(name, d.play(s, cache.decide))
			})
		})
	}
	for _, preset := range []string{"crm", "crm-live"} {
		t.Run("rates of "+preset, func(t *testing.T) {
			withCRM(t, 3, "kinds: {preset: "+preset+"}", func(c *testCluster, s *crmService) {
				var rates sync.WaitGroup
				for _, perHour := range []float64{0.25, 0.5, 1, 1.5, 2, 3, 10} {
					rates.Go(func() {
						requests, waits := quietCost(c, s, d.tenants*2/5, perHour)
						printResult("%s/%g-an-hour 1 %.2f requests %.0f wait-%%", preset, perHour, requests,
							100*waits)
					})
				}
				rates.Wait()
			})
		})
	}
}

func sumOf(tenants []dayResult) (sum dayResult) {
	for i := range tenants {
		sum.add(&tenants[i])
	}
	return sum
}

// printDay prints the results of all tenants, and of the quietest half.
func printDay(side string, tenants []dayResult) {
	parts := map[string][]dayResult{"all": tenants, "quiet": tenants[len(tenants)/2:]}
	for name, part := range parts {
		r := sumOf(part)
		n := float64(r.decisions)
		printResult("%s/%s 1 %d decisions %.3f requests %.0f bytes %.0f bytes-without-etag "+
			"%.2f mean-ms %.2f wait-%% %d failed %d wrong", side, name, r.decisions,
			float64(r.requests)/n, float64(r.bytes)/n, float64(r.bytesWithoutTags)/n,
			1000*r.took.Seconds()/n, 100*float64(r.waited)/n, r.failed, r.wrong)
	}
}

// printResult prints a line as a benchmark does.
func printResult(format string, args ...any) {
	if *dayFlag {
		fmt.Fprintf(os.Stdout, "BenchmarkWholeDay/%s\n", fmt.Sprintf(format, args...))
	}
}
