package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// answeredBy returns the node that answers a read and a decision.
func (c *cluster) answeredBy(lib *client.Client, tenant string) string {
	c.Helper()
	for _, n := range c.nodes {
		n.Set(tenant, "user", "ann", fresh("{}"))
	}
	var a client.Authorization
	var deciding sync.WaitGroup
	var decisionErr error
	deciding.Go(func() { a, decisionErr = lib.Permits(c.Context(), tenant, "leads.view", "ann") })
	e, err := lib.UserProfile(c.Context(), tenant, "ann")
	deciding.Wait()
	if err != nil || decisionErr != nil || a.Freshness.GetNode() != e.Freshness.GetNode() {
		c.Fatalf("read %v, %v; decision %v, %v", e, err, a, decisionErr)
	}
	return e.Freshness.GetNode()
}

func TestCallsGoToThePrimary(t *testing.T) {
	inCluster(t, 3, nil, func(c *cluster) {
		routed, single := c.client(client.Config{Route: true}), c.client(client.Config{Sessions: true})
		named := c.client(client.Config{
			Sessions: true, Nodes: []string{"http://n0", "http://n1", "http://n2"},
		})
		for _, members := range [][]string{{"n0", "n1"}, {"n0", "n1", "n2"}, {"n2"}} {
			c.setRing(members...)
			time.Sleep(300 * time.Millisecond)
			for i := range 8 {
				tenant := fmt.Sprint("t", i)
				primary := c.owners(tenant)[0]
				for lib, want := range map[*client.Client]string{
					routed: primary, named: primary, single: "n0",
				} {
					if got := c.answeredBy(lib, tenant); got != want {
						c.Errorf("%v: %s answers for %s, want %s", members, got, tenant, want)
					}
				}
			}
		}
		if n := routed.Stats().Sessions; n != 2 || c.log.String() != "" {
			c.Errorf("%d sessions; log: %s", n, &c.log)
		}
	})
}

func TestFailover(t *testing.T) {
	for name, fail := range map[string]func(c *cluster, node string){
		"killed": func(c *cluster, node string) { c.hosts[node].Kill() },
		"frozen": func(c *cluster, node string) { c.hosts[node].Freeze() },
		"killed during the calls": func(c *cluster, node string) {
			c.hosts[node].Freeze()
			time.AfterFunc(time.Millisecond, c.hosts[node].Kill)
		},
		"draining": func(c *cluster, node string) {
			c.nodes[node].SetReadiness([]string{"leaving"}, nil)
			time.Sleep(300 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, nil, func(c *cluster) {
				lib := c.client(client.Config{Route: true, Timeout: 1100 * time.Millisecond})
				primary := c.answeredBy(lib, "acme")
				fail(c, primary)
				if got := c.answeredBy(lib, "acme"); got != c.owners("acme")[1] {
					c.Errorf("%s answers", got)
				}
				time.Sleep(6 * time.Second)
				c.hosts[primary].Work(0)
				c.nodes[primary].SetReadiness(nil, nil)
				time.Sleep(5 * time.Second)
				if got := c.answeredBy(lib, "acme"); got != primary {
					c.Errorf("after the fault, %s answers", got)
				}
			})
		})
	}
}

// withoutTheConfiguredNode runs a test whose fail stops n0, the only node that its client names.
func withoutTheConfiguredNode(t *testing.T, test func(c *cluster, fail func())) {
	for name, fail := range map[string]func(*rpctest.Host){
		"killed": (*rpctest.Host).Kill, "frozen": (*rpctest.Host).Freeze,
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, nil, func(c *cluster) { test(c, func() { fail(c.hosts["n0"]) }) })
		})
	}
}

func TestKeysAndWatchesFailOver(t *testing.T) {
	withoutTheConfiguredNode(t, func(c *cluster, fail func()) {
		c.setRing("n0", "n1")
		tenant := "t"
		for c.owners(tenant)[0] != "n0" {
			tenant += "t"
		}
		lib := c.client(client.Config{Route: true})
		c.answeredBy(lib, tenant)
		fail()
		ctx, cancel := context.WithTimeout(c.Context(), 2*time.Second)
		defer cancel()
		var calling sync.WaitGroup
		calling.Go(func() {
			for _, err := range lib.Keys(ctx, tenant, "role") {
				if err != nil {
					c.Errorf("keys: %v", err)
				}
			}
		})
		for m, err := range lib.Watch(ctx, tenant) {
			if m.GetNode() != "n1" {
				c.Errorf("watch: %v, %v", m, err)
			}
			break
		}
		calling.Wait()
	})
}

