package origin

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// Load describes the reads of a [Reader] at one moment. Passthroughs do not count.
type Load struct {
	// Limit is the current limit of reads in flight. It is at most [Config.Concurrency], plus
	// [Config.Connections].
	Limit int
	// InFlight is the number of reads that hold a slot. It may exceed Limit for a while.
	InFlight int
	// Waiting is the number of reads that wait for a slot.
	Waiting int
	// Overloaded is set if reads of callers have waited long for a slot, or were refused for lack of
	// room, within the last five seconds. Waiting background work does not count.
	Overloaded bool
}

// Load returns the current load of the service and the database together.
func (r *Reader) Load() Load {
	l := Load(r.guard.Load())
	if r.database != r.guard {
		d := r.database.Load()
		l.Limit += d.Limit
		l.InFlight += d.InFlight
		l.Waiting += d.Waiting
		l.Overloaded = l.Overloaded || d.Overloaded
	}
	return l
}

// Congested reports whether reads wait for a slot right now, or a tenant has borrowed some, at an
// origin that answers. Audits do not count, nor do reads that wait only for their tenant's limit.
func (r *Reader) Congested() bool { return r.guard.Congested() || r.database.Congested() }

// HasRoom reports whether optional work may read an item now. It may if over half of the current
// limit is free, in total and for the tenant, the origin has refused nothing lately, and no breaker
// is near its limit.
func (r *Reader) HasRoom(tenant string, kind *cache.Kind) bool {
	return r.guardOf(kind).HasRoom(guard.Route{Tenant: tenant, Kind: kind.ID})
}

func (r *Reader) guardOf(kind *cache.Kind) *guard.Guard {
	if r.kinds.Load().find(kind).Rows != nil {
		return r.database
	}
	return r.guard
}

// Sampled returns the counter of requests to the origin. It is cheap to read.
func (r *Reader) Sampled() []prometheus.Collector { return r.guard.Sampled() }
