package main

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// specEvent is the example event of the specification.
const specEvent = `{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",
 "data":{"operationCode":"crm.leads.create","changedFields":["credit_cost"],
  "newValue":3.0,"oldValue":2.5}}`

func TestReadCommands(t *testing.T) {
	t.Parallel()
	s := newStack(t)
	for _, test := range []struct {
		args      string
		status    int
		out, errs string
	}{
		{"get 123 credit-config crm.leads.create", 0, "{\"cost\":2.5}\n", "fresh (source "},
		{"get 123 credit-config crm.leads.create --max-age 0s", 0, "{\"cost\":2.5}\n",
			"version 1, node node-1)"},
		{"get tenant-0001 user-status user-2 --min-version 1", 0, `"status":`, "fresh (source origin"},
		{"get 123 credit-config crm.leads.destroy", 1, "", "not found"},
		{"get nobody role admin", 1, "", "not found"},
		{"get 123 rule admin", 2, "", "credit-config"},
		{"get 12:3 role admin", 2, "", "tenant"},
		{"get 123 role ..", 2, "", "key"},
		{"get 123 role", 2, "", "accepts 3 arg(s)"},
		{"get 123 role admin -o xml", 2, "", "text or json"},
		{"get 123 role admin --max-age soon", 2, "", "max-age"},
		{"get 123 role admin --colour", 2, "", "--colour"},
		{"get 123 role admin --server http://127.0.0.1:1", 3, "", "no answer from http://127.0.0.1:1"},
		{"get 123 role admin --server ftp://127.0.0.1:1", 2, "", "--server"},
		{"check 123 crm.leads.create", 0, "crm.leads.create costs 2.5\n", "fresh"},
		{"check 123 crm.leads.create --user user-1", 0,
			"yes: crm.leads.create costs 2.5, user-1 has 100\n", "fresh"},
		{"check 123 crm.leads.destroy", 1, "", "not found"},
		{"authorize 123 crm.leads.create --user user-1", 0, "yes\n", "fresh"},
		{"authorize 123 crm.leads.create --user user-3", 1,
			"  credits_insufficient: 2.5 credits needed, 0 available\n", "fresh"},
		{"authorize 123 crm.leads.create --user user-1 --quantity 1000", 1, "credits_insuff", "fresh"},
		{"authorize 123 crm.leads.create --user user-1 --quantity 0", 2, "", "quantity"},
		{"authorize 123 crm.leads.create crm.unpriced --user user-1", 1, "not_configured", "fresh"},
		{"authorize 123 crm.leads.create", 2, "", "user"},
		{"authorize 123 crm.leads.create --user user-1 --max-age 0s", 0, "yes", "source origin"},
		{"check 123 crm.leads.create --max-age 0s", 0, "costs 2.5", "source origin"},
		{"authorize 123 crm.leads.unpriced --user user-1", 1, "operation_not_configured", "fresh"},
		{"authorize 123 crm.leads.unpriced --user user-1 --skip-credits", 0, "yes", "fresh"},
		{"check 123 crm.leads.create --user=", 2, "", "--user is empty"},
		{"check 123 crm.leads.create --user nobody", 1, "", "not found"},
		{"check 123 crm.leads.create --server 127.0.0.1:1", 3, "", "no answer"},
	} {
		t.Run(test.args, func(t *testing.T) {
			args := strings.Fields(test.args)
			if !strings.Contains(test.args, "--server") {
				args = append(args, "--server", s.server)
			}
			tenantry("", args...).expect(t, test.status, test.out, test.errs)
		})
	}
	t.Run("JSON", s.checkReadsAsJSON)
	t.Run("JSON errors", s.checkErrorsAsJSON)
	t.Run("addresses", s.checkAddresses)
	t.Run("TENANTRY_SERVER", func(t *testing.T) {
		env := variables{"TENANTRY_SERVER=" + s.server}
		env.tenantry("", "get", "123", "config", "locale").expect(t, 0, `{"value":"en-GB"}`, "fresh")
	})
	t.Run("publish", s.checkPublish)
}

