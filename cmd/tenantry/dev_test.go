package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// fileOfProduction names files and variables that a laptop lacks.
const fileOfProduction = `
cluster: {join: ["127.0.0.1:1"], expect: 3, tls: {cert: gone, key: gone, ca: gone}}
redis: {addresses: ["${GONE}"], password_file: gone, heartbeat: 100ms}
coherence: {proof_ttl: 300ms}
auth: {mode: tokens, tokens_file: gone}
tls: {cert: gone, key: gone}
cors: {origins: ["*"]}
tenants: {preload: ["1"]}
origin: {retries: 0, token_file: gone, postgres: {url: "${GONE}", password_file: gone}}
decisions: {confirm_no: false}
gateway:
  proxy: nginx
  user_header: X-User
  membership: data
  tenant_from: {wildcard: org}
  routes: [{route: "GET /{org}/docs", operation: docs.write}]
kinds:
  preset: postgres
  overrides:
    role: {items: {editor: {permissions: ["docs.*"]}, viewer: {permissions: [docs.read]}}}
    user-status:
      postgres:
        query: select org as tenant, id as key, 'active' as status, array[role] as roles
          from members
`

// devNode is a running "tenantry dev".
type devNode struct {
	*background
	file, server, admin, resp string
}

// startDev gives the node ports on all interfaces, as a container has them.
func startDev(t *testing.T, file string, args ...string) *devNode {
	t.Helper()
	return variables{}.startDev(t, file, args...)
}

func (v variables) startDev(t *testing.T, file string, args ...string) *devNode {
	t.Helper()
	env := v.with(patient...)
	listen := func(variable string) string {
		port := redistest.FreePort(t)
		env = env.with(variable + "=:" + port)
		return net.JoinHostPort("127.0.0.1", port)
	}
	d := &devNode{
		file: file, server: "http://" + listen("TENANTRY_LISTEN_RPC"),
		resp: listen("TENANTRY_LISTEN_RESP"),
	}
	d.admin = "http://" + listen("TENANTRY_LISTEN_ADMIN")
	d.background = env.start(t, append([]string{"dev", file}, args...)...)
	d.awaitOutput(t, d.server, d.admin, d.resp)
	if !answers(d.admin + "/readyz") {
		t.Error("the node listens, but is not ready")
	}
	return d
}

func (d *devNode) awaitOutput(t *testing.T, texts ...string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Log(d.errs.String(), d.out.String())
		}
	}()
	for _, text := range texts {
		until(t, "it prints "+text, func() bool {
			return strings.Contains(d.errs.String()+d.out.String(), text)
		})
	}
}

func (d *devNode) authorize() result {
	return tenantry("", "authorize", "1", "docs.write", "--user", "ann", "--server", d.server,
		"--timeout", "1m")
}

// devDatabase is the database of an application's tests. The node's role can only read.
type devDatabase struct{ *postgrestest.Server }

func startDevOnPostgres(t *testing.T) (*devNode, devDatabase) {
	t.Helper()
	db := devDatabase{postgrestest.New(t)}
	db.run(t, "postgres", "create role reader login password '"+postgrestest.Password+"'",
		"grant pg_read_all_data to reader", "alter role reader set default_transaction_read_only = on")
	path := file(t, "tenantry.yaml", fileOfProduction)
	return startDev(t, path, "--database", db.URL("reader", "app")), db
}

