package measure

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// This file has the data of BenchmarkScaleOut, and its two origins. Tenants and users are numbers.

const (
	// scaleCredits outlasts any run.
	scaleCredits = 1_000_000_000
	// Operation n costs n + 1. Each role permits all but the last one.
	scaleOperations = 10
	scaleRoles      = 3
	// userStride makes the IDs of users and roles unique across tenants.
	userStride = 10_000
)

// population describes the tenants of a load, and their questions.
type population struct {
	tenants, users int
	// With topUsers, tenant 0 has that many users and 30 % of the decisions. The others follow Zipf's
	// law. 5 % of the decisions are then denials, and a debit follows each tenth.
	topUsers int
	// hasWallets lets the users of a tenant share one balance.
	hasWallets bool
}

func (p population) isEven() bool { return p.topUsers == 0 }

func (p population) usersOf(tenant int) int {
	if tenant == 0 && !p.isEven() {
		return p.topUsers
	}
	return p.users
}

// scaleQuestion asks whether a user may run an operation.
type scaleQuestion struct{ tenant, user, operation int }

func (q scaleQuestion) userID() int     { return q.tenant*userStride + q.user }
func (q scaleQuestion) cost() int       { return q.operation + 1 }
func (q scaleQuestion) isAllowed() bool { return q.operation < scaleOperations-1 }

// questions returns a function that draws a question. It is safe for concurrent use.
func (p population) questions() func() scaleQuestion {
	if p.isEven() {
		return func() scaleQuestion { return scaleQuestion{rand.N(p.tenants), rand.N(p.users), 0} }
	}
	rank := zipfRanks(p.tenants - 1)
	return func() (q scaleQuestion) {
		if rand.Float64() >= 0.3 {
			q.tenant = rank()
		}
		q.user = rand.N(p.usersOf(q.tenant))
		q.operation = rand.N(scaleOperations - 1)
		if rand.N(20) == 0 {
			q.operation = scaleOperations - 1
		}
		return q
	}
}

// zipfRanks returns a function that draws a rank from 1 to last. Rank n has the weight 1/n. The
// function is safe for concurrent use.
func zipfRanks(last int) func() int {
	shares := make([]float64, last+1) // of the ranks from 1 up to each
	for rank := 1; rank <= last; rank++ {
		shares[rank] = shares[rank-1] + 1/float64(rank)
	}
	return func() int { return sort.SearchFloat64s(shares, (1-rand.Float64())*shares[last]) }
}

// everybody returns questions about each user and each operation.
func (p population) everybody() (questions []scaleQuestion) {
	for tenant := range p.tenants {
		for i := range max(p.usersOf(tenant), scaleOperations) {
			questions = append(questions, scaleQuestion{tenant, i % p.usersOf(tenant), i % scaleOperations})
		}
	}
	return questions
}

// scaleOrigin has the balances. Each debit takes one credit, and raises the version.
type scaleOrigin struct {
	population

	debits  [][]atomic.Int64 // by tenant and user
	latency atomic.Int64
	// role replaces the usual document of a role, unless it is nil.
	role func(tenant, role int) string
}

func newScaleOrigin(p population) *scaleOrigin {
	o := &scaleOrigin{population: p, debits: make([][]atomic.Int64, p.tenants)}
	for tenant := range o.debits {
		o.debits[tenant] = make([]atomic.Int64, p.usersOf(tenant))
	}
	return o
}

// payer returns the key of the balance that pays for a question, and its debits.
func (o *scaleOrigin) payer(q scaleQuestion) (key int, debits *atomic.Int64) {
	if o.hasWallets {
		return q.tenant, &o.debits[q.tenant][0]
	}
	return q.userID(), &o.debits[q.tenant][q.user]
}

func (o *scaleOrigin) balanceDocument(q scaleQuestion) string {
	key, debits := o.payer(q)
	n := debits.Load()
	return fmt.Sprintf(`{"userId":"%d","availableCredits":%d,"version":%d}`, key, scaleCredits-n, n+1)
}

