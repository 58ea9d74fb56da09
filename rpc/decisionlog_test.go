package rpc_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// records is the log of decisions of one node, or of a whole cluster.
type records struct {
	logBuffer

	seen int // bytes
}

func (r *records) at(level string) rpc.DecisionLog {
	return rpc.DecisionLog{Level: func() string { return level }, Writer: r}
}

// want compares the new records. They lose their time and quotes, and the usual tenant and node.
func (r *records) want(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	shorten := strings.NewReplacer(`"tenant":"t",`, "", `,"node":"n1"`, "", `"`, "", "}\n", "",
		",", " ", "operation\":\"crm.", "", `outcome":`, "", `freshness":`, "")
	for line := range strings.Lines(r.String()[r.seen:]) {
		r.seen += len(line)
		if !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
		_, rest, _ := strings.Cut(line, ",")
		got = append(got, shorten.Replace(rest))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}

const (
	annMay    = "user:ann leads.create yes role:rep cost:3.10 fresh via:"
	annMayNot = "user:ann deals.close no reasons:[operation_not_permitted] roles:[rep viewer] " +
		"cost:3.1000 fresh via:"
	annCreates = "/api/authorize/crm.leads.create?userId=ann"
)

// loggedCluster has a node n1 that the tests ask, and two owners. All share a log.
type loggedCluster struct {
	*testing.T
	*members

	log     records
	gateway rpc.Gateway
}

func inLoggedCluster(t *testing.T, change func(*rpc.Config), test func(c *loggedCluster)) {
	routes, _ := rpc.NewRoutes([]rpc.Route{
		{Pattern: "POST /leads", Operation: "crm.leads.create"},
		{Pattern: "POST /deals", Operation: "crm.deals.close"},
		{Pattern: "GET /leads", Operation: "crm.leads.read", SkipCredits: true},
		{Pattern: "GET /about", Public: true},
	})
	c := &loggedCluster{gateway: rpc.Gateway{
		Proxy: "caddy", TenantHeader: "X-Tenant-Id", UserHeader: "X-User", Routes: routes,
	}}
	bubbleWith(t, 3, func(_ string, cfg *rpc.Config) {
		cfg.DecisionLog = c.log.at("all")
		cfg.Gateway = func() *rpc.Gateway { return &c.gateway }
		if change != nil {
			change(cfg)
		}
	}, func(t *testing.T, ms *members) {
		c.T = t
		c.members = ms
		stale := fresh(`{"status":"active","roles":["rep"]}`)
		stale.State = cache.Stale
		for _, m := range ms.all {
			seedAuthorize(m.node)
			m.node.Set("t", "user-status", "sam", stale)
			m.node.Fail("t", "user-status", "lou", down)
		}
		test(c)
	})
}

// ask sends a request, compares its records, and returns the body of its answer.
func (c *loggedCluster) ask(path, body string, want ...string) string {
	c.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	_, answer := (&harness{url: c.all[0].url}).sendBody(c.T, c.all[0].http, method, path, body,
		"Content-Type", "application/json", "X-Tenant-Id", "t")
	c.log.want(c.T, want...)
	return answer
}

// guard returns the status of the gateway, and the identity for the application.
func (c *loggedCluster) guard(line, user string, headers ...string) string {
	method, target, _ := strings.Cut(line, " ")
	res, _ := c.all[0].rest(c.T, "/v1/gateway", append(headers, "X-Tenant-Id", "t", "X-User", user,
		"X-Forwarded-Method", method, "X-Forwarded-Uri", target, "Cookie", "secret")...)
	return fmt.Sprintf("%d %q %q", res.StatusCode, res.Header["Tenantry-Tenant"],
		res.Header["Tenantry-User"])
}

func (c *loggedCluster) withOlderOwners() {
	for _, m := range c.all[1:] {
		c.withOlderRules(m)
	}
}

func (c *loggedCluster) askTheOwner() {
	c.all[0].node.SetView(rpctest.View{Owns: func(string) bool { return true }})
}

const evaluations = "/v1/tenants/t/access/v1/evaluations"

// batchOf returns a request of AuthZEN. By default, Ann creates a lead.
func batchOf(semantic string, items ...string) string {
	return objectOf(subject("ann"), action("crm.leads.create"), `"resource":{"type":"a","id":"b"}`,
		`"options":{"evaluations_semantic":"`+semantic+`"}`,
		`"evaluations":[{`+strings.Join(items, "},{")+"}]")
}

func TestEachDecisionHasOneRecord(t *testing.T) {
	const both = `"userId":"ann","operations":["crm.leads.create","crm.deals.close"]}`
	for name, prepare := range map[string]func(*loggedCluster){
		"owner":       (*loggedCluster).askTheOwner,
		"forwarded":   func(*loggedCluster) {},
		"older owner": (*loggedCluster).withOlderOwners,
		"hedged": func(c *loggedCluster) {
			c.all[1].Work(150 * time.Millisecond)
			c.all[2].Work(150 * time.Millisecond)
		},
		"no owner": func(c *loggedCluster) {
			c.all[1].Kill()
			c.all[2].Kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLoggedCluster(t, nil, func(c *loggedCluster) {
				prepare(c)
				for _, answer := range []string{
					c.ask(annCreates, "", annMay+"rest"),
					c.ask("/api/authorize", "{"+both, annMay+"rest", annMayNot+"rest"),
					c.ask("/tenantry.v1.EntitlementService/Authorize",
						`{"tenant":"t","userId":"ann","operation":"crm.leads.create"}`, annMay+"rpc"),
					c.ask("/tenantry.v1.DecisionService/AuthorizeMany", `{"tenant":"t",`+both,
						annMay+"rpc", annMayNot+"rpc"),
					c.ask(evaluations, batchOf("execute_all", action("crm.deals.close"), ""),
						annMayNot+"authzen", annMay+"authzen"),
				} {
					if strings.Count(strings.ReplaceAll(answer, " ", ""), `"role":"rep"`) != 1 {
						c.Errorf("want one role in %s", answer)
					}
				}
				c.guard("POST /leads", "ann")
				c.log.want(c.T, annMay+"gateway route:POST /leads")
			})
		})
	}
}

