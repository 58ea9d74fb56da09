package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// deciders is the number of concurrent decisions.
const deciders = 18

// decider asks for decisions over one protocol. It can also read over the Redis protocol.
type decider struct {
	*reader
	redis map[login]*redis.Client
}

// login identifies a client of the Redis protocol. A new token needs a new connection. So does a
// new process of the node: under TLS, go-redis finds a closed connection only by a command. By
// default, it repeats that command, but the deciders repeat none.
type login struct {
	address string
	pid     int
	token   string
}

func (r *Readers) runDecider(ctx context.Context, n int, random *rand.Rand,
	entries map[string][]int32) {
	protocol := []history.Protocol{history.Connect, history.GRPC, history.GoRedis}[n%3]
	d := r.newDecider(protocol, random, entries)
	defer d.close()
	d.run(ctx, r.Decisions/deciders, func(ctx context.Context, node *testbed.Node, tenant string) {
		d.decide(ctx, node, tenant, "")
	})
}

func (r *Readers) newDecider(protocol history.Protocol, random *rand.Rand,
	entries map[string][]int32) *decider {
	d := &decider{r.newReader(protocol, random, entries), make(map[login]*redis.Client)}
	// The roles follow the status, and the origin may be slow for both.
	d.timeout = max(2*d.timeout, r.DecisionTimeout)
	return d
}

func (r *decider) close() {
	r.http.CloseIdleConnections()
	for _, c := range r.redis {
		_ = c.Close()
	}
}

// newDecision returns the records and the request of a decision. Its user and its operation have
// the given key, or random ones.
func (r *reader) newDecision(tenant, about string) (history.Read, *history.Decision,
	*tenantryv1.AuthorizeRequest) {
	entries := r.entries[tenant]
	randomKey := func() string {
		for {
			key := r.Log.Entries[entries[r.rand.IntN(len(entries))]].Key
			isPlan := key == tenant
			if !isPlan && (r.onlyKeys == nil || slices.Contains(r.onlyKeys, key)) {
				return key
			}
		}
	}
	entry := func(kind, key string) int32 { return findEntry(r.Log, entries, kind, key) }
	user, operation := randomKey(), randomKey()
	if about != "" && about != tenant {
		user, operation = about, about
	}
	q := r.newRead(entry("user-status", user), false)
	d := &history.Decision{
		Role: entry("role", user), Cost: entry("credit-config", operation),
		Balance: entry("credit-balance", user), SkipCredits: r.rand.IntN(5) == 0,
		InScene: r.inScene,
	}
	if r.protocol == history.Gateway { // its answers have no balance
		d.SkipCredits = true
	}
	m := &tenantryv1.AuthorizeRequest{
		Tenant: tenant, UserId: user, Operation: operation, SkipCredits: d.SkipCredits,
		Current: q.Current, AcceptStale: durationpb.New(library.AcceptStale),
	}
	if d.SaaS = origin.IsSaaS(r.Log.Kinds); d.SaaS {
		d.Plan, d.Balance = entry(origin.KindPlan, tenant), entry("credit-balance", origin.Account(user))
		if !d.SkipCredits && !r.inScene && r.rand.IntN(5) == 0 {
			d.Quantity, m.Quantity = 2, new("2")
		}
	}
	return q, d, m
}

func findEntry(log *history.Log, entries []int32, kind, key string) int32 {
	return entries[slices.IndexFunc(entries, func(e int32) bool {
		return log.Entries[e].Key == key && log.Kinds[log.Entries[e].Kind].Name == kind
	})]
}

// decide asks whether a user may perform an operation. See [reader.newDecision] for the key.
func (r *decider) decide(ctx context.Context, node *testbed.Node, tenant, key string) {
	q, d, m := r.newDecision(tenant, key)
	if !q.Current && !r.inScene && r.rand.IntN(50) == 0 {
		q.MaxAge, m.MaxAge = 0, durationpb.New(0)
	}
	ask := r.authorize
	now := r.Log.Now()
	kindsRoll := r.Log.DefinitionsOf(history.WholeCluster, now, now) == history.Mixed
	switch {
	case r.protocol == history.GoRedis:
		ask = r.authorizeOverRedis
	case r.protocol == history.REST, r.protocol == history.Gateway:
		ask = r.authorizeOverHTTP
	case r.protocol == history.Connect && kindsRoll, r.protocol == history.Batch:
		ask = r.authorizeMany
	}
	unanswered := q
	res := ask(ctx, node, m, &q)
	if r.Reconnects && !q.Answered() {
		r.http.CloseIdleConnections()
		if q.Result == history.Unreachable {
			q = unanswered
			res = ask(ctx, node, m, &q)
		}
	}
	r.setDecision(&q, d, res)
	r.reads = append(r.reads, q)
}

