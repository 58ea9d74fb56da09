package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
)

func TestMiddlewareFailsClosed(t *testing.T) {
	for _, near := range []client.NearCache{{}, everyTenant} {
		inCluster(t, 1, nil, func(c *cluster) {
			lib := c.client(client.Config{NearCache: near})
			// want has the status, Retry-After, and the start of the body.
			expect := func(user, want string, options ...client.DecisionOption) {
				c.Helper()
				identify := func(*http.Request) (string, string) { return "acme", user }
				next := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if a, ok := client.AuthorizationFrom(r.Context()); ok && strings.HasPrefix(want, "200") {
						fmt.Fprint(w, "cost ", a.Cost)
					} else {
						c.Errorf("the handler runs, want %s", want)
					}
				})
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
				lib.Require("leads.create", identify, options...)(next).ServeHTTP(w, r)
				got := fmt.Sprintf("%d %v %s", w.Code, w.Header()["Retry-After"], w.Body)
				if !strings.HasPrefix(got, want) {
					c.Errorf("got %s, want %s", got, want)
				}
			}
			balance := func(credits string, state cache.State) {
				a := fresh(`{"availableCredits":` + credits + `}`)
				a.State, a.Age = state, time.Minute
				c.publish("credit-balance", "ann", a)
			}
			const yes, stale = "200 [] cost 3.10", `503 [1] {"error":"unavailable","reason":"stale"}`
			expect("ann", yes)
			expect("bob", `403 [] {"error":"forbidden","reasons":["user_unknown: `)
			expect("", "401")
			expect("..", "400")
			expect("\xff", "400")
			balance("9", cache.Provisional)
			expect("ann", yes)
			balance("9", cache.Stale)
			expect("ann", stale)
			expect("ann", stale, client.AcceptStale(59*time.Second))
			expect("ann", yes, client.AcceptStale(time.Minute))
			c.authorize(lib.WithAcceptStale(time.Minute), true, false)
			balance("0", cache.Stale)
			expect("ann", "403")
			expect("ann", "200", client.SkipCredits())
			c.nodes["n0"].Fail("acme", "credit-balance", "ann",
				&cache.FaultError{Reason: "timeout", RetryAfter: 2500 * time.Millisecond})
			expect("ann", `503 [3] {"error":"unavailable","reason":"timeout"}`)
			c.log.expectOneLine(c.T, "answering 503")
			c.hosts["n0"].Freeze()
			expect("ann", `503 [1] {"error":"unavailable","reason":"unreachable"}`)
		})
	}
}

func TestRequireWithRefusesEachErrorOfIdentify(t *testing.T) {
	const (
		unknown     = `401 [] {"error":"unauthenticated"}`
		unreachable = `503 [1] {"error":"unavailable","reason":"unreachable"}`
	)
	for _, near := range []client.NearCache{{}, everyTenant} {
		inCluster(t, 1, nil, func(c *cluster) {
			lib := c.client(client.Config{NearCache: near})
			lookUp := func(key string) error {
				_, err := lib.Get(c.Context(), "acme", "user-status", key)
				return err
			}
			c.nodes["n0"].Fail("acme", "user-status", "slow",
				&cache.FaultError{Reason: "timeout", RetryAfter: 2 * time.Second})
			for _, test := range []struct {
				err  error
				want string
			}{
				{lookUp("ann"), "200 [] passed"},
				{lookUp("secret"), unknown},
				{fmt.Errorf("secret: %w", client.ErrNotFound), unknown},
				{lookUp("slow"), `503 [2] {"error":"unavailable","reason":"timeout"}`},
				{client.ErrStale, `503 [1] {"error":"unavailable","reason":"stale"}`},
				{client.ErrUnauthenticated, unreachable},
				{errors.New("secret"), unreachable},
				{
					&client.UnavailableError{RetryAfter: 7 * time.Second, Err: errors.New("secret")},
					`503 [7] {"error":"unavailable","reason":"unreachable"}`,
				},
			} {
				// The names would get a yes, so only the error can refuse the request.
				identify := func(*http.Request) (string, string, error) { return "acme", "ann", test.err }
				next := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					fmt.Fprintln(w, "passed")
				})
				w := httptest.NewRecorder()
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				lib.RequireWith("leads.create", identify)(next).ServeHTTP(w, r)
				got := fmt.Sprintf("%d %v %s", w.Code, w.Header()["Retry-After"], w.Body)
				if got != test.want+"\n" {
					c.Errorf("%v: got %s, want %s", test.err, got, test.want)
				}
			}
			c.log.expectOneLine(c.T, "identify: ")
		})
	}
}

func TestRequireWithPassesTheRequestOn(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{})
		identify := func(r *http.Request) (string, string, error) {
			_, err := lib.Get(r.Context(), "acme", "user-status", r.FormValue("user"))
			return "acme", r.FormValue("user"), err
		}
		next := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, hasDeadline := r.Context().Deadline()
			fmt.Fprint(w, r.FormValue("user"), " ", hasDeadline)
		})
		post := func() *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("user=ann"))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			lib.RequireWith("leads.create", identify)(next).ServeHTTP(w, r)
			return w
		}
		if got := post().Body.String(); got != "ann false" {
			c.Errorf("the handler got %q, want the form and no deadline", got)
		}
		c.hosts["n0"].Freeze()
		began := time.Now()
		status := post().Code
		if status != http.StatusServiceUnavailable || time.Since(began) > 5*time.Second {
			c.Errorf("with a frozen node, got %d after %v", status, time.Since(began))
		}
	})
}

func TestAllowedAllocatesNothing(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant, Token: client.StaticToken("any")})
		c.publish("user-status", "bob", fresh(`{"status":"suspended","roles":["gone"]}`))
		c.publish("role", "gone", fresh(""))
		c.publish("credit-balance", "bob", fresh(`{"availableCredits":1}`))
		c.publish("user-status", "eve", fresh(""))
		c.publish("credit-balance", "eve", fresh(""))
		for _, user := range []string{"ann", "bob", "eve"} {
			for _, options := range [][]client.DecisionOption{nil, {client.SkipCredits()}} {
				allocations := testing.AllocsPerRun(1000, func() {
					allowed, err := lib.Allowed(c.Context(), "acme", "leads.create", user, options...)
					if err != nil || allowed != (user == "ann") {
						c.Fatalf("%s: got %v, %v", user, allowed, err)
					}
				})
				if allocations > 0 {
					c.Errorf("%s, %d options: %v allocations", user, len(options), allocations)
				}
			}
		}
	})
}
