package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
)

// cutOff drops the packets between some nodes and the other nodes, and to the given servers.
func (c *testCluster) cutOff(nodes []*testNode, servers ...string) {
	others := slices.DeleteFunc(c.started(), func(n *testNode) bool {
		return slices.Contains(nodes, n)
	})
	c.network.Partition(addresses(nodes...), append(addresses(others...), servers...))
}

func (n *testNode) isReady() bool {
	ready, _, _ := n.Readiness()
	return ready
}

// says reports whether a reason or a degraded text contains some words.
func (n *testNode) says(words string) bool {
	_, reasons, degraded := n.Readiness()
	return strings.Contains(strings.Join(slices.Concat(reasons, degraded), "\n"), words)
}

// wantReadyFor fails if one of the nodes is unready at any time of a period.
func (c *testCluster) wantReadyFor(d time.Duration, nodes ...*testNode) {
	c.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(100 * time.Millisecond) {
		for _, n := range nodes {
			if ready, reasons, _ := n.Readiness(); !ready {
				c.Fatalf("%s is not ready after %v: %q", n.name, time.Since(began), reasons)
			}
		}
	}
}

const unreadyWithin = 15 * time.Second

// No request reaches these nodes, so no failed read tells them about the origin.
func TestCutOffNodeIsUnready(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ size, cut int }{{2, 1}, {6, 1}, {6, 2}, {24, 1}, {24, 8}} {
		if small() && tt.size > 6 {
			tt.size, tt.cut = tt.size/2, (tt.cut+1)/2
		}
		t.Run(fmt.Sprintf("%d of %d", tt.cut, tt.size), func(t *testing.T) {
			withCRM(t, tt.size, "", func(c *testCluster, _ *crmService) {
				time.Sleep(5 * time.Second)
				cut, rest := c.nodes[:tt.cut], c.nodes[tt.cut:]
				c.cutOff(cut, busAddr, crmAddr)
				c.wantReadyFor(unreadyWithin, rest...)
				for range 30 {
					for _, n := range cut {
						if n.isReady() || !n.says("this node is cut off: it has lost Redis, the origin") {
							c.Fatal(n.Readiness())
						}
					}
					c.wantReadyFor(time.Second, rest...)
				}
				if lines := strings.Count(cut[0].logs.String(), "this node is cut off"); lines != 1 {
					c.Errorf("%d lines of the log say that the node is cut off", lines)
				}

				c.network.Heal()
				c.await(time.Minute, "all are ready", func() bool {
					return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !n.isReady() })
				})
				c.await(5*time.Second, "the log has the end", func() bool {
					return strings.Contains(cut[0].logs.String(), `over" reason="this node is cut off"`)
				})
			})
		})
	}
}

func TestNodeThatLosesOneAfterTheOtherIsUnready(t *testing.T) {
	withCRM(t, 3, "", func(c *testCluster, s *crmService) {
		n := c.nodes[0]
		s.warmUp(c, 5, tenantOf(n, c.nodes[1]))
		c.cutOff(c.nodes[:1])
		c.wantReadyFor(time.Minute, n)
		c.cutOff(c.nodes[:1], busAddr)
		c.wantReadyFor(time.Minute, n)
		c.cutOff(c.nodes[:1], crmAddr)
		c.await(unreadyWithin, "unready", func() bool { return !n.isReady() })

		c.network.Mend(addresses(n), []string{crmAddr})
		c.await(5*time.Second, "ready with the origin alone", n.isReady)
	})
}

func TestCutOffNodeIsReadyWithinItsGrace(t *testing.T) {
	t.Parallel()
	for grace, lasts := range map[string]time.Duration{
		"1m": time.Minute,
		"1h": 5 * time.Minute, // max_stale
	} {
		t.Run(grace, func(t *testing.T) {
			withCRM(t, 3, "coherence: {grace: "+grace+"}", func(c *testCluster, _ *crmService) {
				n := c.nodes[0]
				c.cutOff(c.nodes[:1], busAddr, crmAddr)
				c.wantReadyFor(lasts, n)
				if !n.says("this node is cut off, and answers within its grace period") {
					c.Error(n.Readiness())
				}
				c.await(unreadyWithin, "unready", func() bool { return !n.isReady() })
			})
		})
	}
}

func TestLossOfTheMembersRenewsNoGrace(t *testing.T) {
	withCRM(t, 3, "coherence: {grace: 1m}", func(c *testCluster, s *crmService) {
		n := c.nodes[0]
		s.warmUp(c, 5, tenantOf(n, c.nodes[1]))
		c.network.Partition(addresses(n), []string{busAddr, crmAddr})
		time.Sleep(2 * time.Minute)
		c.cutOff(c.nodes[:1])
		time.Sleep(unreadyWithin)
		if n.isReady() {
			c.Error(n.Readiness())
		}
	})
}