// setDecision records the response, which is nil after an error.
func (r *reader) setDecision(q *history.Read, d *history.Decision,
	res *tenantryv1.AuthorizeResponse) {
	q.Done = r.Log.Now()
	if f := res.GetFreshness(); f != nil {
		setFreshness(q, f)
	}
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
		Current: m.GetCurrent(), AcceptStale: m.GetAcceptStale(),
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

// authorizeOverHTTP asks for a decision over REST, or at the gateway.
func (r *reader) authorizeOverHTTP(ctx context.Context, node *testbed.Node,
	m *tenantryv1.AuthorizeRequest, q *history.Read) *tenantryv1.AuthorizeResponse {
	path := fmt.Sprintf("/api/authorize/%s?current=%t&userId=%s&skipCredits=%t", m.GetOperation(),
		m.GetCurrent(), m.GetUserId(), m.GetSkipCredits())
	if m.GetQuantity() != "" {
		path += "&quantity=" + m.GetQuantity()
	}
	header := http.Header{"X-Tenant-Id": {m.GetTenant()}}
	if r.protocol == history.Gateway {
		path = "/v1/gateway"
		header.Set("Tenantry-Token", r.Cluster.Secrets.Identity().Token)
		header.Set("X-User", m.GetUserId())
		header.Set("X-Original-Method", http.MethodGet)
		header.Set("X-Original-Uri", "/plain")
		if m.GetCurrent() {
			header.Set("X-Original-Uri", "/current")
		}
	}
	status, body := r.exchange(ctx, q, node.URL+path, header)
	if !q.Answered() {
		return nil
	}
	if r.protocol == history.Gateway && status == http.StatusOK {
		return &tenantryv1.AuthorizeResponse{Allowed: true}
	}
	if status == http.StatusForbidden { // it names no state, so it has the worst permitted one
		q.State = history.Stale
		if q.Current {
			q.State = history.Provisional
		}
	}
	var d struct {
		Allowed                      bool
		Reasons                      []string
		CreditCost, AvailableCredits json.Number
	}
	if json.Unmarshal(body, &d) != nil {
		q.Result = history.Malformed
	}
	return &tenantryv1.AuthorizeResponse{
		Allowed: d.Allowed, Reasons: d.Reasons, CreditCost: string(d.CreditCost),
		AvailableCredits: string(d.AvailableCredits),
	}
}

func (r *decider) authorizeOverRedis(ctx context.Context, node *testbed.Node,
	m *tenantryv1.AuthorizeRequest, q *history.Read) *tenantryv1.AuthorizeResponse {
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
	if !r.MeetsPrevious && !r.inScene { // scenes compare the errors of two releases
		args = append(args, "ACCEPTSTALE", library.AcceptStale.Milliseconds())
	}
	return responseOf(r.command(ctx, node, q, args...))
}

// getOverRedis reads an entry with its freshness.
func (r *decider) getOverRedis(ctx context.Context, node *testbed.Node, tenant string,
	entry int32) {
	q := r.newRead(entry, false)
	fields := r.command(ctx, node, &q, "TENANTRY.GET", r.nameOf(tenant, entry))
	q.Done = r.Log.Now()
	if fields != nil {
		r.setRedisReply(&q, fields)
	} else if q.Answered() {
		q.Result, q.State = history.Absent, history.Fresh
	}
	r.reads = append(r.reads, q)
}

// setRedisReply records the reply for one entry: a null, a value, or the map of TENANTRY.GET.
func (r *reader) setRedisReply(q *history.Read, reply any) {
	switch reply := reply.(type) {
	case nil:
		q.Result = history.Absent
	case string:
		r.setValue(q, []byte(reply), nil)
	case map[any]any:
		value, _ := reply["value"].(string)
		age, _ := reply["age_ms"].(int64)
		version, _ := reply["version"].(int64)
		r.setValue(q, []byte(value), responseOf(reply).GetFreshness())
		q.Age = time.Duration(age+1) * time.Millisecond
		q.Version = uint32(version)
	default:
		q.Result = history.Malformed
	}
}

// command returns the reply to a command of the Redis protocol, or records an error.
func (r *decider) command(ctx context.Context, node *testbed.Node, q *history.Read,
	args ...any) map[any]any {
	to := r.loginAt(node)
	if q.Current {
		args = append(args, "CURRENT")
	}
	reply, err := r.redisClient(to).Do(ctx, args...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		q.Result, q.Error = resultOfRedis(err), r.Log.AddError(err.Error())
		r.disconnect(to)
		return nil
	}
	fields, _ := reply.(map[any]any)
	return fields
}

func (r *decider) loginAt(node *testbed.Node) login {
	return login{node.RESP, node.PID(), r.Cluster.Secrets.Identity().Token}
}

func (r *decider) redisClient(to login) *redis.Client {
	if r.redis[to] == nil {
		r.redis[to] = redis.NewClient(&redis.Options{
			Addr: to.address, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true,
			ReadTimeout: -1, TLSConfig: r.Cluster.ClientTLS(), Password: to.token,
		})
	}
	return r.redis[to]
}

// disconnect drops a client after an error. After failed dials, it would not dial for a second.
func (r *decider) disconnect(to login) {
	if c := r.redis[to]; c != nil {
		_ = c.Close()
		delete(r.redis, to)
	}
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
