package shard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/subscriber"
)

const (
	benchTenants = 10_000
	benchKeys    = 100
)

// silentBus never calls its handler.
type silentBus struct{}

func (silentBus) Follow(...string)                 {}
func (silentBus) Unfollow(...string)               {}
func (silentBus) Conn(string) int                  { return 0 }
func (silentBus) Channels(string) []string         { return nil }
func (silentBus) Prove(context.Context, int) error { return nil }
func (silentBus) Fence(context.Context, int) error { return nil }
func (silentBus) Status() []subscriber.ConnStatus  { return make([]subscriber.ConnStatus, 1) }

// address is a tenant and a key. Both are parts of joined, the key of the bare map.
type address struct{ tenant, key, joined string }

// newFullNode returns a node with a million entries of 64 bytes.
func newFullNode(b *testing.B) *Node {
	k := &cache.Kind{
		Name: "cost", Class: cache.Critical, TTL: time.Hour, NegativeTTL: time.Minute,
		MaxStale: time.Minute,
	}
	c := cachetest.New(cache.Config{
		Kinds: []*cache.Kind{k}, Origin: origintest.New(&fakeOrigin{}, origin.Config{}),
		ProofTTL: time.Hour, NodeBytes: 8 << 30,
	})
	n := NewWithDefaults(Config{
		Kinds: []*cache.Kind{k}, Cache: c, Limits: Limits{ActivationsPerSecond: benchTenants},
	})
	n.SetBus(silentBus{})
	n.Proof(0, time.Now())
	value := make([]byte, 64)
	for i := range benchTenants {
		name := benchTenant(i)
		n.activate(name)
		n.Confirmed(0, name)
		for j := range benchKeys {
			n.Event(&subscriber.Event{Tenant: name, Version: 1, Versioned: true,
				Changes: []subscriber.Change{{Kind: "cost", Key: benchKey(j), Value: value}}})
		}
	}
	if active := n.Active(); active != benchTenants {
		b.Fatalf("%d tenants are active", active)
	}
	return n
}

func benchTenant(i int) string { return fmt.Sprintf("tenant-%05d", i) }
func benchKey(j int) string    { return fmt.Sprintf("operation.%03d", j) }

// randomAddresses returns n addresses of the first tenants and keys.
func randomAddresses(n, tenants, keys int) []address {
	all := make([]address, n)
	for i := range all {
		tenant, key := benchTenant(rand.IntN(tenants)), benchKey(rand.IntN(keys))
		joined := tenant + "/" + key
		all[i] = address{joined[:len(tenant)], joined[len(tenant)+1:], joined}
	}
	return all
}

// BenchmarkRead compares reads from memory inside the node with a bare map that has the same
// million keys. It reads all keys in random order, or 64 hot ones.
func BenchmarkRead(b *testing.B) {
	n := newFullNode(b)
	bare := xsync.NewMap[string, []byte](xsync.WithPresize(benchTenants * benchKeys))
	for i := range benchTenants {
		for j := range benchKeys {
			bare.Store(benchTenant(i)+"/"+benchKey(j), make([]byte, 64))
		}
	}
	runtime.GC()
	for name, addresses := range map[string][]address{
		"million": randomAddresses(1<<20, benchTenants, benchKeys),
		"hot":     randomAddresses(64, 8, 8),
	} {
		mask := len(addresses) - 1
		b.Run("bare/"+name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if _, ok := bare.Load(addresses[i&mask].joined); !ok {
					b.Fatal("missing")
				}
			}
		})
		b.Run("node/"+name, func(b *testing.B) {
			ctx := context.Background()
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				a := &addresses[i&mask]
				got, err := n.Read(ctx, a.tenant, "cost", a.key, cache.ReadOptions{})
				if err != nil || got.Source != cache.SourceEvent {
					b.Fatal(got, err)
				}
			}
		})
	}
}

// BenchmarkEvent applies events to a million entries in random order.
func BenchmarkEvent(b *testing.B) {
	n := newFullNode(b)
	addresses := randomAddresses(1<<16, benchTenants, benchKeys)
	e := &subscriber.Event{
		Versioned: true, Changes: []subscriber.Change{{Kind: "cost", Value: make([]byte, 64)}},
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		a := &addresses[i&(len(addresses)-1)]
		e.Tenant, e.Version, e.Changes[0].Key = a.tenant, uint64(i)+2, a.key
		n.Event(e)
	}
}
