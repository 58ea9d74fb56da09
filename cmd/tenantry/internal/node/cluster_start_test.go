package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// The members and the new node each reach the origin through a proxy of their own.
const (
	membersProxy = outsideIP + ":9201"
	newProxy     = outsideIP + ":9202"
)

// originProxy counts requests. It passes them to the origin, unless a test replaces that.
type originProxy struct {
	handler  atomic.Pointer[http.HandlerFunc]
	requests atomic.Int64
}

func (p *originProxy) set(h http.HandlerFunc) { p.handler.Store(&h) }

func (p *originProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.requests.Add(1)
	(*p.handler.Load())(w, r)
}

func answering(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func hanging(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// startTest has two ready members, to which a test adds the node n3.
type startTest struct {
	*testCluster

	ofMembers, ofNew originProxy
	change           Option // of n3, and of a later n4
}

// withMembers runs a test with members that hold the cost and the user "a" of some tenants.
func withMembers(t *testing.T, tenants int, test func(s *startTest)) {
	t.Helper()
	s := &startTest{change: func(*config.Config) {}}
	inBubble(t, 2, func(c *testCluster) {
		s.testCluster = c
		s.ofMembers.set(c.origin.ServeHTTP)
		s.ofNew.set(c.origin.ServeHTTP)
		go http.Serve(c.outside.listen(membersProxy), &s.ofMembers)
		go http.Serve(c.outside.listen(newProxy), &s.ofNew)
		for i := range tenants {
			for _, kind := range []string{"cost", "user", "user"} {
				if _, err := c.nodes[0].client.Get(c.Context(), fmt.Sprint("t", i), kind, "a"); err != nil {
					c.Fatal(err)
				}
				time.Sleep(time.Second) // the tenant becomes live, and keeps the next answer
			}
		}
		time.Sleep(30 * time.Second) // the members read each new list a second time
		test(s)
	}, WithoutAudits, func(cfg *config.Config) {
		cfg.Origin.URL = "http://" + membersProxy
		if cfg.Node.Name == "n3" || cfg.Node.Name == "n4" {
			cfg.Origin.URL = "http://" + newProxy
			s.change(cfg)
		}
	})
}

// editKinds replaces a text in the kinds of the new node.
func (s *startTest) editKinds(from, to string) {
	text, err := os.ReadFile(simulatedKinds)
	if err != nil || !strings.Contains(string(text), from) {
		s.Fatalf("the kinds lack %q: %v", from, err)
	}
	file := filepath.Join(s.TempDir(), "kinds.yaml")
	edited := strings.ReplaceAll(string(text), from, to)
	if err := os.WriteFile(file, []byte(edited), 0o600); err != nil {
		s.Fatal(err)
	}
	s.change = func(cfg *config.Config) { cfg.Kinds.File = config.File(file) }
}

// failing returns an origin that gives some paths to another handler.
func (s *startTest) failing(part string, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, part) {
			h(w, r)
			return
		}
		s.origin.ServeHTTP(w, r)
	}
}

// flaky returns an origin that answers only every third request.
func (s *startTest) flaky() http.HandlerFunc {
	var count atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		if count.Add(1)%3 != 0 {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		s.origin.ServeHTTP(w, r)
	}
}

func (s *startTest) wantReady(n *testNode, within time.Duration) {
	s.Helper()
	took := s.await(within, "the new node is ready", func() bool {
		ready, _, _ := n.Readiness()
		return ready
	})
	s.Logf("ready after %v", took)
}

// wantWaiting checks that a node stays out of the cluster for a minute, and says why.
func (s *startTest) wantWaiting(n *testNode, texts ...string) {
	s.Helper()
	time.Sleep(time.Minute)
	ready, reasons, _ := n.Readiness()
	if ready || n.shard.Active() > 0 || s.nodes[0].RingMembers() > 2 {
		s.Fatalf("ready is %t, with %d tenants", ready, n.shard.Active())
	}
	s.Logf("reasons: %q", reasons)
	for _, text := range texts {
		if !strings.Contains(strings.Join(reasons, "\n"), text) {
			s.Errorf("the reasons lack %q", text)
		}
	}
	_, reasons, _ = n.PublicReadiness()
	public := strings.Join(reasons, "\n")
	hasWayOut := strings.Contains(public, "change cluster.label") ||
		strings.Contains(public, "{plan: false}")
	if strings.Contains(public, "t0") || !hasWayOut {
		s.Errorf("the public reasons name a tenant, or no way out: %s", public)
	}
	if lines := strings.Count(n.logs.String(), "not ready until"); lines < 1 || lines > 4 {
		s.Errorf("the log says %d times why the node waits", lines)
	}
}

