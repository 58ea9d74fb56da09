package cache

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// hitRatio reads keys in the given order and returns the share of reads from memory.
func (f *fixture) hitRatio(k *Kind, keys []int) float64 {
	hits := 0
	for _, key := range keys {
		a, err := f.read(k, fmt.Sprint("k", key), ReadOptions{})
		if err != nil {
			f.Fatal(err)
		}
		if a.Source == SourceMemory {
			hits++
		}
	}
	return float64(hits) / float64(len(keys))
}

// The tenant has room for about 200 entries.
func newEvictionFixture(t *testing.T) *fixture {
	f := newFixture(t, func(c *Config) {
		tenantBudget(64 << 10)(c)
		c.ProofTTL = time.Hour // the only proof must outlast the test, also on a busy machine
	})
	f.subscribe()
	for i := range 2000 {
		f.origin.put("user", fmt.Sprint("k", i), doc(fmt.Sprintf("%100d", i), 0))
	}
	return f
}

// A loop over more entries than fit keeps some of them. By recency alone, it would miss always.
func TestLoopHasHits(t *testing.T) {
	f := newEvictionFixture(t)
	keys := make([]int, 8000)
	for i := range keys {
		keys[i] = i % 400
	}
	f.hitRatio(f.user, keys)
	if got := f.hitRatio(f.user, keys); got < 0.35 {
		t.Errorf("%.2f of the reads are hits, want at least 0.35", got)
	}
}

// Old favorites make room for new ones.
func TestFavoritesChange(t *testing.T) {
	f := newEvictionFixture(t)
	random := rand.New(rand.NewPCG(1, 2))
	for first := range 10 {
		keys := make([]int, 2000)
		for i := range keys {
			keys[i] = first*150 + random.IntN(150)
		}
		f.hitRatio(f.user, keys[:1000])
		if got := f.hitRatio(f.user, keys[1000:]); got < 0.9 {
			t.Errorf("%.2f of the reads are hits, want at least 0.9", got)
		}
	}
}

// All reference kinds of a tenant lose entries, not only the first.
func TestKindsShareEvictions(t *testing.T) {
	other := &Kind{ID: 2, Name: "other", Class: Reference, TTL: 1 << 50}
	f := newFixture(t, func(c *Config) {
		tenantBudget(40 << 10)(c)
		c.Kinds = append(c.Kinds, other)
	})
	f.subscribe()
	for i := range 400 {
		for _, k := range []*Kind{f.user, other} {
			f.origin.put(k.Name, fmt.Sprint("k", i), doc(fmt.Sprintf("%100d", i), 0))
			f.hitRatio(k, []int{i})
		}
	}
	a, b := f.tenant.stores.get(f.user).table.Len(), f.tenant.stores.get(other).table.Len()
	if min(a, b)*2 < max(a, b) {
		t.Errorf("the kinds have %d and %d entries", a, b)
	}
}
