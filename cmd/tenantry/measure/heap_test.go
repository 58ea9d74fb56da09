package measure

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/maypok86/otter/v2"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	heapEntries = 100 // per tenant
	heapVersion = 7   // of every entry
)

func heapTenants() int { return testsize.Choose(500, 10_000) }

// growth is the growth of the process.
type growth struct{ heap, goroutines float64 }

// measureGrowth returns the growth of the heap and of the number of goroutines after a call. The
// result of the call stays alive until then.
func measureGrowth(grow func() any) growth {
	heap, goroutines := liveHeap(), runtime.NumGoroutine()
	made := grow()
	g := growth{liveHeap() - heap, float64(runtime.NumGoroutine() - goroutines)}
	runtime.KeepAlive(made)
	return g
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

// BenchmarkTenantHeap reports the heap for each live tenant without entries, in a complete node
// with go-redis. The yardstick is an empty otter cache with expiry.
func BenchmarkTenantHeap(b *testing.B) {
	for b.Loop() {
		n := startQuietNode(b, redistest.Start(b))
		activateAll(b, n, "warm", 500) // fills connection pools
		ours := measureGrowth(func() any { activateAll(b, n, "tenant", heapTenants()); return n })
		caches := make([]*otter.Cache[string, []byte], heapTenants())
		yardstick := measureGrowth(func() any { makeEmpty(caches); return caches })
		for _, c := range caches {
			c.StopAllGoroutines()
		}
		tenants := float64(heapTenants())
		reportPair(b, "B/tenant", ours.heap/tenants, yardstick.heap/tenants, ours.heap/yardstick.heap)
		b.ReportMetric(ours.goroutines, "ours-goroutines")
		b.ReportMetric(yardstick.goroutines, "yardstick-goroutines")
	}
	b.ReportMetric(0, "ns/op")
}

// makeEmpty fills the slice with empty caches, one for each tenant.
func makeEmpty(caches []*otter.Cache[string, []byte]) {
	for i := range caches {
		caches[i] = otter.Must(expiring())
	}
}

func expiring() *otter.Options[string, []byte] {
	return &otter.Options[string, []byte]{
		ExpiryCalculator: otter.ExpiryWriting[string, []byte](time.Hour),
	}
}

// startQuietNode runs a node in this process. Its origin returns empty lists.
func startQuietNode(b *testing.B, r *redistest.Server) *node.Node {
	origin := nodetest.StartOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "[]")
	}))
	cfg := config.Default()
	cfg.Node.Name = "node-0"
	cfg.Listen = config.Listen{RPC: "127.0.0.1:0", Admin: "127.0.0.1:0", Gossip: "127.0.0.1:0"}
	cfg.Redis.Addresses = []config.RedisAddress{config.RedisAddress(r.Addr())}
	cfg.Origin.URL = config.URL(origin)
	cfg.Limits.ActivationsPerSecond = 10_000
	n, err := node.New(cfg, "test", slog.New(slog.DiscardHandler), node.Environment{})
	if err != nil {
		b.Fatal(err)
	}
	runNode(b, n)
	return n
}

// runNode runs a node until the end of the benchmark, and waits until it is ready.
func runNode(b *testing.B, n *node.Node) {
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	b.Cleanup(func() { cancel(); <-ended })
	nodetest.Until(b, "the node is ready", func() bool { ready, _, _ := n.Readiness(); return ready })
}

// activateAll activates tenants by reads that keep no entry, and waits until all are live.
func activateAll(b *testing.B, n *node.Node, prefix string, count int) {
	client := &http.Client{Transport: new(http.Transport)}
	defer client.CloseIdleConnections()
	for i := range count {
		res, err := client.Get(fmt.Sprintf("http://%s/v1/tenants/%s-%05d/entries/history/x",
			n.RPC(), prefix, i))
		if err != nil {
			b.Fatal(err)
		}
		text, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			b.Fatalf("%s: %s", res.Status, text)
		}
	}
	nodetest.Until(b, "the tenants are live", func() bool {
		for i := range count {
			if n.TenantState(fmt.Sprintf("%s-%05d", prefix, i)) != "live" {
				return false
			}
		}
		return true
	})
}

