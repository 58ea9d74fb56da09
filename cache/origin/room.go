package origin

import "github.com/tenantry/tenantry/cache"

// HasRoom reports whether optional work may read an item now. It may if over half of the slots are
// free, in total and for the tenant, and no breaker is near its limit.
func (r *Reader) HasRoom(tenant string, kind *cache.Kind) bool {
	return r.readQueue.isHalfFree(tenant, r.cfg.Concurrency) &&
		r.breakers.isCalm(route{tenant: tenant, kind: kind.ID})
}

func (q *fairQueue) isHalfFree(tenant string, slots int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tenants[tenant]
	return 2*q.free > slots && (t == nil || 2*t.inFlight < t.limit)
}

func (b *breakers) isCalm(rt route) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.delayLocked(rt) > 0 {
		return false
	}
	e := b.routes[rt]
	if e == nil {
		return true
	}
	rb, _ := e.Value.(*routeBreaker)
	return rb.breaker.IsClosed() && rb.breaker.Metrics().Failures() < routeFailures/2
}