func TestRecordsOfOptionsAndErrors(t *testing.T) {
	inLoggedCluster(t, nil, func(c *loggedCluster) {
		c.ask("/api/credits/check/crm.leads.create", "") // a price
		c.ask("/api/credits/check/crm.leads.create?userId=ann&quantity=20&current=true", "",
			"user:ann leads.create no reasons:[credits_insufficient] quantity:20 cost:62 "+
				"current:true fresh via:rest")
		c.ask("/api/credits/check/crm.leads.create?userId=sam", "",
			"user:sam leads.create no reasons:[balance_unknown] cost:3.10 fresh via:rest")
		c.ask("/api/authorize/crm.a?userId=a%0Ab", "",
			`user:a\u000ab a error reasons:[invalid_argument] via:rest`)
		c.ask("/api/authorize", `{"userId":"lou","operations":["crm.a","crm.b"]}`,
			"user:lou a error reasons:[unavailable] via:rest",
			"user:lou b error reasons:[unavailable] via:rest")
		c.ask("/tenantry.v1.DecisionService/AuthorizeMany",
			`{"tenant":"t","userId":"ann","operations":[`+strings.Repeat(`"a",`, 999)+`"a"]}`,
			"user:ann error reasons:[invalid_argument] via:rpc")

		c.ask(evaluations, batchOf("permit_on_first_permit", "", subject("lou")), annMay+"authzen")
		c.ask(evaluations, batchOf("execute_all", "", subject("lou")),
			"user:ann leads.create error reasons:[unavailable] via:authzen",
			"user:lou leads.create error reasons:[unavailable] via:authzen")
		route := action("GET") + `,"resource":{"type":"route","id":%q}`
		c.gateway.ReportOnly = true // AuthZEN ignores it
		c.ask(evaluations,
			batchOf("execute_all", `"action":7`, fmt.Sprintf(route, "/a"), fmt.Sprintf(route, "/about")),
			"user:ann no reasons:[invalid_argument] via:authzen",
			"user:ann no reasons:[no_route] via:authzen",
			"user:ann yes via:authzen route:GET /about")

		const trace = "0af7651916cd43dd8448eb211c80319c"
		c.all[0].rest(c.T, annCreates, "X-Tenant-Id", "t",
			"Traceparent", "00-"+trace+"-b7ad6b7169203331-01")
		c.log.want(c.T, annMay+"rest trace_id:"+trace)
	})
}

func TestOnlyTheLastTryHasARecord(t *testing.T) {
	confirm := func(c *rpc.Config) {
		c.Node = holdingNode{c.Node.(*rpctest.Node)}
		handlertest.ConfirmNo(c, func() bool { return true })
	}
	inLoggedCluster(t, confirm, func(c *loggedCluster) {
		c.askTheOwner()
		node := c.all[0].node
		node.Set("t", "credit-balance", "ann", fresh(`{"availableCredits":0}`))
		node.Wait = func(ctx context.Context, _ rpctest.Entry) {
			if _, isSecondTry := ctx.Deadline(); isSecondTry {
				seedAuthorize(node)
			}
		}
		c.ask(annCreates, "", annMay+"rest")

		node.Wait = nil
		node.Set("t", "user-status", "ann",
			inDispute(`{"status":"active","roles":["rep"]}`, `{"status":"active","roles":["viewer"]}`))
		c.ask(annCreates, "", "user:ann leads.create no reasons:[operation_not_permitted] "+
			"roles:[viewer] cost:3.10 provisional via:rest")
	})
}

const passesAsPublic = `200 [""] [""]`

