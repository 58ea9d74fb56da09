package cache

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// tenantBudget configures a small budget for each tenant.
func tenantBudget(bytes int64) func(*Config) {
	return func(c *Config) { c.TenantBytes = func(string) int64 { return bytes } }
}

func TestReferenceEntriesAreEvictedFirst(t *testing.T) {
	inBubble(t, tenantBudget(16<<10), func(f *fixture) {
		f.withoutList()
		for i := range 20 {
			f.origin.put("cost", fmt.Sprint("k", i), doc("1", 1))
			f.want(f.cost, fmt.Sprint("k", i), "1 fresh origin")
		}
		for i := range 500 {
			f.origin.put("user", fmt.Sprint("u", i), doc(`{"name":"somebody"}`, 0))
			f.want(f.user, fmt.Sprint("u", i), `{"name":"somebody"} fresh origin`)
		}
		for i := range 20 {
			f.want(f.cost, fmt.Sprint("k", i), "1 fresh memory")
		}
		if n := f.tenant.Bytes(); n > 16<<10 {
			f.Errorf("%d bytes exceed the budget", n)
		}
	})
}

func TestOversizedValueIsNotKept(t *testing.T) {
	inBubble(t, tenantBudget(4<<10), func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.want(f.cost, "a", "1 fresh origin")
		large := strings.Repeat("9", 5000)
		f.origin.put("cost", "a", doc(large, 2))
		f.set("a", large, 2) // removes the old value
		f.want(f.cost, "a", large+" fresh origin")
		f.want(f.cost, "a", large+" fresh origin")
	})
}

func TestOversizedValueVoidsCompleteness(t *testing.T) {
	inBubble(t, tenantBudget(4<<10), func(f *fixture) {
		f.load()
		f.want(f.cost, "a", "absent fresh memory")
		large := strings.Repeat("9", 5000)
		f.origin.put("cost", "a", doc(large, 1))
		f.set("a", large, 1)
		f.want(f.cost, "a", large+" fresh origin")
	})
}

func TestOversizedValueEvictsNothing(t *testing.T) {
	inBubble(t, tenantBudget(4<<10), func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.want(f.cost, "a", "1 fresh origin")
		f.set("large", strings.Repeat("9", 5000), 1)
		f.want(f.cost, "a", "1 fresh memory")
	})
}

func TestNodeBudgetEvictsFromLargeTenants(t *testing.T) {
	inBubble(t, func(c *Config) { c.NodeBytes = 64 << 10 }, func(f *fixture) {
		value := strings.Repeat("x", 1000)
		for i := range 100 {
			f.origin.put("user", fmt.Sprint("u", i), doc(value, 0))
			f.want(f.user, fmt.Sprint("u", i), value+" fresh origin")
		}
		small := f.cache.NewTenant("small", f.bus)
		for i := range 10 {
			_, err := small.Read(f.Context(), f.user, fmt.Sprint("u", i), ReadOptions{})
			if err != nil {
				f.Fatal(err)
			}
		}
		if n := small.stores.get(f.user).table.Len(); n != 10 {
			f.Errorf("the small tenant has %d entries, want all 10", n)
		}
		if n := f.cache.Bytes(); n > 64<<10 {
			f.Errorf("%d bytes exceed the node's budget", n)
		}
	})
}

// A smaller budget takes effect at once, without a write. Only large tenants lose entries.
func TestReducedBudgets(t *testing.T) {
	var tenantBytes atomic.Int64
	tenantBytes.Store(1 << 20)
	configure := func(c *Config) { c.TenantBytes = func(string) int64 { return tenantBytes.Load() } }
	inBubble(t, configure, func(f *fixture) {
		large, small := f.cache.NewTenant("large", f.bus), f.cache.NewTenant("small", f.bus)
		tenants := []*Tenant{f.tenant, large, small}
		entries := func(t *Tenant) int { return t.stores.get(f.user).table.Len() }
		for i := range 400 {
			key := fmt.Sprint("u", i)
			f.origin.put("user", key, doc(strings.Repeat("x", 500), 0))
			for _, t := range tenants[:2+max(0, 1-i/10)] {
				if _, err := t.Read(f.Context(), f.user, key, ReadOptions{}); err != nil {
					f.Fatal(err)
				}
			}
		}
		for _, step := range []struct{ node, tenant, least, most int64 }{
			{1 << 30, 1 << 20, 400_000, 1 << 30},
			{200 << 10, 1 << 20, 190 << 10, 200 << 10},
			{200 << 10, 50 << 10, 100 << 10, 110 << 10},
		} {
			tenantBytes.Store(step.tenant)
			f.cache.SetNodeBytes(step.node)
			synctest.Wait()
			if n := f.cache.Bytes(); n < step.least || n > step.most {
				f.Errorf("%+v: %d bytes", step, n)
			}
			if a, b := tenants[0].Bytes(), tenants[1].Bytes(); max(a, b) > min(a, b)*11/10 {
				f.Errorf("%+v: tenants of the same size have %d and %d bytes", step, a, b)
			}
			if n := entries(small); n != 10 {
				f.Errorf("%+v: the small tenant has %d entries, want all 10", step, n)
			}
		}
	})
}

