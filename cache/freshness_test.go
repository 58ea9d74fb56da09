package cache

import (
	"errors"
	"testing"
	"time"
)

var errDown = errors.New("refused")

func TestFreshByProofOrBound(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.prove(30 * time.Minute)
		f.want(f.cost, "a", "2.5 fresh memory") // C0 a
		if n := f.origin.count("cost", "a"); n != 1 {
			f.Fatalf("%d origin reads, want 1", n)
		}
		time.Sleep(3001 * time.Millisecond) // as if the node was frozen or the bus was down
		f.want(f.cost, "a", "2.5 fresh origin")
		time.Sleep(4 * time.Second)
		f.want(f.cost, "a", "2.5 fresh memory") // C0 b
		time.Sleep(1)
		f.want(f.cost, "a", "2.5 fresh origin")
	})
}

// A node that was frozen handles old events late. The next event may already be in the queue.
func TestEventValueNeedsAProof(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 1))
		time.Sleep(3 * time.Second)
		f.set("a", "3.0", 2)
		time.Sleep(1)
		f.origin.put("cost", "a", doc("4.0", 3))
		f.want(f.cost, "a", "4.0 fresh origin")
	})
}

// A proof counts only if it is older than the read of the value. A later one may have arrived after
// the event that replaced the value.
func TestProofMustPrecedeTheValue(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("1", 1))
		f.want(f.cost, "a", "1 fresh origin")
		time.Sleep(10 * time.Second) // the events of the bus are delayed
		proof, e := f.bus.lastProof(), f.entry(f.cost, "a")
		f.set("a", "2", 2)
		f.bus.Prove(time.Now())
		if f.tenant.stores.get(f.cost).isKnownCurrent(e, &ReadOptions{}, proof, f.cache.clock.Now()) {
			f.Error("the replaced value counts as current")
		}
	})
}

func TestNothingIsProvenBeforeTheFirstGeneration(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		cold := f.cache.NewTenant("cold", f.bus)
		f.origin.put("cost", "a", doc("2.5", 1))
		if _, err := cold.Read(f.Context(), f.cost, "a", ReadOptions{}); err != nil {
			f.Fatal(err)
		}
		f.prove(5 * time.Second)
		a, err := cold.Read(f.Context(), f.cost, "a", ReadOptions{})
		if got := describe(a, err); got != "2.5 fresh origin" {
			f.Fatalf("got %q from a tenant without a subscription", got)
		}
	})
}

func TestDoubtCausesRevalidation(t *testing.T) {
	for name, doubt := range map[string]func(f *fixture){
		"of the connection": func(f *fixture) { f.bus.Doubt() },
		"of the tenant":     func(f *fixture) { f.tenant.Doubt() },
		"new subscription":  func(f *fixture) { f.tenant.BeginGeneration() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.origin.put("cost", "a", doc("2.5", 1))
				f.want(f.cost, "a", "2.5 fresh origin")
				f.prove(5 * time.Second)
				doubt(f)
				f.prove(0)
				f.want(f.cost, "a", "2.5 fresh origin")
				f.prove(5 * time.Second)
				f.want(f.cost, "a", "2.5 fresh memory")
				if r := f.origin.reads[1]; r.etag == "" {
					f.Error("the revalidation had no ETag")
				}
			})
		})
	}
}

// A read counts for the generation in which it began. After a doubt during the read, its value is
// FRESH only for the bound.
func TestReadDoesNotClearALaterDoubt(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutList()
		f.origin.delay(time.Second)
		f.origin.put("cost", "a", doc("2.5", 1))
		go func() {
			time.Sleep(500 * time.Millisecond)
			f.bus.Doubt()
		}()
		f.want(f.cost, "a", "2.5 fresh origin")
		f.prove(4 * time.Second)
		f.want(f.cost, "a", "2.5 fresh origin")
	})
}