// BenchmarkEntryHeap reports the heap for each entry beyond the bytes of its key and value. The
// cache has 10,000 tenants with 100 entries, each with TTL, version, and generation, under a memory
// budget. The yardsticks are otter caches with the same keys and values: bounded with and without
// expiry, and unbounded. Their keys begin with the tenant, which counts as part of the key.
func BenchmarkEntryHeap(b *testing.B) {
	for b.Loop() {
		prefix := len(heapTenant(0)) + 1
		o := func(options *otter.Options[string, []byte]) float64 {
			return overhead(b, fillOtter(options), prefix)
		}
		bounded := expiring()
		bounded.MaximumSize = 2 * heapTenants() * heapEntries
		ours, yardstick := overhead(b, loadAll, 0), o(bounded)
		reportPair(b, "B/entry", ours, yardstick, ours/yardstick)
		b.ReportMetric(o(&otter.Options[string, []byte]{MaximumSize: bounded.MaximumSize}),
			"bounded-B/entry")
		b.ReportMetric(o(expiring()), "expiring-B/entry")
		b.ReportMetric(o(&otter.Options[string, []byte]{}), "plain-B/entry")
	}
	b.ReportMetric(0, "ns/op")
}

// overhead returns the heap per entry beyond key, prefix, and value. It measures only fill, not the
// preparation.
func overhead(b *testing.B, prepare func(*testing.B) (fill func() any), prefix int) float64 {
	fill := prepare(b)
	payload := 0
	for i := range heapEntries {
		payload += heapTenants() * (prefix + len(heapKey(i)) + len(heapValue(i)))
	}
	return (measureGrowth(fill).heap - float64(payload)) / float64(heapTenants()*heapEntries)
}

func heapTenant(t int) string { return fmt.Sprintf("tenant-%05d", t) }

func heapKey(i int) string { return fmt.Sprintf("crm.operation.%04d", i) }

// heapValue returns 24 to 123 bytes, so that no size class of the allocator has an advantage.
func heapValue(i int) []byte {
	return fmt.Appendf(nil, `{"value":"%0*d"}`, 12+i, i)
}

// documents is an origin with this number of items in each list.
type documents int

func (documents) Item(context.Context, string, *cache.Kind,
	string, string) (cache.Document, error) {
	return cache.Document{Value: []byte("{}")}, nil
}

func (n documents) Items(context.Context, string, *cache.Kind,
	string, string) ([]cache.Document, cache.ListResult, error) {
	docs := make([]cache.Document, n)
	for i := range docs {
		docs[i] = cache.Document{
			Key: heapKey(i), Value: heapValue(i), Version: heapVersion, Versioned: true,
		}
	}
	return docs, cache.ListResult{}, nil
}

func (n documents) reader() cache.Origin { return origintest.New(n, origin.Config{}) }

func loadAll(b *testing.B) func() any {
	kind := &cache.Kind{
		Name: "credit-config", TTL: time.Hour, NegativeTTL: time.Minute, MaxStale: time.Minute,
		Listed: true,
	}
	c := cachetest.New(cache.Config{
		Kinds: []*cache.Kind{kind}, Origin: documents(heapEntries).reader(),
	})
	link, tenants := c.NewBusState(), make([]*cache.Tenant, heapTenants())
	link.Prove(time.Now())
	for t := range tenants {
		tenants[t] = c.NewTenant(heapTenant(t), link)
		tenants[t].BeginGeneration()
	}
	return func() any {
		for _, t := range tenants {
			if err := t.Refresh(b.Context(), kind, context.Context.Err); err != nil {
				b.Fatal(err)
			}
		}
		if n := c.Entries(cache.Critical); int(n) != heapTenants()*heapEntries {
			b.Fatalf("%d entries", n)
		}
		return c
	}
}

func fillOtter(o *otter.Options[string, []byte]) func(*testing.B) func() any {
	return func(b *testing.B) func() any {
		c := otter.Must(o)
		b.Cleanup(func() { c.StopAllGoroutines() })
		return func() any {
			for t := range heapTenants() {
				for i := range heapEntries {
					c.Set(strings.Clone(heapTenant(t)+"/"+heapKey(i)), bytes.Clone(heapValue(i)))
				}
			}
			c.CleanUp()
			if n := c.EstimatedSize(); n != heapTenants()*heapEntries {
				b.Fatalf("%d entries", n)
			}
			return c
		}
	}
}
