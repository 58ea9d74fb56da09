package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	sizedTenants = 200
	sizedCalls   = 8000 // reads or events
	sizedCallers = 16
)

// BenchmarkSize measures the CPU time and the memory of Redis that the formulas of "tenantry size"
// use. It runs three nodes as processes, so each tenant has a node that is not its owner.
func BenchmarkSize(b *testing.B) {
	redis, origin := redistest.Start(b), &settingsOrigin{count: 100}
	wrapper := httptest.NewServer(origin)
	defer wrapper.Close()
	nodes := startNodes(b, redis.Addr(), wrapper.URL)
	tenants := make([]sizedTenant, sizedTenants)
	for i := range tenants {
		tenants[i] = nodes.place(b, fmt.Sprintf("tenant-%04d", i))
	}
	clients := redisInfo(b, redis, "clients", "connected_clients") - 1
	var direct, forwarded, events, redisSeconds float64
	for b.Loop() {
		direct += nodes.cpuOf(b, func(i int) { tenants[i%sizedTenants].read(b, true) })
		forwarded += nodes.cpuOf(b, func(i int) { tenants[i%sizedTenants].read(b, false) })
		before, version := redisCPU(b, redis), time.Now().UnixNano()
		events += nodes.cpuOf(b, func(i int) {
			channel := "crm:" + tenants[i%sizedTenants].name + ":configs"
			text := fmt.Sprintf(`{"eventId":"%d","version":%d,"data":{"name":%q,"value":%d}}`, i,
				version+int64(i), settingKey(i%100), i)
			if n, err := redis.Client().Publish(b.Context(), channel, text).Result(); n != 2 {
				b.Errorf("%d owners got the event, want 2: %v", n, err)
			}
		})
		redisSeconds += redisCPU(b, redis) - before
	}
	rounds := float64(b.N)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(direct/rounds, "µs/read")
	b.ReportMetric((forwarded-direct)/rounds, "µs/forward")
	b.ReportMetric(events/rounds/2, "µs/event")
	b.ReportMetric(redisSeconds*1e6/rounds/sizedCalls, "redis-µs/event")
	b.ReportMetric(float64(origin.lists.Load())/sizedTenants, "lists/tenant")
	b.ReportMetric(clients/float64(len(nodes)), "redis-clients/node")
	measureChannels(b, redistest.Start(b))
}

// BenchmarkSizeRefresh measures how many lists three nodes read again each second, and reports the
// formula beside it. The TTL of the lists is 20 s.
func BenchmarkSizeRefresh(b *testing.B) {
	const ttl = 20 * time.Second
	crm, err := os.ReadFile(filepath.Join("internal", "kinds", "crm.yaml"))
	if err != nil {
		b.Fatal(err)
	}
	kinds := filepath.Join(b.TempDir(), "kinds.yaml")
	text := strings.ReplaceAll(string(crm), "ttl: 1h", "ttl: "+ttl.String())
	if err := os.WriteFile(kinds, []byte(text), 0o600); err != nil {
		b.Fatal(err)
	}
	origin := &settingsOrigin{count: 10}
	wrapper := httptest.NewServer(origin)
	defer wrapper.Close()
	nodes := startNodes(b, redistest.Start(b).Addr(), wrapper.URL, "TENANTRY_KINDS_FILE="+kinds)
	for i := range sizedTenants {
		nodes.place(b, fmt.Sprintf("tenant-%04d", i))
	}
	l := newSizeLoad(b)
	for b.Loop() {
		at, lists := time.Now(), origin.lists.Load()
		<-time.After(3 * ttl)
		perSecond := float64(origin.lists.Load()-lists) / time.Since(at).Seconds()
		b.ReportMetric(perSecond, "lists/s")
		kept := float64(2 * sizedTenants * l.Lists) // each tenant has two owners
		b.ReportMetric(kept/shard.MeanRefreshAge(ttl).Seconds(), "formula-lists/s")
	}
	b.ReportMetric(0, "ns/op")
}

// measureChannels reports the memory and the CPU time of Redis for a channel with its first
// subscription, and for the second subscription.
func measureChannels(b *testing.B, redis *redistest.Server) {
	const count, batch = 100_000, 1000
	for _, what := range []string{"channel", "subscription"} {
		used, cpu := redisInfo(b, redis, "memory", "used_memory"), redisCPU(b, redis)
		s := redis.Client().Subscribe(b.Context())
		defer s.Close()
		for first := 0; first < count; first += batch {
			names := make([]string, batch)
			for i := range names {
				names[i] = fmt.Sprintf("crm:tenant-%06d:credit-configs", first+i)
			}
			if err := s.Subscribe(b.Context(), names...); err != nil {
				b.Fatal(err)
			}
			for range names {
				if _, err := s.Receive(b.Context()); err != nil {
					b.Fatal(err)
				}
			}
		}
		b.ReportMetric((redisInfo(b, redis, "memory", "used_memory")-used)/count, "redis-B/"+what)
		b.ReportMetric((redisCPU(b, redis)-cpu)*1e6/count, "redis-µs/"+what)
	}
}

