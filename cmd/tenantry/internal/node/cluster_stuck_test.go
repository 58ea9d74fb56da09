package node

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

// stuckUsers has a user for each way of [testCluster.askersBesideOwners].
const stuckUsers = 5

// replicaOf returns an origin that has the first version of a tenant, and publishes nothing.
func (s *crmService) replicaOf(tenant string, users int) *crmService {
	replica := &crmService{
		workers: s.workers, latency: crmLatency, tenants: make(map[string]*crmTenant),
	}
	replica.add(tenant, users)
	return replica
}

// askersBesideOwners returns the decisions and the reads of a status at the third node.
func (c *testCluster) askersBesideOwners() map[string]asker {
	const near = "near cache at the third node"
	askers := c.readersAt(c.nodes[2], "user-status", 0)
	askers[near] = c.askersEverywhere("first owner", "second owner", "third node")[near]
	return askers
}

func TestThirdNodeTrustsNoStuckReplica(t *testing.T) {
	t.Parallel()
	suspend := func(s *crmService, tenant string, user int) {
		s.changeUser(tenant, user, func(u *crmUser) { u.isSuspended = true })
	}
	invalidate := func(s *crmService, tenant string, user int) {
		s.invalidateUser(tenant, "users", user, 2)
	}
	remove := func(s *crmService, tenant string, user int) {
		s.edit(tenant, func(t *crmTenant) { t.users = t.users[:min(len(t.users), user)] })
		s.bus.publish(tenant, "users", `{"data":{"userId":"`+crmUserName(user)+`"}}`)
	}
	for name, test := range map[string]struct {
		change      func(s *crmService, tenant string, user int)
		isConfirmed bool // the owners still see it at the origin
	}{
		"a suspension":           {suspend, false},
		"a confirmed suspension": {suspend, true},
		"an invalidation":        {invalidate, false},
		"a confirmed removal":    {remove, true},
	} {
		for state, settings := range standIns {
			forEachOutage(t, name+", "+state, func(t *testing.T, fault http.HandlerFunc) {
				withCRM(t, 3, settings, func(c *testCluster, s *crmService) {
					tenant := s.warmOwners(c, 1+stuckUsers)
					s.failFor(s.replicaOf(tenant, 1+stuckUsers).ServeHTTP, c.nodes[2])
					if !test.isConfirmed {
						s.failFor(fault, c.nodes[:2]...)
					}
					for user := 1; user <= stuckUsers; user++ {
						test.change(s, tenant, user)
					}
					time.Sleep(time.Second) // the events arrive
					if test.isConfirmed {
						for _, owner := range c.nodes[:2] {
							for user := 1; user <= stuckUsers; user++ {
								c.authorizer(owner.client)(tenant, user)
							}
						}
					}
					s.failFor(fault, c.nodes[:2]...)
					c.bus.refuse(c.nodes[0])
					c.bus.refuse(c.nodes[1])

					askers := c.askersBesideOwners()
					// The claims of the events end after 10 s, and the stand-ins after 5 minutes.
					pauses := []time.Duration{0, 15 * time.Second, 30 * time.Second}
					if name == "a suspension" && state == "STALE" {
						pauses = append(pauses, 5*time.Minute)
					}
					for _, pause := range pauses {
						time.Sleep(pause)
						askTogether(askers, tenant, 1, func(way, got string) {
							if strings.HasSuffix(got, " yes") || strings.Contains(got, `"active"`) {
								c.Errorf("%s, after a pause of %v: got %s", way, pause, got)
							}
						})
					}
				})
			})
		}
	}
}

func TestThirdNodeTakesAHigherVersion(t *testing.T) {
	withCRM(t, 3, "", func(c *testCluster, s *crmService) {
		tenant := s.warmOwners(c, stuckUsers)
		for _, isSuspended := range []bool{true, false} {
			for user := range stuckUsers {
				s.changeUser(tenant, user, func(u *crmUser) { u.isSuspended = isSuspended })
			}
			time.Sleep(time.Second) // the first events arrive
			s.failFor(answering(http.StatusServiceUnavailable, ""), c.nodes[:2]...)
			c.bus.refuse(c.nodes[0])
			c.bus.refuse(c.nodes[1])
			time.Sleep(15 * time.Second)
		}
		askTogether(c.askersBesideOwners(), tenant, 0, func(way, got string) {
			isActive := strings.HasPrefix(got, "FRESH") && strings.Contains(got, `"active"`)
			if got != "FRESH yes" && !isActive {
				c.Errorf("%s: got %s, want the restored user as FRESH", way, got)
			}
		})
	})
}

// With a near cache, the question travels in the session.
func TestCutOffNodeRefusesAStaleYes(t *testing.T) {
	withCRM(t, 3, "", func(c *testCluster, s *crmService) {
		tenant := s.warmOwners(c, 1)
		s.failFor(answering(http.StatusServiceUnavailable, ""), c.nodes...)
		time.Sleep(2 * defaults.Coherence.Bound) // the balance expires
		for _, n := range c.nodes {
			for _, near := range []client.NearCache{{}, {Tenants: []string{"*"}}} {
				lib, err := client.New(client.Config{
					Nodes: []string{"http://" + n.RPC()}, Transport: c.transport, NearCache: near,
				})
				if err != nil {
					c.Fatal(err)
				}
				c.cleanups = append(c.cleanups, lib.Close)
				_, err = lib.Authorize(c.Context(), tenant, crmOperationName(1), crmUserName(0))
				if !errors.Is(err, client.ErrStale) {
					c.Errorf("%s with %+v: got %v, want ErrStale", n.name, near, err)
				}
				if got := c.authorizer(lib)(tenant, 0); got != "STALE yes" {
					c.Errorf("%s with %+v: got %s, want the accepted yes", n.name, near, got)
				}
			}
		}
	})
}
