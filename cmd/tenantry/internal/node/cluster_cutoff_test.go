package node

import (
	"fmt"
	"net/http"
	"strings"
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
	const users, perSecond = 200, 200
	duration := rounds(20 * time.Second)
	mostRequests := 100 + 20*int64(duration.Seconds()) // the budget of useless retries
	// A batch has more items than it reads at once. The owners take less than retry.OwnerPatience
	// for all of them, and the third node adds that once.
	const longestBatch = 2 * time.Second
	// Authorize has 97 of 100 calls, and each other way has one.
	ways := []string{"Authorize", "AuthorizeMany", "Get", "BatchGet"}
	for state, settings := range standIns {
		forEachOutage(t, state, func(t *testing.T, fault http.HandlerFunc) {
			withCRM(t, 3, settings, func(c *testCluster, s *crmService) {
				tenant := s.warmOwners(c, users)
				s.failFor(fault, c.nodes[:2]...)
				third := s.failFor(fault, c.nodes[2])
				time.Sleep(2 * defaults.Coherence.Bound) // the balances expire

				readers := c.readersAt(c.nodes[2], "credit-balance", 40)
				o := atRate(perSecond, duration, func(i int) error {
					way := ways[0]
					if i%100 < len(ways) {
						way = ways[i%100]
					}
					began := time.Now()
					got := readers[way](tenant, i%users)
					took := time.Since(began)
					isStandIn := strings.HasPrefix(got, "STALE") || strings.HasPrefix(got, state)
					if !isStandIn || way == "BatchGet" && took >= longestBatch {
						return fmt.Errorf("%s gets %s after %v", way, got, took)
					}
					return nil
				})
				if o.failed > 0 {
					c.Errorf("%d calls got no stand-in in time: %v", o.failed, o.lastErr)
				}
				if got := third.requests.Load(); got > mostRequests {
					c.Errorf("the third node sent %d requests, want at most %d", got, mostRequests)
				}
			})
		})
	}
}
