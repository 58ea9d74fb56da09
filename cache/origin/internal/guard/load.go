package guard

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// Load describes the reads at one moment, like origin.Load. Streams do not count.
type Load struct {
	Limit, InFlight, Waiting int
	Overloaded               bool
}

// Load returns the current load.
func (g *Guard) Load() Load { return g.reads.load() }

// Congested reports whether a read waits for a busy origin, although its tenant is below its own
// limit. Audits do not count. Loans do, because they may wait inside the origin. A silent origin is
// not busy: another node may still reach it.
func (g *Guard) Congested() bool {
	q := g.reads
	mayQueue := q.congested.Load() || q.lent.Load() > 0
	return mayQueue && !q.isSilent()
}

// maxSilence is the longest time between two responses of a busy origin.
const maxSilence = 700 * time.Millisecond

// isSilent reports whether the origin has stopped answering, without having asked for a pause.
func (q *queue) isSilent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.pace.isOn() && time.Since(q.silentSince) > maxSilence
}

// StreamsCongested reports whether a stream waits although its tenant is below its own limit.
func (g *Guard) StreamsCongested() bool { return g.streams.congested.Load() }

// HasRoom reports whether over half of the slots are free, in total and for the tenant, the origin
// has refused nothing lately, and no breaker of the route is near its limit.
func (g *Guard) HasRoom(rt Route) bool {
	return g.reads.hasRoom(rt.Tenant) && g.breakers.isCalm(rt)
}

func (q *queue) load() Load {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.admitAll() // a lower limit may have expired
	l := Load{
		Limit: q.slots(), InFlight: q.inFlight,
		Overloaded: !q.overloadedAt.IsZero() && time.Since(q.overloadedAt) < overloadMemory,
	}
	for p := range priorities {
		l.Waiting += q.lanes[p].waiting
	}
	return l
}

// waiting returns the reads that wait at a priority. Background work includes the work that is due.
func (q *queue) waiting(p demand.Priority) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p == demand.Background {
		return q.lanes[p].waiting + q.lanes[demand.Due].waiting
	}
	return q.lanes[p].waiting
}

func (q *queue) hasRoom(tenant string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tenants[tenant]
	return q.isHalfFree() && !q.pace.isOn() && (t == nil || 2*t.inFlight < t.limit)
}
