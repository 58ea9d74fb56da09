package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The files below testdata/surface hold what scripts, dashboards, and alerts rely on:
// commands, flags, configuration keys, JSON, /readyz, and metrics. A change that removes or
// renames a line breaks somebody. UPDATE=1 go test -run TestSurface ./cmd/tenantry adds new
// lines.

// TestSurfaceCommands compares the commands with their flags and defaults.
func TestSurfaceCommands(t *testing.T) {
	t.Parallel()
	var lines []string
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		lines = append(lines, c.CommandPath())
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" {
				lines = append(lines, fmt.Sprintf("%s --%s %s, default %q", c.CommandPath(), f.Name,
					f.Value.Type(), f.DefValue))
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(rootCommand(environment{}))
	compareSurface(t, "commands.txt", lines)
}

// TestSurfaceConfiguration compares the configuration keys with their defaults.
func TestSurfaceConfiguration(t *testing.T) {
	t.Parallel()
	// A container with a limit of memory has other defaults.
	env := variables{"TENANTRY_LIMITS_NODE_BYTES=1GiB", "TENANTRY_LIMITS_RESPONSE_BYTES=256MiB"}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	shown := env.tenantry("", "config", "show", "--config", file(t, "empty.yaml", "{}\n"))
	var lines []string
	for line := range strings.Lines(shown.out) {
		line, _, _ = strings.Cut(strings.TrimRight(line, "\n"), " #")
		if strings.HasPrefix(line, "  memory: ") {
			line = "  memory: 0B"
		}
		lines = append(lines, strings.TrimRight(strings.Replace(line, host, "HOST", 1), " "))
	}
	if shown.status != 0 || len(lines) < 50 {
		t.Fatalf("config show: status %d\n%s%s", shown.status, shown.out, shown.errs)
	}
	compareSurface(t, "configuration.txt", lines)
}

// TestSurfaceNode brings two nodes through reads, events, faults, and a drain. It compares the
// JSON of the commands, the reasons of /readyz, and the metrics with their label values.
func TestSurfaceNode(t *testing.T) {
	s := newSurfaceCluster(t)
	s.readings()
	s.events()
	s.shape("members", "members")
	s.shape("ring", "ring")
	s.shape("ring TENANT", "ring", "123")
	s.shape("tenants", "tenants")
	s.shape("tenant", "tenant", "123")
	s.shape("get", "get", "123", "credit-config", "crm.leads.create")
	s.shape("check", "check", "123", "crm.leads.create", "--user", "user-1")
	s.shape("authorize", "authorize", "123", "crm.leads.create", "--user", "user-1")
	s.shape("explain", "explain", "123", "user-1")
	s.shape("audit", "audit", "--tenant", "inactive")
	s.shape("invalidate", "invalidate", "123", "role", "admin")
	s.shape("invalidate --all", "invalidate", "123", "--all")
	compareSurface(t, "json.txt", s.lines)

	s.drain()
	compareSurface(t, "readyz.txt", s.reasons)
	s.compareMetrics()
}

// surfaceCluster is two nodes with a Redis and a sample Wrapper.
type surfaceCluster struct {
	*testing.T
	redis          *redistest.Server
	admins         []string
	server         string
	fault          atomic.Int32    // status that the origin answers; 0: none
	lines, reasons []string        // of the JSON; of /readyz
	second         string          // the rpc address of the second node
	samples        map[string]bool // lines of /metrics without their values
}

