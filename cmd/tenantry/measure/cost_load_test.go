package measure

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	freeOperation   = "docs.read"
	pricedOperation = "docs.write"
	decisionsPerNo  = 20

	// costSlot is a time with an exact number and mix of requests. They arrive at random within it.
	costSlot = 500 * time.Millisecond
)

// costRows fills the tables of the guide. [costRequest.isAllowed] describes the same data.
const costRows = `
	truncate orgs, teams, subscriptions cascade;
	alter table members add last_seen_at timestamptz;
	create table visits (org int);
	insert into orgs
		select n, case when n %% 50 = 0 then 0 else 1e8 end from generate_series(1, %d) n;
	insert into subscriptions select id, '{docs.*,members.*}', now() + interval '14 days' from orgs;
	insert into teams select id, 'editor' from orgs;
	insert into members (org, user_id, role)
		select id, n, case when n = 0 then 'owner' when n %% 4 = 1 then 'editor' else 'member' end::rank
		from orgs, generate_series(0, %d - 1) n order by id, n;
	insert into team_members select id, org from members where user_id::int %% 4 = 2`

const memberRoles = `m.role::text ||
	array(select t.role::text from team_members join teams t on t.id = team where member = m.id)`

// costStatements are all statements of the applications.
var costStatements = map[string]string{
	"decide": `select ` + memberRoles + ` as roles, features, credits
		from members m join orgs o on o.id = m.org join subscriptions s on s.org = m.org
		where m.org = $1 and user_id = $2 and ends_at > now()`,

	"debit": `update orgs set credits = credits - 2.5 where id = $1 and credits >= 2.5`,
	"seen":  `update members set last_seen_at = now() where org = $1 and user_id = $2`,
	"visit": `insert into visits values ($1)`,

	// These follow a miss in Redis.
	"roles": `select array_to_string(` + memberRoles + `, ',') as value
		from members m where org = $1 and user_id = $2`,
	"features": `select array_to_string(features, ',') as value
		from subscriptions where org = $1 and ends_at > now()`,
	"credits": `select credits::text as value from orgs where id = $1`,
}

// newGuideDatabase starts a server with the schema and the kinds of step 5 of the guide.
func newGuideDatabase(b *testing.B, orgs, members int) *appDatabase {
	block := func(first string) string { return nodetest.ManualBlock(b, "postgres.md", first) }
	_, kinds, _ := strings.Cut(block("# tenantry.yaml"), "\nkinds:")
	kinds, _, _ = strings.Cut(kinds, "    user-status:")
	settings := []string{"max_connections=300"}
	if profileFolder() != "" {
		settings = append(settings, "shared_preload_libraries=pg_stat_statements",
			"pg_stat_statements.track=all", "pg_stat_statements.track_planning=on")
	}
	database := nodetest.NewDatabase(b, block("-- schema.sql")+block("-- more.sql"),
		"kinds:"+kinds+block("# more.yaml"), settings...)
	d := &appDatabase{database, members}
	d.MustExec(fmt.Sprintf(costRows, orgs, members))
	// A backend reports its rows when it ends. A later report would start an autovacuum.
	d.Reset()
	d.MustExec("vacuum analyze")
	if profileFolder() != "" {
		d.MustExec("create extension pg_stat_statements")
	}
	return d
}

// fillCache gives Redis each key that the applications read.
func (d *appDatabase) fillCache(cache *redistest.Server) {
	const query = `select array_agg(text) from (
			select array['roles:' || org || ':' || user_id, array_to_string(` + memberRoles + `, ',')]
			from members m
			union all select array['features:' || org, array_to_string(features, ',')] from subscriptions
			union all select array['credits:' || id, credits::text] from orgs
		) pairs (text)`
	var pairs []string
	if err := d.QueryRow(d.TB.Context(), query).Scan(&pairs); err != nil {
		d.TB.Fatal(err)
	}
	for some := range slices.Chunk(pairs, 2000) {
		if err := cache.Client().MSet(d.TB.Context(), some).Err(); err != nil {
			d.TB.Fatal(err)
		}
	}
}

// costRequest is a request of cmd/tenantry/measure/cost.
type costRequest struct {
	At        int64  `json:"at"`
	Tenant    int    `json:"tenant,string"`
	User      int    `json:"user,string"`
	Operation string `json:"operation"`
	Write     string `json:"write,omitempty"`
}

