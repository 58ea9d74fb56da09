package acceptance

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// TestProxies runs the configurations of docs/gateway.md in the proxies that PROXIES names.
// "make acceptance PART=proxies" installs the default ones.
func TestProxies(t *testing.T) {
	for name := range strings.FieldsSeq(cmp.Or(os.Getenv("PROXIES"), "nginx caddy ingress-nginx")) {
		t.Run(name, func(t *testing.T) {
			g := startGuardedApp(t, name, "  jwt:", "  token_cookie: session\n  jwt:")
			proxy := g.StartProxy(g.Node.URL)
			g.checkDecisions(proxy)
			g.checkOddPaths(proxy)
			g.checkWithoutHost(proxy)
			g.checkTokens(proxy)
			g.checkBrowser(proxy)
			g.checkReload(proxy)
			if err := g.Node.Kill(); err != nil {
				t.Fatal(err)
			}
			for _, line := range []string{"GET /public/a", "POST /orgs/123/leads"} {
				if got := g.send(proxy, line, g.Login("123", "user-1")); got[0] != '5' {
					t.Errorf("%s with a dead node: %s", line, got)
				}
			}
		})
		t.Run(name+" with the tenant in the host", func(t *testing.T) { checkTenantInHost(t, name) })
		t.Run(name+" with the tenant in a header", func(t *testing.T) { checkTenantInHeader(t, name) })
		t.Run(name+" with report_only", func(t *testing.T) { checkReportOnly(t, name) })
	}
	t.Run("300 routes", checkLargeAPI)
	t.Run("strangers", checkStrangers)
}

const page = gatewaytest.PageOrigin

// The request of the page's second route, and its answer for user-1.
const (
	readLead = "GET /orgs/123/leads/7"
	mayRead  = "200 123|user-1|0|fresh||"
)

func (g *guardedApp) checkDecisions(proxy string) {
	permitted, unknown := g.Login(123, "user-1"), g.Login("123", "nobody")
	forged := func(more ...string) []string {
		return append(more, "Tenantry-User: root", "Tenantry-Tenant: 9", "Tenantry-Cost: -5",
			"Tenantry-Freshness: forged", "Tenantry-Token: forged", "X-Original-URI: /public/a",
			"X-Original-Method: GET", "X-Forwarded-Uri: /public/a", "X-Forwarded-Method: GET",
			"X-Original-URL: http://a/public/a")
	}
	for _, c := range []struct {
		line    string
		headers []string
		want    string
	}{
		{"POST /orgs/123/leads", []string{permitted}, "200 123|user-1|2.5|fresh||"},
		{"GET /orgs/123/leads/7?userId=x", []string{permitted}, mayRead},
		{readLead, []string{unknown}, "403 user_unknown"},
		{readLead, []string{g.Login([]string{"124", "123"}, "user-1")}, mayRead},
		{"GET /orgs/124/leads/7", []string{permitted}, "403 tenant_mismatch"},
		{"GET /", nil, "200 ||0|fresh||"},
		{"GET /admin/users", nil, "403 no_route"},
		{
			"POST /orgs/123/leads",
			forged(permitted, "Connection: Tenantry-Cost,tenantry-user,Tenantry-Tenant,Tenantry-Freshness"),
			"200 123|user-1|2.5|fresh||",
		},
		{readLead, []string{g.Login("12*", "user-1")}, "401 unauthenticated"},
		{readLead, []string{"Authorization: Bearer " + g.ProxyToken}, "401 unauthenticated"},
		{"DELETE /orgs/123/leads/7", []string{permitted}, "403 no_route"},
		{readLead, []string{permitted, "X-HTTP-Method-Override: PUT"}, "403 method_refused"},
		{"POST /orgs/123/leads?_method=PUT", []string{permitted}, "403 method_refused"},
		{"POST /orgs/123/leads", forged(), "401 unauthenticated"},
		{readLead, forged(unknown), "403 user_unknown"},
		{readLead, forged(permitted), mayRead},
		{"GET /public/a", forged(), "200 ||0|fresh||"},
	} {
		g.expect(proxy, c.want, c.line, c.headers...)
	}
}

