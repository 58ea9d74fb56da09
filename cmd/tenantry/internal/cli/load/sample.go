package load

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

// Sample reads the data of the sample origin through nodes, and changes it at the origin.
type Sample struct {
	Nodes []Node
	// Origin is the host:port of the sample origin, and HTTP its client.
	Origin  string
	HTTP    *http.Client
	Tenants []string
	// Changes counts the changes that succeeded.
	Changes atomic.Int64
}

// Node receives requests while it is ready, as behind a load balancer.
type Node struct {
	Client *client.Client
	Ready  func() (ready bool, reasons, degraded []string)
}

// Traffic returns a generator for a working day of the tenants.
func (s *Sample) Traffic(rate int) *Generator {
	tenants, users := make([]Tenant, len(s.Tenants)), make([]string, sampleUsers)
	for i := range users {
		users[i] = userName(i)
	}
	for i, name := range s.Tenants {
		tenants[i] = Tenant{name, users, []string{"crm.leads.create"}}
	}
	return &Generator{
		Rate: rate, Concurrency: 64, Timeout: 2 * time.Second, Ask: s.ask,
		Next: WorkingDay(tenants, Zipf, rand.Uint64()),
	}
}

// ask asks for a decision or a cost.
func (s *Sample) ask(ctx context.Context, q Question) (Answer, error) {
	if rand.IntN(2) == 0 {
		d, err := s.pickNode().Authorize(ctx, q.Tenant, q.Operation, q.Key)
		return Answer{d.Allowed, d.Freshness}, err
	}
	var options []client.Option
	if rand.IntN(100) == 0 { // a few applications ask the origin
		options = append(options, client.MaxAge(0))
	}
	entry, err := s.pickNode().Get(ctx, q.Tenant, "credit-config", q.Operation, options...)
	return Answer{Freshness: entry.Freshness}, err
}

const sampleUsers = 20 // of each tenant

func userName(i int) string { return "user-" + strconv.Itoa(i+1) }

// pickNode returns a random ready node, or any node if none is ready.
func (s *Sample) pickNode() *client.Client {
	first := rand.IntN(len(s.Nodes))
	for i := range s.Nodes {
		n := s.Nodes[(first+i)%len(s.Nodes)]
		if ready, _, _ := n.Ready(); ready {
			return n.Client
		}
	}
	return s.Nodes[first].Client
}

// Change changes a cost at the origin, and lets a user spend credits or buy new ones. The first
// tenant, 123, belongs to the user of the demo.
func (s *Sample) Change(ctx context.Context) {
	if len(s.Tenants) < 2 {
		return
	}
	tenant := s.Tenants[1+rand.IntN(len(s.Tenants)-1)]
	cost := strconv.Itoa(1 + rand.IntN(9))
	if _, err := s.ChangeCost(ctx, tenant, cost, ""); err == nil {
		s.Changes.Add(1)
	}
	user := tenant + "/users/" + userName(rand.IntN(sampleUsers))
	status, _ := s.send(ctx, http.MethodPost, user+"/spend",
		`{"operation":"crm.leads.create"}`)
	if status == http.StatusPaymentRequired {
		status, _ = s.send(ctx, http.MethodPut, user+"/credits",
			`{"availableCredits":100}`)
	}
	if status == http.StatusOK {
		s.Changes.Add(1)
	}
}

// ChangeCost changes the cost of crm.leads.create at the sample origin, which publishes an event.
func (s *Sample) ChangeCost(ctx context.Context, tenant, cost,
	query string) (status int, err error) {
	return s.send(ctx, http.MethodPut,
		tenant+"/credit-configs/crm.leads.create"+query, `{"creditCost":`+cost+`}`)
}

// send sends a change to the sample origin. The path begins with the tenant.
func (s *Sample) send(ctx context.Context, method, path, body string) (status int, err error) {
	req, err := http.NewRequestWithContext(ctx, method,
		"http://"+s.Origin+"/api/tenants/"+path, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	res, err := s.HTTP.Do(req)
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}
