package client_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/client/clienttest"
)

func ExampleNearCache() {
	node, stop := exampleNode()
	defer stop()
	server := httptest.NewUnstartedServer(node) // in place of a cluster
	server.Config.Protocols = allProtocols()
	server.Start()
	defer server.Close()

	c, err := client.New(client.Config{
		Nodes:     []string{server.URL},
		Route:     true,
		NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: 64 << 20},
		Timeout:   time.Minute,
	})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	var answer client.Authorization
	for err == nil && c.Stats().LocalDecisions == 0 { // the first call reads the inputs
		answer, err = c.Authorize(context.Background(), "acme", "leads.create", "ann")
	}
	fmt.Println(answer.Allowed, answer.Freshness.GetSource(), err)
	// Output: true NEAR <nil>
}

func ExampleConfig_failover() {
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer broken.Close()
	node, stop := exampleNode()
	defer stop()
	working := httptest.NewUnstartedServer(node)
	working.Config.Protocols = allProtocols()
	working.Start()
	defer working.Close()

	c, err := client.New(client.Config{
		Nodes: []string{broken.URL, working.URL}, Route: true, Timeout: time.Minute,
	})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	fmt.Println(c.Allowed(context.Background(), "acme", "leads.create", "ann"))
	// Output: true <nil>
}

func ExampleConfig_timeout() {
	thaw := make(chan struct{})
	frozen := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-thaw }))
	defer frozen.Close()
	defer close(thaw)

	c, err := client.New(client.Config{Nodes: []string{frozen.URL}, Timeout: 10 * time.Millisecond})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	_, err = c.Authorize(context.Background(), "acme", "leads.create", "ann")
	if noAnswer, ok := errors.AsType[*client.UnavailableError](err); ok {
		fmt.Println("retry in", noAnswer.RetryAfter)
	}
	// Output: retry in 1s
}

func ExampleClient_CheckCredits() {
	var fake clienttest.Fake
	fake.SetCost("123", "crm.leads.create", "2.5")
	fake.SetBalance("123", "ann", "2.49")
	c, ctx := fake.Client(), context.Background()

	credits, err := c.CheckCredits(ctx, "123", "crm.leads.create", "ann")
	fmt.Println(credits.CanAfford, credits.Cost, credits.Available, err)
	_, err = c.CheckCredits(ctx, "123", "crm.leads.fly", "ann")
	fmt.Println(errors.Is(err, client.ErrNotFound), client.Reason(err))
	// Output:
	// false 2.5 2.49 <nil>
	// true operation_not_configured
}

func ExampleClient_Require() {
	var fake clienttest.Fake
	fake.SetUser("123", "ann", "active", "sales")
	fake.SetRole("123", "sales", "crm.leads.*")
	fake.SetCost("123", "crm.leads.create", "2")
	fake.SetBalance("123", "ann", "3")
	fake.SetBalance("123", "bob", "3")
	c := fake.Client()

	identify := func(r *http.Request) (tenant, user string) { return "123", r.FormValue("user") }
	balance := big.NewRat(3, 1) // in your database
	create := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A yes reserves nothing, so the handler debits, and may still refuse.
		yes, _ := client.AuthorizationFrom(r.Context())
		cost, _ := new(big.Rat).SetString(yes.Cost)
		if balance.Cmp(cost) < 0 {
			http.Error(w, "not enough credits", http.StatusPaymentRequired)
			return
		}
		balance.Sub(balance, cost)
		fmt.Fprintln(w, "created")
	})
	handler := c.Require("crm.leads.create", identify)(create)

	for _, user := range []string{"ann", "ann", "bob"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/leads?user="+user, nil))
		fmt.Print(w.Code, " ", w.Body)
	}
	// Output:
	// 200 created
	// 402 not enough credits
	// 403 {"error":"forbidden","reasons":["user_unknown: the origin has no user-status \"bob\""]}
}

