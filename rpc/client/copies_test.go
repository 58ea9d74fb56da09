package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/client/clienttest"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decision/decisiontest"
)

type outcome = decisiontest.Outcome

// TestDecisionCases lets a node decide each case, then a client: from reads, copies, and again.
func TestDecisionCases(t *testing.T) {
	for _, test := range decisiontest.Cases(t, "../internal/decision/testdata/cases.json") {
		inCluster(t, 1, func(c *rpc.Config) {
			c.Decisions = func() rpc.DecisionSettings { return test.Settings }
		}, func(c *cluster) { runCase(c, &test) })
	}
}

func runCase(c *cluster, test *decisiontest.Case) {
	q, want, node := test.Question, test.Want, c.nodes["n0"]
	status := decision.Input{Kind: decision.KindUserStatus, Key: q.User}
	document := decision.Parse(status.Kind, []byte(test.Documents[status]))
	for _, in := range q.Dependents(status, document, test.Settings.Options) {
		node.Set(q.Tenant, in.Kind, in.Key, fresh(""))
	}
	for in, value := range test.Documents {
		node.Set(q.Tenant, in.Kind, in.Key, fresh(value))
	}
	for _, in := range test.Unavailable {
		node.Fail(q.Tenant, in.Kind, in.Key, &cache.FaultError{Reason: "timeout"})
	}
	if q.Type == decision.Afford && slices.Contains(want.Reasons, "balance_unknown") {
		want.Cost = "" // the answer is an error
	}
	for _, many := range []bool{false, true} {
		plain, near := c.client(client.Config{}), c.client(client.Config{NearCache: everyTenant})
		for way, lib := range []*client.Client{plain, near, near, near} {
			if diff := cmp.Diff(want, ask(c.Context(), lib, q, many), cmpopts.EquateEmpty()); diff != "" {
				c.Errorf("%s, way %d, many %v: %s", test.Name, way, many, diff)
			}
		}
		if want.Error == "" && test.Unavailable == nil && near.Stats().LocalDecisions != 2 {
			c.Errorf("%s, many %v: not decided from copies", test.Name, many)
		}
		if q.Type.ChecksRoles() {
			checkAllowed(c, near, test)
		}
	}
	if q.Type.ChecksRoles() {
		checkRecords(c, test)
	}
}

// checkAllowed asks a client that has the copies of a case for a boolean.
func checkAllowed(c *cluster, lib *client.Client, test *decisiontest.Case) {
	q, want := test.Question, test.Want
	if q.Quantity.String() != "" {
		lib = lib.WithQuantity(q.Quantity.String())
	}
	var options []client.DecisionOption
	if q.Type == decision.Permit {
		options = append(options, client.SkipCredits())
	}
	allowed, err := lib.Allowed(c.Context(), q.Tenant, q.Operation, q.User, options...)
	isYes := want.Error == "" && len(want.Reasons) == 0
	if allowed != isYes || (err == nil) != (want.Error == "") {
		c.Errorf("%s: Allowed returns %v, %v", test.Name, allowed, err)
	}
}

// ask asks a question. With many, it uses the call for many operations if the type has one.
func ask(ctx context.Context, c *client.Client, q decision.Question, many bool) outcome {
	if q.Quantity.String() != "" {
		c = c.WithQuantity(q.Quantity.String())
	}
	one, all := c.Authorize, c.AuthorizeMany
	if q.Type == decision.Permit {
		one, all = c.Permits, c.PermitsMany
	}
	var a client.Authorization
	var err error
	switch {
	case q.Type.ChecksRoles() && many:
		var answers []client.Authorization
		if answers, err = all(ctx, q.Tenant, []string{q.Operation}, q.User); err == nil {
			a = answers[0]
		}
	case q.Type.ChecksRoles():
		a, err = one(ctx, q.Tenant, q.Operation, q.User)
	default:
		var credits client.Credits
		user := map[decision.Type]string{decision.Afford: q.User}[q.Type]
		credits, err = c.CheckCredits(ctx, q.Tenant, q.Operation, user)
		a.Allowed, a.Cost, a.Available = credits.CanAfford, credits.Cost, credits.Available
		switch {
		case q.Type == decision.Price && credits.CanAfford:
			return outcome{Error: "a yes without a user"}
		case q.Type == decision.Price: // its cases state only the cost
			a.Allowed = true
		case !a.Allowed:
			a.Reasons = []string{"credits_insufficient"}
		}
	}
	return outcomeOf(a, err)
}