// ServeHTTP is the service behind the presets for crm.
func (o *scaleOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(time.Duration(o.latency.Load())) // sleep: the latency of a service
	path := strings.Split(strings.TrimPrefix(r.URL.Path, "/api/tenants/"), "/")
	tenant, err := strconv.Atoi(path[0])
	if err != nil || tenant >= o.tenants || len(path) < 2 {
		http.NotFound(w, r)
		return
	}
	count, document := o.table(tenant, path[1])
	if len(path) > 2 {
		number, _ := strconv.Atoi(strings.TrimPrefix(path[2], "op."))
		if o.hasWallets && path[1] == "users" {
			number = 0
		}
		fmt.Fprint(w, document(number%userStride))
		return
	}
	items := make([]string, count)
	for i := range items {
		items[i] = document(i)
	}
	w.Header().Set("X-Total-Count", strconv.Itoa(count))
	fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
}

// table returns the length of a list, and a function for its documents.
func (o *scaleOrigin) table(tenant int, list string) (count int, document func(number int) string) {
	first := tenant * userStride
	switch list {
	case "user-status":
		return o.usersOf(tenant), func(user int) string {
			const format = `{"userId":"%d","status":"active","roles":["%d"],"version":1}`
			return fmt.Sprintf(format, first+user, first+user%scaleRoles)
		}
	case "roles":
		return scaleRoles, func(role int) string {
			if o.role != nil {
				return o.role(tenant, role)
			}
			const format = `{"roleId":"%d","permissions":["op.0","op.1","op.2","op.3","op.4","op.5",` +
				`"op.6","op.7","op.8"],"version":1}`
			return fmt.Sprintf(format, first+role)
		}
	case "credit-configs":
		return scaleOperations, func(n int) string {
			return fmt.Sprintf(`{"operationCode":"op.%d","creditCost":%d,"version":1}`, n, n+1)
		}
	case "credit-balances", "users":
		count = o.usersOf(tenant)
		if o.hasWallets {
			count = 1
		}
		return count, func(user int) string { return o.balanceDocument(scaleQuestion{tenant, user, 0}) }
	}
	return 0, nil
}

// commitFunc commits a change for each question, such as a debit.
type commitFunc func(ctx context.Context, asked []scaleQuestion) error

// debit takes a credit from the payer of a question, and returns the new version of the balance.
func (o *scaleOrigin) debit(q scaleQuestion) int64 {
	_, debits := o.payer(q)
	return debits.Add(1) + 1
}

// debitSilently is the [commitFunc] of a service that publishes no balances.
func (o *scaleOrigin) debitSilently(_ context.Context, asked []scaleQuestion) error {
	for _, q := range asked {
		o.debit(q)
	}
	return nil
}

// publishing returns a function that publishes the new balances.
func (o *scaleOrigin) publishing(bus *redis.Client) commitFunc {
	return func(ctx context.Context, asked []scaleQuestion) error {
		events := bus.Pipeline()
		for _, q := range asked {
			version := o.debit(q)
			event := fmt.Sprintf(`{"version":%d,"data":%s}`, version, o.balanceDocument(q))
			events.Publish(ctx, fmt.Sprintf("crm:%d:credit-balances", q.tenant), event)
		}
		_, err := events.Exec(ctx)
		return err
	}
}

const scaleRows = `
	truncate orgs, prices cascade;
	insert into orgs select generate_series(0, %[1]d - 1);
	insert into members select o.id * %[4]d + u, o.id, 'active', %[5]d
	  from orgs o, generate_series(0, case o.id when 0 then %[3]d else %[2]d end - 1) u;
	insert into roles select o.id * %[4]d + r, o.id from orgs o, generate_series(0, 2) r;
	insert into grants select id, org * %[4]d + id %% %[4]d %% 3 from members;
	insert into permissions select id, 'op.' || n from roles, generate_series(0, 8) n;
	insert into prices select 'op.' || n, n + 1 from generate_series(0, 9) n;
	analyze`

// startDatabase starts PostgreSQL with the same data. Its debits commit one by one.
func (o *scaleOrigin) startDatabase(b *testing.B) (*nodetest.Database, commitFunc) {
	rows := fmt.Sprintf(scaleRows, o.tenants, o.users, o.topUsers, userStride, scaleCredits)
	schema := nodetest.ReadTestdata(b, "crm.sql") + rows
	d := nodetest.NewDatabase(b, schema, nodetest.ReadTestdata(b, "crm.yaml"), "max_connections=300")
	return d, func(ctx context.Context, asked []scaleQuestion) error {
		for _, q := range asked {
			o.debit(q)
			const debit = "update members set credits = credits - 1 where id = $1"
			if _, err := d.Exec(ctx, debit, q.userID()); err != nil {
				return err
			}
		}
		return nil
	}
}
