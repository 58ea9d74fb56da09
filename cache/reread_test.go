package cache

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/late"
)

// withJam is withOld for a kind that grants access. The test can hold up the background reads.
func withJam(t *testing.T, test func(f *fixture, o *jammer), configure ...func(*Config)) {
	o := new(jammer)
	withOld(t, func(c *Config) {
		checkingEvents(c)
		c.MaxOutage = time.Hour
		c.Origin = guard(&simOrigin{fakeOrigin: serviceOf(c).(*fakeOrigin)})
		for _, change := range configure {
			change(c)
		}
		o.wrap(c)
	}, func(f *fixture) {
		f.load()
		test(f, o)
	})
}

// wrongEvents grant what the origin does not have.
var wrongEvents = map[string]struct {
	version uint64
	due     time.Duration
	answer  string
}{
	"replayed":    {0, 200 * time.Millisecond, "granted provisional event"},
	"rolled back": {6, 2100 * time.Millisecond, "granted fresh event"},
}

const inDispute = "granted provisional event / old"

func TestOverdueCheckEndsTheTrust(t *testing.T) {
	for _, e := range wrongEvents {
		withJam(t, func(f *fixture, o *jammer) {
			o.jam(time.Minute)
			f.set("k", "granted", e.version)
			if a, _ := f.tenant.Peek(f.cost, "k"); a.TTL != e.due+promisedBound {
				f.Errorf("a copy lasts for %v", a.TTL)
			}
			f.pass(e.due + promisedBound - time.Millisecond)
			f.set("k", "granted", e.version) // puts nothing off
			f.wantSides(f.cost, e.answer)
			f.pass(time.Millisecond)
			f.wantPeek(f.cost, "k", "nothing")
			f.wantSides(f.cost, inDispute)
		})
	}
}

func TestImportPutsOffNoCheck(t *testing.T) {
	for _, e := range wrongEvents {
		withJam(t, func(f *fixture, o *jammer) {
			o.jam(time.Minute)
			f.set("k", "granted", e.version)
			f.pass(e.due)
			joined := f.join()
			joined.takeOver(f)
			joined.wantPeek(f.cost, "k", e.answer)
			f.pass(promisedBound)
			joined.wantPeek(f.cost, "k", "nothing")
			joined.wantSides(f.cost, inDispute)
		})
	}
}

// Neither a full queue nor an unusable document is an outage.
func TestOnlyAFailingOriginExcusesACheck(t *testing.T) {
	for _, e := range wrongEvents {
		for fault, want := range map[*FaultError]string{
			errOutage: e.answer,
			{Reason: reasonOpen, Err: errDown, Outage: true, NotSent: true}:  e.answer,
			{Reason: reasonMalformed, Err: errDown}:                          "*cache.UnavailableError",
			{Reason: "throttled", Err: errDown, Outage: true, NotSent: true}: "*cache.UnavailableError",
		} {
			withJam(t, func(f *fixture, o *jammer) {
				if fault.NotSent {
					o.refuse(fault)
				} else {
					f.origin.fail(fault)
				}
				f.set("k", "granted", e.version)
				for range 10 {
					f.pass(7 * time.Second)
					f.wantSides(f.cost, want)
				}
				o.refuse(nil)
				f.origin.fail(nil)
				f.pass(late.MaxRetry)
				if got := f.peek(f.cost, "k"); got == e.answer || got == "nothing" {
					f.Errorf("after %v: %s", fault, got)
				}
			})
		}
	}
}

func TestOneFailureBringsNoTrustBack(t *testing.T) {
	for _, e := range wrongEvents {
		withJam(t, func(f *fixture, o *jammer) {
			o.jam(time.Minute)
			f.set("k", "granted", e.version)
			f.pass(8 * time.Second)
			f.origin.fail(errOutage)
			f.wantSides(f.cost, "granted stale event")
			f.origin.fail(nil)
			f.wantSides(f.cost, inDispute)
		})
	}
}

func TestEventDuringALongListGetsItsOwnRead(t *testing.T) {
	for _, e := range wrongEvents {
		withJam(t, func(f *fixture, _ *jammer) {
			f.origin.delay(8 * time.Second)
			f.setMany(100)
			f.pass(time.Second)
			f.origin.delay(0)
			f.set("k", "granted", e.version)
			f.pass(e.due)
			f.wantRequests(3)
			f.wantSides(f.cost, inDispute)
		}, withTimeout(10*time.Second))
	}
}

type distantLeader struct{ fixedLeader }

func (l distantLeader) Peek(context.Context, string, *Kind, string) (Answer, bool) {
	time.Sleep(10 * time.Millisecond)
	return l.answer, true
}