func TestSlowOriginIsNotLost(t *testing.T) {
	withCRM(t, 2, "origin: {timeout: 10s}", func(c *testCluster, s *crmService) {
		s.warmUp(c, 5, tenantOf(c.nodes[0], c.nodes[1]))
		s.setLatency(3 * time.Second)
		c.cutOff(c.nodes[:1], busAddr)
		time.Sleep(unreadyWithin)
		c.wantReadyFor(2*time.Minute, c.nodes[0])
	})
}

func TestAllStayReadyWithoutRedisAndOrigin(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                string
		size, before, after int // nodes, and those that crash before and with the outage
		pause               time.Duration
		closesRPC           bool
	}{
		{name: "one node", size: 1},
		{name: "six nodes", size: 6},
		{name: "most have died earlier", size: 6, before: 4, pause: 30 * time.Second},
		{name: "the other has died long ago", size: 2, before: 1, pause: 6 * time.Minute},
		{name: "one of three dies", size: 3, after: 1},
		{name: "the rpc ports are closed", size: 3, closesRPC: true, pause: 30 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withCRM(t, tt.size, "", func(c *testCluster, s *crmService) {
				s.warmUp(c, 5, "a", "b", "c")
				for _, n := range c.nodes[:tt.before] {
					c.crash(n)
				}
				for _, n := range c.nodes {
					if tt.closesRPC {
						c.network.Partition(addresses(c.nodes...), []string{n.RPC()})
					}
				}
				time.Sleep(tt.pause)
				c.network.Partition(addresses(c.nodes...), []string{busAddr, crmAddr})
				for _, n := range c.nodes[:tt.after] {
					c.crash(n)
				}
				time.Sleep(unreadyWithin / 2) // each node may notice the loss of Redis before the others
				c.wantReadyFor(time.Minute, c.serving()...)
			})
		})
	}
}

// Under crm, each of these decisions reads a balance.
func TestNoCallerWaitsForAProbe(t *testing.T) {
	t.Parallel()
	const users = 2000
	for name, tt := range map[string]struct{ cut, asked int }{
		"first owner, asked itself":        {0, 0},
		"first owner, asked by the second": {0, 1},
		"first owner, asked by a third":    {0, 2},
		"second owner, asked itself":       {1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withCRM(t, 3, "", func(c *testCluster, s *crmService) {
				tenant := tenantOf(c.nodes[0], c.nodes[1])
				s.warmUp(c, users, tenant)
				cut, to := c.nodes[tt.cut], c.nodes[tt.asked].client
				c.network.Partition(addresses(cut), []string{crmAddr})
				atRate(20, 10*time.Second, func(i int) error { return wantYes(c.ask(cut.client), tenant, i) })
				if !cut.isReady() || !cut.says("the origin does not answer at "+crmAddr) {
					c.Error(cut.Readiness())
				}

				user := 200
				for _, decide := range []decider{c.ask(to), c.ask(to.WithCurrent())} {
					request := func(i int) error { return wantYes(decide, tenant, user+i) }
					atRate(20, 10*time.Second, request).wantAllWithin(c, 3*crmLatency)
					user += 200
				}
				for i := range 3 { // rare callers, and tenants that no node has seen
					time.Sleep(20 * time.Second)
					cold := tenantNamed(fmt.Sprint("cold", i, "-"), c.nodes[0], c.nodes[1])
					s.add(cold, 5)
					request := func(int) error { return wantYes(c.ask(to), cold, 0) }
					atRate(1, time.Second, request).wantAllWithin(c, 5*crmLatency)
				}

				c.network.Heal()
				request := func(i int) error { return wantYes(c.ask(cut.client), tenant, user+i) }
				atRate(20, 5*time.Second, request).wantAllWithin(c, 3*crmLatency)
				if cut.says("the origin") {
					c.Error(cut.Readiness())
				}
			})
		})
	}
}

// Without Redis, the lists last 4 s. The second owner leaves them to the first.
func TestNoCallerWaitsForTheProbeOfALeader(t *testing.T) {
	withCRM(t, 2, "kinds: {preset: crm-live}", func(c *testCluster, s *crmService) {
		leader, second := c.nodes[0], c.nodes[1]
		tenant := tenantOf(leader, second)
		s.warmUp(c, 20, tenant)
		c.bus.refuse(leader)
		c.bus.refuse(second)
		c.network.Partition(addresses(leader), []string{crmAddr})
		decide := c.ask(leader.client)
		atRate(20, 10*time.Second, func(i int) error { return wantYes(decide, tenant, i%20) })
		for range 5 {
			time.Sleep(time.Minute)
			request := func(int) error {
				_, err := second.client.Get(c.Context(), tenant, "user-status", "u0")
				return err
			}
			atRate(1, time.Second, request).wantAllWithin(c, 2*crmLatency)
		}
	})
}

