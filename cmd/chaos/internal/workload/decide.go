package workload

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// deciders is the number of concurrent decisions.
const deciders = 18

// decider asks for decisions over Connect, gRPC, or the Redis protocol.
type decider struct {
	*reader
	redis map[string]*redis.Client // by address
}

func (r *Readers) runDecider(ctx context.Context, n int, random *rand.Rand,
	entries map[string][]int32) {
	protocol := []history.Protocol{history.Connect, history.GRPC, history.GoRedis}[n%3]
	d := decider{r.newReader(int(protocol), random, entries), make(map[string]*redis.Client)}
	d.protocol = protocol
	d.timeout *= 2 // the roles follow the status, and the origin may be slow for both
	d.run(ctx, r.Decisions/deciders, d.decide)
	for _, c := range d.redis {
		_ = c.Close()
	}
}

// newDecision chooses a user and an operation. It returns the records and the request.
func (r *reader) newDecision(tenant string) (history.Read, *history.Decision,
	*tenantryv1.AuthorizeRequest) {
	entries := r.entries[tenant]
	randomKey := func() (key string) {
		for key = tenant; key == tenant; { // the key of the plan
			key = r.Log.Entries[entries[r.rand.IntN(len(entries))]].Key
		}
		return key
	}
	entry := func(kind, key string) int32 {
		return entries[slices.IndexFunc(entries, func(e int32) bool {
			return r.Log.Entries[e].Key == key && r.Log.Kinds[r.Log.Entries[e].Kind].Name == kind
		})]
	}
	user, operation := randomKey(), randomKey()
	q := r.newRead(entry("user-status", user), false)
	d := &history.Decision{
		Role: entry("role", user), Cost: entry("credit-config", operation),
		Balance: entry("credit-balance", user), SkipCredits: !r.PlainDecisions && r.rand.IntN(5) == 0,
	}
	m := &tenantryv1.AuthorizeRequest{
		Tenant: tenant, UserId: user, Operation: operation, SkipCredits: d.SkipCredits,
	}
	if d.SaaS = origin.IsSaaS(r.Log.Kinds); d.SaaS {
		d.Plan, d.Balance = entry(origin.KindPlan, tenant), entry("credit-balance", origin.Account(user))
		if !d.SkipCredits && r.rand.IntN(5) == 0 {
			d.Quantity, m.Quantity = 2, new("2")
		}
	}
	return q, d, m
}

// decide asks whether a random user may perform a random operation.
func (r *decider) decide(ctx context.Context, node *testbed.Node, tenant string) {
	q, d, m := r.newDecision(tenant)
	if !r.PlainDecisions && r.rand.IntN(50) == 0 {
		q.MaxAge, m.MaxAge = 0, durationpb.New(0)
	}
	ask := r.authorize
	now := r.Log.Now()
	kindsRoll := r.Log.DefinitionsOf(history.WholeCluster, now, now) == history.Mixed
	switch {
	case r.protocol == history.GoRedis:
		ask = r.authorizeOverRedis
	case r.protocol == history.Connect && kindsRoll:
		ask = r.authorizeMany
	}
	res := ask(ctx, node, m, &q)
	r.setDecision(&q, d, res)
	r.reads = append(r.reads, q)
}

// setDecision records the response, which is nil after an error.
func (r *reader) setDecision(q *history.Read, d *history.Decision,
	res *tenantryv1.AuthorizeResponse) {
	q.Done = r.Log.Now()
	setFreshness(q, res.GetFreshness())
	d.Allowed = res.GetAllowed()
	d.CostNumber = unitCost(q, res.GetCreditCost(), d.Quantity)
	d.BalanceNumber = amount(q, res.GetAvailableCredits())
	for _, reason := range res.GetReasons() {
		code, _, _ := strings.Cut(reason, ":")
		d.Reasons = append(d.Reasons, code)
	}
	q.Decision = r.Log.AddDecision(d)
}

// amount returns 0 for a text that is no number. The checker then expects a reason for it.
func amount(q *history.Read, text string) uint32 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return q.Unscale(n)
}