// isAllowed returns the right answer. The reason of a no is a role, the plan, or an empty wallet.
func (r costRequest) isAllowed() bool {
	isOwner := r.User == 0
	isEditor := r.User%4 == 1
	isInTeam := r.User%4 == 2
	switch r.Operation {
	case freeOperation:
		return true
	case pricedOperation:
		return (isOwner || isEditor || isInTeam) && r.Tenant%50 != 0
	case "docs.delete":
		return isOwner
	}
	return false
}

// requests returns the first requests of a seed, in the order of their times.
func (c *costCase) requests(count int, seed uint64) []costRequest {
	tenants := make([]load.Tenant, c.tenants)
	if c.writes == oneWallet {
		tenants = tenants[:1]
	}
	for i := range tenants {
		tenants[i] = load.Tenant{Name: strconv.Itoa(i + 1), Keys: []string{""}}
	}
	next := load.WorkingDay(tenants, load.Zipf, seed)
	random := rand.New(rand.NewPCG(seed, 1))
	draw := func(allowed bool, operations ...string) (r costRequest) {
		for {
			r.Tenant, _ = strconv.Atoi(next().Tenant)
			r.User = random.IntN(c.members)
			r.Operation = operations[random.IntN(len(operations))]
			if r.isAllowed() == allowed {
				return r
			}
		}
	}
	all := make([]costRequest, count)
	for i := range all {
		var r costRequest
		switch {
		case i%decisionsPerNo == 1:
			r = draw(false, pricedOperation, "docs.delete", "reports.export")
		case i%decisionsPerDebit == 0 || c.writes == oneWallet:
			r = draw(true, pricedOperation)
			if c.writes == debits || c.writes == oneWallet {
				r.Write = "debit"
			}
		default:
			r = draw(true, freeOperation)
		}
		if c.writes == lastSeen {
			r.Write = "seen"
		}
		if c.writes == unrelated {
			r.Write = "visit"
		}
		slot := (time.Duration(i) * time.Second / time.Duration(c.rate)).Truncate(costSlot)
		r.At = slot.Microseconds() + random.Int64N(costSlot.Microseconds())
		all[i] = r
	}
	slices.SortFunc(all, func(a, b costRequest) int { return cmp.Compare(a.At, b.At) })
	return all
}

// turnRequests returns the requests of a turn, which begins one slot before its period.
func (c *costCase) turnRequests(period time.Duration, seed uint64) []costRequest {
	if c.rests && c.writes == noWrites {
		return nil
	}
	all := c.requests(int(float64(c.rate)*(costSlot+period).Seconds()), seed)
	if c.rests {
		for i := range all {
			all[i].Operation = ""
		}
	}
	return all
}

// firstRequests make each process copy all data that fits. The busiest tenants come first, as in
// real traffic.
func (c *costCase) firstRequests() (all []costRequest) {
	users := 1 // a library copies a small tenant at once
	if c.members > costMembers {
		users = c.members
	}
	for tenant := 1; tenant <= c.tenants; tenant++ {
		for user := range users {
			operation := freeOperation
			if user == 0 {
				operation = pricedOperation
			}
			for range c.processes {
				all = append(all, costRequest{Tenant: tenant, User: user, Operation: operation})
			}
		}
	}
	return all
}

func TestCostRequests(t *testing.T) {
	type mix struct{ noes, priced, writes int }
	for writes, want := range map[costWrites]mix{
		noWrites: {10, 20, 0}, debits: {10, 20, 20}, lastSeen: {10, 20, 200}, oneWallet: {10, 190, 190},
		unrelated: {10, 20, 200},
	} {
		c := costCase{rate: 200, writes: writes, tenants: 1000, members: costMembers}
		var got mix
		for _, r := range c.requests(600, 1) {
			if r.At >= time.Second.Microseconds() {
				break
			}
			if !r.isAllowed() {
				got.noes++
			} else if r.Operation == pricedOperation {
				got.priced++
			}
			if r.Write != "" {
				got.writes++
			}
		}
		if got != want {
			t.Errorf("writes %d: the first second has %+v, want %+v", writes, got, want)
		}
	}
}
