package main

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/shard/ring"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestSizingPage runs the commands of docs/sizing.md and compares their output with the page.
// A line "…" stands for any lines.
func TestSizingPage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(repository, "docs", "sizing.md"))
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile("(?s)```console\n\\$ tenantry (size .*?[^\\\\])\n(.*?)```").
		FindAllStringSubmatch(string(page), -1)
	if len(examples) == 0 {
		t.Fatal("the page has no example")
	}
	for _, e := range examples {
		got := tenantry("", strings.Fields(strings.ReplaceAll(e[1], "\\\n", " "))...)
		shown := strings.ReplaceAll(regexp.QuoteMeta(e[2]), "…\n", "(?s:.*)\n")
		if !regexp.MustCompile("^"+shown+"$").MatchString(got.out) || got.status != 0 {
			t.Errorf("tenantry %s: status %d, and the page shows other output:\n%s%s", e[1], got.status,
				got.out, got.errs)
		}
	}
}

func TestSizeRefusesAbsurdValues(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--tenants 0":                       "--tenants 0: must be 1 to 1000000000",
		"--tenants -5":                      "--tenants -5: must be 1 to 1000000000",
		"--active 0":                        "--active 0: must be 1 to 1000000000",
		"--tenants 10 --active 11":          "--active 11: must be at most --tenants, which is 10",
		"--entries 0 --reads 0":             "--reads 0: must be 1 to 1000000000",
		"--events -1":                       "--events -1: must be 1 to 1000000000",
		"--bytes 0":                         "--bytes 0B: must be 1 to 1GiB",
		"--bytes many":                      "is not a size",
		"--cores 0":                         "--cores 0: must be 1 to 1024",
		"--memory 1MiB":                     "--memory 1MiB: must be 1GiB to 16TiB",
		"--tenants 99999999999999999999":    "must be an integer",
		"--tenants 1000000000":              "needs more than 1000 nodes",
		"--entries 1000000000 --bytes 1GiB": "a tenant must have at most 128GiB",
		"--reads 1000000000":                "needs more than 1000 nodes",
		"--recovery 10s":                    "must be more than origin.max_lag, which is 10s",
		"--recovery -1m":                    "--recovery -1m0s: must be more than",
		"--used-lists 5":                    "lists of a tenant, which is 4",
		"--noes 101":                        "--noes 101: must be 0 to 100",
		"--noes NaN":                        "--noes NaN: must be 0 to 100",
		"-o yaml":                           "must be text or json",
		"--config missing.yaml":             "missing.yaml",
	} {
		got := tenantry("", append([]string{"size"}, strings.Fields(args)...)...)
		if got.expect(t, exitUsage, "", want); got.out != "" {
			t.Errorf("%s: unexpected output %s", args, got.out)
		}
	}
}

func TestSizeOfTheOrigin(t *testing.T) {
	t.Parallel()
	const load = "size -o json --tenants 1000 --reads 120 "
	for _, c := range []struct {
		args, config string
		want         map[string]float64
	}{
		{"--recovery 30s", "{}", map[string]float64{
			"originRecovery": 200, "originRecoveryRequests": 6000, "originPeak": 120, "originAudits": 10,
		}},
		{"--recovery 12s --used-lists 3", "{}", map[string]float64{
			"originRecovery": 1500, "originRecoveryRequests": 6000,
		}},
		{"--active 90", "origin: {max_lag: 0s}", map[string]float64{
			"originRecovery": 6, "originRecoveryRequests": 360, "originPeak": 90, "originActivations": 0.05,
		}},
		{"--reads 50000 --active 630", "{}", map[string]float64{
			"originBalances": 35_714.286, "originReads": 35_714.286 + 1 + 370.0*8/7200 + 200 + 110,
		}},
		{"", "kinds: {preset: crm-live}", map[string]float64{"originBalances": 0}},
		{"", "kinds: {preset: crm-events}",
			map[string]float64{"originBalances": 12, "originPeakBalances": 120 * 10 / 14.0}},
		{"", "kinds: {overrides: {credit-balance: {ttl: 30s}}}",
			map[string]float64{"originBalances": 30}},
		{"", "kinds: {overrides: {credit-balance: {enabled: false}}}",
			map[string]float64{"originBalances": 0}},
		{"--reads 200000 --entries 10", // plain reads alone
			"kinds: {overrides: {user-status: {enabled: false}, credit-config: {enabled: false}}}",
			map[string]float64{"nodeCopies": 100}},
		{"--active 100", "decisions: {payer: tenant}", map[string]float64{"originBalances": 50}},
		{"--active 900", "origin: {max_lag: 5m}\nkinds: {overrides: {role: {ttl: 15m}}}",
			map[string]float64{"originRecovery": 60, "originRefreshes": 2.5}},
		{"", "origin: {postgres: {url: 'postgres://db/app'}}\n" +
			"kinds: {overrides: {role: {postgres: {tables: {roles: {}}}}}}",
			map[string]float64{"originRecovery": 50, "postgresConnections": 20}},
	} {
		args := append(strings.Fields(load+c.args), "--config", file(t, "tenantry.yaml", c.config))
		var got struct {
			Results map[string]struct{ Value float64 }
		}
		if err := json.Unmarshal([]byte(tenantry("", args...).out), &got); err != nil {
			t.Fatal(c.args, err)
		}
		for key, want := range c.want {
			if value := got.Results[key].Value; math.Abs(value-want) > 0.001 {
				t.Errorf("%s: %s is %v, want %v", c.args, key, value, want)
			}
		}
	}
}

