package cache

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// Costs take more than half of the budget. Lists, imports, events, and reads of two bulk kinds come
// before and after them, in any order.
func TestBulkKindsNeverEvictOthers(t *testing.T) {
	const budget, costs, users = 32 << 10, 200, 500
	for seed := range uint64(10) {
		var bulk []*Kind
		inBubble(t, func(c *Config) {
			c.TenantBytes = func(name string) int64 {
				return map[string]int64{"acme": budget, "other": 1 << 20}[name]
			}
			for _, name := range []string{"status", "balance"} {
				k := *c.Kinds[0]
				k.ID, k.Name, k.Bulk = len(c.Kinds), name, true
				c.Kinds, bulk = append(c.Kinds, &k), append(bulk, &k)
			}
		}, func(f *fixture) {
			for i := range costs {
				f.origin.put("cost", fmt.Sprint("k", i), doc("1", 1))
			}
			other := f.cache.NewTenant("other", f.bus)
			defer other.Close()
			other.BeginGeneration()
			steps := []func(){f.load}
			for _, k := range bulk {
				for i := range users {
					f.origin.put(k.Name, fmt.Sprint("u", i), doc("1", 1))
				}
				other.readList(f.Context(), k)
				load := func() { f.tenant.readList(f.Context(), k) }
				steps = append(steps, load, load, func() {
					f.tenant.Import(f.Context(), []*Kind{k},
						func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
							return other.Export([]*Kind{k}, other.Generation(), 4<<10, keep)
						})
				}, func() {
					for i := range users / 5 {
						f.invalidate(k, fmt.Sprint("u", users-1-i), 1)
						if a, err := f.read(k, fmt.Sprint("u", 5*i), ReadOptions{}); string(a.Value) != "1" {
							f.Fatalf("seed %d: %s u%d: %s", seed, k.Name, 5*i, describe(a, err))
						}
					}
				})
			}
			for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(steps)) {
				steps[i]()
			}
			for i := range costs {
				f.want(f.cost, fmt.Sprint("k", i), "1 fresh memory")
			}
			f.want(f.cost, "none", "absent fresh memory")
		})
	}
}

func TestLargeListKeepsEntriesInUse(t *testing.T) {
	inBubble(t, tenantBudget(32<<10), func(f *fixture) {
		for i := range 2000 {
			f.origin.put("cost", fmt.Sprintf("k%04d", i), doc("1", 1))
		}
		f.load()
		f.want(f.cost, "k1000", "1 fresh origin")
		f.origin.put("cost", "k1000", doc("2", 2))
		before := f.tenant.account.Evictions
		f.load()
		f.want(f.cost, "k1000", "2 fresh memory")
		// An update needs room beside its old entry, so a few random entries go. Without the rule, each
		// of the 1,700 items that do not fit would evict one.
		kept := f.tenant.stores.get(f.cost).table.Len()
		if n := f.tenant.account.Evictions - before; int(n) > kept/10 {
			f.Errorf("the refresh evicted %d of %d entries", n, kept)
		}
		if all := f.cache.cfg.Faults.Of("acme"); len(all) != 1 || all[0].Reason != "list_too_large" {
			f.Errorf("faults %+v", all)
		}
	})
}
