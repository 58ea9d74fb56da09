package measure

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

// BenchmarkServers compares a node with other servers that decide for the crowd, by the CPU time
// and the resident memory of the server. It checks each answer. OPA and Cerbos take part if they
// are in PATH.
func BenchmarkServers(b *testing.B) {
	node, questions := startCrowd(b), crowdQuestions()
	b.Run("lua", func(b *testing.B) {
		lua, script := startLua(b, node)
		d := duel{callers: 8, calls: len(questions) / pipelineDepth, keys: pipelineDepth}
		d.ours = pipelined(b, node, questions, "TENANTRY.AUTHORIZE")
		d.yardstick = pipelined(b, lua, questions, "EVALSHA", script, 0)
		d.run(b)
		d.report(b, "cpu-µs", func(r round) float64 { return cpuPerCall(r) / pipelineDepth })
		reportResident(b, "busy-MiB", node, lua)
		<-time.After(testsize.Choose(0, restTime))
		reportResident(b, "resting-MiB", node, lua)
	})
	b.Run("http", func(b *testing.B) {
		var entrants []entrant
		servers := make(map[string]*nodetest.Process)
		enter := func(name string, server *nodetest.Process, api httpAPI) {
			servers[name] = server
			entrants = append(entrants, entrant{name, askedOverHTTP(b, server, questions, api), 1})
		}
		enter("bare", startYardstick(b, "decide"), restAPI)
		enter("ours", node, restAPI)
		if _, err := exec.LookPath("opa"); err == nil {
			enter("opa", startOPA(b), opaAPI)
		}
		if program, err := exec.LookPath("cerbos"); err == nil {
			enter("cerbos", startCerbos(b, program), cerbosAPI)
		}
		(&duel{callers: 16, calls: testsize.Choose(1000, 10_000)}).compare(b, entrants)
		for name, server := range servers {
			b.ReportMetric(server.Status("VmRSS"), name+"-busy-MiB")
		}
	})
}

const (
	pipelineDepth = 16
	// restTime is the time without requests after which a server is at rest.
	restTime = 10 * time.Second
)

func reportResident(b *testing.B, unit string, ours, yardstick *nodetest.Process) {
	o, y := ours.Status("VmRSS"), yardstick.Status("VmRSS")
	reportPair(b, unit, o, y, o/y)
}

// pipelined returns a side whose call is a pipeline of questions. The second element of a reply is
// 1 for a yes.
func pipelined(b *testing.B, server *nodetest.Process, questions []crowdQuestion,
	command ...any) side {
	c := redis.NewClient(&redis.Options{Addr: server.RESP, Protocol: 2, ReadTimeout: time.Minute})
	b.Cleanup(func() { _ = c.Close() })
	return side{cpu: server.CPU, call: func(call int) error {
		asked, pipeline := questions[call*pipelineDepth:][:pipelineDepth], c.Pipeline()
		var replies [pipelineDepth]*redis.Cmd
		for i, q := range asked {
			args := append(append([]any(nil), command...), q.tenant, q.operation, q.user)
			replies[i] = pipeline.Do(b.Context(), args...)
		}
		if _, err := pipeline.Exec(b.Context()); err != nil {
			return err
		}
		for i := range asked {
			if err := asked[i].check(replies[i].Val().([]any)[1] == int64(1)); err != nil {
				return err
			}
		}
		return nil
	}}
}

// luaRules decide from the documents that a node has, under the same keys.
const luaRules = `
local tenant, operation, id = ARGV[1], ARGV[2], ARGV[3]
local function get(kind, key)
  return cjson.decode(redis.call('GET', tenant .. ':' .. kind .. ':' .. key))
end
local function permits(role)
  for _, p in ipairs(get('role', role).permissions) do
    if p == operation or (p:sub(-1) == '*' and operation:sub(1, #p - 1) == p:sub(1, -2)) then
      return true
    end
  end
end
local user, permitted = get('user-status', id), false
for _, role in ipairs(user.roles) do
  permitted = permitted or permits(role)
end
local allowed = user.status == 'active' and permitted and
  tonumber(get('credit-balance', id).availableCredits) >=
    tonumber(get('credit-config', operation).cost)
return {'allowed', allowed and 1 or 0}`