func outcomeOf(a client.Authorization, err error) outcome {
	switch reason := client.Reason(err); {
	case reason == "invalid_value":
		var kind, key string
		_, text, _ := strings.Cut(err.Error(), "origin's ")
		fmt.Sscanf(text, "%s %q", &kind, &key)
		return outcome{Error: "unusable " + kind + "/" + key}
	case isUnavailable(err):
		return outcome{Error: "unavailable"}
	case errors.Is(err, client.ErrNotFound):
		return outcome{Reasons: []string{strings.Replace(reason, "absent", "balance_unknown", 1)}}
	case err != nil || a.Allowed != (len(a.Reasons) == 0):
		return outcome{Error: fmt.Sprint(a, err)}
	}
	o := outcome{Cost: a.Cost, Available: a.Available}
	for _, d := range a.Denials() {
		o.Reasons = append(o.Reasons, string(d.Code))
	}
	return o
}

// callEverything returns the results of all reads and decisions for a key, without freshness.
func callEverything(ctx context.Context, c *client.Client, key string) (all []any) {
	add := func(value any, err error) { all = append(all, value, fmt.Sprint(err), client.Reason(err)) }
	add(c.UserStatus(ctx, "acme", key))
	permissions, _, err := c.RolePermissions(ctx, "acme", key)
	add(permissions, err)
	add(c.Config(ctx, "acme", key))
	add(c.CreditCost(ctx, "acme", key))
	add(c.CreditBalance(ctx, "acme", key))
	add(c.UserProfile(ctx, "acme", key))
	add(c.Hierarchy(ctx, "acme", key))
	add(c.History(ctx, "acme", key))
	add(c.AuditLog(ctx, "acme", key))
	add(client.GetAs[struct{ Value int }](ctx, c, "acme", "config", key))
	add(c.Authorize(ctx, "acme", key, key))
	add(c.Permits(ctx, "acme", key, "good"))
	add(c.CheckCredits(ctx, "acme", "good", key))
	add(c.CheckCredits(ctx, "acme", "gone", key))
	results, err := c.BatchGet(ctx, "acme", client.Item{Kind: "role", Key: key},
		client.Item{Kind: "user", Key: "good"})
	add(len(results), err)
	for _, r := range results {
		add(r.Entry, r.Err)
	}
	return all
}

func TestEveryWayHasTheSameResults(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		var fake clienttest.Fake
		for kind := range strings.FieldsSeq(
			"user-status role config credit-config credit-balance user hierarchy history audit-log") {
			good := `{"status":"active","roles":["good"],"permissions":["*"],"value":[1],"cost":1.0,` +
				`"availableCredits":"2","kind":"` + kind + `"}`
			fake.Set("acme", kind, "good", json.RawMessage(good))
			for key, value := range map[string]string{
				"good": good, "gone": "", "unusable": "{}", "few": `{"status":"","roles":[],"permissions":[]}`,
			} {
				c.publish(kind, key, fresh(value))
			}
			c.nodes["n0"].Fail("acme", kind, "down", &cache.FaultError{Reason: "timeout"})
		}
		plain, near := c.client(client.Config{}), c.client(client.Config{NearCache: everyTenant})
		ways := []*client.Client{c.client(client.Config{Sessions: true}), near, near, fake.Client()}
		for i, key := range []string{
			"good", "gone", "few", "unusable", "down", "", "..", "a\n", "\xff", strings.Repeat("k", 2000),
		} {
			if i == 2 {
				ways = ways[:3] // the fake has only the first two
			}
			want := callEverything(c.Context(), plain, key)
			for way, lib := range ways {
				got := callEverything(c.Context(), lib, key)
				if diff := cmp.Diff(want, got, cmpopts.IgnoreTypes(new(tenantryv1.Freshness))); diff != "" {
					c.Errorf("%.20q, way %d: %s", key, way, diff)
				}
			}
			if s := near.Stats(); s.Failovers > 0 || i < 2 && s.UnaryCalls > 0 {
				c.Errorf("%.20q: %+v", key, s)
			}
		}
	})
}

func TestCopiesFollowChanges(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		const balanceTTL = 2 * time.Second // of the values from events
		c.nodes["n0"].ChangeKinds(func(k *cache.Kind) {
			k.Listed = false // so the library has only the copies that it has read
			if k.Name == "credit-balance" {
				k.TTL = balanceTTL
			}
		})
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		time.Sleep(25 * time.Second)
		f := c.authorize(lib, true, true).Freshness
		if f.GetAge().AsDuration() != 25*time.Second || f.GetNode() != "n0" ||
			time.Since(f.GetAsOf().AsTime()) != 25*time.Second {
			c.Errorf("freshness %v", f)
		}
		c.authorize(lib.WithMaxAge(time.Hour), true, false)

		// A debit counts at once only if the node's own cache has the balance before it.
		_, err := c.nodes["n0"].Node.Read(c.Context(), "acme", "credit-balance", "ann",
			cache.ReadOptions{})
		if err != nil {
			c.Fatal(err)
		}
		balance := fresh(`{"availableCredits":3.09}`)
		balance.Version++
		c.publish("credit-balance", "ann", balance)
		c.authorize(lib, false, true) // the drop has brought the new value
		time.Sleep(balanceTTL * 11 / 10)
		c.authorize(lib, false, false)
		want := client.Stats{
			LocalDecisions: 2, RemoteDecisions: 3, SessionReads: 5, UnaryCalls: 1, Drops: 1, Copies: 4,
			Sessions: 1, Bytes: lib.Stats().Bytes,
		}
		if diff := cmp.Diff(want, lib.Stats()); diff != "" {
			c.Error(diff)
		}
		if _, err := lib.Invalidate(c.Context(), "acme", "role", "rep"); err != nil {
			c.Fatal(err)
		}
		c.authorize(lib, false, false)

		for _, balance.State = range []cache.State{cache.Provisional, cache.Stale} {
			c.publish("credit-balance", "ann", balance)
			for range 2 {
				if f := c.authorize(lib, false, false).Freshness; f.GetState() == tenantryv1.Freshness_FRESH {
					c.Errorf("an input is %v, and the decision is fresh", balance.State)
				}
			}
		}
	})
}

