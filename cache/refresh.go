package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// A database has no cheap "not modified", so its lists are refreshed sparingly:
//
//   - The lists of an unused tenant lapse, and its next use makes them due. Reads at any owner
//     count, and so do watches, because libraries decide without a read.
//   - The leader's refreshes leave together, so that tenants can share a statement.

const (
	// minPause is the shortest time without use after which lists lapse. Owners tell each other of
	// reads about once a minute.
	minPause = 90 * time.Second
	// refreshSteps is the number of times in a TTL at which refreshes leave, and maxRefreshStep the
	// longest time between two. It limits the burst.
	refreshSteps   = 60
	maxRefreshStep = 5 * time.Second
)

// IsQueried reports whether both the values and the changes of a kind come from a database.
func (k *Kind) IsQueried() bool { return k.Relayed && k.NoLag }

// KeepLists refreshes the lists even while nobody uses the tenant. Call it before the first read.
func (t *Tenant) KeepLists() { t.keepsLists = true }

// refreshAge returns the age at which the list is read again.
func (l *listState) refreshAge() time.Duration {
	t, k := l.store.tenant, l.store.kind
	age := lists.RefreshAge(t.name, k.TTL)
	if !k.IsQueried() {
		return age
	}
	isUnused := !t.keepsLists && t.LastRead() > max(k.TTL/2, minPause)
	if isUnused && l.Failures == 0 { // only a success ends a fault
		return clock.End.Sub(l.ReadAt)
	}
	if t.cache.leader.Exists(t.name) { // it is earlier, so this node finds the list ready
		return age
	}
	readAt := time.Duration(l.ReadAt)
	step := min(k.TTL/refreshSteps, maxRefreshStep)
	return (readAt + age).Truncate(step) - readAt
}

// noteUse records a read or a watch, and plans the refreshes again after a pause. It needs no lock.
func (t *Tenant) noteUse(at, now instant) {
	last := t.lastRead.Load()
	for last < int64(at) && !t.lastRead.CompareAndSwap(last, int64(at)) {
		last = t.lastRead.Load()
	}
	if now.Sub(instant(last)) > minPause {
		renewer{t}.reviewBy(now)
	}
}

// awaitIfLapsed reads a list that may have expired during a pause, for a caller that needs all of
// it. Callers hold no lock.
func (l *listState) awaitIfLapsed() {
	s, c := l.store, l.store.tenant.cache
	if !s.kind.IsQueried() {
		return
	}
	ctx, cancel := context.WithTimeout(c.running, c.cfg.OriginTimeout)
	defer cancel()
	l.awaitIf(ctx, func() bool {
		hasExpired := s.now() >= l.OverdueAt(s.generation(), s.kind.TTL, s.bound())
		return l.isCurrent() && l.Err == nil && hasExpired
	})
}