// startLua starts Redis with the documents of a node, and returns the name of its script.
func startLua(b *testing.B, node *nodetest.Process) (server *nodetest.Process, script string) {
	var keys []string
	for t := range askedTenants() {
		tenant := crowdTenant(t)
		for i := range crowdUsers {
			id := crowdMember(t, i).id
			keys = append(keys, tenant+":user-status:"+id, tenant+":credit-balance:"+id)
		}
		for role := range crowdRoles {
			keys = append(keys, tenant+":role:"+role)
		}
		for operation := range crowdCosts {
			keys = append(keys, tenant+":credit-config:"+operation)
		}
	}
	server = startCopy(b, "redis-server", node, keys)
	c := redis.NewClient(&redis.Options{Addr: server.RESP})
	defer c.Close()
	script, err := c.ScriptLoad(b.Context(), luaRules).Result()
	if err != nil {
		b.Fatal(err)
	}
	return server, script
}

// httpAPI describes how a server takes questions over HTTP.
type httpAPI struct {
	request func(ctx context.Context, url string, q *crowdQuestion) *http.Request
	yes, no string // in the body of the response
}

var (
	restAPI   = httpAPI{restRequest, `"allowed":true`, `"allowed":false`}
	opaAPI    = httpAPI{opaRequest, `"allowed":true`, `"allowed":false`}
	cerbosAPI = httpAPI{cerbosRequest, "EFFECT_ALLOW", "EFFECT_DENY"}
)

// askedOverHTTP returns a side whose call is one question, over HTTP/1.1.
func askedOverHTTP(b *testing.B, server *nodetest.Process, questions []crowdQuestion,
	api httpAPI) side {
	c := newCaller(b, server.URL).client
	return side{cpu: server.CPU, call: func(i int) error {
		res, err := c.Do(api.request(b.Context(), server.URL, &questions[i]))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			return err
		}
		allowed := bytes.Contains(body, []byte(api.yes))
		if !allowed && !bytes.Contains(body, []byte(api.no)) {
			return fmt.Errorf("%s: %s", res.Status, body)
		}
		return questions[i].check(allowed)
	}}
}

func restRequest(ctx context.Context, url string, q *crowdQuestion) *http.Request {
	url += "/api/authorize/" + q.operation + "?userId=" + q.user
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	r.Header.Set("X-Tenant-Id", q.tenant)
	return r
}

