package config

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

const (
	// minHotBytes is the smallest hot cache that holds a tenant.
	minHotBytes = 4 << 10
	// minResponseBytes has room for one response of 4 KiB. Smaller responses do not count.
	minResponseBytes = 8 << 10
)

// sizeSlips warns of sizes that lack their unit, or exceed the memory. They are no problems,
// because stored files with such sizes must keep opening.
func (c *Config) sizeSlips(r *strictyaml.Report, container Size) (all []string) {
	l := &c.Limits
	defaults := Limits{Memory: l.memoryIn(container)}
	memory := defaults.Memory
	note := func(key, format string, args ...any) {
		all = append(all, r.Place(key)+": "+key+": "+fmt.Sprintf(format, args...))
	}
	tooSmall := func(key string, size, least, usual Size, harm string) {
		if size <= 0 || size >= least {
			return
		}
		example := size << 20 // the writer probably meant MiB
		if example >= 1<<30 || (memory > 0 && example > memory/2) {
			example = usual
		}
		note(key, "is only %d bytes, so %s; write a larger size with its unit, such as %s", size, harm,
			text(example))
	}
	tooLarge := func(key string, size, usual Size) {
		if memory == 0 || size <= memory {
			return
		}
		limit := "limits.memory"
		if l.Memory == 0 {
			limit = "this container's default of limits.memory"
		}
		note(key, "%s is more than %s (%s), so it cannot protect the node; write a smaller size, "+
			"such as %s", text(size), limit, text(memory), text(usual))
	}

	usualHot := l.defaultHotBytes(container)
	tooSmall("limits.hot_bytes", l.HotBytes, minHotBytes, usualHot, "the hot cache holds no tenant")
	tooLarge("limits.hot_bytes", l.HotBytes, usualHot)
	tooSmall("limits.response_bytes", l.ResponseBytes, minResponseBytes, defaults.ResponseBudget(),
		"the node refuses each response above 4KiB")
	tooLarge("limits.response_bytes", l.ResponseBytes, defaults.ResponseBudget())
	tooLarge("origin.max_bytes", c.Origin.MaxBytes, Default().Origin.MaxBytes)

	// The check refuses these sizes beside limits.memory, but it does not know the container.
	tooLarge("limits.node_bytes", l.NodeBytes, defaults.Budget())
	tooLarge("limits.tenant_bytes", l.TenantBytes, defaults.Budget())
	for _, tenant := range slices.Sorted(maps.Keys(l.Overrides)) {
		if size := l.Overrides[tenant].TenantBytes; size != nil {
			tooLarge("limits.overrides."+tenant+".tenant_bytes", *size, defaults.Budget())
		}
	}
	return all
}
