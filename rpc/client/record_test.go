package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/trace"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/client/clienttest"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decision/decisiontest"
)

type records []client.DecisionRecord

func (all *records) add(r client.DecisionRecord) { *all = append(*all, r) }

// expect compares the records since its last call.
func (all *records) expect(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, r := range *all {
		got = append(got, fmt.Sprintf("%s %v local=%v", r.Outcome, r.Reasons, r.Local))
	}
	*all = nil
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// checkRecords asks a case with a callback: from reads, then from copies.
func checkRecords(c *cluster, test *decisiontest.Case) {
	var all records
	lib := c.client(client.Config{NearCache: everyTenant, OnDecision: all.add})
	checkAllowed(c, lib, test)
	checkAllowed(c, lib, test)
	for _, r := range all {
		got := &decisiontest.Names{Role: r.Role, Roles: r.Roles}
		if diff := cmp.Diff(test.Names, got); test.Names != nil && diff != "" {
			c.Errorf("%s: %s", test.Name, diff)
		}
	}
}

// disturb changes an input of ann at random. The client may not hear of it.
func (c *cluster) disturb(random *rand.Rand) {
	item := []client.Item{
		{Kind: "user-status", Key: "ann"},
		{Kind: "role", Key: "rep"},
		{Kind: "credit-config", Key: "leads.create"},
		{Kind: "credit-balance", Key: "ann"},
	}[random.IntN(4)]
	a := fresh(documents[item])
	if random.IntN(5) == 0 {
		a = fresh("")
	}
	if random.IntN(5) == 0 {
		a.State = cache.Stale
	}
	switch random.IntN(10) {
	case 0:
		c.nodes["n0"].Fail("acme", item.Kind, item.Key, &cache.FaultError{Reason: "timeout"})
	case 1, 2, 3:
		c.nodes["n0"].Set("acme", item.Kind, item.Key, a)
	default:
		c.publish(item.Kind, item.Key, a)
	}
}

// askAtRandom asks one question, and returns the outcome that its caller sees.
func askAtRandom(ctx context.Context, lib *client.Client, random *rand.Rand) string {
	q := decision.ForUser("acme", "leads.create", "ann", false)
	var allowed, failed bool
	if random.IntN(3) == 0 {
		var err error
		allowed, err = lib.Allowed(ctx, q.Tenant, q.Operation, q.User)
		failed = err != nil
	} else {
		q.Type = decision.Type(random.IntN(int(decision.Price)))
		got := ask(ctx, lib, q, random.IntN(2) == 0)
		allowed = len(got.Reasons) == 0
		failed = got.Error != ""
	}
	switch {
	case failed:
		return "error"
	case allowed:
		return "yes"
	}
	return "no"
}

func TestBothLogsHaveEachOutcomeOnce(t *testing.T) {
	for seed := range uint64(4) {
		var log logBuffer
		inCluster(t, 1, func(c *rpc.Config) {
			handlertest.ConfirmNo(c, func() bool { return seed > 0 })
			c.DecisionLog = rpc.DecisionLog{Level: func() string { return "all" }, Writer: &log}
		}, func(c *cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			var all records
			lib := c.client(client.Config{NearCache: everyTenant, OnDecision: all.add})
			for step := range 300 {
				c.disturb(random)
				all = nil
				start := len(log.String())
				want := askAtRandom(c.Context(), lib, random)
				lines := log.String()[start:]
				isLogged := strings.Contains(lines, `"outcome":"`+want+`"`)
				if len(all) != 1 || all[0].Outcome != want || all[0].Local == isLogged {
					c.Fatalf("seed %d, step %d: %s with %+v, and at the node %s", seed, step, want, all, lines)
				}
			}
		})
	}
}

func TestRecordAsJSON(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		var all records
		lib := c.client(client.Config{NearCache: everyTenant, OnDecision: all.add})
		span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}})
		ctx := trace.ContextWithSpanContext(c.Context(), span)
		_, _ = lib.WithCurrent().Allowed(ctx, "acme", "leads.create", "ann")
		_, _ = lib.WithQuantity("5").Allowed(c.Context(), "acme", "leads.create", "ann")
		const start = `{"time":"2000-01-01T00:00:00.000Z","tenant":"acme","user":"ann",` +
			`"operation":"leads.create",`
		want := "[" + start + `"outcome":"yes","role":"rep","cost":"3.10","current":true,` +
			`"freshness":"fresh","via":"library","node":"n0",` +
			`"trace_id":"01000000000000000000000000000000"},` +
			start + `"outcome":"no","reasons":["credits_insufficient"],"roles":["rep"],"quantity":"5",` +
			`"cost":"15.5","freshness":"fresh","via":"library","node":"n0","local":true}]`
		if got, err := json.Marshal(all); string(got) != want {
			c.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	})
}

func TestRecordsOfFaults(t *testing.T) {
	inCluster(t, 2, nil, func(c *cluster) {
		var all records
		lib := c.client(client.Config{Route: true, OnDecision: all.add})
		ctx := c.Context()
		_, _ = lib.CheckCredits(ctx, "acme", "leads.create", "")
		all.expect(c.T)
		_, _ = lib.AuthorizeMany(ctx, "acme", nil, "ann")
		all.expect(c.T, "error [invalid_argument] local=false")
		_, _ = lib.WithQuantity("0").Allowed(ctx, "acme", "leads.create", "ann")
		_, _ = lib.Allowed(ctx, "acme", "leads.create", "\xff")
		all.expect(c.T, "error [invalid_argument] local=true", "error [invalid_argument] local=true")

		operations := []string{"leads.create", "other"}
		c.hosts[c.owners("acme")[0]].Freeze()
		_, _ = lib.PermitsMany(ctx, "acme", operations, "ann")
		all.expect(c.T, "yes [] local=false", "no [operation_not_permitted] local=false")
		c.hosts[c.owners("acme")[1]].Freeze()
		_, _ = lib.PermitsMany(ctx, "acme", operations, "ann")
		all.expect(c.T, "error [unreachable] local=true", "error [unreachable] local=true")
		lib.Close()
		_, _ = lib.Authorize(ctx, "acme", "leads.create", "ann")
		all.expect(c.T, "error [closed] local=true")
	})
}

func TestCallbackChangesNoAnswer(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant, OnDecision: func(r client.DecisionRecord) {
			clear(r.Roles)
			clear(r.Reasons)
			panic("the disk is full")
		}})
		c.authorize(lib, true, false)
		a := c.authorize(lib.WithQuantity("5"), false, true)
		if !a.Has(client.CreditsInsufficient) || !slices.Equal(a.Roles, []string{"rep"}) {
			c.Errorf("got %+v", a)
		}
		c.log.expectOneLine(c.T, "the disk is full")
	})
}

func TestFakeRecordsMiddleware(t *testing.T) {
	var all records
	var fake clienttest.Fake
	identify := func(*http.Request) (string, string) { return "1", "ann" }
	handler := fake.Client().Require("docs.write", identify)(http.NotFoundHandler())
	request := httptest.NewRequest(http.MethodPost, "/", nil)
	fake.SetPreset("postgres")
	fake.SetOnDecision(all.add)
	fake.SetUser("1", "ann", "active", "gone", "editor")
	handler.ServeHTTP(httptest.NewRecorder(), request)
	fake.SetRole("1", "editor", "docs.*")
	handler.ServeHTTP(httptest.NewRecorder(), request)
	fake.SetStale(1)
	handler.ServeHTTP(httptest.NewRecorder(), request)
	all.expect(t, "no [operation_not_permitted role_unknown] local=true", "yes [] local=true",
		"error [stale] local=true")
}