func TestNewTokenFindsTheMembers(t *testing.T) {
	withoutTheConfiguredNode(t, func(c *cluster, fail func()) {
		token := "old"
		lib := c.client(client.Config{
			Route: true, NearCache: everyTenant,
			Token: func(context.Context) (string, error) { return token, nil },
		})
		c.authorize(lib, true, false)
		fail()
		token = "new"
		c.authorize(lib, true, false)
		c.authorize(lib, true, true)
	})
}

func TestLoadBalancerGetsASecondTry(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		calls, node, mux := 0, liveHandler(c.T), http.NewServeMux()
		mux.HandleFunc("/tenantry.v1.EntitlementService/", func(w http.ResponseWriter, r *http.Request) {
			if calls++; calls > 1 {
				node.ServeHTTP(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadGateway)
			fmt.Fprint(w, `{"message":"the upstream has closed the connection"}`)
		})
		c.network.Serve("n0", mux)
		lib := c.client(client.Config{Sessions: true})
		if c.authorize(lib, true, false); lib.Stats().Failovers != 1 {
			c.Errorf("%+v", lib.Stats())
		}
	})
}

func TestCopiesMoveWithTheirTenant(t *testing.T) {
	inCluster(t, 2, nil, func(c *cluster) {
		lib := c.client(client.Config{Route: true, NearCache: everyTenant})
		for _, owner := range []string{"n0", "n1", "n0"} {
			c.setRing(owner)
			time.Sleep(11 * time.Second)
			c.authorize(lib, true, false)
			if got := c.authorize(lib, true, true).Freshness.GetNode(); got != owner {
				c.Errorf("the copies are from %s, want %s", got, owner)
			}
		}
		c.publish("role", "rep", fresh(`{"permissions":[]}`))
		c.authorize(lib, false, true)
	})
}

func TestFrozenNodePausesTheCopies(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		lib := c.client(client.Config{NearCache: everyTenant, Timeout: time.Second})
		c.authorize(lib, true, false)
		c.authorize(lib, true, true)
		c.hosts["n0"].Freeze()
		time.Sleep(time.Second)
		if a, err := lib.Authorize(c.Context(), "acme", "leads.create", "ann"); !isUnavailable(err) {
			c.Errorf("got %v, %v", a, err)
		}
		c.hosts["n0"].Work(0)
		time.Sleep(300 * time.Millisecond)
		c.authorize(lib, true, true)
	})
}

// slowOrigin makes reads of the user "slow" take some time.
func (c *cluster) slowOrigin(delay time.Duration) {
	n := c.nodes["n0"]
	n.Set("acme", "user", "slow", cache.Answer{Value: []byte("{}"), Source: cache.SourceOrigin})
	n.Set("acme", "user-status", "slow", cache.Answer{Absent: true, Source: cache.SourceOrigin})
	n.Wait = func(ctx context.Context, e rpctest.Entry) {
		if e.Key == "slow" {
			select {
			case <-time.After(delay):
			case <-ctx.Done():
			}
		}
	}
}

func TestHangingOriginHoldsUpNoOtherTenant(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		c.slowOrigin(2 * time.Second)
		lib := c.client(client.Config{Sessions: true})
		c.answeredBy(lib, "other")
		var reading sync.WaitGroup
		impatient, leave := context.WithCancel(c.Context())
		for range 4200 {
			reading.Go(func() { _, _ = lib.Get(impatient, "acme", "user", "slow") })
		}
		synctest.Wait()
		begin := time.Now()
		if c.answeredBy(lib, "other"); time.Since(begin) > 0 {
			c.Errorf("the other tenant has waited %v", time.Since(begin))
		}
		before := lib.Stats()
		leave()
		reading.Wait()
		_, err := lib.Get(c.Context(), "acme", "user", "slow") // behind the abandoned reads
		if s := lib.Stats(); err != nil || s.SessionReads != before.SessionReads+1 || s.Failovers > 0 {
			c.Errorf("%v; %+v after %+v", err, s, before)
		}
	})
}