func (s stack) checkReadsAsJSON(t *testing.T) {
	got := tenantry("", "get", "123", "credit-config", "crm.leads.create", "-o", "json", "--server",
		s.server)
	got.expect(t, 0, `"cost": 2.5`, "")
	var entry struct {
		Value     struct{ Cost json.Number }
		Freshness struct{ State, Node string }
	}
	if err := json.Unmarshal([]byte(got.out), &entry); err != nil ||
		entry.Freshness.State != "FRESH" || entry.Freshness.Node != "node-1" {
		t.Errorf("%+v, %v, of %s", entry, err, got.out)
	}
	tenantry("", "authorize", "123", "crm.leads.create", "--user", "user-3", "-o", "json",
		"--server", s.server).expect(t, 1, `"creditCost": 2.5`, "")
	tenantry("", "authorize", "123", "crm.leads.create", "--user", "user-1", "--server", s.server).
		expect(t, 0, "yes\n  role: sales-manager\n", "(source ")
	got = tenantry("", "check", "123", "crm.leads.create", "--user", "user-1", "-o", "json",
		"--server", s.server)
	var credits struct {
		Operation                    string
		CreditCost, AvailableCredits json.Number
		CanAfford                    bool
	}
	if err := json.Unmarshal([]byte(got.out), &credits); err != nil || got.status != 0 ||
		!credits.CanAfford || credits.CreditCost != "2.5" || credits.AvailableCredits != "100" {
		t.Errorf("%+v, %v, of %s", credits, err, got.out)
	}
}

func (s stack) checkErrorsAsJSON(t *testing.T) {
	for _, test := range []struct {
		args           string
		status         int
		reason, errors string
	}{
		{"get 123 role none", 1, "absent", `not found: the origin has no role "none"`},
		{"get 123 rule x", 2, "unknown_kind", "credit-config"},
		{"get 123 role ..", 2, "invalid_argument", "key: "},
		{"get 123 role", 2, "usage", "accepts 3 arg(s)"},
		{"get 123 role x --colour", 2, "usage", "--colour"},
		{"nope", 2, "usage", `unknown command "nope"`},
		{"config nope", 2, "usage", ""},
		{"get 123 role x --max-age soon", 2, "usage", "max-age"},
		{"check 123 crm.leads.destroy", 1, "operation_not_configured", "Operation not configured"},
		{"tenant 123 --node node-7", 1, "unknown_member", "no member"},
		{"members --server 127.0.0.1:1", 3, "unreachable", "no answer from http://127.0.0.1:1"},
	} {
		args := strings.Fields(test.args)
		if !strings.Contains(test.args, "--server") {
			args = append(args, "--server", s.server)
		}
		got := tenantry("", append(args, "-o", "json")...)
		var answer struct{ Error, Reason string }
		if err := json.Unmarshal([]byte(got.errs), &answer); err != nil || got.status != test.status ||
			got.out != "" || answer.Reason != test.reason || !strings.Contains(answer.Error, test.errors) {
			t.Errorf("%s: %+v, %v", test.args, got, err)
		}
	}
}

// checkAddresses calls the node in the ways in which people write its address.
func (s stack) checkAddresses(t *testing.T) {
	host := strings.TrimPrefix(s.server, "http://")
	_, port, _ := strings.Cut(host, ":")
	for _, address := range []string{host, "localhost:" + port, ":" + port, host + "/", " " + host} {
		tenantry("", "members", "--server", address).expect(t, 0, "node-1", "")
	}
	for _, args := range [][]string{
		{"get", "123", "config", "locale"}, {"members"}, {"invalidate", "123", "config", "locale"},
	} {
		args = append(args, "--server", s.admin)
		tenantry("", args...).expect(t, 0, "",
			s.admin+" is the admin port of a node, using its rpc port "+host+"\n")
		if got := tenantry("", append(args, "-o", "json")...); got.status != 0 || got.errs != "" {
			t.Errorf("%v as JSON: %+v", args, got)
		}
	}
}

// checkPublish publishes a cost that the user cannot afford, which turns the answer of check into
// no.
func (s stack) checkPublish(t *testing.T) {
	expensive := strings.NewReplacer("3.0", "1000.50", `"eventId"`, `"version":7,"eventId"`).
		Replace(specEvent)
	tenantry(expensive, "publish", "123", "credit-config-changed", "--redis", s.redis).
		expect(t, 0, "published on crm:123:credit-config-changed to 1 subscribers\n", "")
	check := func() result {
		return tenantry("", "check", "123", "crm.leads.create", "--user", "user-1", "--server", s.server)
	}
	until(t, "the event sets the cost",
		func() bool { return strings.Contains(check().out, "1000.50") })
	check().expect(t, 1, "no: crm.leads.create costs 1000.50, user-1 has 100\n", "fresh")

	event := file(t, "event.json", strings.Replace(expensive, "7", "8", 1))
	tenantry("", "publish", "123", "credit-configs", "--data", event, "--config", s.config).
		expect(t, 0, "crm:123:credit-configs to 1", "")
	for _, test := range []struct {
		event, tenant string
		status        int
		out, errs     string
	}{
		{`{"data":{}}`, "inactive", 0, "to 0 subscribers", ""},
		{specEvent, "inactive", 2, "", "foreign_tenant"},
		{"no JSON", "123", 2, "", "refuse it"},
		{"[]", "123", 2, "", "refuse it"},
		{`{"x":"` + strings.Repeat("x", 1<<20) + `"}`, "123", 2, "", "larger than 1 MiB"},
	} {
		tenantry(test.event, "publish", test.tenant, "credit-configs", "--redis", s.redis).
			expect(t, test.status, test.out, test.errs)
	}
	tenantry("", "publish", "123", "roles", "--data", event+".none").expect(t, 2, "", "--data")
	tenantry("{}", "publish", "12:3", "roles", "--redis", s.redis).expect(t, 2, "", "12:3")
	tenantry("{}", "publish", "123", "roles", "--redis", "nowhere").expect(t, 2, "", "--redis")
	tenantry("{}", "publish", "123", "roles", "--redis", "127.0.0.1:1", "--timeout", "100ms").
		expect(t, 3, "", "is Redis at 127.0.0.1:1?")
}

