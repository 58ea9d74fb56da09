package node

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// tenantLimits returns the current limits of tenants. Every request, write, and origin read asks
// for them. Reload replaces all at once.
type tenantLimits struct{ current atomic.Pointer[limits] }

type limits struct {
	*config.Limits

	prefixes []string // of the overrides, the longest first
}

// set replaces the limits.
func (l *tenantLimits) set(next *config.Limits) {
	prefixes := slices.DeleteFunc(slices.Collect(maps.Keys(next.Overrides)),
		func(name string) bool { return !strings.HasSuffix(name, "*") })
	slices.SortFunc(prefixes, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	l.current.Store(&limits{next, prefixes})
}

// of returns a limit of a tenant. Own returns it from an override, or nil.
func of[T any](l *limits, tenant string, general T, own func(*config.Override) *T) T {
	if len(l.Overrides) == 0 {
		return general
	}
	if o, ok := l.Overrides[tenant]; ok && own(&o) != nil {
		return *own(&o)
	}
	for _, p := range l.prefixes {
		if o := l.Overrides[p]; strings.HasPrefix(tenant, p[:len(p)-1]) && own(&o) != nil {
			return *own(&o)
		}
	}
	return general
}

// originConcurrency returns the maximum number of concurrent origin reads of a tenant, or 0 if it
// has no limit of its own.
func (l *tenantLimits) originConcurrency(tenant string) int {
	limits := l.current.Load()
	return of(limits, tenant, limits.TenantOriginConcurrency,
		func(o *config.Override) *int { return o.TenantOriginConcurrency })
}

// bytes returns the memory budget of a tenant.
func (l *tenantLimits) bytes(tenant string) int64 {
	limits := l.current.Load()
	return int64(of(limits, tenant, limits.TenantBytes,
		func(o *config.Override) *config.Size { return o.TenantBytes }))
}

// responseBytes returns the maximum size of the values in unread responses.
func (l *tenantLimits) responseBytes() int64 { return int64(l.current.Load().ResponseBudget()) }

// hotBytes returns the maximum memory of the hot cache.
func (l *tenantLimits) hotBytes() int64 { return int64(l.current.Load().HotBytes) }

// aheadBytes returns how many bytes of on-demand responses may wait for slow receivers.
func (l *tenantLimits) aheadBytes() int64 { return l.responseBytes() / 4 }

// share returns the share of the server's limits that limits.memory has room for.
func (l *tenantLimits) share() float64 {
	if memory := l.current.Load().Memory; memory > 0 {
		return min(1, float64(memory)/(2.5*(1<<30)))
	}
	return 1
}

// requests returns the limit of a tenant's requests per second, and of those at once.
func (l *tenantLimits) requests(tenant string) (perSecond, burst int) {
	limits := l.current.Load()
	perSecond = of(limits, tenant, limits.TenantRequestsPerSecond,
		func(o *config.Override) *int { return o.TenantRequestsPerSecond })
	if perSecond == 0 {
		return 0, 0
	}
	burst = of(limits, tenant, limits.TenantRequestBurst,
		func(o *config.Override) *int { return o.TenantRequestBurst })
	return perSecond, cmp.Or(burst, perSecond)
}
