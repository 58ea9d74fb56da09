package config

import (
	"maps"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// foldTenants applies tenants.case to the other keys that name tenants.
func (c *Config) foldTenants(r *strictyaml.Report) {
	spelling := c.Tenants.Case
	if !spelling.Folds() {
		return
	}
	c.Kinds.TenantCase = spelling
	spelling.FoldAll(c.Tenants.Preload)
	overrides := c.Limits.Overrides
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		folded := spelling.Fold(name)
		if folded == name {
			continue
		}
		if _, ok := overrides[folded]; ok {
			r.Add("limits.overrides."+name, "is the same as %s by tenants.case; keep one of them", folded)
		}
		overrides[folded] = overrides[name]
		delete(overrides, name)
	}
}