const invalidConfig = `listen: {rpc: 7070, admim: ":1"}
coherence: {bound: 1s}
redis: {mode: sentinal, password: hunter2, password_file: /nowhere}
kinds: {preset: erp}
`

func TestConfigReportsEveryMistake(t *testing.T) {
	t.Parallel()
	bad := file(t, "bad.yaml", invalidConfig)
	for _, args := range [][]string{
		{"config", "check", bad}, {"config", "show", "--config", bad}, {"serve", "--config", bad},
		{"publish", "a", "b", "--config", bad},
	} {
		got := variables{"TENANTRY_RING_REPLICAS=0"}.tenantry("{}", args...)
		got.expect(t, 2, "", "invalid configuration:\n")
		for _, part := range []string{
			"TENANTRY_RING_REPLICAS: ring.replicas: ", "bad.yaml:1: listen.rpc: ",
			"bad.yaml:1: listen.admim: unknown key", "bad.yaml:2: coherence.bound: ",
			"bad.yaml:3: redis.mode: ", "bad.yaml:3: redis.password_file: ", "bad.yaml:4: kinds.preset: ",
		} {
			if !strings.Contains(got.errs, part) {
				t.Errorf("%s: no %q in\n%s", args[0], part, got.errs)
			}
		}
		if got.out != "" || strings.Contains(got.errs, "hunter2") {
			t.Errorf("%s: printed %s%s", args[0], got.out, got.errs)
		}
	}
	tenantry("", "config", "check", bad+".none").expect(t, 2, "", "no such file")
	tenantry("", "config", "check").expect(t, 2, "", "the file is missing")
}

// TestServeAndConfigCheckFindTheSameMistakes writes each mistake into the third line of a file.
func TestServeAndConfigCheckFindTheSameMistakes(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 200)
	kindsOf := func(rest string) string {
		return "kinds: {file: " + file(t, "kinds.yaml", "kinds:\n  - {name: a, "+rest+"}\n") + "}"
	}
	for _, c := range []struct{ key, line string }{
		{"node.name", `node: {name: "a b"}`},
		{"node.name", `node: {name: "a\x01"}`},
		{"node.name", `node: {name: ` + long + `}`},
		{"node.zone", `node: {zone: "eu west"}`},
		{"node.zone", `node: {zone: ` + long + `}`},
		{"cluster.label", `cluster: {label: "a b"}`},
		{"cluster.label", `cluster: {label: ` + long + `}`},
		{"cluster.peer_secret", `cluster: {peer_secret: "a "}`},
		{"advertise.rpc", `advertise: {rpc: "` + long + `:1"}`},
		{"listen.admin", `listen: {rpc: "127.0.0.1:7070", admin: ":7070"}`},
		{"redis.master_name", `redis: {mode: sentinel}`},
		{"redis.namespace", `redis: {namespace: "a b"}`},
		{"redis.tls.ca", `redis: {tls: {enabled: true, ca: "` + file(t, "ca.pem", "no PEM") + `"}}`},
		{"coherence.proof_ttl", `coherence: {proof_ttl: 20m, bound: 30m}`},
		{"origin.url", `origin: {url: "http://127.0.0.1:9000 "}`},
		{"origin.url", `origin: {url: "http://127.0.0.1:9000/a b"}`},
		{"origin.token", `origin: {token: "a\nb"}`},
		{"origin.token", `origin: {token: "Bearer abc"}`},
		{"origin.token", `origin: {token: "é"}`},
		{"origin.token_file", `origin: {token_file: "` + file(t, "token", "bearer abc\n") + `"}`},
		{"auth.tokens_file", `auth: {mode: tokens}`},
		{"kinds", kindsOf(`class: on-demand, origin: {one: "/{tenant}/{key}"}`)},
		{"kinds[0].origin.one", kindsOf(`class: on-demand, origin: {one: "/{tenant}/{key}?a=b c"}`)},
	} {
		path := file(t, "tenantry.yaml", "# comment\n\n"+c.line+"\n")
		check, serve := tenantry("", "config", "check", path), tenantry("", "serve", "--config", path)
		place := path + ":3: " + c.key + ": "
		if strings.HasPrefix(c.line, "kinds:") {
			place = "kinds.yaml:"
		}
		check.expect(t, 2, "", place)
		check.expect(t, 2, "", c.key+": ")
		if check != serve {
			t.Errorf("%s:\nconfig check: %s\nserve: %s", c.line, check.errs, serve.errs)
		}
	}
}