func TestReportOnly(t *testing.T) {
	const leads = " via:gateway route:GET /leads"
	inLoggedCluster(t, nil, func(c *loggedCluster) {
		for _, r := range []struct{ line, user, status, record, request string }{
			{"POST /deals?secret", "ann", "403", annMayNot + "gateway route:POST /deals", ""},
			{"GET /leads", "sam", "503", "user:sam leads.read error reasons:[stale] stale" + leads, ""},
			{"GET /leads", "lou", "503", "user:lou leads.read error reasons:[unavailable]" + leads, ""},
			{"GET /leads", "", "401", "leads.read no reasons:[unauthenticated no_user]" + leads, ""},
			{"GET /leads", "..", "403", "user:.. leads.read no reasons:[invalid_argument]" + leads, ""},
			{"PUT /a?secret", "ann", "403", "no reasons:[no_route] via:gateway", " method:PUT path:/a"},
			{"PUT /a;id=b", "ann", "403", "no reasons:[path_refused] via:gateway", " method:PUT path:/a"},
			{"PUT http://u:p@h/a", "ann", "403", "no reasons:[path_refused] via:gateway", " method:PUT"},
			{"PUT /a#b", "ann", "403", "no reasons:[path_refused] via:gateway", " method:PUT path:/a"},
			{"", "ann", "403", "no reasons:[request_refused] via:gateway", ""},
		} {
			c.gateway.ReportOnly = false
			enforced := c.guard(r.line, r.user)
			c.gateway.ReportOnly = true
			reported := c.guard(r.line, r.user)
			if enforced != r.status+" [] []" || reported != passesAsPublic {
				c.Errorf("%s of %q: got %s and %s", r.line, r.user, enforced, reported)
			}
			c.log.want(c.T, r.record, r.record+r.request+" enforced:false")
		}
		got := []string{c.guard("POST /leads", "ann"), c.guard("GET /about", "ann")}
		if !slices.Equal(got, []string{`200 ["t"] ["ann"]`, passesAsPublic}) {
			c.Errorf("a yes and a public route: %s", got)
		}
		c.log.want(c.T, annMay+"gateway route:POST /leads")
	})
}

func TestReportOnlyStillRefuses(t *testing.T) {
	protect := func(c *rpc.Config) { c.Authenticate = callers(t, map[string][]string{"proxy": {"t"}}) }
	inLoggedCluster(t, protect, func(c *loggedCluster) {
		c.gateway.ReportOnly = true
		for _, line := range []string{"POST /leads", "GET /about", "GET /new", "GET /a/../b", ""} {
			if got := c.guard(line, "ann", "Tenantry-Token", "wrong"); got[:3] != "401" {
				c.Errorf("%q with a wrong token: %s", line, got)
			}
			for _, name := range []string{"Tenantry_User", "tenantry.tenant", "Tenantry_Cost", "X_User"} {
				got := c.guard(line, "ann", "Tenantry-Token", "proxy", "X-Http-Method", "PUT", name, "1")
				if got[:3] != "403" {
					c.Errorf("%q with %s: %s", line, name, got)
				}
			}
		}
		if log := c.log.String(); strings.Count(log, "\n") != 20 || strings.Contains(log, "enforced") {
			c.Errorf("want an enforced no for each imitation:\n%s", log)
		}
	})
}

func TestReportOnlyWaitsBriefly(t *testing.T) {
	limit := func(c *rpc.Config) { c.Limits.TenantRate = slowly }
	for name, prepare := range map[string]func(*loggedCluster){
		"origin": (*loggedCluster).askTheOwner,
		"owners": func(c *loggedCluster) {
			c.all[1].Freeze()
			c.all[2].Freeze()
		},
	} {
		inLoggedCluster(t, limit, func(c *loggedCluster) {
			c.gateway.ReportOnly = true
			c.all[0].node.Wait = hang(c.T)
			prepare(c)
			for range 20 {
				start := time.Now()
				got := c.guard("GET /leads", "new")
				if took := time.Since(start); got != passesAsPublic || took > 250*time.Millisecond {
					c.Errorf("with hanging %s: %s after %v", name, got, took)
				}
			}
			log := c.log.String()
			if !strings.Contains(log, `["timeout"]`) || !strings.Contains(log, `["tenant_rate"]`) {
				c.Errorf("with hanging %s:\n%s", name, log)
			}
		})
	}
}

func TestStaleYesesAreCounted(t *testing.T) {
	reg := prometheus.NewRegistry()
	inLoggedCluster(t, func(cfg *rpc.Config) {
		if cfg.Process.Name == "n1" {
			cfg.Registerer = reg
		}
	}, func(c *loggedCluster) {
		for _, user := range []string{"ann", "sam", "lou"} { // fresh, stale, and unavailable
			for _, operation := range []string{"crm.leads.read", "crm.deals.close"} { // yes, and no
				c.all[0].rest(c.T, "/api/authorize/"+operation+"?skipCredits=true&userId="+user,
					"X-Tenant-Id", "t")
			}
			for _, c.gateway.MembershipInData = range []bool{false, true} {
				c.guard("GET /leads", user)
			}
		}
		var got float64
		families, _ := reg.Gather()
		for _, f := range families {
			if f.GetName() == "tenantry_stale_yeses_total" {
				got = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		if got != 3 {
			c.Errorf("%v stale yeses, want one of REST and two of the gateway", got)
		}
	})
}