func TestStartWaitsForAWrongOrigin(t *testing.T) {
	t.Parallel()
	redirect := http.RedirectHandler("/login", http.StatusFound).ServeHTTP
	for name, wrong := range map[string]struct {
		origin http.HandlerFunc
		cause  string
	}{
		"404 with JSON": {answering(http.StatusNotFound, "{}"), "no such item"},
		"404 with HTML": {answering(http.StatusNotFound, "<html>"), "404"},
		"200 with HTML": {answering(http.StatusOK, "<html>"), "malformed"},
		"other JSON":    {answering(http.StatusOK, `{"status":"ok"}`), "malformed"},
		"a wrong token": {answering(http.StatusUnauthorized, "{}"), "401"},
		"a redirect":    {redirect, "redirect"},
		"a black hole":  {hanging, "timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 4, func(s *startTest) {
				s.ofNew.set(wrong.origin)
				before := s.ofMembers.requests.Load()
				n := s.start(3)
				s.wantWaiting(n, "this node cannot read kind cost, but node n", wrong.cause)
				if reads := s.ofNew.requests.Load() + s.ofMembers.requests.Load() - before; reads > 75 {
					s.Errorf("a minute of waiting took %d reads", reads)
				}
				if active := len(s.bus.followers()); active != 4 {
					s.Errorf("%d tenants are active, want 4", active)
				}
				s.ofNew.set(s.origin.ServeHTTP)
				s.wantReady(n, 10*time.Second)
			})
		})
	}
}

func TestStartWaitsForAWrongAddress(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]config.URL{
		"port":   "http://" + outsideIP + ":9",
		"scheme": "https://" + newProxy,
		"prefix": "http://" + newProxy + "/v2/api",
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 1, func(s *startTest) {
				s.change = func(cfg *config.Config) { cfg.Origin.URL = url }
				s.wantWaiting(s.start(3), "this node cannot read kind cost, but node n")
			})
		})
	}
}

func TestStartWaitsForOneWrongKind(t *testing.T) {
	t.Parallel()
	for name, typo := range map[string]struct{ from, to, kind string }{
		"a path":             {"/users/", "/typo/", "user"},
		"an expression":      {"{version: doc.version, value: doc.value}", "{value: doc.valu}", "user"},
		"only the item path": {"/costs/{key}", "/typo/{key}", "cost"},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 2, func(s *startTest) {
				s.ofNew.set(s.failing("/typo", answering(http.StatusNotFound, "{}")))
				s.editKinds(typo.from, typo.to)
				n := s.start(3)
				s.wantWaiting(n, "this node cannot read kind "+typo.kind)

				s.change = func(*config.Config) {}
				if err := n.ReloadWhole(s.Context(), s.config(n.name, n.host.ip)); err != nil {
					s.Fatal(err)
				}
				s.wantReady(n, 5*time.Second)
			})
		})
	}
}