// unitCost divides a total by its quantity, which may be 0 for none. If there is a remainder, the
// result is the number of no commit.
func unitCost(q *history.Read, total string, quantity uint32) uint32 {
	n, quantity := amount(q, total), max(quantity, 1)
	if n%quantity != 0 {
		return math.MaxUint32
	}
	return n / quantity
}

// authorize returns nil after it has recorded an error.
func (r *reader) authorize(ctx context.Context, node *testbed.Node, m *tenantryv1.AuthorizeRequest,
	q *history.Read) *tenantryv1.AuthorizeResponse {
	client := tenantryv1connect.NewEntitlementServiceClient(r.http, node.URL, r.options...)
	res, err := client.Authorize(ctx, m)
	if err != nil {
		r.setError(q, err)
	}
	return res
}

// authorizeMany is authorize over AuthorizeMany, for which a node fetches the inputs from an owner.
func (r *reader) authorizeMany(ctx context.Context, node *testbed.Node,
	m *tenantryv1.AuthorizeRequest, q *history.Read) *tenantryv1.AuthorizeResponse {
	client := tenantryv1connect.NewDecisionServiceClient(r.http, node.URL, r.options...)
	res, err := client.AuthorizeMany(ctx, &tenantryv1.AuthorizeManyRequest{
		Tenant: m.GetTenant(), UserId: m.GetUserId(), Operations: []string{m.GetOperation()},
		SkipCredits: m.GetSkipCredits(), Quantity: m.Quantity, MaxAge: m.GetMaxAge(),
	})
	if err != nil {
		r.setError(q, err)
		return nil
	}
	one := res.GetResults()[0]
	return &tenantryv1.AuthorizeResponse{
		Allowed: one.GetAllowed(), Reasons: one.GetReasons(), CreditCost: one.GetCreditCost(),
		AvailableCredits: one.GetAvailableCredits(), Freshness: res.GetFreshness(),
	}
}

func (r *decider) authorizeOverRedis(ctx context.Context, node *testbed.Node,
	m *tenantryv1.AuthorizeRequest, q *history.Read) *tenantryv1.AuthorizeResponse {
	if r.redis[node.RESP] == nil {
		r.redis[node.RESP] = redis.NewClient(&redis.Options{
			Addr: node.RESP, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true,
			ReadTimeout: -1,
		})
	}
	args := []any{"TENANTRY.AUTHORIZE", m.GetTenant(), m.GetOperation(), m.GetUserId()}
	if m.GetSkipCredits() {
		args = append(args, "SKIPCREDITS")
	}
	if m.GetQuantity() != "" {
		args = append(args, "QUANTITY", m.GetQuantity())
	}
	if m.GetMaxAge() != nil {
		args = append(args, "MAXAGE", 0)
	}
	reply, err := r.redis[node.RESP].Do(ctx, args...).Result()
	if err != nil {
		q.Result, q.Error = resultOfRedis(err), r.Log.AddError(err.Error())
		// After failed dials, a client does not dial for a second.
		_ = r.redis[node.RESP].Close()
		delete(r.redis, node.RESP)
		return nil
	}
	fields, _ := reply.(map[any]any)
	return responseOf(fields)
}

func resultOfRedis(err error) history.Result {
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		return history.Timeout
	}
	if _, replied := errors.AsType[redis.Error](err); replied {
		return history.Unavailable
	}
	return history.Unreachable
}

// responseOf converts a reply of TENANTRY.AUTHORIZE.
func responseOf(fields map[any]any) *tenantryv1.AuthorizeResponse {
	text := func(name string) string { return fmt.Sprint(fields[name]) }
	state := tenantryv1.Freshness_State_value[strings.ToUpper(text("freshness"))]
	source := tenantryv1.Freshness_Source_value[strings.ToUpper(text("source"))]
	res := &tenantryv1.AuthorizeResponse{
		Allowed: text("allowed") == "true", CreditCost: text("credit_cost"),
		AvailableCredits: text("available_credits"),
		Freshness: &tenantryv1.Freshness{
			State: tenantryv1.Freshness_State(state), Source: tenantryv1.Freshness_Source(source),
		},
	}
	reasons, _ := fields["reasons"].([]any)
	for _, reason := range reasons {
		res.Reasons = append(res.Reasons, fmt.Sprint(reason))
	}
	return res
}
