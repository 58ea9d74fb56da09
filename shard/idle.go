package shard

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// An idle tenant stays only because a new activation would cost the origin more. So it yields its
// place before the node evicts an entry or refuses a tenant.

// minIdle is the time without a read after which a tenant yields.
const minIdle = 15 * time.Minute

// A node makes room when it is nearlyFull, until it is roomy. Both are shares of its limits.
const (
	nearlyFull = 7.0 / 8
	roomy      = 3.0 / 4
)

// idleSearch is the state of [tenantSet.makeRoom].
type idleSearch struct {
	// mu makes each caller wait for the room that another one is making. An activation holds it until
	// it has counted its tenant.
	mu sync.Mutex
	// nextAt spaces the searches of a node that is full of busy tenants.
	nextAt time.Duration
}

// isIdle reports whether a tenant has had no read for the idle timeout. One that does not load
// goes after minIdle, because its retries would go on. A preloaded tenant is never idle on a node
// that should hold it.
func (s *tenantSet) isIdle(t *tenant) bool {
	if t.pinned && s.placement.view.Load().shouldHold(t.name) {
		return false
	}
	idle := t.cache.LastRead()
	return idle > s.idleTimeout || (idle > minIdle && t.loadingFor(s.cache.Now()) > minIdle)
}

// loadingFor returns the time in the tenant's state, or 0 if it is live.
func (t *tenant) loadingFor(now time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Live {
		return 0
	}
	return now - t.stateSince
}

// makeRoom deactivates the tenants that were idle longest, if the node is nearly full with that
// many more bytes.
func (s *tenantSet) makeRoom(bytes int64) {
	s.idleSearch.mu.Lock()
	defer s.idleSearch.mu.Unlock()
	s.makeRoomLocked(bytes)
}

func (s *tenantSet) makeRoomLocked(bytes int64) {
	now := s.cache.Now()
	if s.fullness(bytes) <= nearlyFull || now < s.idleSearch.nextAt {
		return
	}
	mayYield := func(t *tenant) bool { return t.watches.Load() == 0 && t.cache.LastRead() > minIdle }
	for _, t := range s.byIdleTime(mayYield) {
		if s.fullness(bytes) <= roomy {
			return
		}
		if mayYield(t) && s.deactivate(t) {
			s.metrics.deactivated(deactivatedIdle)
		}
	}
	s.idleSearch.nextAt = now + reconcileInterval
}

// fullness returns the share of the nearest limit that the node uses with that many more bytes.
func (s *tenantSet) fullness(bytes int64) float64 {
	if s.paused.Load() {
		return 1
	}
	memory := float64(s.cache.Bytes()+bytes) / float64(s.cache.Budget())
	tenants := float64(s.Active()) / float64(s.maxActive.Load())
	return max(memory, tenants)
}

// byIdleTime returns the tenants that match and are not preloaded, the longest idle first.
func (s *tenantSet) byIdleTime(match func(*tenant) bool) (tenants []*tenant) {
	idle := make(map[*tenant]time.Duration)
	for t := range s.all() {
		if !t.pinned && match(t) {
			tenants = append(tenants, t)
			idle[t] = t.cache.LastRead()
		}
	}
	slices.SortFunc(tenants, func(a, b *tenant) int { return cmp.Compare(idle[b], idle[a]) })
	return tenants
}