func TestLeaderChecksABulkChange(t *testing.T) {
	withJam(t, func(f *fixture, _ *jammer) {
		answer := Answer{Value: []byte("new"), Version: 6, Versioned: true, Source: SourcePeer}
		f.cache.Follow(distantLeader{fixedLeader{answer: answer}})
		for i := range 1000 {
			f.origin.put("cost", fmt.Sprint(i), doc("old", 5))
		}
		f.load()
		for i := range 1000 {
			f.set(fmt.Sprint(i), "new", 6)
		}
		f.pass(5 * time.Second)
		f.wantNothingPending(f.cost)
		f.wantRequests(2)
	})
}

func TestRevokedCheckBringsNoTrustBack(t *testing.T) {
	withJam(t, func(f *fixture, o *jammer) {
		o.jam(8 * time.Second)
		f.origin.delay(time.Second)
		f.set("k", "granted", 0)
		f.pass(time.Second)
		f.set("k", "granted", 0)
		f.pass(8500 * time.Millisecond)
		f.wantReads(f.cost, "k", 2)
		f.wantPeek(f.cost, "k", "nothing")
	})
}

func TestItemThatChangesAllTheTimeStaysInMemory(t *testing.T) {
	withJam(t, func(f *fixture, _ *jammer) {
		f.origin.delay(150 * time.Millisecond)
		for i := range 1000 {
			value := fmt.Sprint(i)
			f.origin.put("cost", "k", doc(value, 0))
			f.set("k", value, 0)
			f.pass(30 * time.Millisecond)
			f.wantSides(f.cost, value+" provisional event")
		}
		if n := f.origin.count("cost", "k"); n > 100 {
			f.Errorf("%d reads in 30 s", n)
		}
	})
}

// The due reads of three tenants would fill the guard's queue, which then refuses all others.
func TestTenantsTakeTurns(t *testing.T) {
	for _, e := range wrongEvents {
		withJam(t, func(f *fixture, _ *jammer) {
			for n := range 3 {
				big := f.cache.NewTenant(fmt.Sprint(neighborName, n), f.bus)
				big.BeginGeneration()
				for i := range 4000 {
					big.Apply(Change{Kind: f.cost, Key: fmt.Sprint(i), Value: []byte("1")})
				}
			}
			f.pass(5 * time.Second) // their lists have failed, and each item takes a second
			f.set("k", "granted", e.version)
			f.pass(e.due + time.Second)
			f.wantReads(f.cost, "", 1)
			if !f.entry(f.cost, "k").InDispute() {
				f.Errorf("no check yet: %s", f.peek(f.cost, "k"))
			}
		})
	}
}

func TestBusyTenantGetsItsSecondReadInTime(t *testing.T) {
	withCosts(t, 1, nil, func(f *fixture) {
		f.cache.SetPace(10)
		for range 100 {
			f.join().load()
		}
		f.pass(time.Second)
		busy := f.join()
		busy.load()
		for range 30 {
			busy.want(f.cost, "0", "1 fresh memory")
			f.pass(time.Second)
		}
		f.wantRequests(2 * 101)
	})
}

func TestBulkChangeCostsFewLists(t *testing.T) {
	withCosts(t, 4000, withTimeout(3*time.Second), func(f *fixture) {
		f.pass(time.Minute)
		f.load()
		f.origin.delay(2500 * time.Millisecond)
		for i := range 4000 {
			f.origin.put("cost", fmt.Sprint(i), doc("2", 0))
			f.set(fmt.Sprint(i), "2", 0)
			f.prove(time.Millisecond)
		}
		f.pass(10 * time.Second)
		f.wantNothingPending(f.cost)
		if n := f.origin.total(); n > 100 {
			f.Errorf("%d requests for 4,000 events", n)
		}
	})
}

func TestEventsInReverseOrderLookLikeALateOrigin(t *testing.T) {
	withJam(t, func(f *fixture, _ *jammer) {
		f.origin.put("cost", "k", doc("second", 7))
		f.set("k", "second", 0)
		f.set("k", "first", 0)
		f.pass(testMaxLag - time.Millisecond)
		f.wantSides(f.cost, "first provisional event / second")
		f.pass(time.Millisecond)
		f.wantSides(f.cost, "second fresh memory")
	})
}

func TestRunWaitsForReadsThatHaveJustBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.origin.delay(time.Second)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		const slots = 64 // further reads would wait at the guard, and Run cancels those
		for i := range slots {
			tenant := f.cache.NewTenant(fmt.Sprint("t", i), f.bus)
			tenant.Read(ended, f.user, "u", ReadOptions{})
		}
		f.cache.Run(ended)
		if n := f.cache.Entries(Reference); n != slots {
			t.Errorf("%d of %d reads have ended", n, slots)
		}
	})
}

func TestClosedTenantLeavesTheQueue(t *testing.T) {
	withJam(t, func(f *fixture, _ *jammer) {
		f.want(f.user, "k", "old fresh origin")
		f.set("k", "granted", 6)
		f.tenant.Doubt()
		f.tenant.PlanRevalidation()
		f.tenant.Close()
		f.pass(late.MaxRetry)
		if n := f.cache.queue.Len(); n > 0 {
			f.Errorf("%d reads are left", n)
		}
	})
}