func ExampleClient_RequireWith() {
	var fake clienttest.Fake
	fake.SetPreset("postgres")
	fake.Set("_directory", "api-key", fmt.Sprintf("%x", sha256.Sum256([]byte("right"))),
		map[string]any{"id": "key-1", "org": 1})
	fake.SetUser("1", "key-1", "active", "editor")
	fake.SetRole("1", "editor", "docs.*")
	c := fake.Client()

	type apiKey struct {
		ID  string
		Org json.Number // or string, if the column is text or a UUID
	}
	identify := func(r *http.Request) (tenant, user string, err error) {
		secret := r.Header.Get("X-Api-Key")
		if secret == "" {
			return "", "", client.ErrNotFound
		}
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))
		key, err := client.GetAs[apiKey](r.Context(), c, "_directory", "api-key", hash)
		if key.Freshness.GetState() == tenantryv1.Freshness_STALE {
			return "", "", client.ErrStale
		}
		return string(key.Value.Org), key.Value.ID, err
	}
	mayWrite := c.RequireWith("docs.write", identify)

	handler := mayWrite(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "written")
	}))
	post := func(secret string) {
		r := httptest.NewRequest(http.MethodPost, "/docs", nil)
		r.Header.Set("X-Api-Key", secret)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Print(w.Code, " ", w.Body)
	}
	post("right")
	post("wrong")
	post("")
	fake.SetStale(time.Minute)
	post("right")
	// Output:
	// 200 written
	// 401 {"error":"unauthenticated"}
	// 401 {"error":"unauthenticated"}
	// 503 {"error":"unavailable","reason":"stale"}
}

func ExampleClient_Allowed() {
	var fake clienttest.Fake
	fake.SetUser("123", "ann", "active", "sales")
	fake.SetRole("123", "sales", "crm.leads.*")
	fake.SetStale(time.Minute)
	c, ctx := fake.Client(), context.Background()

	allowed, err := c.Allowed(ctx, "123", "crm.leads.view", "ann", client.SkipCredits())
	fmt.Println(allowed, errors.Is(err, client.ErrStale))
	fmt.Println(c.Allowed(ctx, "123", "crm.leads.view", "ann", client.SkipCredits(),
		client.AcceptStale(time.Hour)))
	// Output:
	// false true
	// true <nil>
}

func ExampleClient_Permits() {
	var fake clienttest.Fake
	fake.SetUser("123", "ann", "suspended")

	answer, err := fake.Client().Permits(context.Background(), "123", "crm.leads.view", "ann")
	fmt.Println(answer.Allowed, answer.Has(client.UserInactive), answer.Has(client.UserUnknown), err)
	for _, denial := range answer.Denials() {
		fmt.Println(denial.Code, "-", denial.Text)
	}
	// Output:
	// false true false <nil>
	// user_inactive - the user's status is "suspended"
	// operation_not_permitted - none of the user's roles permits "crm.leads.view"
}

func ExampleGetAs() {
	var fake clienttest.Fake
	fake.Set("123", "user", "ann", map[string]string{"email": "ann@example.com"})

	type Profile struct{ Email string }
	doc, err := client.GetAs[Profile](context.Background(), fake.Client(), "123", "user", "ann")
	fmt.Println(doc.Value.Email, doc.Freshness.GetState(), err)
	// Output: ann@example.com FRESH <nil>
}

func ExampleClient_CreditBalance() {
	var fake clienttest.Fake
	fake.SetBalance("123", "ann", "9007199254740993.10")

	balance, err := fake.Client().CreditBalance(context.Background(), "123", "ann")
	fmt.Println(balance.Value, err)
	// Output: 9007199254740993.10 <nil>
}

func ExampleClient_Stats() {
	c := new(clienttest.Fake).Client()
	_, _ = c.UserProfile(context.Background(), "123", "ann")

	stats := c.Stats()
	fmt.Println(stats.Hits, stats.Misses, stats.UnaryCalls)
	// Output: 0 1 1
}
