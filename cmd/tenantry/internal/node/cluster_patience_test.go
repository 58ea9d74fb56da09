package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestHealthyOwnerAwaitsItsSlowOrigin(t *testing.T) {
	t.Parallel()
	for state, settings := range standIns {
		for _, latency := range []time.Duration{600 * time.Millisecond, 1500 * time.Millisecond} {
			forEachOutage(t, fmt.Sprint(state, " ", latency), func(t *testing.T, fault http.HandlerFunc) {
				withCRM(t, 3, settings, func(c *testCluster, s *crmService) {
					const users = 10
					tenant := s.warmOwners(c, users)
					s.failFor(fault, c.nodes[1])
					s.setLatency(latency)
					for user := range users { // the other owner learns that it has no origin
						time.Sleep(time.Second)
						c.authorizer(c.nodes[1].client)(tenant, user)
					}
					time.Sleep(2 * defaults.Coherence.Bound) // the balances expire
					for user := range users {
						if got := c.authorizer(c.nodes[0].client)(tenant, user); got != "FRESH yes" {
							c.Errorf("user %d gets %s", user, got)
						}
					}
				})
			})
		}
	}
}

// decisionWays ask the front node about a user. They return its words.
func (h *hotCluster) decisionWays() map[string]func(user int) string {
	redis := h.redis()
	post := func(path, body string) func(int) string {
		return func(user int) string {
			r := h.send(h.tenant, path, fmt.Sprintf(body, h.tenant, crmUserName(user), crmOperationName(1)))
			return fmt.Sprint(r.status, r.body)
		}
	}
	redis.Options().ReadTimeout = time.Minute
	redis.Options().MaxRetries = 0
	return map[string]func(int) string{
		"REST": func(user int) string {
			r := h.authorize(user, 1, "")
			return fmt.Sprint(r.status, r.body)
		},
		"Authorize": post("/tenantry.v1.EntitlementService/Authorize",
			`{"tenant":%q,"userId":%q,"operation":%q}`),
		"AuthorizeMany": post("/tenantry.v1.DecisionService/AuthorizeMany",
			`{"tenant":%q,"userId":%q,"operations":[%q]}`),
		"Redis": func(user int) string {
			err := redis.Do(h.Context(), "TENANTRY.AUTHORIZE", h.tenant, crmOperationName(1),
				crmUserName(user)).Err()
			return strings.Replace(fmt.Sprint(err), "TRYAGAIN", "503", 1)
		},
	}
}

func TestDecisionHasOneDeadline(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{2 * time.Second, 3 * time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			withHotCluster(t, fmt.Sprintf("origin: {timeout: %v}", timeout), 100, func(h *hotCluster) {
				h.service.edit(h.tenant, func(t *crmTenant) { t.hangs = true })
				user := 50
				for _, n := range h.nodes {
					for way, ask := range h.at(n).decisionWays() {
						user++
						began := time.Now()
						got := ask(user)
						limit := 2*timeout + 600*time.Millisecond
						if took := time.Since(began); took > limit || !strings.HasPrefix(got, "503") {
							h.Errorf("%s at %s, after %v: %s", way, n.name, took, got)
						}
						time.Sleep(11 * time.Second) // the breakers forget
					}
				}
			})
		})
	}
}

// The first owner has nothing, and takes a timeout to say so. The second would take one for the
// user, and another for the roles.
func TestMemoryStandsInAtTheDeadline(t *testing.T) {
	withHotCluster(t, crmLive, 3, func(h *hotCluster) {
		h.at(h.second).authorize(0, 1, "")
		h.service.failFor(hanging, h.nodes...)
		for _, n := range h.nodes {
			h.bus.refuse(n)
		}
		time.Sleep(defaults.Coherence.Bound + time.Second)
		h.owner.shard.Drop(h.tenant)
		began := time.Now()
		r := h.authorize(0, 1, "&acceptStale=1h")
		if took := time.Since(began); took < 4*time.Second || took > 4600*time.Millisecond || !r.isYes() {
			h.Errorf("after %v: %s", took, r.body)
		}
	})
}

// The hot cache gets each change later than the tracking of the Redis protocol does.
func TestReadAfterAnInvalidationHasTheNewValue(t *testing.T) {
	withHotCluster(t, crmLive, 3, func(h *hotCluster) {
		key := h.tenant + ":user-status:u0"
		reads := h.redis()
		tracking := h.dialRedis(h.front)
		fmt.Fprintf(tracking, "HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX %s:user-status:\r\n", h.tenant)
		awaitLine := func(want string) {
			h.Helper()
			tracking.SetDeadline(time.Now().Add(time.Minute))
			for {
				line, err := tracking.in.ReadString('\n')
				if err != nil {
					h.Fatal(err)
				}
				if strings.TrimSpace(line) == want {
					return
				}
			}
		}
		awaitLine("+OK")
		h.owner.delaysNextFeed.Store(true)
		h.second.delaysNextFeed.Store(true)
		for round := range 10 {
			h.heat(func() { reads.Get(h.Context(), key) })
			isSuspended := round%2 == 0
			h.suspend(0, isSuspended)
			awaitLine(key)
			got := reads.Get(h.Context(), key).Val()
			if strings.Contains(got, "suspended") != isSuspended {
				h.Fatalf("round %d reads %s", round, got)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