func TestTimeout(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		c.slowOrigin(8 * time.Second)
		hang := func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() }
		for want, config := range map[time.Duration]client.Config{
			time.Second:     {Timeout: time.Second},
			2 * time.Second: {Timeout: 2 * time.Second, Token: hang},
			3 * time.Second: {Timeout: 3 * time.Second, Token: hang, Sessions: true},
			5 * time.Second: {NearCache: everyTenant},
		} {
			lib, begin := c.client(config), time.Now()
			_, readErr := lib.UserProfile(c.Context(), "acme", "slow")
			_, decisionErr := lib.Permits(c.Context(), "acme", "leads.view", "slow")
			for _, err := range []error{readErr, decisionErr} {
				if !isUnavailable(err) || !errors.Is(err, context.DeadlineExceeded) ||
					time.Since(begin) != 2*want || config.Token == nil && !strings.Contains(err.Error(), "n0") {
					c.Errorf("%v: %v after %v", want, err, time.Since(begin)/2)
				}
			}
		}
		patient := c.client(client.Config{Timeout: 9 * time.Second})
		if _, err := patient.UserProfile(c.Context(), "acme", "slow"); err != nil {
			c.Errorf("with a longer timeout: %v", err)
		}
	})
}

func TestCloseAnswersOpenCalls(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		c.slowOrigin(time.Hour)
		lib, ctx := c.client(client.Config{NearCache: everyTenant}), c.Context()
		calls := []func() error{
			func() error { _, err := lib.UserProfile(ctx, "acme", "slow"); return err },
			func() error { _, err := lib.Permits(ctx, "acme", "a", "slow"); return err },
			func() error { _, err := lib.WithMaxAge(0).Permits(ctx, "acme", "a", "slow"); return err },
			func() (last error) {
				for _, err := range lib.Watch(ctx, "acme") {
					last = err
				}
				return last
			},
		}
		errs, begin := make(chan error), time.Now()
		for _, call := range calls {
			go func() { errs <- call() }()
		}
		synctest.Wait()
		c.authorize(lib, true, false) // slow reads hold up no others
		lib.Close()
		for _, call := range calls {
			for _, err := range []error{<-errs, call()} {
				if !errors.Is(err, client.ErrClosed) {
					c.Errorf("got %v", err)
				}
			}
		}
		if s := lib.Stats(); s.Sessions != 0 || s.Bytes != 0 || time.Since(begin) > 0 {
			c.Errorf("%+v after %v", s, time.Since(begin))
		}
		plain := c.client(client.Config{})
		plain.Close() // only closes idle connections
		c.authorize(plain, true, false)
	})
}

func TestSlowerWays(t *testing.T) {
	withoutSessions := func(refuse http.HandlerFunc) func(*cluster) {
		return func(c *cluster) {
			mux := http.NewServeMux()
			mux.Handle("/", liveHandler(c.T))
			mux.Handle("/tenantry.v1.SessionService/", refuse)
			c.network.Serve("n0", mux)
		}
	}
	buffer := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	for line, prepare := range map[string]func(*cluster){
		"status 404":             withoutSessions(http.NotFound),
		"HTTP/2":                 withoutSessions(buffer),
		"cannot reach a member":  func(c *cluster) { c.hosts["n1"].Freeze(); c.hosts["n2"].Kill() },
		"answers at the address": func(c *cluster) { c.network.Serve("n1", liveHandler(c.T)) },
	} {
		inCluster(t, 3, nil, func(c *cluster) {
			prepare(c)
			lib := c.client(client.Config{Route: true, Timeout: 100 * time.Millisecond})
			for i := range 5 {
				c.authorize(lib, true, false)
				if _, err := lib.Get(c.Context(), "acme", "role", "rep"); err != nil {
					c.Errorf("%s, read %d: %v", line, i, err)
				}
				time.Sleep(3 * time.Second)
			}
			c.log.expectOneLine(c.T, line)
		})
	}
}