func TestStartWaitsDespiteOtherFaults(t *testing.T) {
	t.Parallel()
	notFound := answering(http.StatusNotFound, "{}")
	const reason = "this node cannot read kind"
	t.Run("the most read tenant hangs", func(t *testing.T) {
		withMembers(t, 2, func(s *startTest) {
			s.ofNew.set(notFound)
			s.ofMembers.set(s.failing("/t0/", hanging))
			s.wantWaiting(s.start(3), reason)
		})
	})
	t.Run("the origin is flaky", func(t *testing.T) {
		withMembers(t, maxItems, func(s *startTest) {
			s.ofNew.set(notFound)
			s.ofMembers.set(s.flaky())
			s.wantWaiting(s.start(3), reason)
		})
	})
	t.Run("an outage begins later", func(t *testing.T) {
		withMembers(t, 1, func(s *startTest) {
			s.ofNew.set(notFound)
			n := s.start(3)
			time.Sleep(10 * time.Second)
			s.origin.setDown(true)
			s.wantWaiting(n, reason)
		})
	})
	t.Run("until the items are deleted", func(t *testing.T) {
		withMembers(t, 1, func(s *startTest) {
			s.ofNew.set(notFound)
			n := s.start(3)
			s.wantWaiting(n, reason)
			s.ofMembers.set(notFound)
			s.wantReady(n, 10*time.Second)
		})
	})
	t.Run("a member has just died", func(t *testing.T) {
		withMembers(t, 1, func(s *startTest) {
			s.ofNew.set(notFound)
			s.crash(s.nodes[1])
			n := s.start(3)
			s.wantWaiting(n, reason)

			s.crash(s.nodes[0])
			s.wantReady(n, time.Minute)
		})
	})
	t.Run("the members hang for a moment", func(t *testing.T) {
		withMembers(t, 1, func(s *startTest) {
			s.ofNew.set(notFound)
			members := s.started()
			for _, m := range members {
				s.network.Stall(m.RPC())
			}
			n := s.start(3)
			time.Sleep(8 * time.Second)
			for _, m := range members {
				s.network.Resume(m.RPC())
			}
			s.wantWaiting(n, reason)
		})
	})
	t.Run("the bus is down at first", func(t *testing.T) {
		withMembers(t, 1, func(s *startTest) {
			s.ofNew.set(notFound)
			s.bus.refuse(s.nodes[0])
			s.bus.refuse(s.nodes[1])
			s.bus.refuse(&testNode{host: &host{ip: "10.0.0.3"}})
			time.Sleep(5 * time.Second)
			n := s.start(3)
			time.Sleep(30 * time.Second)
			for _, each := range s.started() {
				s.bus.admit(each)
			}
			s.wantWaiting(n, reason)
		})
	})
}

func TestStartGoesOn(t *testing.T) {
	t.Parallel()
	both := func(s *startTest, h http.HandlerFunc) {
		s.ofMembers.set(h)
		s.ofNew.set(h)
	}
	for name, c := range map[string]struct {
		prepare func(s *startTest)
		within  time.Duration
	}{
		"an outage": {
			func(s *startTest) { s.origin.setDown(true) }, 3 * time.Second,
		},
		"an origin that hangs": {
			func(s *startTest) { both(s, hanging) }, 5 * time.Second,
		},
		"a flaky origin": {
			func(s *startTest) { both(s, s.flaky()) }, 10 * time.Second,
		},
		"a tenant that hangs": {
			func(s *startTest) { both(s, s.failing("/t0/", hanging)) }, 5 * time.Second,
		},
		"a new kind": {
			func(s *startTest) { s.editKinds("name: user\n", "name: seat\n") }, 2 * time.Second,
		},
		"a kind with new paths": {
			func(s *startTest) { s.editKinds("/costs", "/prices") }, 2 * time.Second,
		},
		"deleted items": {
			func(s *startTest) { both(s, answering(http.StatusNotFound, "{}")) }, 2 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 2, func(s *startTest) {
				c.prepare(s)
				s.wantReady(s.start(3), c.within)
			})
		})
	}
}

func TestStartReadsOneItemOfEachKind(t *testing.T) {
	withMembers(t, 4, func(s *startTest) {
		before := s.ofMembers.requests.Load()
		s.wantReady(s.start(3), 2*time.Second)
		here := s.ofNew.requests.Load()
		there := s.ofMembers.requests.Load() - before
		if here != 2 || there != 0 {
			s.Errorf("the new node has read %d times, and the members %d times", here, there)
		}
	})
}

func TestStartInventsNoItem(t *testing.T) {
	withMembers(t, 0, func(s *startTest) {
		s.ofMembers.set(s.failing("/costs", answering(http.StatusOK, "[]")))
		for range 2 {
			if _, err := s.nodes[0].client.Get(s.Context(), "t", "user", "nobody"); err == nil {
				s.Fatal("the user exists")
			}
			time.Sleep(time.Second)
		}
		s.ofNew.set(hanging)
		s.wantReady(s.start(3), 2*time.Second)
		if reads := s.ofNew.requests.Load(); reads > 0 {
			s.Errorf("the new node has read %d times", reads)
		}
	})
}

func TestStartInAnotherClusterComparesNothing(t *testing.T) {
	withMembers(t, 1, func(s *startTest) {
		s.ofNew.set(answering(http.StatusNotFound, "{}"))
		s.change = func(cfg *config.Config) { cfg.Cluster.Label = "moved" }
		s.wantReady(s.start(3), time.Minute)
	})
}
