package origin

import (
	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// ForTrial returns a reader of kinds that are not in force, for [Reader.Get] and
// [Reader.List]. It shares the connections and limits of r. Its failures are no faults of a
// tenant, and open no breaker of a kind in force. Do not close it.
func (r *Reader) ForTrial(kinds []Kind) (*Reader, error) {
	parsed, err := parseKinds(kinds, &r.cfg)
	if err != nil {
		return nil, err
	}
	trial := &Reader{
		cfg: r.cfg, log: r.log, base: r.base, guard: r.guard, database: r.database,
		transport: r.transport, sender: r.sender, isTrial: true,
	}
	trial.searches.next = make(map[listName]*search)
	trial.kinds.Store(&kindSet{current: parsed})
	return trial, nil
}

// route returns the route of a tenant's items or lists.
func (r *Reader) route(tenant string, kind *cache.Kind, isList bool) guard.Route {
	if r.isTrial {
		return guard.Route{Tenant: tenant, Kind: guard.Trial, List: isList}
	}
	return guard.Route{Tenant: tenant, Kind: kind.ID, List: isList}
}