func newSurfaceCluster(t *testing.T) *surfaceCluster {
	s := &surfaceCluster{T: t, redis: redistest.New(t), samples: make(map[string]bool)}
	wrapper := freeAddress(t)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: wrapper})
	front := &http.Server{Addr: freeAddress(t), Handler: http.HandlerFunc(
		func(w http.ResponseWriter, r *http.Request) {
			if status := s.fault.Load(); status != 0 {
				w.WriteHeader(int(status))
				return
			}
			proxy.ServeHTTP(w, r)
		})}
	go func() { _ = front.ListenAndServe() }()
	t.Cleanup(func() { _ = front.Close() })

	gossip := []string{freeAddress(t), freeAddress(t)}
	authority := tlstest.NewAuthority(t.TempDir())
	pair := authority.Issue("tenantry-node")
	for i := range gossip {
		rpc, admin := freeAddress(t), freeAddress(t)
		s.admins = append(s.admins, admin)
		if i == 0 {
			s.server = "http://" + rpc
		} else {
			s.second = rpc
		}
		start(t, "serve", "--config", file(t, "node.yaml", fmt.Sprintf(`
node: {name: node-%d}
listen: {rpc: %q, admin: %q, gossip: %q}
cluster: {join: [%q], expect: 2, drain_linger: 0s, tls: {cert: %q, key: %q, ca: %q}}
redis: {addresses: [%q]}
origin: {url: "http://%s", timeout: 1m, retries: 0, max_lag: 0s}
`, i+1, rpc, admin, gossip[i], gossip[1-i], pair.Cert, pair.Key, authority.File,
			s.redis.Addr(), front.Addr)))
		if i == 0 {
			until(t, "the first node waits for the second",
				func() bool { return strings.Contains(s.readyz(0), "waiting for members") })
		}
	}
	until(t, "the nodes report that their bus is not live", func() bool {
		return strings.Contains(s.readyz(0), "bus connection") && s.readyz(1) != ""
	})
	s.redis.Restart()
	start(t, "sample-wrapper", "--listen", wrapper, "--redis", s.redis.Addr(), "--latency", "0s")
	until(t, "the Wrapper serves", func() bool { return answers("http://" + wrapper + "/") })
	until(t, "the nodes are ready", func() bool {
		return s.readyz(0) == "" && s.readyz(1) == ""
	})
	until(t, "both nodes own the tenant", func() bool {
		ring := tenantry("", "ring", "123", "--server", s.server).out
		return strings.Contains(ring, "owned by node-1, node-2") ||
			strings.Contains(ring, "owned by node-2, node-1")
	})
	return s
}

// fetch returns the body of a GET, or "".
func (s *surfaceCluster) fetch(url string, header ...string) string {
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, url, nil)
	if err != nil {
		s.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		return ""
	}
	defer func() { _ = res.Body.Close() }()
	body, _ := io.ReadAll(res.Body)
	return string(body)
}

// readyz notes why a node is not ready or degraded, and returns it as text.
func (s *surfaceCluster) readyz(node int) string {
	body := s.fetch("http://" + s.admins[node] + "/readyz")
	var answer struct{ Reasons, Degraded []string }
	if json.Unmarshal([]byte(body), &answer) != nil {
		return body + "no answer"
	}
	var all []string
	for _, reason := range slices.Concat(answer.Reasons, answer.Degraded) {
		text, _, _ := strings.Cut(reason, ": ")
		if text == "this node lacks CPU time" { // it depends on the machine
			continue
		}
		text = regexp.MustCompile(`\d+`).ReplaceAllString(text, "N")
		all = append(all, text)
		if !slices.Contains(s.reasons, text) {
			s.reasons = append(s.reasons, text)
		}
	}
	return strings.Join(all, ", ")
}

// readings reads entries that exist, do not exist, are not kept, or cannot be read.
func (s *surfaceCluster) readings() {
	get := func(path string) { s.fetch(s.server+path, "X-Tenant-Id", "123") }
	for range 2 {
		get("/api/credits/check/crm.leads.create?userId=user-1")
		get("/api/authorize/crm.leads.create?userId=user-1")
		get("/api/users/user-1")
		get("/api/users/nobody")
		get("/api/history/user-1")
		get("/v1/tenants/123/entries/no-such-kind/x")
		get("/v1/tenants/a b/entries/role/x")
	}
	for i := range 20 { // some of these tenants belong to the other node
		get(fmt.Sprintf("/v1/tenants/tenant-%04d/entries/role/admin", i+1))
	}
	s.fault.Store(http.StatusInternalServerError)
	get("/api/hierarchy/entity-1")
	s.fault.Store(http.StatusTooManyRequests)
	get("/api/hierarchy/entity-2")
	s.fault.Store(0)
}

// events publishes events of each effect, and cuts the connections to the bus.
func (s *surfaceCluster) events() {
	publish := func(data string, args ...string) {
		args = append([]string{"publish", "123", "credit-configs", "--redis", s.redis.Addr()}, args...)
		tenantry(data, args...)
	}
	cost := `{"eventType":"credit-config-changed",
		"data":{"operationCode":"crm.leads.create","newValue":3}}`
	publish(cost)
	publish(cost, "--version", "900")
	publish(cost, "--version", "7")
	publish(`{"eventType":"credit-config-changed","data":{"operationCode":"crm.leads.create"}}`)
	publish(`{"eventType":"credit-config-deleted","data":{"operationCode":"crm.leads.delete"}}`)
	publish(cost, "--source", "a", "--sequence", "1")
	publish(cost, "--source", "a", "--sequence", "9")
	for _, message := range []string{"no JSON", `{"data":[]}`, `{"data":{}}`} {
		s.redis.Client().Publish(s.Context(), "crm:123:credit-configs", message)
	}
	s.redis.Client().Do(s.Context(), "client", "kill", "type", "pubsub")
	until(s.T, "the nodes report that they lost the bus, or have it back", func() bool {
		return !strings.Contains(s.page(0), `tenantry_doubts_total{cause="connection"} 0`)
	})
	until(s.T, "the nodes have their bus back", func() bool { return s.readyz(0) == "" })
}

