package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// These tests check that the copies of the hot cache keep the promise.

const (
	connectAuthorize = "/tenantry.v1.EntitlementService/Authorize"
	hotGateway       = `gateway:
  proxy: nginx
  tenant_from: {header: X-Tenant-Id}
  user_header: X-User
  membership: data
  routes: [{route: "GET /leads", operation: crm.leads.action1}]
`
)

func (h *hotCluster) gateway(user string) reply {
	return h.send(h.tenant, "/v1/gateway", "",
		"X-User", user, "X-Original-Method", "GET", "X-Original-Uri", "/leads")
}

func (h *hotCluster) authorizeMany(user int, options string, operations ...int) reply {
	var names []string
	for _, operation := range operations {
		names = append(names, crmOperationName(operation))
	}
	body, _ := json.Marshal(map[string]any{"userId": crmUserName(user), "operations": names})
	return h.send(h.tenant, "/api/authorize?"+options, string(body))
}

func (h *hotCluster) connect(procedure, fields string) reply {
	return h.send(h.tenant, procedure, fmt.Sprintf(`{"tenant":%q,"userId":"u0",%s}`, h.tenant, fields))
}

// waysToAsk returns functions that ask for a decision, and return the answer as text.
func waysToAsk() map[string]func(*hotCluster) func() string {
	overHTTP := func(ask func(*hotCluster) reply) func(*hotCluster) func() string {
		return func(h *hotCluster) func() string {
			return func() string {
				r := ask(h)
				return fmt.Sprint(r.status, r.header.Get("Tenantry-Cost"), r.body)
			}
		}
	}
	overRedis := func(command string, args ...any) func(*hotCluster) func() string {
		return func(h *hotCluster) func() string {
			c := h.redis()
			return func() string {
				return fmt.Sprint(c.Do(h.Context(), append([]any{command, h.tenant}, args...)...).Val())
			}
		}
	}
	const one, two = "crm.leads.action1", "crm.leads.action0"
	return map[string]func(*hotCluster) func() string{
		"REST":       overHTTP(func(h *hotCluster) reply { return h.authorize(0, 1, "") }),
		"REST batch": overHTTP(func(h *hotCluster) reply { return h.authorizeMany(0, "", 0, 1, 2) }),
		"price": overHTTP(func(h *hotCluster) reply {
			return h.send(h.tenant, "/api/credits/check/"+one, "")
		}),
		"credit check": overHTTP(func(h *hotCluster) reply {
			return h.send(h.tenant, "/api/credits/check/"+one+"?userId=u0&quantity=3", "")
		}),
		"Connect": overHTTP(func(h *hotCluster) reply {
			return h.connect(connectAuthorize, `"operation":"`+one+`"`)
		}),
		"Connect batch": overHTTP(func(h *hotCluster) reply {
			const procedure = "/tenantry.v1.DecisionService/AuthorizeMany"
			return h.connect(procedure, `"operations":["`+one+`","`+two+`"]`)
		}),
		"gateway": overHTTP(func(h *hotCluster) reply { return h.gateway("u0") }),
		"AuthZEN batch": overHTTP(func(h *hotCluster) reply {
			return h.send(h.tenant, "/v1/tenants/"+h.tenant+"/access/v1/evaluations",
				`{"subject":{"type":"user","id":"u0"},"resource":{"type":"lead","id":"7"},`+
					`"evaluations":[{"action":{"name":"`+one+`"}},{"action":{"name":"`+two+`"}}]}`)
		}),
		"Redis":       overRedis("TENANTRY.AUTHORIZE", one, "u0"),
		"Redis batch": overRedis("TENANTRY.AUTHORIZEMANY", "u0", "OPERATIONS", one, two),
	}
}

func TestHotTenantIsDecidedFromCopies(t *testing.T) {
	t.Parallel()
	// Copies have an age, and name the node that has decided. A token has its states in any order.
	varying := regexp.MustCompile(`"(age|asOf|node|epoch|token)": ?"[^"]*"|age_ms:\d+`)
	for name, connect := range waysToAsk() {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, crmLive+hotGateway, 2, func(h *hotCluster) {
				ask := connect(h)
				want := varying.ReplaceAllString(ask(), "")
				h.heat(func() { ask() })
				hits := h.front.metric("tenantry_hot_decisions_total")
				forwards := h.repeatAnswer(ask, want, varying)
				hits = h.front.metric("tenantry_hot_decisions_total") - hits
				if active := h.front.metric("tenantry_active_tenants"); forwards+active > 0 || hits < 10 {
					h.Errorf("%d forwards, %d active tenants, and %d decisions from copies; want 0, 0, and 10",
						forwards, active, hits)
				}
			})
		})
	}
}

