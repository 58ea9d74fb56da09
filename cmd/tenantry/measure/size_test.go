package measure

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/sizing"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const sizedCallers = 16

func sizedTenants() int { return testsize.Choose(20, 200) }

// sizedCalls returns the number of reads or events in a round.
func sizedCalls() int { return testsize.Choose(400, 8000) }

// BenchmarkSize measures the CPU time and the memory of Redis that the formulas of "tenantry size"
// use. It runs three nodes as processes, so each tenant has a node that is not its owner.
func BenchmarkSize(b *testing.B) {
	redis, origin := redistest.Start(b), &settings{count: 100}
	nodes := nodetest.Rig{Redis: redis, Origin: nodetest.StartOrigin(b, origin)}.StartCluster(b, 3)
	tenants := make([]sizedTenant, sizedTenants())
	for i := range tenants {
		tenants[i] = place(b, nodes, fmt.Sprintf("tenant-%04d", i))
	}
	clients := redisInfo(b, redis, "clients", "connected_clients") - 1
	var direct, forwarded, events, redisSeconds float64
	for b.Loop() {
		direct += cpuOf(b, nodes, func(i int) { tenants[i%sizedTenants()].read(b, true) })
		forwarded += cpuOf(b, nodes, func(i int) { tenants[i%sizedTenants()].read(b, false) })
		before, version := redisCPU(b, redis), time.Now().UnixNano()
		events += cpuOf(b, nodes, func(i int) {
			channel := "crm:" + tenants[i%sizedTenants()].name + ":configs"
			text := fmt.Sprintf(`{"eventId":"%d","version":%d,"data":{"name":%q,"value":%d}}`, i,
				version+int64(i), benchKey(i%100), i)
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
	b.ReportMetric(sizing.ReadMicros, "formula-µs/read")
	b.ReportMetric(sizing.ForwardMicros, "formula-µs/forward")
	b.ReportMetric(sizing.EventMicros, "formula-µs/event")
	b.ReportMetric(redisSeconds*1e6/rounds/float64(sizedCalls()), "redis-µs/event")
	b.ReportMetric(float64(origin.lists.Load())/float64(sizedTenants()), "lists/tenant")
	b.ReportMetric(clients/float64(len(nodes)), "redis-clients/node")
	measureChannels(b, redistest.Start(b))
}

// BenchmarkSizeRefresh measures how many lists three nodes read again each second, and reports the
// formula beside it. The TTL of the lists is 20 s.
func BenchmarkSizeRefresh(b *testing.B) {
	const ttl = 20 * time.Second
	crm, err := os.ReadFile(filepath.Join("..", "internal", "kinds", "crm.yaml"))
	if err != nil {
		b.Fatal(err)
	}
	kinds := nodetest.WriteFile(b, "kinds.yaml",
		strings.ReplaceAll(string(crm), "ttl: 1h", "ttl: "+ttl.String()))
	origin := &settings{count: 10}
	url := nodetest.StartOrigin(b, origin)
	var tenants []string // preloaded, so that their lists never lapse
	for i := range sizedTenants() {
		tenants = append(tenants, fmt.Sprintf("tenant-%04d", i))
	}
	preload := strings.Join(tenants, ",")
	file := fmt.Sprintf("kinds: {file: %q}\ntenants: {preload: [%s]}", kinds, preload)
	r := nodetest.Rig{Origin: url, Config: file}
	nodes := r.StartCluster(b, 3)
	for _, tenant := range tenants {
		place(b, nodes, tenant)
	}
	var l sizing.Load
	if err := l.Configure(config.Default()); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		at, lists := time.Now(), origin.lists.Load()
		<-time.After(testsize.Choose(ttl, 3*ttl))
		perSecond := float64(origin.lists.Load()-lists) / time.Since(at).Seconds()
		b.ReportMetric(perSecond, "lists/s")
		kept := float64(sizedTenants() * l.Lists) // the second owner imports them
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

// sizedTenant is a tenant with an owner and a node that is not its owner.
type sizedTenant struct {
	name         string
	owner, other *nodetest.Process
}

// place finds the owners of a tenant, and waits until they have its entries.
func place(b *testing.B, c nodetest.Cluster, name string) sizedTenant {
	b.Helper()
	t := sizedTenant{name: name}
	ring, err := c[0].Client.Ring(b.Context(), name)
	if err != nil {
		b.Fatal(err)
	}
	for _, n := range c {
		if !slices.Contains(ring.GetOwners(), n.Name) {
			t.other = n
			continue
		}
		t.owner = n
		nodetest.Until(b, "the tenant is live", func() bool {
			t.read(b, true)
			for held, err := range n.Client.Tenants(b.Context(), name, n.Name) {
				return err == nil && held.GetState() == tenantryv1.TenantState_TENANT_STATE_LIVE
			}
			return false
		})
	}
	return t
}

func (t *sizedTenant) read(b *testing.B, fromOwner bool) {
	n := t.other
	if fromOwner {
		n = t.owner
	}
	if _, err := n.Client.Get(b.Context(), t.name, "config", benchKey(0)); err != nil {
		b.Error(err)
	}
}

// cpuOf returns the CPU time of all nodes for each call, in µs.
func cpuOf(b *testing.B, c nodetest.Cluster, call func(i int)) float64 {
	b.Helper()
	used := c.CPU()
	var calling sync.WaitGroup
	for w := range sizedCallers {
		calling.Go(func() {
			for i := w; i < sizedCalls(); i += sizedCallers {
				call(i)
			}
		})
	}
	calling.Wait()
	return (c.CPU() - used).Seconds() * 1e6 / float64(sizedCalls())
}