func TestOriginDown(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutList()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.origin.put("user", "u", doc("{}", 0))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.want(f.user, "u", "{} fresh origin")
		f.prove(time.Minute)
		f.origin.fail(errDown)
		f.want(f.cost, "a", "2.5 fresh memory") // the bus proves it
		f.want(f.cost, "new", "*cache.UnavailableError")
		f.invalidate(f.user, "u", 0)
		f.want(f.user, "u", "{} stale origin") // out of date, but a reference kind
		f.bus.Doubt()
		f.want(f.cost, "a", "2.5 stale origin")
		time.Sleep(5*time.Minute + time.Second)
		f.want(f.cost, "a", "*cache.UnavailableError") // beyond max_stale
		f.wantWith(f.user, "u", ReadOptions{HasMaxAge: true, MaxAge: time.Minute},
			"*cache.UnavailableError")
		f.repair()
		f.want(f.cost, "a", "2.5 fresh origin")
		f.subscribe()
		f.invalidate(f.cost, "a", 0)
		f.origin.fail(errDown)
		f.want(f.cost, "a", "*cache.UnavailableError") // out of date and critical
	})
}

func TestMaxStaleCountsFromTheDoubt(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.prove(30 * time.Minute)
		f.origin.fail(errDown)
		f.bus.Doubt()
		f.subscribe()
		f.want(f.cost, "a", "2.5 stale origin") // known to be current until the doubt
		f.prove(5*time.Minute + time.Second)
		f.want(f.cost, "a", "*cache.UnavailableError")
	})
}

// After its TTL a value is no longer known to be current, even if the bus has proofs.
func TestMaxStaleCountsFromTheTTL(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.user.TTL, f.user.MaxStale = time.Minute, time.Minute
		f.cost.TTL, f.cost.MaxStale = time.Minute, time.Minute
		f.origin.put("user", "u", doc("1", 0))
		f.want(f.user, "u", "1 fresh origin")
		f.load() // an empty list
		f.origin.fail(errDown)
		f.prove(107 * time.Second)
		f.want(f.user, "u", "1 stale origin")
		f.want(f.cost, "missing", "absent stale memory") // the breaker has opened
		f.prove(20 * time.Second)
		f.want(f.user, "u", "*cache.UnavailableError")
		f.want(f.cost, "missing", "*cache.UnavailableError")
	})
}

// Proofs that arrive after an invalidation do not apply to the old value.
func TestMaxStaleOfAnInvalidatedValue(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.user.TTL, f.user.MaxStale = time.Hour, time.Minute
		f.origin.put("user", "u", doc("{}", 0))
		f.want(f.user, "u", "{} fresh origin")
		f.invalidate(f.user, "u", 0)
		f.origin.fail(errDown)
		f.prove(50 * time.Second)
		f.want(f.user, "u", "{} stale origin")
		f.prove(11 * time.Second)
		f.want(f.user, "u", "*cache.UnavailableError")
	})
}

func TestNegativeTTL(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.want(f.cost, "a", "absent fresh origin")
		f.want(f.cost, "a", "absent fresh memory")
		f.origin.put("cost", "a", doc("2.5", 1))
		f.prove(34 * time.Second)
		f.want(f.cost, "a", "2.5 fresh origin")
	})
}

func TestDoubtOfOneKindLeavesTheOthersCurrent(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.origin.put("user", "u", doc("1", 1))
		f.load()
		f.want(f.user, "u", "1 fresh origin")
		f.prove(30 * time.Minute / 10)
		before := f.tenant.Generation()
		_, at, _, _ := f.tenant.Changes(Position{}, 0)

		f.tenant.DoubtKinds([]*Kind{f.cost})
		f.wantPeek(f.cost, "a", "nothing")
		f.wantPeek(f.cost, "none", "nothing")
		f.wantPeek(f.user, "u", "1 fresh memory")
		if _, _, loss, _ := f.tenant.Changes(at, 1); loss != LossDoubt {
			f.Error("watches get no reset")
		}
		if f.tenant.Generation() == before {
			f.Error("a fence would not notice the doubt")
		}
	})
}

// A read that began before the doubt may lack the change of the refused event.
func TestDoubtOfOneKindConcernsReadsInFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutList()
		f.origin.put("cost", "a", doc("1", 1))
		f.origin.delay(time.Second)
		time.AfterFunc(time.Second/2, func() { f.tenant.DoubtKinds([]*Kind{f.cost}) })
		f.want(f.cost, "a", "1 fresh origin")
		f.prove(5 * time.Second)
		f.wantPeek(f.cost, "a", "nothing")
	})
}