func (db devDatabase) run(t *testing.T, database string, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		if err := db.Exec(database, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

const addAnn = "insert into members values ('1', 'ann', 'editor')"

func (db devDatabase) create(t *testing.T, orgType string) {
	t.Helper()
	db.run(t, "postgres", "create database app")
	db.run(t, "app", "create table members (org "+orgType+", id text, role text)", addAnn)
}

func TestDevOutlivesItsDatabase(t *testing.T) {
	t.Parallel()
	d, db := startDevOnPostgres(t)
	d.awaitOutput(t, fmt.Sprintf("127.0.0.1:%d/app, as reader", db.Port),
		"cluster, redis, coherence, auth, tls, origin.token_file, * in cors.origins", "does not exist")

	for _, orgType := range []string{"int", "text"} {
		for range 12 { // enough to open a breaker
			d.authorize().expect(t, exitUnreachable, "", "unavailable")
		}
		db.create(t, orgType)
		d.authorize().expect(t, 0, "editor", "")

		db.run(t, "postgres", "drop database app with (force)")
		db.create(t, "bigint")
		db.run(t, "app", "alter table members enable row level security",
			"create policy everybody on members using (true)")
		d.authorize().expect(t, 0, "editor", "")

		db.run(t, "postgres", "drop database app") // waits 5 s for other connections
	}
	d.awaitOutput(t, `error  ann in 1: docs.write  (no connection to the database: FATAL: database`)
	if strings.Contains(d.errs.String()+d.out.String(), postgrestest.Password) {
		t.Errorf("the output has the password:\n%s", d.errs.String())
	}
}

func TestDevShowsEachCommit(t *testing.T) {
	t.Parallel()
	d, db := startDevOnPostgres(t)
	db.create(t, "int")
	library, err := client.New(client.Config{
		Nodes: []string{d.server}, Token: client.StaticToken("of-production"),
		NearCache: client.NearCache{Tenants: []string{"*"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer library.Close()
	tracking := redis.NewClient(&redis.Options{
		Addr: d.resp, Password: "of-production",
		// As on a busy machine, go-redis is late to look for invalidations.
		ClientSideCacheConfig: &redis.ClientSideCacheConfig{DrainInterval: time.Hour},
	})
	defer func() { _ = tracking.Close() }()

	ways := map[string]func() (bool, error){
		"library": func() (bool, error) { return library.Allowed(t.Context(), "1", "docs.write", "ann") },
		"gateway": func() (bool, error) { return d.passesGateway(t) },
		"GET": func() (bool, error) {
			values, err := tracking.MGet(t.Context(), "1:user-status:ann").Result()
			return err == nil && values[0] != nil, err
		},
		"SCAN": func() (bool, error) {
			keys, _, err := tracking.Scan(t.Context(), 0, "1:user-status:*", 10).Result()
			return slices.Contains(keys, "1:user-status:ann"), err
		},
	}
	const rounds = 20
	for i := range rounds {
		change := []string{"truncate members", addAnn}[i%2]
		db.run(t, "app", change)
		for name, findsAnn := range ways {
			if got, err := findsAnn(); err != nil || got != (change == addAnn) {
				t.Fatalf("%s after %q: %v, %v", name, change, got, err)
			}
		}
	}

	db.run(t, "app", "update members set role = 'viewer'")
	d.authorize().expect(t, exitNegative, "operation_not_permitted", "")
	d.awaitOutput(t, "yes    ann in 1: docs.write  (role editor", "(user_unknown: ", "; roles viewer")
	if got := strings.Count(d.out.String(), "\n"); got != 2*rounds+1 {
		t.Errorf("%d lines for %d decisions:\n%s", got, 2*rounds+1, d.out.String())
	}
	tenantry("", "watch", "1", "--server", d.server).expect(t, exitUsage, "", "tenantry serve")
}

func (d *devNode) passesGateway(t *testing.T) (bool, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.server+"/v1/gateway", nil)
	if err != nil {
		return false, err
	}
	req.Close = true
	req.Header = http.Header{
		"X-User": {"ann"}, "X-Original-Method": {"GET"}, "X-Original-Uri": {"/1/docs"},
	}
	res, err := (&http.Client{}).Do(req)
	if err != nil {
		return false, err
	}
	return res.StatusCode == http.StatusOK, res.Body.Close()
}

func TestDevReloads(t *testing.T) {
	t.Parallel()
	d, db := startDevOnPostgres(t)
	edit := func(from, to string) {
		t.Helper()
		reloads := func() int { return strings.Count(d.errs.String(), "configuration reloaded") }
		before := reloads()
		text := strings.Replace(fileOfProduction, from, to, 1)
		if err := os.WriteFile(d.file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		until(t, "it has reloaded", func() bool { return reloads() > before })
	}
	edit("'active'", "'away'") // without a database
	db.create(t, "int")
	d.authorize().expect(t, exitNegative, "user_inactive", "")

	edit("array[role]", "array[rolle]")
	d.awaitOutput(t, "the query of kind user-status fails", "rolle")
	d.authorize().expect(t, exitUnreachable, "", "unavailable")
	d.awaitOutput(t, `column "rolle" does not exist`)

	edit("", "")
	d.authorize().expect(t, 0, "editor", "")
	if log := d.errs.String(); strings.Count(log, "ignored") != 1 || strings.Contains(log, "restart") {
		t.Errorf("the reloads speak of ignored settings:\n%s", log)
	}
}

func TestDevUsesTheZoneOfProduction(t *testing.T) {
	t.Parallel()
	db := devDatabase{postgrestest.New(t, "timezone=America/Lima")}
	text := strings.NewReplacer("from members", "from members where ends > now()",
		"'active'", "current_setting('timezone')").Replace(fileOfProduction)
	d := startDev(t, file(t, "tenantry.yaml", text), "--database", db.URL("postgres", "app"))
	for typ, zone := range map[string]string{"timestamp(3)": "UTC", "timestamptz": "America/Lima"} {
		db.create(t, "int")
		d.authorize().expect(t, exitUnreachable, "", "unavailable")
		db.run(t, "app", "alter table members add ends "+typ+" default 'infinity'")
		d.authorize().expect(t, exitNegative, zone, "")
		db.run(t, "postgres", "drop database app")
	}
}

func TestCommandsTakeTheFileOfDev(t *testing.T) {
	t.Parallel()
	path := file(t, "tenantry.yaml", fileOfProduction)
	tenantry("", "gateway", "try", "--config", path, "GET /1/docs").expect(t, 0, "docs.write", "")
	env := variables{"DATABASE_URL=postgres://app@127.0.0.1:1/app"}
	env.tenantry("", "kinds", "show", "--config", "../../deploy/examples/django/tenantry.yaml").
		expect(t, 0, "app_member", "")
}

func TestDevDoesNotWarnAboutCaching(t *testing.T) {
	t.Parallel()
	kindsFile := file(t, "kinds.yaml", `
kinds:
- name: trial
  class: reference
  ttl: 1m
  bulk: true
  postgres: {query: "select org as tenant, id as key from trials where ends > now()"}
- name: sample
  class: reference
  ttl: 1m
  postgres: {query: "select org as tenant, id as key from trials where random() < 0.5"}
- name: seat
  class: critical
  ttl: 1m
  confirm_after: 1s
  topics: [{name: seats}]
  event: {key: event.data.id}
  origin: {one: "/seats/{key}"}
- name: color
  class: reference
  ttl: 1m
  document: {key: doc.id}
  origin: {list: "/{tenant}/colors"}
`)
	path := file(t, "tenantry.yaml", fmt.Sprintf(`
origin: {url: "http://127.0.0.1:1", postgres: {url: "postgres://app@127.0.0.1:1/app"}}
limits: {active_tenants: 1000000, node_bytes: 64MiB}
kinds: {file: %q}
`, kindsFile))
	const ofAllNodes = "X-Tenant-Id"
	ofCaching := []string{
		"now()", "random()", "bulk", "confirm_after", "origin.list", "origin.one", "active_tenants",
	}

	production := tenantry("", "config", "check", "--config", path)
	d := startDev(t, path)
	d.awaitOutput(t, ofAllNodes, "cannot read the database") // which follows all warnings
	for _, word := range ofCaching {
		if !strings.Contains(production.out+production.errs, word) {
			t.Errorf("config check does not warn about %s: %+v", word, production)
		}
		if strings.Contains(d.errs.String(), word) {
			t.Errorf("dev warns about %s:\n%s", word, d.errs.String())
		}
	}
}

func TestDevWithAnHTTPOrigin(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	const failures = 12
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := reads.Add(1)
		if n <= failures {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintf(w, `{"operationCode":"print","creditCost":%d,"version":%d}`, n, 100-n)
	}))
	defer service.Close()
	d := startDev(t, file(t, "tenantry.yaml", "origin: {url: "+strconv.Quote(service.URL)+"}"))
	d.awaitOutput(t, service.URL)
	for i := 1; i <= failures+3; i++ {
		got := tenantry("", "get", "1", "credit-config", "print", "--server", d.server)
		if i <= failures {
			got.expect(t, exitUnreachable, "", "status")
		} else {
			got.expect(t, 0, fmt.Sprintf(`{"cost":%d}`, i), "")
		}
	}
}

func TestDevWithoutTheKeysOfEndUsers(t *testing.T) {
	t.Parallel()
	d := startDev(t, file(t, "tenantry.yaml", `
gateway:
  proxy: nginx
  report_only: true
  jwt: {issuer: login, audience: web, jwks: gone.json}
  routes: [{route: "GET /1/docs", operation: docs.write}]
`))
	d.awaitOutput(t, "the gateway is off", "gone.json")
	if passes, err := d.passesGateway(t); passes || err != nil {
		t.Errorf("passes: %v, %v", passes, err)
	}
}

func TestDevRefusesMistakes(t *testing.T) {
	t.Parallel()
	valid := file(t, "tenantry.yaml", "{}")
	for _, c := range []struct {
		args []string
		want string
	}{
		{nil, "the file is missing"},
		{[]string{valid, "--host", "0.0.0.0"}, "--insecure"},
		{[]string{valid, "--host", ""}, "--insecure"},
		{[]string{valid, "--host", "[::]"}, "--insecure"},
		{[]string{valid, "--host", "localhost:7070"}, "without a port"},
		{[]string{valid, "--database", ""}, "--database is empty"},
		{[]string{valid, "--database", "app"}, "is not the URL of a database"},
		{[]string{file(t, "tenantry.yaml", "redis: {hosts: []}")}, "redis.hosts"},
		{[]string{file(t, "tenantry.yaml", fileOfProduction)}, "GONE"},
	} {
		tenantry("", append([]string{"dev"}, c.args...)...).expect(t, exitUsage, "", c.want)
	}
}

func TestDevLineStaysOneLine(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		part := rapid.String().Draw(t, "text") + string(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))
		text := strings.Repeat(part, rapid.IntRange(1, 500).Draw(t, "times"))
		r := &rpc.DecisionRecord{Tenant: text, User: text, Operation: text, Reasons: []string{text}}
		if rapid.Bool().Draw(t, "fails") {
			r.Err = &cache.FaultError{Err: errors.New(text)}
		}
		line := string(appendDevLine(nil, r))
		isControl := func(c rune) bool { return !strconv.IsPrint(c) }
		if len(line) > 2048 || strings.ContainsFunc(line, isControl) {
			t.Fatalf("%q", line)
		}
	})
}

// TestDjango is "make example PART=django". The suite creates its databases, and starts its nodes.
func TestDjango(t *testing.T) {
	t.Parallel()
	const folder = "../../deploy/examples/django"
	python := os.Getenv("DJANGO_PYTHON")
	if python == "" {
		t.Skip("run make example PART=django") //nolint:forbidigo // make test needs no Python
	}
	server := postgrestest.New(t)
	devDatabase{server}.run(t, "postgres",
		"create role app login createdb password '"+postgrestest.Password+"'")
	path := filepath.Dir(nodetest.Binary(t)) + ":" + os.Getenv("PATH")
	env := patient.with("PGHOST=127.0.0.1", "PGPORT="+strconv.Itoa(server.Port), "PGUSER=app",
		"PGPASSWORD="+postgrestest.Password, "PATH="+path, "PYTHONPATH=../../../rpc/client-py")
	for workers, clones := range map[string]int{"1": 0, "2": 2} {
		suite := exec.CommandContext(t.Context(), python, "-B", "manage.py", "test",
			"--parallel", workers)
		suite.Dir = folder
		suite.Env = append(suite.Environ(), env...)
		suite.WaitDelay = 10 * time.Second // a node that outlives the suite keeps its output open
		out, err := suite.CombinedOutput()
		if err != nil || strings.Contains(string(out), "Ran 0 tests") {
			t.Fatalf("--parallel %s: %v\n%s", workers, err, out)
		}
		if got := strings.Count(string(out), "Cloning test database"); got != clones {
			t.Errorf("--parallel %s clones %d databases; want %d", workers, got, clones)
		}
		t.Logf("%s", out)
	}
}