func TestDecisionFromCopiesNamesItsNodeAndAge(t *testing.T) {
	withHotCluster(t, crmLive, 1, func(h *hotCluster) {
		h.heatUser(0)
		age := func(options string) (time.Duration, string) {
			var res struct{ Freshness struct{ Age, Node string } }
			r := h.connect(connectAuthorize, `"operation":"crm.leads.action1"`+options)
			_ = json.Unmarshal([]byte(r.body), &res)
			d, _ := time.ParseDuration(res.Freshness.Age)
			return d, res.Freshness.Node
		}
		time.Sleep(2 * time.Second)
		ofCopies, node := age("")
		ofOwner, _ := age(`,"maxAge":"3600s"`)
		if node != h.front.name || ofCopies < ofOwner || ofOwner < 2*time.Second {
			h.Errorf("%s answers with the age %v; want %s, and at least the owner's %v",
				node, ofCopies, h.front.name, ofOwner)
		}
	})
}

func TestStrictQuestionsGoToAnOwner(t *testing.T) {
	withHotCluster(t, crmLive+"decisions: {confirm_no: true}", 1, func(h *hotCluster) {
		h.heat(func() { h.authorizeMany(0, "", 1, 2) })
		h.authorizeMany(0, "", 0) // the cost of the denied operation gets a copy too
		var res struct{ Freshness struct{ Token string } }
		fromCopies := h.connect(connectAuthorize, `"operation":"crm.leads.action1"`)
		_ = json.Unmarshal([]byte(fromCopies.body), &res)
		after := fmt.Sprintf(`"operation":"crm.leads.action1","after":%q`, res.Freshness.Token)
		for name, ask := range map[string]func() reply{
			"current":             func() reply { return h.authorize(0, 1, "&current=true") },
			"a maximum age":       func() reply { return h.authorize(0, 1, "&maxAge=1h") },
			"the token of a copy": func() reply { return h.connect(connectAuthorize, after) },
			"a denial":            func() reply { return h.authorize(0, 0, "") },
			"a current batch":     func() reply { return h.authorizeMany(0, "&current=true", 1) },
			"a denied batch":      func() reply { return h.authorizeMany(0, "", 0) },
		} {
			var r reply
			if h.forwardsDuring(func() { r = ask() }) == 0 || r.status != http.StatusOK {
				h.Errorf("%s: want an answer of the owner, got %d %s", name, r.status, r.body)
			}
		}
		if h.forwardsDuring(func() { h.authorize(0, 1, "") }) > 0 {
			h.Error("the copies have not outlasted those questions")
		}
		if h.forwardsDuring(func() { h.authorizeMany(0, "", 1, 0) }) > 0 {
			h.Error("a batch with a yes went to the owner")
		}
	})
}

func TestChangeEndsACopy(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*hotCluster){
		"an event with a value": func(h *hotCluster) { h.suspend(0, true) },
		"an event without a version": func(h *hotCluster) {
			h.service.edit(h.tenant, func(t *crmTenant) { t.users[0] = crmUser{true, 0, 5, 1, 0} })
			h.bus.publish(h.tenant, "users", `{"data":{"userId":"u0","status":"suspended","roles":[]}}`)
		},
		"an invalidation by an operator": func(h *hotCluster) {
			h.service.edit(h.tenant, func(t *crmTenant) { t.users[0] = crmUser{true, 0, 5, 1, 0} })
			if _, err := h.owner.client.Invalidate(h.Context(), h.tenant, "user-status", "u0"); err != nil {
				h.Fatal(err)
			}
		},
		"a doubt": func(h *hotCluster) {
			h.service.edit(h.tenant, func(t *crmTenant) {
				t.users[0] = crmUser{true, 0, 5, 1, 0}
				t.statusEdits++
			})
			h.bus.publish(h.tenant, "users", "no JSON")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, crmLive, 1, func(h *hotCluster) {
				h.heatUser(0)
				for range 3 { // the change does not wait behind them
					h.service.debit(h.tenant, 0, 1)
					time.Sleep(time.Millisecond)
				}
				change(h)
				time.Sleep(10 * time.Millisecond)
				if r := h.authorize(0, 1, ""); !strings.Contains(r.body, "user_inactive") {
					h.Errorf("got %s", r.body)
				}
			})
		})
	}
}