// Nobody has read since the outage, so all breakers are still open.
func TestFirstCallerAfterAnOutageGetsAnAnswer(t *testing.T) {
	t.Parallel()
	for asked := range 3 {
		t.Run(fmt.Sprint("node ", asked), func(t *testing.T) {
			withCRM(t, 3, "", func(c *testCluster, s *crmService) {
				tenant := tenantOf(c.nodes[0], c.nodes[1])
				s.warmUp(c, 1000, tenant)
				decide := c.ask(c.nodes[asked].client)
				c.network.Partition(addresses(c.nodes...), []string{crmAddr})
				atRate(20, 10*time.Second, func(i int) error { return wantYes(decide, tenant, i) })
				time.Sleep(defaults.Origin.MaxLag + defaults.Coherence.Bound)
				c.network.Heal()
				if !c.nodes[0].origin.IsDown() || !c.nodes[1].origin.IsDown() {
					c.Fatal("a breaker has closed without a caller")
				}
				if err := wantYes(decide, tenant, 999); err != nil {
					c.Error(err)
				}
			})
		})
	}
}

// The reads of one tenant open no breaker for the whole origin.
func TestSilentOriginOfOneTenantIsATrouble(t *testing.T) {
	withCRM(t, 1, "", func(c *testCluster, s *crmService) {
		n := c.nodes[0]
		s.warmUp(c, 1000, "a", "b")
		s.edit("a", func(t *crmTenant) { t.hangs = true })
		ask := func(tenants ...string) {
			atRate(10, 15*time.Second, func(i int) error {
				return wantYes(c.ask(n.client), tenants[i%len(tenants)], i)
			})
		}
		ask("a", "b")
		if n.says("the origin does not answer") {
			c.Error("while it answers another tenant:", n.origin.Degraded())
		}
		s.setLatency(time.Minute)
		ask("a")
		if !n.says("the origin does not answer") {
			c.Error(n.Readiness())
		}
	})
}

func TestOldFailureOfTheOriginIsNoTrouble(t *testing.T) {
	withCRM(t, 1, "", func(c *testCluster, s *crmService) {
		n := c.nodes[0]
		s.add("a", 100)
		c.network.Partition(addresses(n), []string{crmAddr})
		atRate(5, 5*time.Second, func(i int) error { return wantYes(c.ask(n.client), "a", i) })
		if !n.says("the origin does not answer") {
			c.Error(n.Readiness())
		}
		c.network.Heal()
		c.await(2*time.Minute, "no trouble", func() bool { return !n.says("the origin") })
	})
}

func TestNodeWithoutASeedSaysSo(t *testing.T) {
	inBubble(t, 0, func(c *testCluster) {
		n := c.start(2)
		c.await(time.Minute, "the log has the trouble", func() bool {
			return strings.Contains(n.logs.String(), `trouble" error="this node has reached no seed`)
		})
		if !n.isReady() || !n.says("this node has reached no seed") {
			c.Error(n.Readiness())
		}
		c.start(1)
		c.await(10*time.Second, "no trouble", func() bool { return !n.says("seed") })
	})
}

func TestCauseOf(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"the origin is overloaded: limit 4, waiting 70": "the origin is overloaded",
		"round 17 of the outbox did not come":           "round of the outbox did not come",
		"unreachable at http://10.0.0.2:7070: no route": "unreachable at http://10.0.0.2:7070",
	} {
		if got := causeOf(text); got != want {
			t.Errorf("causeOf(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestTroublesOfAnotherNodeHaveNoDetailsForATenant(t *testing.T) {
	operator, operatorHash := tokens.Generate()
	tenant, tenantHash := tokens.Generate()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	const entries = `tokens: [{name: a, sha256: %s, tenants: ["*"], scope: admin},
  {name: b, sha256: %s, tenants: [acme], scope: admin}]`
	text := fmt.Appendf(nil, entries, operatorHash, tenantHash)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	inBubble(t, 2, func(c *testCluster) {
		c.nodes[1].queryFailures.set("the query of kind user fails: \xff ann@example.com")
		c.nodes[1].faults.Failed(faults.Fault{Source: "origin", Text: "\xff ann@example.com"})
		c.nodes[1].faults.Failed(faults.Fault{Tenant: "acme", Text: "\xff ann@example.com"})
		h := &hotCluster{testCluster: c, front: c.nodes[0]}
		for method, body := range map[string]string{
			"ListMembers": `{"withDetails":true}`, "GetNode": `{"node":"n2","withDetails":true}`,
			"GetHistory": "{}", "GetTenant": `{"node":"n2","tenant":"acme"}`,
		} {
			for _, token := range []string{operator, tenant, operator} {
				r := h.send("", "/tenantry.v1.ClusterService/"+method, body, "Authorization", "Bearer "+token)
				if r.status != http.StatusOK || strings.Contains(r.body, "ann@") != (token == operator) {
					c.Errorf("%s for the operator %t: %d %.300s", method, token == operator, r.status, r.body)
				}
			}
		}
	}, func(cfg *config.Config) {
		cfg.Auth.Mode = "tokens"
		cfg.Auth.TokensFile = config.File(file)
	})
}