func TestDecisionsFollowTheActiveStatuses(t *testing.T) {
	var active atomic.Value
	active.Store([]string{"ACTIVE"})
	inCluster(t, 1, func(c *rpc.Config) {
		c.Decisions = func() rpc.DecisionSettings {
			return rpc.DecisionSettings{Active: active.Load().([]string)}
		}
	}, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		c.authorize(lib, true, false)
		c.authorize(lib, true, true)
		active.Store([]string{"trial"})
		time.Sleep(300 * time.Millisecond)
		c.authorize(lib, false, false) // a reload ends the copies
		c.authorize(lib, false, true)
	})
}

func TestOnlyNamedTenantsHaveCopies(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		for pattern, kept := range map[string]bool{"ACME": true, "ac*": true, "ac": false, "b*": false} {
			lib := c.client(client.Config{NearCache: client.NearCache{Tenants: []string{pattern}}})
			c.authorize(lib, true, false)
			c.authorize(lib, true, kept)
		}
	})
}

func TestTinyNearCacheWarnsAtTheStart(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: 64}})
		c.log.expectOneLine(c.T, "NearCache.Bytes is too small")
		c.authorize(lib, true, false)
		c.authorize(lib, true, false)
	})
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: 4096}})
		c.authorize(lib, true, false)
		c.authorize(lib, true, true)
		if text := c.log.String(); text != "" {
			c.Error(text)
		}
	})
}

func TestSteadyEvictionNamesASizeThatFits(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		const keys = 200
		for i := range keys {
			c.nodes["n0"].Set("acme", "user", fmt.Sprint(i), fresh(`"`+strings.Repeat("x", 8000)+`"`))
		}
		readAll := func(size int64) client.Stats {
			lib := c.client(client.Config{NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: size}})
			for i := range 5 * keys {
				if _, err := lib.Get(c.Context(), "acme", "user", fmt.Sprint(i%keys)); err != nil {
					c.Fatal(err)
				}
			}
			return lib.Stats()
		}
		needed := readAll(256 << 10).NeededBytes
		if s := readAll(needed); s.Evictions != 0 || s.NeededBytes != 0 || needed > 2*s.Bytes {
			c.Errorf("with %d bytes: %+v", needed, s)
		}
		c.log.expectOneLine(c.T, "raise NearCache.Bytes to needed_bytes")
	})
}

// TestRareTenantsDoNotPushOutBusyOnes has room for 10 busy tenants and a few more. Each of 10 other
// tenants has half as many decisions.
func TestRareTenantsDoNotPushOutBusyOnes(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		for i := range 20 {
			for item, value := range documents {
				c.nodes["n0"].Set(fmt.Sprint("t", i), item.Kind, item.Key, fresh(value))
			}
		}
		decide := func(lib *client.Client, from, to int) (local int) {
			for i := from; i < to; i++ {
				a, err := lib.Authorize(c.Context(), fmt.Sprint("t", i), "leads.create", "ann")
				if err != nil {
					c.Fatal(err)
				}
				if isNear(a.Freshness) {
					local++
				}
			}
			return local
		}
		all := c.client(client.Config{NearCache: everyTenant})
		decide(all, 0, 13)
		lib := c.client(client.Config{
			NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: all.Stats().Bytes},
		})
		local := 0
		for range 50 {
			local += decide(lib, 0, 10) + decide(lib, 0, 10)
			decide(lib, 10, 20)
		}
		if local < 900 {
			c.Errorf("%d of 1,000 decisions of busy tenants are local", local)
		}
		if s := lib.Stats(); s.UnaryCalls > 0 {
			c.Errorf("a rare tenant has lost its copies before its decision: %+v", s)
		}
	})
}

