package node

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

// standIns has the settings under which an owner without the origin answers in each state.
var standIns = map[string]string{"STALE": "", "PROVISIONAL": withGrace}

// readersAt returns the four calls of a node, by name. Reads return the state and the value.
// BatchGet also reads a role and some more users, but describes only the given user.
func (c *testCluster) readersAt(n *testNode, kind string, more int) map[string]asker {
	describe := func(e client.Entry, err error) string {
		if err != nil {
			return failureOf(err)
		}
		return fmt.Sprintf("%v %s", e.Freshness.GetState(), e.Value)
	}
	return map[string]asker{
		"Authorize":     c.authorizer(n.client),
		"AuthorizeMany": c.batchAuthorizer(n.client),
		"Get": func(tenant string, user int) string {
			return describe(n.client.Get(c.Context(), tenant, kind, crmUserName(user)))
		},
		"BatchGet": func(tenant string, user int) string {
			items := []client.Item{{Kind: kind, Key: crmUserName(user)}, {Kind: "role", Key: "r0"}}
			for other := range more {
				items = append(items, client.Item{Kind: kind, Key: crmUserName(other)})
			}
			results, err := n.client.BatchGet(c.Context(), tenant, items...)
			if err != nil {
				return failureOf(err)
			}
			return describe(results[0].Entry, results[0].Err)
		},
	}
}

// withCutOffOwners runs a test once both owners of a tenant answer with stand-ins. The third node
// still reaches the origin.
func withCutOffOwners(t *testing.T, state string, fault http.HandlerFunc,
	test func(c *testCluster, s *crmService, tenant string)) {
	const users = 20
	withCRM(t, 3, standIns[state], func(c *testCluster, s *crmService) {
		tenant := s.warmOwners(c, users)
		s.failFor(fault, c.nodes[:2]...)
		time.Sleep(2 * defaults.Coherence.Bound) // the balances expire
		for _, n := range c.nodes[:2] {
			if got := c.authorizer(n.client)(tenant, users-1); got != state+" yes" {
				c.Fatalf("%s answers %s, want %s yes", n.name, got, state)
			}
		}
		test(c, s, tenant)
	})
}

func TestThirdNodeReadsForCutOffOwners(t *testing.T) {
	t.Parallel()
	for state := range standIns {
		forEachOutage(t, state, func(t *testing.T, fault http.HandlerFunc) {
			withCutOffOwners(t, state, fault, func(c *testCluster, _ *crmService, tenant string) {
				readers := c.readersAt(c.nodes[2], "credit-balance", 0)
				for round := range 4 { // the breakers of the owners open meanwhile
					askTogether(readers, tenant, 0, func(way, got string) {
						if !strings.HasPrefix(got, "FRESH") || got == "FRESH no" {
							c.Errorf("%s: call %d gets %s, want FRESH", way, round+1, got)
						}
					})
					time.Sleep(2 * time.Second)
				}
			})
		})
	}
}

// The origin never shows the suspension, so a FRESH yes has the old value.
func TestThirdNodeTrustsNoOriginBehindAnEvent(t *testing.T) {
	t.Parallel()
	const event = `{"version":2,"data":{"userId":"u%d","status":"suspended","roles":["r0"]}}`
	for state := range standIns {
		forEachOutage(t, state, func(t *testing.T, fault http.HandlerFunc) {
			withCutOffOwners(t, state, fault, func(c *testCluster, _ *crmService, tenant string) {
				readers := c.readersAt(c.nodes[2], "user-status", 0)
				for user := range len(readers) {
					c.bus.publish(tenant, "users", fmt.Sprintf(event, user))
				}
				time.Sleep(20 * time.Millisecond) // the event arrives
				for _, call := range []string{"first", "second"} {
					askTogether(readers, tenant, 0, func(way, got string) {
						isNew := got == "FRESH no" || strings.Contains(got, "suspended")
						if strings.HasPrefix(got, "FRESH") && !isNew {
							c.Errorf("%s: the %s call gets %s", way, call, got)
						}
					})
					time.Sleep(time.Second)
				}
			})
		})
	}
}

func TestThirdNodeSparesAnOriginThatIsDownForAll(t *testing.T) {
	t.Parallel()
	const (
		users, perSecond, seconds = 200, 200, 20
		mostRequests              = 100 + 20*seconds // the budget of useless retries
		patience                  = time.Second      // retry.OwnerPatience
	)
	// Authorize has 97 of 100 calls, and each other way has one.
	ways := [...]string{"Authorize", "AuthorizeMany", "Get", "BatchGet"}
	type waits [2][len(ways)]time.Duration // the longest ones in each half of the run
	refusing := answering(http.StatusServiceUnavailable, "")
	for _, tt := range []struct {
		state, name string
		fault       http.HandlerFunc
		forOwners   waits // in ms, measured with a third node that never reads the origin
	}{
		{"STALE", "refuses", refusing, waits{{110, 110, 110, 110}, {40, 40, 40, 40}}},
		{"STALE", "hangs", hanging, waits{{4000, 3000, 205, 600}, {500, 500, 200, 200}}},
		{"PROVISIONAL", "refuses", refusing, waits{{110, 110, 110, 110}, {40, 40, 40, 40}}},
		{"PROVISIONAL", "hangs", hanging, waits{{3000, 3000, 205, 600}, {250, 250, 200, 200}}},
	} {
		t.Run(tt.state+", origin "+tt.name, func(t *testing.T) {
			withCRM(t, 3, standIns[tt.state], func(c *testCluster, s *crmService) {
				tenant := s.warmOwners(c, users)
				owners := s.failFor(tt.fault, c.nodes[:2]...)
				third := s.failFor(tt.fault, c.nodes[2])
				time.Sleep(2 * defaults.Coherence.Bound) // the balances expire

				readers := c.readersAt(c.nodes[2], "credit-balance", 40)
				var mu sync.Mutex
				var slowest waits
				o := atRate(perSecond, seconds*time.Second, func(i int) error {
					half, way := 2*i/(perSecond*seconds), i%100
					if way >= len(ways) {
						way = 0
					}
					began := time.Now()
					got := readers[ways[way]](tenant, i%users)
					mu.Lock()
					defer mu.Unlock()
					slowest[half][way] = max(slowest[half][way], time.Since(began))
					if !strings.HasPrefix(got, "STALE") && !strings.HasPrefix(got, tt.state) {
						return fmt.Errorf("%s gets %s", ways[way], got)
					}
					return nil
				})
				requests := third.requests.Load()
				c.Logf("origin requests: %d of the third node, %d of the owners; waits of %v: %v",
					requests, owners.requests.Load(), ways, slowest)
				if o.failed > 0 {
					c.Errorf("%d calls got no stand-in: %v", o.failed, o.lastErr)
				}
				if requests > mostRequests {
					c.Errorf("the third node sent %d requests, want at most %d", requests, mostRequests)
				}
				for half := range slowest {
					for way, got := range slowest[half] {
						if limit := tt.forOwners[half][way]*time.Millisecond + patience; got > limit {
							c.Errorf("%s waits %v in half %d, want at most %v", ways[way], got, half+1, limit)
						}
					}
				}
			})
		})
	}
}