// checkOddPaths accepts any refusal, because some proxies refuse or clean a path themselves.
func (g *guardedApp) checkOddPaths(proxy string) {
	const lead = "orgs/123/leads/7"
	for _, path := range []string{
		"/public/../" + lead, "/public/%2e%2e/" + lead, "/public/..%2f" + lead, "//" + lead,
		"/public/%252e%252e/" + lead, "/public/..;/" + lead, `/public/..\` + lead,
		"/public/..%5C" + lead, "/" + strings.ToUpper(lead), "/" + lead + "/",
	} {
		if got := g.send(proxy, "GET "+path); got[0] != '4' {
			g.Errorf("%s: %s", path, got)
		}
	}
}

// checkWithoutHost also names the host in the URL alone, which nginx treats like HTTP/3.
func (g *guardedApp) checkWithoutHost(proxy string) {
	for _, site := range []string{"http://" + proxy, ""} {
		lead := "GET " + site + "/orgs/123/leads/7" + withoutHost
		if site == "" && g.ProxyName == "caddy" { // no site matches, so Caddy itself answers
			g.expect(proxy, "200 ", lead)
			continue
		}
		g.expect(proxy, "200 ||0|fresh||", "GET "+site+"/public/a"+withoutHost)
		g.expect(proxy, mayRead, lead, g.Login("123", "user-1"))
		g.expect(proxy, "403 user_unknown", lead, g.Login("123", "nobody"))
		g.expect(proxy, "401 unauthenticated", lead)
	}
}

func (g *guardedApp) checkReload(proxy string) {
	g.Node.Reload("/public/{rest...}", "/{rest...}")
	nodetest.Until(g, "the new route is public", func() bool {
		return g.send(proxy, "GET /new")[0] == '2'
	})
}

func (g *guardedApp) checkTokens(proxy string) {
	sign := func(audience string, groupBytes int) string {
		return g.Sign(map[string]any{
			"iss": "https://login.example.com/", "aud": audience, "org": 123, "sub": "user-1",
			"groups": strings.Repeat("g", groupBytes),
		})
	}
	g.expect(proxy, mayRead, readLead, "Authorization: Bearer "+sign("web", 24_000))
	g.expect(proxy, mayRead, readLead, "Cookie: a=b; session="+sign("web", 0))
	for reason, token := range map[string]string{
		"audience": sign("other", 0), "too_long": sign("web", 25_000),
	} {
		g.expect(proxy, "401 unauthenticated", readLead, "Authorization: Bearer "+token)
		series := fmt.Sprintf("tenantry_gateway_unauthenticated_total{reason=%q} 1\n", reason)
		_, metrics := g.exchange(strings.TrimPrefix(g.Node.Admin, "http://"), "GET /metrics", "",
			"Authorization: Bearer "+g.ProxyToken)
		if !strings.Contains(metrics, series) {
			g.Errorf("the metrics lack %s", series)
		}
	}
}

func (g *guardedApp) checkBrowser(proxy string) {
	permitted := g.Login("123", "user-1")
	allowed := func(res *http.Response, what string) string {
		return strings.ToLower(strings.Join(res.Header.Values("Access-Control-Allow-"+what), ","))
	}
	for origin, want := range map[string]string{page: page, "https://other.example": ""} {
		res, _ := g.exchange(proxy, "OPTIONS /orgs/123/leads", "", "Origin: "+origin,
			"Access-Control-Request-Method: POST", "Access-Control-Request-Headers: authorization")
		passes := res.StatusCode < 300 && strings.Contains(allowed(res, "Methods"), "post") &&
			strings.Contains(allowed(res, "Headers"), "authorization")
		reachedApp := res.Header.Get("X-Size") != ""
		if allowed(res, "Origin") != want || (origin == page && !passes) || reachedApp {
			g.Errorf("the preflight of %s: %s %v", origin, res.Status, res.Header)
		}
	}
	for status, header := range map[int]string{
		200: permitted, 401: "Accept: */*", 403: g.Login("123", "nobody"),
	} {
		res, _ := g.exchange(proxy, readLead, "", "Origin: "+page, header)
		isReadable := allowed(res, "Origin") == page && allowed(res, "Credentials") == "true" &&
			strings.Contains(res.Header.Get("Access-Control-Expose-Headers"), "Tenantry-Reasons")
		if res.StatusCode != status || !isReadable {
			g.Errorf("a page must be able to read a %d: %s %v", status, res.Status, res.Header)
		}
	}

	res, _ := g.exchange(proxy, "POST /orgs/123/leads", strings.Repeat("x", 20<<20), permitted)
	if res.Header.Get("X-Size") != fmt.Sprint(20<<20) {
		g.Errorf("an upload of 20 MiB: %s %v", res.Status, res.Header)
	}

	if g.ProxyName != "traefik" { // the application would answer an upgrade with 400
		g.expect(proxy, mayRead, readLead, permitted, "Connection: Upgrade", "Upgrade: h2c")
	}
	config, _ := websocket.NewConfig("ws://"+proxy+"/orgs/123/leads/7", page)
	if _, err := config.DialContext(g.Context()); err == nil {
		g.Error("a WebSocket opens without a token")
	}
	config.Header.Set("Cookie", "session="+strings.TrimPrefix(permitted, "Authorization: Bearer "))
	socket, err := config.DialContext(g.Context())
	if err != nil {
		g.Fatal(err)
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(time.Minute))
	websocket.Message.Send(socket, "hello")
	var echo string
	if err := websocket.Message.Receive(socket, &echo); echo != "hello" {
		g.Errorf("the WebSocket returns %q: %v", echo, err)
	}
}

func checkTenantInHost(t *testing.T, name string) {
	g := startGuardedApp(t, name, "routes:", "tenant_from: {host: '{tenant}.example.com'}\n  routes:",
		"/orgs/{tenant}", "")
	proxy, user := g.StartProxy(g.Node.URL), g.Login("123", "user-1")
	const line, own, other = "GET /leads/7", "123.example.com", "124.example.com"
	g.expect(proxy, mayRead, line, user, "Host: 123.Example.com:8080")
	g.expect(proxy, "403 tenant_missing", line, user)
	g.expect(proxy, "403 tenant_mismatch", line, user, "Host: "+other)
	g.expect(proxy, "403 tenant_mismatch", line, user, "Host: "+other, "X-Forwarded-Host: "+own,
		"X-Original-Host: "+own, "X-Original-URL: http://"+own+"/leads/7")
	g.expect(proxy, "403 request_refused", line, user, "Host: "+own, "Forwarded: host="+other)
	res, _ := g.exchange(proxy, line, "", user, "Host: "+own, "X-Forwarded-Host: "+other)
	if seen := res.Header.Get("X-Host"); seen != own {
		t.Errorf("%s, and the application sees the host %q", res.Status, seen)
	}
	res, _ = g.exchange(proxy, "GET http://"+other+"/leads/7", "", user, "Host: "+own)
	if seen := res.Header.Get("X-Host"); res.StatusCode != http.StatusForbidden && seen != own {
		t.Errorf("another host in the request line: %s, and the application sees %q", res.Status, seen)
	}

	const inURL = "GET http://%s/leads/7" + withoutHost
	g.expect(proxy, "403 tenant_mismatch", fmt.Sprintf(inURL, other), user, "X-Forwarded-Host: "+own)
	res, _ = g.exchange(proxy, fmt.Sprintf(inURL, own), "", user, "X-Forwarded-Host: "+other)
	if seen := res.Header.Get("X-Host"); seen != own {
		t.Errorf("a host only in the URL: %s, and the application sees %q", res.Status, seen)
	}
	res, _ = g.exchange(proxy, line+withoutHost, "", user, "X-Forwarded-Host: "+own)
	if res.Header.Get("X-Size") != "" || res.StatusCode >= http.StatusInternalServerError {
		t.Errorf("no host at all: %s %v", res.Status, res.Header)
	}
}

func checkTenantInHeader(t *testing.T, name string) {
	g := startGuardedApp(t, name, "routes:", "tenant_from: {header: X-Tenant-Id}\n  routes:",
		"/orgs/{tenant}", "")
	proxy, user := g.StartProxy(g.Node.URL), g.Login("123", "user-1")
	const line, own = "GET /leads/7", "X-Tenant-Id: 123"
	g.expect(proxy, mayRead, line, user, own)
	g.expect(proxy, "403 tenant_missing", line, user)
	g.expect(proxy, "403 tenant_mismatch", line, user, "X-Tenant-Id: 124")
	g.expect(proxy, "403 request_refused", line, user, own, "X-Tenant-Id: 124")
	// Some proxies drop a header with underscores.
	res, _ := g.exchange(proxy, line, "", user, own, "X_Tenant_Id: 124")
	if res.StatusCode != http.StatusForbidden && res.Header.Get("X-Tenants") != "123" {
		t.Errorf("%s, and the application sees %q", res.Status, res.Header.Get("X-Tenants"))
	}
}

// checkStrangers asks owners and other nodes about tenants of which the user is no member.
func checkStrangers(t *testing.T) {
	var others atomic.Int64 // reads of anything but the stranger's status
	sample := samplewrapper.New(samplewrapper.Config{Tenants: 1})
	origin := nodetest.StartOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/user-status/eve") {
			others.Add(1)
		}
		sample.ServeHTTP(w, r)
	}))
	nodes := nodetest.Rig{Origin: origin, Config: `kinds: {preset: crm-live}
gateway: {proxy: envoy, tenant_from: {wildcard: t}, membership: data, user_header: X-User,
  routes: [{route: "/{t}", operation: crm.leads.create}]}`}.StartCluster(t, 3)
	askAll := func(want, tenant, user string) {
		for _, n := range nodes {
			(&guardedApp{&gatewaytest.GuardedApp{TB: t}}).expect(strings.TrimPrefix(n.URL, "http://"), want,
				"GET /v1/gateway/"+tenant, "X-User: "+user)
		}
	}
	active := func() (sum float64) {
		for _, n := range nodes {
			sum += n.Metric("tenantry_active_tenants")
		}
		return sum
	}
	for i := range 20 {
		askAll("403 user_unknown", fmt.Sprint(123+i), "eve")
	}
	if others.Load() != 0 || active() != 0 {
		t.Errorf("a stranger caused %d other reads, and %v activations", others.Load(), active())
	}
	askAll("200 ", "123", "user-1")
	nodetest.Until(t, "a member has activated the tenant", func() bool { return active() > 0 })
	askAll("403 user_unknown", "123", "eve")
}

func checkReportOnly(t *testing.T, name string) {
	g := startGuardedApp(t, name,
		"gateway:", "telemetry: {decision_log: refused}\ngateway:\n  report_only: true")
	proxy := g.StartProxy(g.Node.URL)
	if page := g.Node.Get("/readyz"); !strings.Contains(page, "gateway.report_only is on") {
		t.Errorf("/readyz: %s", page)
	}
	member, stranger := g.Login("123", "user-1"), g.Login("123", "nobody")
	// The gateway does not wait for a slow first read.
	nodetest.Until(t, "a yes has its user", func() bool {
		return g.send(proxy, readLead, member) == mayRead
	})

	const public = "200 ||0|fresh||"
	g.expect(proxy, public, readLead, stranger, "Tenantry-User: root", "Tenantry-Tenant: 9")
	g.Node.AwaitOutput(`"tenant":"123","user":"nobody","operation":"crm.leads.read"`)
	g.expect(proxy, public, readLead, "Cookie: a=hunter2")
	g.Node.AwaitOutput(`"reasons":["unauthenticated","missing"]`)
	g.expect(proxy, public, "GET /orgs/124/leads/hunter2", member)
	g.Node.AwaitOutput(`["tenant_mismatch"],"via":"gateway","route":"GET /orgs/{tenant}/leads/{id}"`)
	g.expect(proxy, public, "PUT /new?key=hunter2", member, "Tenantry-User: root")
	output := g.Node.AwaitOutput(`"method":"PUT","path":"/new","enforced":false`)
	if strings.Contains(output, "hunter2") {
		t.Errorf("the log has a secret:\n%s", output)
	}

	node := strings.TrimPrefix(g.Node.URL, "http://")
	g.expect(node, "401 proxy_token", "GET /v1/gateway", "Tenantry-Token: wrong")
	// Some proxies drop a header with underscores.
	res, _ := g.exchange(proxy, "GET /new", "", "Tenantry_User: root")
	if seen := res.Header.Get("X-Imitated"); seen != "" {
		t.Errorf("the application sees the user %q", seen)
	}

	g.Node.Reload("report_only: true", "report_only: false")
	nodetest.Until(t, "the gateway enforces", func() bool {
		return g.send(proxy, readLead, stranger) == "403 user_unknown"
	})
}

func checkLargeAPI(t *testing.T) {
	routes, requests := gatewaytest.LargeAPI()
	g := startGuardedApp(t, "nginx", "routes:\n", "routes:\n"+routes)
	proxy, user := g.StartProxy(g.Node.URL), g.Login("123", "user-1")
	for _, line := range requests {
		if got := g.send(proxy, line, user); got[0] != '2' {
			t.Errorf("%s: %s", line, got)
		}
	}
	g.expect(proxy, "403 path_refused", "GET /api/v2/orgs/123/apps/sizes/alerts", user)
}
