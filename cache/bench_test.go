package cache

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// newBenchmarkTenant returns a tenant with the given number of keys. Its proof outlasts the
// benchmark.
func newBenchmarkTenant(b *testing.B, keys int) (*Cache, *Tenant, *Kind) {
	k := &Kind{
		Name: "cost", Class: Critical, Listed: true,
		TTL: time.Hour, NegativeTTL: time.Minute, MaxStale: time.Minute,
	}
	c := NewWithDefaults(Config{
		Kinds: []*Kind{k}, Origin: guard(newFakeOrigin()), ProofTTL: time.Hour, NodeBytes: 8 << 30,
		MaxLag: testMaxLag,
	})
	bus := c.NewBusState()
	bus.Prove(time.Now())
	t := c.NewTenant("acme", bus)
	t.BeginGeneration()
	for i := range keys {
		t.Apply(benchmarkChange(k, fmt.Sprint("k", i)))
	}
	k.ConfirmAfter = 200 * time.Millisecond
	return c, t, k
}

func benchmarkChange(k *Kind, key string) Change {
	return Change{Kind: k, Key: key, Value: []byte(`{"cost":2.5}`), Version: 1, Versioned: true}
}

// BenchmarkRead reads 64 hot keys of one tenant.
func BenchmarkRead(b *testing.B) {
	_, t, k := newBenchmarkTenant(b, 64)
	keys := make([]string, 64)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if _, err := t.Read(b.Context(), k, keys[i%64], ReadOptions{}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkReadParallel reads a hot key on every core, from one shared tenant or from one tenant
// per core. The difference is the cost of shared cache lines.
func BenchmarkReadParallel(b *testing.B) {
	for name, perCore := range map[string]bool{"tenant per core": true, "one tenant": false} {
		b.Run(name, func(b *testing.B) {
			c, shared, k := newBenchmarkTenant(b, 64)
			b.RunParallel(func(pb *testing.PB) {
				t := shared
				if perCore {
					t = c.NewTenant("own", shared.bus)
					t.BeginGeneration()
					t.Apply(benchmarkChange(k, "k1"))
				}
				for pb.Next() {
					if _, err := t.Read(b.Context(), k, "k1", ReadOptions{}); err != nil {
						b.Fatal(err)
					}
				}
			})
		})
	}
}

// BenchmarkApply applies events for 5,000 keys in random order.
func BenchmarkApply(b *testing.B) {
	const n = 5000
	for _, name := range []string{"versioned", "checked", "unversioned"} {
		b.Run(name, func(b *testing.B) {
			_, t, k := newBenchmarkTenant(b, n)
			k.CheckEvents = name == "checked"
			keys := make([]string, n)
			for i, at := range rand.Perm(n) {
				keys[i] = fmt.Sprint("k", at)
			}
			value := []byte(`{"cost":3.0}`)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				t.Apply(Change{
					Kind: k, Key: keys[i%n], Value: value,
					Version: uint64(i) + 2, Versioned: name != "unversioned",
				})
			}
		})
	}
}