func TestSweepRemovesExpiredEntries(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for i := range 100 {
			f.origin.put("user", fmt.Sprint("u", i), doc("{}", 0))
			f.want(f.user, fmt.Sprint("u", i), "{} fresh origin")
		}
		time.Sleep(25 * time.Hour)
		if n := f.cache.Entries(Reference); n != 0 {
			f.Errorf("%d entries are left", n)
		}
		if n := f.tenant.stores.get(f.user).table.Charged(); n > table.EmptyBytes() {
			f.Errorf("the table still has %d bytes", n)
		}
	})
}

// A sweep that finds a younger entry comes back for it.
func TestSweepRemovesEachEntryInTime(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for _, key := range []string{"a", "b"} {
			f.origin.put("user", key, doc("{}", 0))
			f.want(f.user, key, "{} fresh origin")
			time.Sleep(10 * time.Minute)
		}
		time.Sleep(f.user.MaxStale - 20*time.Minute)
		for want := int64(2); want >= 0; want-- {
			if n := f.cache.Entries(Reference); n != want {
				f.Errorf("%d entries are left, want %d", n, want)
			}
			time.Sleep(10 * time.Minute)
		}
	})
}

// After any sequence of operations, the charges match the memory in use and respect the budgets.
func TestChargesAreExact(t *testing.T) {
	const budget = 20 << 10
	rapid.Check(t, func(r *rapid.T) {
		f := newFixture(t, func(c *Config) {
			tenantBudget(budget)(c)
			c.NodeBytes = 2 * budget
		})
		f.origin.ignoreETags = true
		tenants := []*Tenant{f.tenant, f.cache.NewTenant("b", f.bus), f.cache.NewTenant("c", f.bus)}
		key := rapid.StringMatching(`k[0-9]{1,2}`)
		tenant := func(r *rapid.T) *Tenant { return rapid.SampledFrom(tenants).Draw(r, "tenant") }
		kind := func(r *rapid.T) *Kind {
			return rapid.SampledFrom(f.cache.cfg.Kinds).Draw(r, "kind")
		}
		value := func(r *rapid.T) []byte {
			return []byte(strings.Repeat("v", rapid.IntRange(1, 900).Draw(r, "size")))
		}
		r.Repeat(map[string]func(*rapid.T){
			"apply": func(r *rapid.T) {
				effect := rapid.SampledFrom([]Effect{Set, Invalidate, Remove}).Draw(r, "effect")
				tenant(r).Apply(Change{
					Kind: kind(r), Key: key.Draw(r, "key"), Effect: effect, Value: value(r),
					Version: 1, Versioned: rapid.Bool().Draw(r, "versioned"),
				})
			},
			"read": func(r *rapid.T) {
				k, name := kind(r), key.Draw(r, "key")
				f.origin.put(k.Name, name, Document{Value: value(r)})
				_, err := tenant(r).Read(t.Context(), k, name, ReadOptions{HasMaxAge: true})
				if err != nil {
					r.Fatal(err)
				}
			},
			"load": func(r *rapid.T) {
				if err := tenant(r).readList(t.Context(), f.cost); err != nil {
					r.Fatal(err)
				}
			},
			"sweep": func(r *rapid.T) { tenant(r).sweep() },
			"trim": func(r *rapid.T) {
				f.cache.budget.SetLimit(rapid.Int64Range(0, budget).Draw(r, "limit"))
				f.cache.budget.Trim()
				f.cache.budget.SetLimit(2 * budget)
			},
			"delete": func(r *rapid.T) { f.origin.delete("cost", key.Draw(r, "key")) },
			"": func(r *rapid.T) {
				for _, t := range tenants {
					if got := t.Bytes(); got > budget || got != t.recount() {
						r.Fatalf("charged %d bytes, holds %d, budget %d", got, t.recount(), budget)
					}
				}
				if n := f.cache.Bytes(); n > 2*budget {
					r.Fatalf("the node is charged %d bytes, its budget is %d", n, 2*budget)
				}
			},
		})
	})
}
