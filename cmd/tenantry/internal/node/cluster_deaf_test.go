package node

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

const withGrace = "coherence: {grace: 5m}"

// forEachOutage runs a test with an origin that refuses reads, and with one that hangs.
func forEachOutage(t *testing.T, name string, test func(t *testing.T, fault http.HandlerFunc)) {
	refusing := answering(http.StatusServiceUnavailable, "")
	t.Run(name+", origin refuses", func(t *testing.T) { test(t, refusing) })
	t.Run(name+", origin hangs", func(t *testing.T) { test(t, hanging) })
}

// warmOwners returns a tenant of the first two nodes, which both have the balances of all its
// users. A balance lasts 5 s, so a decision during an outage soon needs a stand-in.
func (s *crmService) warmOwners(c *testCluster, users int) string {
	tenant := tenantOf(c.nodes[0], c.nodes[1])
	s.warmUp(c, users, tenant)
	for _, n := range c.nodes[:2] {
		request := func(user int) error { return wantYes(c.ask(n.client), tenant, user) }
		atRate(users, time.Second, request).wantAllWithin(c, time.Second)
	}
	return tenant
}

// asker makes one call about a user, and returns words such as "FRESH yes" or "unavailable".
type asker func(tenant string, user int) string

func verdictOf(a client.Authorization, err error) string {
	switch {
	case err != nil:
		return failureOf(err)
	case a.Allowed:
		return a.Freshness.GetState().String() + " yes"
	}
	return a.Freshness.GetState().String() + " no"
}

// failureOf counts a limit as unavailable, because reads that hang fill the tenant's limit.
func failureOf(err error) string {
	if _, ok := errors.AsType[*client.UnavailableError](err); ok || errors.Is(err, client.ErrLimit) {
		return "unavailable"
	}
	return err.Error()
}

// authorizer accepts a stale yes, so that a test sees which answer the nodes have chosen.
func (c *testCluster) authorizer(to *client.Client) asker {
	to = to.WithAcceptStale(time.Hour)
	return func(tenant string, user int) string {
		return verdictOf(to.Authorize(c.Context(), tenant, crmOperationName(1), crmUserName(user)))
	}
}

func (c *testCluster) batchAuthorizer(to *client.Client) asker {
	to = to.WithAcceptStale(time.Hour)
	return func(tenant string, user int) string {
		operations := []string{crmOperationName(1), crmOperationName(2)}
		all, err := to.AuthorizeMany(c.Context(), tenant, operations, crmUserName(user))
		if err != nil {
			return failureOf(err)
		}
		all[0].Allowed = all[0].Allowed || all[1].Allowed
		return verdictOf(all[0], nil)
	}
}

// askersEverywhere returns the ways to ask for a decision, by name. Nodes have the given names.
func (c *testCluster) askersEverywhere(names ...string) map[string]asker {
	library := func(cfg client.Config) asker {
		cfg.Transport = c.transport
		cfg.Logger = slog.New(slog.DiscardHandler)
		to, err := client.New(cfg)
		if err != nil {
			c.Fatal(err)
		}
		c.cleanups = append(c.cleanups, to.Close)
		return c.authorizer(to)
	}
	askers := make(map[string]asker)
	var urls []string
	for i, n := range c.nodes {
		url := "http://" + n.RPC()
		urls = append(urls, url)
		askers["Authorize at the "+names[i]] = c.authorizer(n.client)
		askers["AuthorizeMany at the "+names[i]] = c.batchAuthorizer(n.client)
		askers["near cache at the "+names[i]] = library(client.Config{
			Nodes: []string{url}, NearCache: client.NearCache{Tenants: []string{"*"}},
		})
	}
	askers["library with all nodes"] = library(client.Config{Nodes: urls})
	askers["library with routes"] = library(client.Config{Nodes: urls, Route: true})
	return askers
}

// askTogether calls all askers at once. Each has a user of its own, from number first on, so that
// no call profits from another.
func askTogether(askers map[string]asker, tenant string, first int, check func(way, got string)) {
	var callers sync.WaitGroup
	for i, way := range slices.Sorted(maps.Keys(askers)) {
		callers.Go(func() { check(way, askers[way](tenant, first+i)) })
	}
	callers.Wait()
}

// invalidateUser publishes a version of a user without its value.
func (s *crmService) invalidateUser(tenant, topic string, user, version int) {
	s.bus.publish(tenant, topic, fmt.Sprintf(`{"version":%d,"data":{"userId":"u%d"}}`, version, user))
}

