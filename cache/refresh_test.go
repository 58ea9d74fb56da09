package cache

import (
	"fmt"
	"testing"
	"time"
)

func TestRefreshKeepsHotEntriesInMemory(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.cost.Listed = false
		f.origin.put("cost", "hot", doc("1", 1))
		f.origin.put("cost", "cold", doc("1", 1))
		f.want(f.cost, "hot", "1 fresh origin")
		f.want(f.cost, "cold", "1 fresh origin")
		f.origin.delay(50 * time.Millisecond)
		for range 3 * 3600 { // one read per second, for three TTLs
			f.prove(time.Second)
			f.want(f.cost, "hot", "1 fresh memory")
		}
		if n := f.origin.count("cost", "hot"); n < 3 || n > 6 {
			f.Errorf("%d origin reads of the hot entry in three TTLs, want 3 to 6", n)
		}
		if n := f.origin.count("cost", "cold"); n != 1 {
			f.Errorf("%d origin reads of the cold entry, want 1", n)
		}
	})
}

// A failed refresh is not repeated by every read.
func TestRefreshesOfABrokenOriginAreLimited(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag() // the second read is no refresh
		f.cost.Listed = false
		f.origin.put("cost", "hot", doc("1", 1))
		f.want(f.cost, "hot", "1 fresh origin")
		f.prove(52 * time.Minute)
		f.origin.fail(errDown)
		for range 100 {
			f.want(f.cost, "hot", "1 fresh memory")
			f.prove(10 * time.Millisecond)
		}
		if n := f.origin.count("cost", "hot"); n > 3 {
			f.Errorf("%d origin reads, want at most 3", n)
		}
	})
}

func TestFailedRefreshIsRetriedBeforeTheTTLEnds(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.Listed = false
		f.origin.put("cost", "hot", doc("1", 1))
		f.want(f.cost, "hot", "1 fresh origin")
		f.prove(f.ttl(f.cost, "hot")*4/5 + time.Second)
		f.origin.fail(errDown)
		for range 60 {
			f.want(f.cost, "hot", "1 fresh memory")
			f.prove(time.Second)
		}
		if n := f.origin.count("cost", "hot"); n != 2 {
			f.Errorf("%d origin reads, want the first and a failed one", n)
		}
		f.origin.fail(nil)
		for range 3600 {
			f.want(f.cost, "hot", "1 fresh memory")
			f.prove(time.Second)
		}
	})
}

// Entries of a listed kind are usually refreshed by their list. They are read one by one only
// shortly before they expire.
func TestListedEntriesAreRefreshedLater(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "hot", doc("1", 1))
		f.wantItem(f.cost, "hot", "1 fresh origin")
		ttl := f.ttl(f.cost, "hot")
		f.prove(ttl * 9 / 10)
		f.want(f.cost, "hot", "1 fresh memory")
		f.prove(time.Second)
		if n := f.origin.count("cost", "hot"); n != 1 {
			f.Errorf("%d origin reads after 90 %% of the TTL, want 1", n)
		}
		f.prove(ttl * 8 / 100)
		f.want(f.cost, "hot", "1 fresh memory")
		f.prove(time.Second)
		if n := f.origin.count("cost", "hot"); n != 2 {
			f.Errorf("%d origin reads after 98 %% of the TTL, want 2", n)
		}
	})
}

func TestReferenceEntriesAreNotRefreshed(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("user", "u", doc("{}", 0))
		f.want(f.user, "u", "{} fresh origin")
		for range 265 {
			f.prove(time.Second)
			f.want(f.user, "u", "{} fresh memory")
		}
		if n := f.origin.count("user", "u"); n != 1 {
			f.Errorf("%d origin reads, want 1", n)
		}
	})
}

// The origin gets few background reads at once, and each of them once.
func TestConcurrentRefreshesAreLimited(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.cost.Listed = false
		const share = 8 // of a tenant at the guard
		const n = 3 * share
		for i := range n {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 1))
			f.want(f.cost, fmt.Sprint(i), "1 fresh origin")
		}
		f.prove(53 * time.Minute) // into the last fifth of every TTL
		f.origin.delay(time.Second)
		for second := range 4 {
			for i := range n {
				f.want(f.cost, fmt.Sprint(i), "1 fresh memory")
			}
			f.prove(500 * time.Millisecond)
			f.wantRequests(n + min(n, (second+1)*share))
			f.prove(500 * time.Millisecond)
		}
	})
}

func TestEventBeatsRefresh(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.Listed = false
		f.origin.put("cost", "a", doc("1", 1))
		f.want(f.cost, "a", "1 fresh origin")
		f.prove(53 * time.Minute)
		f.origin.delay(time.Second)
		f.want(f.cost, "a", "1 fresh memory") // starts a refresh
		f.prove(500 * time.Millisecond)
		f.set("a", "2", 2)
		f.prove(time.Second)
		if a, err := f.read(f.cost, "a", ReadOptions{}); err != nil || string(a.Value) != "2" {
			f.Errorf("got %s (%v), want 2", a.Value, err)
		}
	})
}

// A refresh does not count as the second read below the floor. Only a confirmation, which follows
// after confirm_after, makes the origin win (C3).
func TestRefreshDoesNotLowerTheVersion(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.Listed = false
		f.origin.put("cost", "a", doc("2", 2))
		f.want(f.cost, "a", "2 fresh origin")
		f.prove(53 * time.Minute)
		f.origin.put("cost", "a", doc("1", 1)) // from a replica that is behind
		f.wantWith(f.cost, "a", ReadOptions{HasMaxAge: true}, "1 stale origin")
		f.want(f.cost, "a", "2 fresh memory") // starts a refresh
		f.prove(100 * time.Millisecond)
		f.want(f.cost, "a", "2 fresh memory")
		f.origin.put("cost", "a", doc("2", 2))
		f.prove(time.Second)
		f.want(f.cost, "a", "2 fresh memory")
	})
}

func TestRevalidationSkipsListedKinds(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		for i := range 5 {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 1))
		}
		f.load()
		f.bus.Doubt()
		f.prove(time.Second)
		f.load()
		f.tenant.PlanRevalidation()
		f.prove(time.Second)
		f.wantRequests(2) // the list is from this generation
		f.tenant.Doubt()
		f.prove(time.Second)
		f.tenant.PlanRevalidation()
		f.prove(time.Second)
		f.wantRequests(2) // the loader reads the next list
	})
}

func TestRevalidationPausesAtAnError(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.cost.Listed = false
		for i := range 5 {
			f.origin.put("cost", fmt.Sprint(i), doc("1", 1))
			f.want(f.cost, fmt.Sprint(i), "1 fresh origin")
		}
		f.bus.Doubt()
		f.prove(time.Second)
		f.origin.fail(errDown)
		f.tenant.PlanRevalidation()
		f.prove(time.Second)
		f.wantRequests(5 + 1)
		f.origin.fail(nil)
		f.prove(10 * time.Second)
		f.wantRequests(5 + 1 + 5)
		f.want(f.cost, "3", "1 fresh memory")
	})
}