// The wallet changes during each call to the owner, so only a change can bring its copy.
func TestDebitReplacesACopy(t *testing.T) {
	withHotCluster(t, crmLive, 1, func(h *hotCluster) {
		h.service.edit(h.tenant, func(t *crmTenant) { t.users[0].credits = 1e6 })
		h.owner.peerDelay.Store(int64(60 * time.Millisecond))
		h.second.peerDelay.Store(int64(60 * time.Millisecond))
		spend := func(int) error {
			h.service.debit(h.tenant, 0, 3)
			var got struct{ AvailableCredits int }
			_ = json.Unmarshal([]byte(h.authorize(0, 3, "").body), &got)
			if late := got.AvailableCredits - h.service.user(h.tenant, 0).credits; late > 15 {
				return fmt.Errorf("the balance lacks %d debits", late)
			}
			return nil
		}
		atRate(100, 2*time.Second, spend)
		forwards := h.forwardsDuring(func() {
			atRate(100, 5*time.Second, spend).wantAllWithin(h.testCluster, 0)
		})
		if forwards > 0 {
			h.Errorf("%d of 500 decisions were forwarded", forwards)
		}
	})
}

func TestOwnersVerdictOvertakesTheFeed(t *testing.T) {
	t.Parallel()
	for name, askOwner := range map[string]func(*hotCluster) reply{
		"current":          func(h *hotCluster) reply { return h.authorize(0, 1, "&current=true") },
		"a current batch":  func(h *hotCluster) reply { return h.authorizeMany(0, "current=true", 1, 2) },
		"another batch":    func(h *hotCluster) reply { return h.authorizeMany(0, "", 1, 2) },
		"a partial batch":  func(h *hotCluster) reply { return h.authorizeMany(0, "", 99, 1) },
		"another cost":     func(h *hotCluster) reply { return h.authorize(0, 2, "") },
		"an invented cost": func(h *hotCluster) reply { return h.authorize(0, 99, "&current=true") },
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, crmLive, 1, func(h *hotCluster) {
				h.heatUser(0)
				h.owner.feedDelay.Store(int64(400 * time.Millisecond))
				h.suspend(0, false) // this older change arrives after the verdict
				time.Sleep(10 * time.Millisecond)
				h.suspend(0, true)
				time.Sleep(10 * time.Millisecond)
				if !h.authorize(0, 1, "").isYes() {
					h.Fatal("the feed is not late")
				}
				if r := askOwner(h); !strings.Contains(r.body, "user_inactive") {
					h.Fatalf("the owner says %s", r.body)
				}
				h.wantNoYes(time.Second)
			})
		})
	}
}

func TestOwnersBalanceOvertakesTheFeed(t *testing.T) {
	withHotCluster(t, crmLive, 1, func(h *hotCluster) {
		h.heatUser(0)
		h.owner.feedDelay.Store(int64(400 * time.Millisecond))
		for operation, options := range map[int]string{1: "&current=true", 4: ""} { // the same cost
			h.service.debit(h.tenant, 0, 1)
			time.Sleep(10 * time.Millisecond)
			want := h.authorize(0, operation, options).body
			if h.forwardsDuring(func() { h.authorize(0, 1, "&skipCredits=true") }) > 0 {
				h.Error("the new balance has cost the copies of the user and the role")
			}
			if got := h.authorize(0, 1, "").body; got != want {
				h.Errorf("got %s after %s", got, want)
			}
		}
	})
}

// feedFaults returns ways to keep changes from the hot cache.
func feedFaults() map[string]func(*hotCluster) {
	return map[string]func(*hotCluster){
		"the feed stands still": func(h *hotCluster) { h.owner.feedDelay.Store(int64(9 * time.Second)) },
		"the owner crashes":     func(h *hotCluster) { h.crash(h.owner) },
		"the owner is frozen":   func(h *hotCluster) { go h.pause(h.owner, 8*time.Second) },
		"the owner leaves":      func(h *hotCluster) { go h.leave(h.owner) },
		"the bus is frozen":     func(h *hotCluster) { h.network.Stall(busAddr) },
		"the owners are out of reach": func(h *hotCluster) {
			h.network.Partition(addresses(h.front), addresses(h.owner, h.second))
		},
	}
}

func TestCopiesEndWithinTheBound(t *testing.T) {
	t.Parallel()
	for name, fault := range feedFaults() {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, crmLive, 1, func(h *hotCluster) {
				h.heatUser(0)
				fault(h)
				h.suspend(0, true)
				time.Sleep(defaults.Coherence.Bound)
				for range 20 {
					if r := h.authorize(0, 1, ""); !strings.Contains(r.body, "user_inactive") {
						h.Fatalf("got %s", r.body)
					}
					time.Sleep(500 * time.Millisecond)
				}
			})
		})
	}
}

