package shard

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// A refresh of all lists follows the longest TTL. Lists with a shorter one, such as balances, are
// also read in between, together. So they neither pull the others along nor wait for their retries.

// MeanListTTL returns the TTL at which lists would be refreshed as often as lists with these TTLs
// are. There must be at least one.
func MeanListTTL(ttls []time.Duration) time.Duration {
	short, long, reads := slices.Min(ttls), slices.Max(ttls), 0.0 // reads per refresh of all lists
	for _, ttl := range ttls {
		if ttl == long {
			reads++
		} else {
			reads += math.Ceil(float64(long) / float64(short))
		}
	}
	return time.Duration(float64(len(ttls)) / reads * float64(long))
}

// needsShortLists reports whether the tenant must be queued because its short lists are older than
// maxAge.
func (t *tenant) needsShortLists(now, maxAge time.Duration) (enqueue bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.load
	isLoading := l.queued && l.retryAt == 0
	if l.short || isLoading || l.shortAt == 0 || now-l.shortAt < maxAge {
		return false
	}
	l.short = true
	return true
}

// refreshShort reads the short lists of a tenant again.
func (l *loader) refreshShort(ctx context.Context, t *tenant) {
	startedAt, failed, kinds := l.now(), false, l.kinds.Load()
	for _, k := range kinds.short {
		err := t.cache.LoadPaced(ctx, k, l.pace.wait)
		if !errors.Is(err, cache.ErrAbsent) && !l.settle(ctx, t, k, err) {
			failed = true
		}
	}
	if failed { // due again soon enough for several tries before the entries expire
		delay := min(max(kinds.shortTTL/30, minRetryDelay), maxRetryDelay)
		startedAt = l.now() + delay - l.refreshAfter(t.name, kinds.shortTTL)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.load.short, t.load.shortAt = false, max(t.load.shortAt, startedAt)
}

// shortAge returns the highest age of exported entries if their kind has a short list. It counts
// from their last origin read, because events do not extend the TTL.
func (s *kindSet) shortAge(k *cache.Kind, entries []cache.ExportedEntry) (age time.Duration) {
	if !slices.Contains(s.short, k) {
		return 0
	}
	for i := range entries {
		if e := &entries[i]; e.Current && e.Form == cache.FormValue {
			age = max(age, e.Age, k.TTL/10*9-e.ExpiresIn)
		}
	}
	return age
}
