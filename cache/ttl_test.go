package cache

import (
	"fmt"
	"testing"
	"time"
)

// adaptive has the defaults of kinds.adaptive_ttl.
var adaptive = AdaptiveTTL{Min: 0.25, Max: 4}

func TestAdaptiveTTL(t *testing.T) {
	for name, test := range map[string]struct {
		limits AdaptiveTTL
		hits   int // between two expiries
		want   time.Duration
	}{
		"misses raise it":                 {adaptive, 0, 20 * time.Minute},
		"hits lower it":                   {adaptive, 10, 75 * time.Second},
		"a balance leaves it unchanged":   {adaptive, 1, 5 * time.Minute},
		"without adaptation it is stable": {AdaptiveTTL{}, 0, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.cache.SetAdaptiveTTL(test.limits)
				f.origin.put("user", "u", doc("{}", 0))
				for range 8 * adaptWindow {
					f.want(f.user, "u", "{} fresh origin")
					for range test.hits {
						f.want(f.user, "u", "{} fresh memory")
					}
					time.Sleep(23 * time.Minute) // longer than the longest TTL with its jitter
					f.bus.Prove(time.Now())
				}
				if got := f.tenant.Stats().Kinds[f.user.ID].TTL; got != test.want {
					f.Errorf("the TTL is %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestAdaptiveTTLIgnoresOtherMisses(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cache.SetAdaptiveTTL(adaptive)
		for i := range 3 * adaptWindow {
			f.want(f.user, fmt.Sprint(i), "absent fresh origin")
			f.invalidate(f.user, "0", 0)
			f.want(f.user, "0", "absent fresh origin")
		}
		if got := f.tenant.Stats().Kinds[f.user.ID].TTL; got != f.user.TTL {
			f.Errorf("the TTL is %v, want %v", got, f.user.TTL)
		}
	})
}

// The adaptive TTL applies to new entries, including those from events. It does not apply to
// existing entries and to absences.
func TestAdaptiveTTLAppliesToNewValues(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cache.SetAdaptiveTTL(adaptive)
		f.withoutLag()
		f.origin.put("user", "before", doc("{}", 0))
		f.origin.put("user", "after", doc("{}", 0))
		f.want(f.user, "before", "{} fresh origin")
		f.tenant.stores.get(f.user).adaptive.factor = 4
		f.want(f.user, "after", "{} fresh origin")
		f.want(f.user, "missing", "absent fresh origin")
		f.tenant.Apply(Change{
			Kind: f.user, Key: "event", Value: []byte("{}"), Version: 1, Versioned: true,
		})
		for key, ttl := range map[string]time.Duration{
			"before": f.user.TTL, "after": 4 * f.user.TTL, "event": 4 * f.user.TTL,
			"missing": f.user.NegativeTTL,
		} {
			if got := f.ttl(f.user, key); got < ttl*9/10 || got > ttl*11/10 {
				f.Errorf("%s has a TTL of %v, want about %v", key, got, ttl)
			}
		}
	})
}

// ttl returns the TTL of an entry, including its jitter.
func (f *fixture) ttl(k *Kind, key string) time.Duration {
	e := f.entry(k, key)
	return e.Expires.Sub(e.Verified)
}

func TestAdaptiveTTLIgnoresAbsencesAndCriticalKinds(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cache.SetAdaptiveTTL(adaptive)
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "a", doc("1", 1))
		for range 3 * adaptWindow {
			f.want(f.user, "missing", "absent fresh origin")
			f.want(f.cost, "a", "1 fresh origin")
			time.Sleep(2 * time.Hour)
		}
		stats := f.tenant.Stats()
		for _, k := range []*Kind{f.user, f.cost} {
			if got := stats.Kinds[k.ID].TTL; got != k.TTL {
				f.Errorf("the TTL of %s is %v, want %v", k.Name, got, k.TTL)
			}
		}
	})
}

func TestJitterCoversTenPercent(t *testing.T) {
	f := newFixture(t, nil)
	s := f.tenant.stores.ensure(f.cost)
	low, high := time.Hour, time.Duration(0)
	for range 10_000 {
		d := s.expiry(0, false).Sub(0)
		low, high = min(low, d), max(high, d)
	}
	if low < 54*time.Minute || low > 55*time.Minute ||
		high > 66*time.Minute || high < 65*time.Minute {
		t.Errorf("the TTL is between %v and %v, want 54 to 66 minutes", low, high)
	}
}

func TestListedEntriesExpireAtDifferentTimes(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		const n, buckets = 10_000, 20
		for i := range n {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 1))
		}
		f.load()
		var counts [buckets]int
		for e := range f.tenant.stores.get(f.cost).table.All {
			share := float64(e.Expires.Sub(e.Verified))/float64(f.cost.TTL) - 0.9
			counts[min(max(int(share/0.2*buckets), 0), buckets-1)]++
		}
		for i, got := range counts {
			if got < n/buckets*7/10 || got > n/buckets*13/10 {
				f.Errorf("bucket %d of the ± 10 %% has %d of %d entries: %v", i, got, n, counts)
			}
		}
	})
}

func TestUnpublishedChangeShowsWithinTheBound(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cache.SetAdaptiveTTL(adaptive)
		f.withoutLag()
		f.user.TTL, f.user.OptionalEvents = 5*time.Second, true
		bound := f.cache.cfg.Bound
		for i := range adaptWindow {
			credits := fmt.Sprint(i)
			f.origin.put("user", "u", doc(credits, 0))
			f.want(f.user, "u", credits+" fresh origin")
			if a, err := f.read(f.user, "u", ReadOptions{}); err != nil || a.TTL > bound {
				f.Fatalf("a copy may last for %v: %v", a.TTL, err)
			}
			for range 3 { // the misses outnumber the hits, so the adaptive TTL would rise
				time.Sleep(bound)
				f.bus.Prove(time.Now())
				f.want(f.user, "u", credits+" fresh origin")
			}
			time.Sleep(bound)
			f.bus.Prove(time.Now())
		}
		if got := f.tenant.Stats().Kinds[f.user.ID].TTL; got != bound {
			f.Errorf("the TTL in effect is %v", got)
		}
	})
}

func TestLongerTTLOfAKindWithOptionalEventsStays(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.user.TTL, f.user.OptionalEvents = time.Minute, true
		f.origin.put("user", "u", doc("1", 0))
		f.want(f.user, "u", "1 fresh origin")
		time.Sleep(30 * time.Second)
		f.bus.Prove(time.Now())
		f.want(f.user, "u", "1 fresh memory")
	})
}