func TestDeafOwnerAllowsNobodyAgainstAnEvent(t *testing.T) {
	t.Parallel()
	const anns, bobs, others, users = 0, 20, 40, 100 // the first user of each group, and the end
	run := func(c *testCluster, s *crmService, fault http.HandlerFunc, deaf int, event, when string) {
		tenant := s.warmOwners(c, users)
		names := []string{"hearing owner", "hearing owner", "non-owner"}
		names[deaf] = "deaf owner"
		askers := c.askersEverywhere(names...)
		s.failFor(fault, c.nodes...)
		c.bus.refuse(c.nodes[deaf])
		time.Sleep(2 * defaults.Coherence.Bound) // the deaf owner has nothing FRESH left

		var burst sync.WaitGroup
		defer burst.Wait()
		if when == "in a burst" { // it uses up the retry budgets, and lasts beyond the first calls
			for _, n := range c.nodes {
				request := func(i int) error { return wantYes(c.ask(n.client), tenant, others+i%60) }
				burst.Go(func() { atRate(100, 4*time.Second, request) })
			}
			time.Sleep(3500 * time.Millisecond)
		}
		for ann := range bobs {
			if event == "value" {
				s.changeUser(tenant, ann, func(u *crmUser) { u.isSuspended = true })
			} else {
				s.invalidateUser(tenant, "users", ann, 2)
			}
		}
		time.Sleep(20 * time.Millisecond) // the event arrives
		if when == "after a minute" {
			time.Sleep(time.Minute)
		}
		for call := range 5 {
			askTogether(askers, tenant, anns, func(way, got string) {
				if got != "unavailable" && !strings.HasSuffix(got, " no") {
					c.Errorf("%s: Ann's call %d gets %s, want a no or unavailable", way, call+1, got)
				}
			})
			time.Sleep(13 * time.Millisecond) // out of step with the burst and the refill of a budget
		}
		askTogether(askers, tenant, bobs, func(way, got string) {
			if got != "PROVISIONAL yes" {
				c.Errorf("%s: Bob gets %s, want PROVISIONAL yes", way, got)
			}
		})
	}
	for deaf, owner := range []string{"first", "second"} {
		for _, event := range []string{"invalidation", "value"} {
			for _, when := range []string{"at once", "after a minute", "in a burst"} {
				name := fmt.Sprintf("%s is deaf, %s, %s", owner, event, when)
				forEachOutage(t, name, func(t *testing.T, fault http.HandlerFunc) {
					withCRM(t, 3, withGrace, func(c *testCluster, s *crmService) {
						run(c, s, fault, deaf, event, when)
					})
				})
			}
		}
	}
}

// Only the first owner gets calls after the event, so the second may still know of a change.
func TestGraceCoversAChangeThatOneOwnerHasRead(t *testing.T) {
	t.Parallel()
	const users = 20
	for _, topic := range []string{"users", "credit-balances"} {
		forEachOutage(t, topic, func(t *testing.T, fault http.HandlerFunc) {
			withCRM(t, 3, withGrace, func(c *testCluster, s *crmService) {
				tenant := s.warmOwners(c, users)
				askers := c.askersEverywhere("first owner", "second owner", "non-owner")
				if topic == "credit-balances" { // the second owner trusts no stand-in for its invalid one
					maps.DeleteFunc(askers, func(way string, _ asker) bool {
						return strings.HasSuffix(way, "second owner") || way == "library with all nodes"
					})
				}
				for user := range users {
					s.edit(tenant, func(t *crmTenant) {
						t.users[user].statusVersion++
						t.users[user].balanceVersion++
						t.statusEdits++
					})
					s.invalidateUser(tenant, topic, user, 2)
				}
				time.Sleep(time.Second)
				request := func(user int) error { return wantYes(c.ask(c.nodes[0].client), tenant, user) }
				atRate(users, time.Second, request).wantAllWithin(c, time.Second)
				time.Sleep(30 * time.Second)

				s.failFor(fault, c.nodes...)
				for _, call := range []string{"first", "second"} {
					askTogether(askers, tenant, 0, func(way, got string) {
						if got != "PROVISIONAL yes" {
							c.Errorf("%s: the %s call gets %s, want PROVISIONAL yes", way, call, got)
						}
					})
				}
			})
		})
	}
}