// TestSizeConfiguration checks that a node accepts the suggested configuration, and that JSON has
// the same values.
func TestSizeConfiguration(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"", "--tenants 1", "--tenants 2000000 --entries 20 --reads 300000",
		"--tenants 1000000000 --active 90000000 --entries 1 --bytes 1 --memory 16TiB --cores 1024",
		"--tenants 3 --entries 1000000 --bytes 128KiB --memory 16TiB",
	} {
		flags := append([]string{"size"}, strings.Fields(args)...)
		text := tenantry("", flags...)
		_, suggested, _ := strings.Cut(text.out, "of each node:\n\n")
		path := file(t, "tenantry.yaml", suggested)
		tenantry("", "config", "check", path).expect(t, 0, path+": valid", "")
		cfg, err := config.Load(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Results map[string]struct{ Value float64 }
			Config  sizing.Config
		}
		out := tenantry("", append(flags, "-o", "json")...).out
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			t.Fatal(err)
		}
		if got.Config.Limits.NodeBytes != cfg.Limits.NodeBytes ||
			got.Results["nodes"].Value != float64(cfg.Cluster.Expect) ||
			got.Results["nodeTenants"].Value != float64(cfg.Limits.ActiveTenants) {
			t.Errorf("size %s: JSON is %+v, text is\n%s", args, got, text.out)
		}
	}
}

// TestSizeAgainstRing compares the busiest node of rings with the formula.
func TestSizeAgainstRing(t *testing.T) {
	t.Parallel()
	l := newSizeLoad(t)
	r := config.Default().Ring
	for _, nodes := range []int{3, 10, 30, 100} {
		b, err := ring.NewBuilder(ring.Settings{
			Partitions: r.Partitions, VirtualNodes: r.VirtualNodes, Load: r.Load, Replicas: r.Replicas,
		})
		if err != nil {
			t.Fatal(err)
		}
		members, owned := make([]ring.Member, nodes), make([]int, nodes)
		for i := range members {
			members[i].Name = fmt.Sprintf("node-%d", i)
		}
		table := b.Build(members).Table()
		for _, owner := range table {
			owned[owner]++
		}
		got := float64(slices.Max(owned)*nodes) / float64(len(table))
		want := l.BusiestShare(nodes)
		t.Logf("%d nodes: the busiest has %.2f × the average, the formula %.2f", nodes, got, want)
		if got > 1.05*want || got < want/1.25 {
			t.Errorf("%d nodes: the busiest has %.2f × the average, the formula %.2f", nodes, got, want)
		}
	}
}

func newSizeLoad(t testing.TB) *sizing.Load {
	t.Helper()
	l := &sizing.Load{Active: 250, Entries: 100}
	if err := l.Configure(config.Default()); err != nil {
		t.Fatal(err)
	}
	return l
}