// Under crm, nobody publishes a debit.
func TestCopyEndsWithItsTTL(t *testing.T) {
	withHotCluster(t, "telemetry: {audit_per_second: 0}", 1, func(h *hotCluster) {
		h.heatUser(0)
		h.service.edit(h.tenant, func(t *crmTenant) { t.users[0] = crmUser{balanceVersion: 1} })
		time.Sleep(5500 * time.Millisecond)
		if r := h.authorize(0, 1, ""); !strings.Contains(r.body, "credits_insufficient") {
			h.Errorf("got %s", r.body)
		}
	})
}

func TestOnlyFreshValuesAreCopied(t *testing.T) {
	withHotCluster(t, crmLive, 1, func(h *hotCluster) {
		h.heatUser(0)
		// The origin contradicts this event, so the status stays in dispute.
		h.bus.publish(h.tenant, "users", `{"data":{"userId":"u0","status":"active","roles":["r2"]}}`)
		for range 10 {
			time.Sleep(300 * time.Millisecond)
			var r reply
			forwards := h.forwardsDuring(func() { r = h.authorize(0, 1, "") })
			if level := r.header.Get("Tenantry-Freshness"); forwards == 0 || level != "provisional" {
				h.Fatalf("a %s answer, with %d forwards: %s", level, forwards, r.body)
			}
		}
	})
}

func TestReloadEndsCopies(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*config.Config){
		"hot_bytes: 0":   func(cfg *config.Config) { cfg.Limits.HotBytes = 0 },
		"other rules":    func(cfg *config.Config) { cfg.Decisions.Unpriced = "free" },
		"another preset": func(cfg *config.Config) { cfg.Kinds.Preset = "crm-events" },
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, crmLive, 1, func(h *hotCluster) {
				h.heatUser(0)
				before := h.front.settings.Load().cfg
				h.reload(h.front, change)
				if h.forwardsDuring(func() { h.authorize(0, 1, "") }) == 0 {
					h.Error("the copies have outlasted the reload")
				}
				time.Sleep(time.Second)
				if bytes := h.front.metric("tenantry_hot_bytes"); bytes != 0 {
					h.Errorf("the hot cache still has %d bytes", bytes)
				}
				h.reload(h.front, func(cfg *config.Config) { *cfg = before })
				h.heatUser(0)
			})
		})
	}
}

// Users change at random, while the feed is late by turns. No answer is beyond the bound, and none
// is older than a current one before it.
func TestCopiesKeepThePromise(t *testing.T) {
	const users = 3
	withHotCluster(t, crmLive, users, func(h *hotCluster) {
		random := h.random("steps")
		var changed, shown [users]time.Time
		for range 3000 {
			user := random.IntN(users)
			isSuspended := h.service.user(h.tenant, user).isSuspended
			switch step := random.IntN(100); {
			case step < 2:
				h.suspend(user, !isSuspended)
				changed[user] = time.Now()
			case step < 4:
				delays := []time.Duration{0, 0, 0, 100 * time.Millisecond, 2 * time.Second}
				h.owner.feedDelay.Store(int64(delays[random.IntN(len(delays))]))
			case step < 12:
				h.service.debit(h.tenant, user, 1)
			case step < 15:
				shown[user] = time.Now()
				h.authorize(user, 1, "&current=true")
			default:
				isDue := time.Since(changed[user]) > defaults.Coherence.Bound ||
					shown[user].After(changed[user])
				if r := h.authorize(user, 1, ""); isDue && r.isYes() == isSuspended {
					h.Fatalf("u%d changed %v ago, and gets %s", user, time.Since(changed[user]), r.body)
				}
			}
			time.Sleep(time.Duration(1+random.IntN(40)) * time.Millisecond)
		}
		if hits := h.front.metric("tenantry_hot_decisions_total"); hits < 100 {
			h.Errorf("copies gave only %d answers", hits)
		}
	})
}

// repeatAnswer asks once a second for 10 s, and returns the number of forwards. Each answer must
// equal the owner's, apart from its varying parts.
func (h *hotCluster) repeatAnswer(ask func() string, want string, varying *regexp.Regexp) int {
	h.Helper()
	return h.forwardsDuring(func() {
		for range 10 {
			if got := varying.ReplaceAllString(ask(), ""); got != want {
				h.Fatalf("copies answer\n%.2000s\nand the owner\n%.2000s", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

// wantNoYes asks for the first user every 10 ms, after the owner has denied that user.
func (h *hotCluster) wantNoYes(period time.Duration) {
	h.Helper()
	const pause = 10 * time.Millisecond
	for waited := time.Duration(0); waited < period; waited += pause {
		if h.authorize(0, 1, "").isYes() {
			h.Fatalf("a yes %v after the owner's no", waited)
		}
		time.Sleep(pause)
	}
}