func TestCallersOwnTheirAnswers(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		for i := range 3 {
			e, err := lib.Get(c.Context(), "acme", "role", "rep")
			if err != nil || !json.Valid(e.Value) || e.Freshness.GetVersion() != 7 ||
				e.Freshness.Token[0] == 0 || isNear(e.Freshness) != (i > 0) {
				c.Fatal(e, err)
			}
			clear(e.Value)
			clear(e.Freshness.Token)
			*e.Freshness.Version = 0
			status, _ := lib.UserStatus(c.Context(), "acme", "ann")
			clear(status.Roles)
			c.authorize(lib, true, i > 0).Freshness.Reset()
			no, _ := lib.Permits(c.Context(), "acme", "deals.close", "ann")
			if !no.Has(client.OperationNotPermitted) {
				c.Fatal(no)
			}
			clear(no.Reasons)
		}
	})
}

func TestReadsWithOptionsReplaceTheCopy(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant})
		first, _ := lib.Get(c.Context(), "acme", "role", "rep")
		for i, o := range []client.Option{
			client.MaxAge(0), client.MinVersion(1), client.After(first.Freshness),
		} {
			c.nodes["n0"].Set("acme", "role", "rep", fresh(fmt.Sprint(i)))
			for _, options := range [][]client.Option{{o}, nil} {
				doc, err := client.GetAs[int](c.Context(), lib, "acme", "role", "rep", options...)
				if err != nil || doc.Value != i {
					c.Errorf("option %d: %v, %v", i, doc, err)
				}
			}
		}
	})
}

func TestDropsReachEverySpelling(t *testing.T) {
	inCluster(t, 3, func(c *rpc.Config) {
		c.Names.FoldTenant = strings.ToLower
		c.Names.FoldKey = func(_, key string) string { return strings.ToLower(key) }
	}, func(c *cluster) {
		lib := c.client(client.Config{Route: true, NearCache: everyTenant})
		_, _ = lib.Get(c.Context(), "Other", "role", "rep") // shows the spelling
		for pass, allowed := range []bool{true, true, false} {
			if !allowed {
				c.publish("user-status", "ann", fresh(`{"status":"suspended","roles":[]}`))
			}
			for tenant, user := range map[string]string{"acme": "ANN", "ACME": "ann", "Acme": "Ann"} {
				a, err := lib.Permits(c.Context(), tenant, "leads.view", user)
				if err != nil || a.Allowed != allowed || isNear(a.Freshness) != (pass > 0) ||
					a.Freshness.GetNode() != c.owners("acme")[0] {
					c.Errorf("pass %d, %s: %v, %v", pass, tenant, a, err)
				}
			}
		}
	})
}

type tokenKey struct{}

func TestTokensShareNothing(t *testing.T) {
	var revoked atomic.Bool
	inCluster(t, 1, func(c *rpc.Config) {
		c.Authenticate = func(ctx context.Context, h http.Header) (*auth.Caller, error) {
			switch {
			case revoked.Load():
				return nil, errors.New("revoked")
			case h.Get("Authorization") == "Bearer stranger":
				return &auth.Caller{Name: "stranger", Scope: auth.ScopeRead}, nil
			}
			return auth.Anonymous(ctx, h)
		}
	}, func(c *cluster) {
		lib := c.client(client.Config{
			NearCache: everyTenant,
			Token: func(ctx context.Context) (string, error) {
				return ctx.Value(tokenKey{}).(string), nil
			},
		})
		expect := func(token string, near bool, want error) {
			c.Helper()
			ctx := context.WithValue(c.Context(), tokenKey{}, token)
			a, err := lib.Authorize(ctx, "acme", "leads.create", "ann")
			if !errors.Is(err, want) || isNear(a.Freshness) != near {
				c.Errorf("%s: %v, %v", token, a, err)
			}
		}
		for _, token := range []string{"a", "b", "c"} {
			expect(token, false, nil)
			expect(token, true, nil)
		}
		expect("stranger", false, client.ErrDenied)
		expect("fifth", false, nil)
		expect("fifth", false, nil)
		c.log.expectOneLine(c.T, "more than four tokens")
		time.Sleep(6 * time.Second) // idle tokens make room
		expect("fifth", false, nil)
		expect("fifth", true, nil)
		revoked.Store(true)
		time.Sleep(10 * time.Second)
		expect("fifth", false, client.ErrUnauthenticated)
		if s := lib.Stats(); s.Copies != 0 || s.Sessions != 0 {
			c.Errorf("%+v", s)
		}
		time.Sleep(11 * time.Second)
		c.hosts["n0"].Requests()
		if time.Sleep(time.Minute); len(c.hosts["n0"].Requests()) > 0 {
			c.Error("the client still tries tokens that nobody uses")
		}
		revoked.Store(false)
		expect("fifth", false, nil)
		expect("fifth", true, nil)
	})
}