// TestSizeAgainstNode compares the formulas with the heap, the charged bytes, the channels, and the
// lists of a node with 25,000 entries.
func TestSizeAgainstNode(t *testing.T) {
	t.Parallel()
	// Timers of earlier tests hold memory, and may free it between two looks at the heap.
	if os.Getenv("TEST_ALONE") == "" {
		alone := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		alone.Env = append(os.Environ(), "TEST_ALONE=1")
		if out, err := alone.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	l := newSizeLoad(t)
	origin := &settingsOrigin{count: l.Entries}
	wrapper := httptest.NewServer(origin)
	defer wrapper.Close()
	redis := redistest.Start(t)
	server, admin := freeAddress(t), freeAddress(t)
	start(t, "serve", "--config", file(t, "node.yaml", fmt.Sprintf(`
listen: {rpc: %q, admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q]}
origin: {url: %q, timeout: 1m, max_lag: 0s} # a slow run reads no list twice
coherence: {proof_ttl: 1m, bound: 2m} # a busy machine raises no doubt
`, server, admin, redis.Addr(), wrapper.URL)))
	until(t, "the node is ready", func() bool { return answers("http://" + admin + "/readyz") })

	before := liveHeap()
	for i := range l.Active {
		url := fmt.Sprintf("http://%s/v1/tenants/tenant-%04d/entries/config/%s", server, i, settingKey(0))
		if !answers(url) {
			t.Fatal("no answer from " + url)
		}
	}
	until(t, "all entries are in memory", func() bool {
		return metric(t, admin, `tenantry_entries{class="critical"}`) == float64(l.Active*l.Entries)
	})
	until(t, "the empty lists are read, too",
		func() bool { return int(origin.lists.Load()) >= l.Active*l.Lists })
	l.Bytes = config.Size(origin.bytes() / l.Entries)
	formula := float64(l.Active) * l.TenantBytes() / 1e6
	for name, bytes := range map[string]float64{
		"heap": liveHeap() - before, "charged bytes": metric(t, admin, "tenantry_bytes"),
	} {
		t.Logf("%s: %.1f MB, by the formula %.1f MB", name, bytes/1e6, formula)
		if ratio := bytes / 1e6 / formula; ratio > 1.2 || ratio < 1/1.2 {
			t.Errorf("%s: %.1f MB, by the formula %.1f MB", name, bytes/1e6, formula)
		}
	}
	channels, err := redis.Client().PubSubChannels(t.Context(), "*").Result()
	if want, _, _ := l.Bus(1).Channels(); err != nil || len(channels) != want {
		t.Errorf("Redis has %d channels (%v), by the formula %d", len(channels), err, want)
	}
	if got, want := int(origin.lists.Load()), l.Active*l.Lists; got != want {
		t.Errorf("the node has read %d lists, by the formula %d", got, want)
	}
}

// settingsOrigin has the same settings for each tenant. Its other lists are empty.
type settingsOrigin struct {
	count int
	lists atomic.Int64 // requests
}

func settingKey(i int) string { return fmt.Sprintf("crm.setting.%04d", i) }

// settingValue returns values of different sizes, so that no size class of the allocator has an
// advantage.
func settingValue(i int) string { return fmt.Sprintf(`{"value":%q}`, strings.Repeat("x", 150+i)) }

// bytes returns the size of a tenant's keys and values.
func (o *settingsOrigin) bytes() (n int) {
	for i := range o.count {
		n += len(settingKey(i)) + len(settingValue(i))
	}
	return n
}

func (o *settingsOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	document := func(i int) string {
		return fmt.Sprintf(`{"name":%q,"version":1,%s`, settingKey(i), settingValue(i)[1:])
	}
	if strings.HasSuffix(r.URL.Path, "/"+settingKey(0)) {
		fmt.Fprint(w, document(0))
		return
	}
	o.lists.Add(1)
	var all []string
	if strings.HasSuffix(r.URL.Path, "/configs") {
		for i := range o.count {
			all = append(all, document(i))
		}
	}
	fmt.Fprintf(w, "[%s]", strings.Join(all, ","))
}

// liveHeap returns the bytes in use on the heap. The second collection frees objects that
// finalizers and pools held during the first.
func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// metric returns the value of a series on the admin port of a node, or 0 without one.
func metric(t testing.TB, admin, series string) (value float64) {
	t.Helper()
	_, page := curl(t, "http://"+admin+"/metrics")
	for line := range strings.Lines(page) {
		if text, ok := strings.CutPrefix(line, series+" "); ok {
			value, _ = strconv.ParseFloat(strings.TrimSpace(text), 64)
		}
	}
	return value
}