func redisCPU(b *testing.B, redis *redistest.Server) float64 {
	return redisInfo(b, redis, "cpu", "used_cpu_user") + redisInfo(b, redis, "cpu", "used_cpu_sys")
}

func redisInfo(b *testing.B, redis *redistest.Server, section, field string) float64 {
	b.Helper()
	text, err := redis.Client().Info(b.Context(), section).Result()
	if err != nil {
		b.Fatal(err)
	}
	_, rest, _ := strings.Cut(text, "\n"+field+":")
	value, err := strconv.ParseFloat(strings.TrimSpace(strings.SplitN(rest, "\n", 2)[0]), 64)
	if err != nil {
		b.Fatal(err)
	}
	return value
}

// sizedNodes are the processes of a cluster, by name.
type sizedNodes map[string]*sizedNode

type sizedNode struct {
	name, url, admin string
	respPort         string
	process          *os.Process
	client           *client.Client
}

func startNodes(b *testing.B, redis, origin string, env ...string) sizedNodes {
	b.Helper()
	all, gossip := make(sizedNodes), redistest.FreePort(b)
	for i := range 3 {
		name, rpc, admin := fmt.Sprintf("node-%d", i), redistest.FreePort(b), redistest.FreePort(b)
		own, resp := gossip, redistest.FreePort(b)
		if i > 0 {
			own = redistest.FreePort(b)
		}
		c := exec.Command(os.Args[0], "serve")
		c.Env = append(append(os.Environ(), env...), asCommand+"=1", "TENANTRY_NODE_NAME="+name,
			"TENANTRY_LISTEN_RPC=127.0.0.1:"+rpc, "TENANTRY_LISTEN_ADMIN=127.0.0.1:"+admin,
			"TENANTRY_LISTEN_RESP=127.0.0.1:"+resp,
			"TENANTRY_LISTEN_GOSSIP=127.0.0.1:"+own, "TENANTRY_CLUSTER_JOIN=127.0.0.1:"+gossip,
			"TENANTRY_CLUSTER_EXPECT=3", "TENANTRY_REDIS_ADDRESSES="+redis,
			"TENANTRY_ORIGIN_URL="+origin, "TENANTRY_TELEMETRY_LOG_LEVEL=error")
		c.Stderr = os.Stderr
		if err := c.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })
		url := "http://127.0.0.1:" + rpc
		one, err := client.New(client.Config{Nodes: []string{url}})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(one.Close)
		all[name] = &sizedNode{name, url, "http://127.0.0.1:" + admin, resp, c.Process, one}
	}
	for _, n := range all {
		untilB(b, "the node has a ring of three", func() bool {
			return strings.Count(tenantry("", "ring", "--server", n.url).out, "\nnode-") == 3
		})
	}
	return all
}

func untilB(b *testing.B, what string, condition func() bool) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for !condition() {
		if ctx.Err() != nil {
			b.Fatal("timed out waiting until " + what)
		}
	}
}

// sizedTenant is a tenant with an owner and a node that is not its owner.
type sizedTenant struct {
	name         string
	owner, other *client.Client
}

// place finds the owners of a tenant, and waits until they have its entries.
func (n sizedNodes) place(b *testing.B, name string) sizedTenant {
	b.Helper()
	t := sizedTenant{name: name}
	var ring struct{ Owners []string }
	out := tenantry("", "ring", name, "-o", "json", "--server", n["node-0"].url).out
	if err := json.Unmarshal([]byte(out), &ring); err != nil {
		b.Fatal(err)
	}
	for node, one := range n {
		if !slices.Contains(ring.Owners, node) {
			t.other = one.client
			continue
		}
		t.owner = one.client
		untilB(b, "the tenant is live", func() bool {
			t.read(b, true)
			return strings.Contains(tenantry("", "tenant", name, "--node", node, "--server", one.url).out,
				"live for")
		})
	}
	return t
}

func (t *sizedTenant) read(b *testing.B, fromOwner bool) {
	c := t.other
	if fromOwner {
		c = t.owner
	}
	if _, err := c.Get(b.Context(), t.name, "config", settingKey(0)); err != nil {
		b.Error(err)
	}
}

// cpuOf returns the CPU time of all nodes for each call, in µs.
func (n sizedNodes) cpuOf(b *testing.B, call func(i int)) float64 {
	b.Helper()
	used := n.cpu(b)
	var calling sync.WaitGroup
	for w := range sizedCallers {
		calling.Go(func() {
			for i := w; i < sizedCalls; i += sizedCallers {
				call(i)
			}
		})
	}
	calling.Wait()
	return (n.cpu(b) - used) * 1e6 / sizedCalls
}

// cpu returns the CPU time of all nodes in seconds.
func (n sizedNodes) cpu(b *testing.B) (seconds float64) {
	b.Helper()
	for _, one := range n {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", one.process.Pid))
		if err != nil {
			b.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(text), ") ")       // the name may contain spaces
		for _, ticks := range strings.Fields(rest)[11:13] { // in user mode and in the kernel
			n, err := strconv.ParseFloat(ticks, 64)
			if err != nil {
				b.Fatal(err)
			}
			seconds += n / 100 // Linux reports 100 ticks per second on every common architecture
		}
	}
	return seconds
}