// bareDecisions answers [restRequest] from a map.
func bareDecisions() http.HandlerFunc {
	members := make(map[[2]string]member)
	for tenant := range crowdTenants {
		for i := range crowdUsers {
			m := crowdMember(tenant, i)
			members[[2]string{crowdTenant(tenant), m.id}] = m
		}
	}
	return func(w http.ResponseWriter, r *http.Request) {
		m := members[[2]string{r.Header.Get("X-Tenant-Id"), r.URL.Query().Get("userId")}]
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"allowed":%t}`, m.may(strings.TrimPrefix(r.URL.Path, "/api/authorize/")))
	}
}

const opaRules = `package crm

default decision.allowed := false

decision.allowed if {
	tenant := data.tenants[input.tenant]
	user := tenant.users[input.user]
	user.status == "active"
	user.credits >= tenant.costs[input.operation]
	some role in user.roles
	some permission in tenant.roles[role]
	covers(permission)
}

covers(permission) if permission == input.operation

covers(permission) if {
	endswith(permission, "*")
	startswith(input.operation, trim_suffix(permission, "*"))
}
`

// startOPA starts Open Policy Agent with the documents of the crowd.
func startOPA(b *testing.B) *nodetest.Process {
	tenants := make(map[string]any)
	for tenant := range crowdTenants {
		users := make(map[string]any)
		for i := range crowdUsers {
			m := crowdMember(tenant, i)
			users[m.id] = map[string]any{"status": m.status, "roles": m.roles, "credits": m.credits}
		}
		tenants[crowdTenant(tenant)] = map[string]any{
			"users": users, "roles": crowdRoles, "costs": crowdCosts,
		}
	}
	data, err := json.Marshal(map[string]any{"tenants": tenants})
	if err != nil {
		b.Fatal(err)
	}
	address := nodetest.FreeAddress(b)
	p := nodetest.Spawn(b, []string{"GOGC=400"}, "opa", "run", "--server", "--addr", address,
		"--skip-version-check", "--log-level", "error", "--optimize-store-for-read-speed",
		nodetest.WriteFile(b, "rules.rego", opaRules), nodetest.WriteFile(b, "data.json", string(data)))
	p.URL = "http://" + address
	nodetest.Until(b, "OPA serves", func() bool { return nodetest.Answers(p.URL + "/health") })
	return p
}

func opaRequest(ctx context.Context, url string, q *crowdQuestion) *http.Request {
	return post(ctx, url+"/v1/data/crm/decision",
		fmt.Sprintf(`{"input":{"tenant":%q,"operation":%q,"user":%q}}`, q.tenant, q.operation, q.user))
}

func post(ctx context.Context, url, body string) *http.Request {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	return r
}

const (
	cerbosConfig = `
server: {httpListenAddr: %q, grpcListenAddr: %q}
storage: {driver: disk, disk: {directory: %q, watchForChanges: false}}
telemetry: {disabled: true}`
	cerbosPolicy = `
apiVersion: api.cerbos.dev/v1
resourcePolicy:
  resource: crm
  version: default
  rules:`
	cerbosRule = `
    - roles: [%q]
      actions: %s
      effect: EFFECT_ALLOW
      condition:
        match:
          expr: P.attr.status == "active" && P.attr.credits >= R.attr.cost`
)

// startCerbos starts Cerbos with one policy for all tenants. It has less to do than the other
// servers, because it keeps no data. Each request brings the user and the cost.
func startCerbos(b *testing.B, program string) *nodetest.Process {
	if _, err := buildinfo.ReadFile(program); err != nil {
		b.Fatalf("a wrapper hides the CPU time of Cerbos, so put the binary itself in PATH, "+
			"such as the one in the npm package @cerbos/cerbos-linux-x64: %v", err)
	}
	policy := []byte(cerbosPolicy)
	for role, permissions := range crowdRoles {
		policy = fmt.Appendf(policy, cerbosRule, role, jsonList(permissions))
	}
	address := nodetest.FreeAddress(b)
	policies := filepath.Dir(nodetest.WriteFile(b, "crm.yaml", string(policy)))
	config := fmt.Sprintf(cerbosConfig, address, nodetest.FreeAddress(b), policies)
	p := nodetest.Spawn(b, []string{"GOGC=400", "CERBOS_NO_TELEMETRY=1"}, program, "server",
		"--log-level", "error", "--config", nodetest.WriteFile(b, "cerbos.yaml", config))
	p.URL = "http://" + address
	nodetest.Until(b, "Cerbos serves", func() bool {
		return nodetest.Answers(p.URL + "/_cerbos/health")
	})
	return p
}

func cerbosRequest(ctx context.Context, url string, q *crowdQuestion) *http.Request {
	var tenant, user int
	_, _ = fmt.Sscanf(q.tenant+" "+q.user, "tenant-%d user-%d", &tenant, &user)
	m := crowdMember(tenant, user)
	return post(ctx, url+"/api/check/resources", fmt.Sprintf(
		`{"principal":{"id":%q,"roles":%s,"attr":{"status":%q,"credits":%v}},`+
			`"resources":[{"actions":[%q],"resource":{"kind":"crm","id":%q,"attr":{"cost":%v}}}]}`,
		m.id, jsonList(m.roles), m.status, m.credits, q.operation, q.tenant, crowdCosts[q.operation]))
}