func TestConfigCommands(t *testing.T) {
	t.Parallel()
	good := file(t, "good.yaml", `listen: {rpc: ':7070'}
limits: {overrides: {acme: {tenant_bytes: 1MiB}}}
redis: {password: hunter2}
`)
	got := tenantry("", "config", "check", good)
	got.expect(t, 0, "good.yaml: valid\n", "")
	got.expect(t, 0, "note: needs --insecure: listen.rpc is :7070", "")
	got = tenantry("", "config", "show", "--config", good)
	got.expect(t, 0, "tenant_bytes: 1MiB", "")
	if strings.Contains(got.out, "hunter2") {
		t.Errorf("config show prints a secret:\n%s", got.out)
	}
	example := tenantry("", "config", "show", "--defaults")
	example.expect(t, 0, "# ", "")
	tenantry("", "config", "check", file(t, "example.yaml", example.out)).expect(t, 0, "valid", "")
	variables{"REDIS_HOST=elsewhere"}.tenantry("", "config", "show").expect(t, 0, "elsewhere:6379", "")
}

func TestCommandLine(t *testing.T) {
	t.Parallel()
	tenantry("", "version").expect(t, 0, "tenantry dev (release "+release+")\n", "")
	tenantry("", "version", "please").expect(t, 2, "", "tenantry: ")
	tenantry("", "version", "-o", "yaml").expect(t, 2, "", "text or json")
	tenantry("", "version", "-o", "json").expect(t, 0, fmt.Sprintf(`{
  "commit": "unknown",
  "goVersion": %q,
  "platform": "%s/%s",
  "release": %q,
  "version": "dev"
}
`, runtime.Version(), runtime.GOOS, runtime.GOARCH, release), "")
	tenantry("", "sing").expect(t, 2, "", `unknown command "sing"`)
	tenantry("", "config", "sing").expect(t, 2, "", `unknown command "sing"`)
	tenantry("", "sample-wrapper", "--latency", "-1s").expect(t, 2, "", "must be 0s or more")
	tenantry("").expect(t, 0, "Exit status:\n  0  success", "")
	for _, c := range rootCommand(environment{}).Commands() {
		tenantry("", c.Name(), "--help").expect(t, 0, "Examples:\n", "")
	}
}

func TestServeRefusesOpenPortsWithoutInsecure(t *testing.T) {
	t.Parallel()
	admin := freeAddress(t)
	_, port, _ := strings.Cut(freeAddress(t), ":")
	env := variables{
		"TENANTRY_LISTEN_RPC=:" + port, "TENANTRY_LISTEN_ADMIN=" + admin,
		"TENANTRY_LISTEN_GOSSIP=127.0.0.1:0", "TENANTRY_REDIS_ADDRESSES=127.0.0.1:1",
	}
	refused := env.tenantry("", "serve")
	refused.expect(t, 2, "", "listen.rpc is :"+port+", which other hosts can reach")
	refused.expect(t, 2, "", "--insecure")
	node := nodetest.Spawn(t, env, nodetest.Binary(t), "serve", "--insecure")
	until(t, "the node serves", func() bool { return answers("http://" + admin + "/healthz") })
	if answers("http://" + admin + "/readyz") {
		t.Error("the node is ready without Redis")
	}
	env.tenantry("", "serve", "--insecure").expect(t, 2, "", "listen.rpc: ")
	if err := node.Stop(); err != nil {
		t.Errorf("the node ended with %v", err)
	}
	if strings.Contains(node.Output(), "redis: ") {
		t.Errorf("go-redis writes to the log:\n%s", node.Output())
	}
}
