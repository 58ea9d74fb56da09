package cache

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// readKeys reads the keys of a prefix, and returns the number of origin reads.
func (f *fixture) readKeys(t *Tenant, k *Kind, prefix string, n int) int {
	f.Helper()
	before := f.origin.total()
	for i := range n {
		if _, err := t.Read(f.Context(), k, fmt.Sprint(prefix, i), ReadOptions{}); err != nil {
			f.Fatal(err)
		}
	}
	return f.origin.total() - before
}

func (f *fixture) putKeys(k *Kind, prefix string, n int) {
	for i := range n {
		f.origin.put(k.Name, fmt.Sprint(prefix, i), doc(strings.Repeat("1", 100), 0))
	}
}

func TestWrongKeysEvictNoValue(t *testing.T) {
	nodeBudget := func(c *Config) { c.NodeBytes = 128 << 10 }
	for name, c := range map[string]struct {
		budget               func(*Config)
		critical, fromOthers bool
	}{
		"full tenant":                {budget: tenantBudget(128 << 10)},
		"full tenant, critical kind": {budget: tenantBudget(128 << 10), critical: true},
		"full node":                  {budget: nodeBudget},
		"full node, another tenant":  {budget: nodeBudget, fromOthers: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, c.budget, func(f *fixture) {
				f.withoutList()
				kind := f.user
				if c.critical {
					kind = f.cost
				}
				flooded := f.tenant
				if c.fromOthers {
					flooded = f.cache.NewTenant("directory", f.bus)
				}
				f.putKeys(kind, "early", 250)
				f.putKeys(kind, "late", 100)
				f.readKeys(f.tenant, kind, "early", 250)
				if n := f.readKeys(flooded, kind, "wrong", 3000); n != 3000 {
					f.Errorf("3000 wrong keys took %d reads", n)
				}
				f.readKeys(f.tenant, kind, "late", 100)
				if n := f.readKeys(f.tenant, kind, "early", 250); n > 0 {
					f.Errorf("%d keys from before the flood are gone", n)
				}
				if n := f.readKeys(f.tenant, kind, "late", 100); n > 0 {
					f.Errorf("%d keys from after the flood are gone", n)
				}
			})
		})
	}
}

func TestFullTenantRemembersABusyWrongKey(t *testing.T) {
	inBubble(t, tenantBudget(16<<10), func(f *fixture) {
		f.putKeys(f.user, "right", 200)
		f.readKeys(f.tenant, f.user, "right", 200)
		f.want(f.user, "revoked", "absent fresh origin")
		f.want(f.user, "revoked", "absent fresh memory")
	})
}

// Operations without a price are absences, on which decisions rest.
func TestCriticalAbsencesOutrankReferenceValues(t *testing.T) {
	inBubble(t, tenantBudget(32<<10), func(f *fixture) {
		f.withoutList()
		f.putKeys(f.user, "profile", 300)
		f.readKeys(f.tenant, f.user, "profile", 300)
		f.readKeys(f.tenant, f.cost, "free", 100)
		f.readKeys(f.tenant, f.user, "profile", 300)
		if n := f.readKeys(f.tenant, f.cost, "free", 100); n > 0 {
			f.Errorf("%d absences are gone", n)
		}
	})
}

func TestFloodOfWrongKeysLeavesNothingBehind(t *testing.T) {
	inBubble(t, tenantBudget(32<<10), func(f *fixture) {
		f.withoutList()
		f.user.NoLag = true // as for a query
		f.readKeys(f.tenant, f.user, "wrong", 1000)
		f.tenant.Doubt()
		f.tenant.PlanRevalidation()
		f.prove(2 * time.Minute)
		if n := f.origin.total(); n != 1000 {
			f.Errorf("1000 wrong keys took %d reads", n)
		}
		f.tenant.mu.Lock()
		defer f.tenant.mu.Unlock()
		if n := f.tenant.stores.get(f.user).table.Len(); n > 0 {
			f.Errorf("%d expired absences remain", n)
		}
	})
}