// shape notes the fields of a command's JSON, with their types.
func (s *surfaceCluster) shape(name string, args ...string) {
	got := tenantry("", append(args, "-o", "json", "--server", s.server)...)
	decoder := json.NewDecoder(strings.NewReader(got.out))
	fields := make(map[string]bool)
	for {
		var value any
		if err := decoder.Decode(&value); err == io.EOF {
			break
		} else if err != nil {
			s.Fatalf("%s: %v\n%s%s", name, err, got.out, got.errs)
		}
		addFields(fields, name, value)
	}
	if len(fields) == 0 {
		s.Fatalf("%s printed no JSON: %s%s", name, got.out, got.errs)
	}
	s.lines = append(s.lines, slices.Sorted(maps.Keys(fields))...)
}

func addFields(fields map[string]bool, path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for name, field := range v {
			addFields(fields, path+" ."+name, field)
		}
	case []any:
		for _, element := range v {
			addFields(fields, path+" []", element)
		}
	default:
		fields[fmt.Sprintf("%s %T", path, v)] = true
	}
}

// drain has the second node hand over its tenants, and watches its readiness.
func (s *surfaceCluster) drain() {
	held := holdRequest(s.T, s.second) // or the node could end between two looks
	defer held.Close()
	if got := tenantry("", "drain", "node-2", "--server", s.server, "--no-wait"); got.status != 0 {
		s.Fatal(got)
	}
	until(s.T, "the second node is draining", func() bool {
		s.page(1)
		return strings.Contains(s.readyz(1), "draining")
	})
	_ = held.Close()
	until(s.T, "the first node sees that the second one left", func() bool {
		return strings.Contains(s.page(0), "\ntenantry_members{state=\"left\"} 1")
	})
}

// page returns a node's metrics, and notes them: a metric may vanish, or a node end.
func (s *surfaceCluster) page(node int) string {
	page := s.fetch("http://" + s.admins[node] + "/metrics")
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "#") {
			line = line[:strings.LastIndex(line, " ")]
		}
		s.samples[line] = true
	}
	return page
}

// compareMetrics compares the names and types of metrics, and the values of their labels.
func (s *surfaceCluster) compareMetrics() {
	seen := make(map[string]bool)
	sample := regexp.MustCompile(`^(tenantry_\w+?)(?:_bucket|_sum|_count)?\{(.*)\}$`)
	label := regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
	for line := range s.samples {
		f := strings.Fields(line)
		if len(f) == 4 && f[1] == "TYPE" && strings.HasPrefix(f[2], "tenantry_") {
			seen[f[2]+" "+f[3]] = true
		}
		if m := sample.FindStringSubmatch(line); m != nil {
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				if l[1] == "goversion" {
					l[2] = "any"
				}
				if l[1] != "le" {
					seen[fmt.Sprintf("%s %s=%q", m[1], l[1], l[2])] = true
				}
			}
		}
	}
	compareSurface(s.T, "metrics.txt", slices.Sorted(maps.Keys(seen)))
}

// compareSurface compares lines with those of a file, in any order. Lines in the file that begin
// with "? " may be missing: whether they occur depends on time, a database, or tokens.
func compareSurface(t *testing.T, name string, got []string) {
	t.Helper()
	path := filepath.Join("testdata", "surface", name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var missing []string
	known := make(map[string]bool)
	for line := range strings.Lines(string(text)) {
		line, optional := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "? ")
		if known[line] = true; !optional && !slices.Contains(got, line) {
			missing = append(missing, line)
		}
	}
	added := slices.DeleteFunc(slices.Clone(got), func(line string) bool { return known[line] })
	if os.Getenv("UPDATE") != "" && len(added) > 0 {
		all := strings.Join(append(added, ""), "\n")
		if err := os.WriteFile(path, append(text, all...), 0o644); err != nil {
			t.Fatal(err)
		}
		added = nil
	}
	if len(missing)+len(added) > 0 {
		t.Errorf("%s is different.\nMissing:\n\t%s\nNew (UPDATE=1 adds them):\n\t%s", path,
			strings.Join(missing, "\n\t"), strings.Join(added, "\n\t"))
	}
}
