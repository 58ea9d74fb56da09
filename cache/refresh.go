package cache

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// The lists of an unused tenant lapse: neither their age nor a doubt makes them due, until its next
// use. Reads at any owner count, and so do watches, because libraries decide without a read.

const (
	// minPause is the shortest time without use after which lists lapse. Owners tell each other of
	// reads about once a minute.
	minPause = 90 * time.Second
	// longPause replaces it while a list fails, and if the operator has prepared for outages:
	// [Config.MaxOutage] and the grace cover only what the cache has kept.
	longPause = 15 * time.Minute
	// The refreshes from a database leave together, so that tenants can share a statement.
	// refreshSteps is the number of such times in a TTL, and maxRefreshStep the longest time between
	// two. It limits the burst.
	refreshSteps   = 60
	maxRefreshStep = 5 * time.Second
)

// IsQueried reports whether both the values and the changes of a kind come from a database.
func (k *Kind) IsQueried() bool { return k.Relayed && k.NoLag }

// KeepLists refreshes the lists even while nobody uses the tenant. Call it before the first read.
func (t *Tenant) KeepLists() { t.keepsLists = true }

// hasLapsed reports whether nobody has used the tenant for half of the kind's TTL.
func (l *listState) hasLapsed() bool {
	t, k := l.store.tenant, l.store.kind
	isFailing := l.Failures > 0 // only a success ends a fault
	coversOutages := l.store.maxOutage() > 0 || t.cache.grace.Load() > 0
	pause := minPause
	switch {
	case t.keepsLists, isFailing && k.IsQueried():
		return false
	case k.IsQueried(): // a database has no cheap "not modified"
	case isFailing, coversOutages:
		pause = longPause
	}
	return t.LastRead() > max(k.TTL/2, pause)
}

// refreshAge returns the age at which the list is read again.
func (l *listState) refreshAge() time.Duration {
	t, k := l.store.tenant, l.store.kind
	if l.hasLapsed() {
		return clock.End.Sub(l.ReadAt)
	}
	age := lists.RefreshAge(t.name, k.TTL)
	if !k.IsQueried() {
		return age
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
	ctx, cancel := context.WithTimeout(c.running, c.cfg.OriginTimeout)
	defer cancel()
	l.awaitIf(ctx, func() bool {
		hasExpired := s.now() >= l.OverdueAt(s.generation(), s.kind.TTL, s.bound())
		return l.isCurrent() && l.Err == nil && hasExpired
	})
}
