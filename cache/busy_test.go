package cache

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// These tests have an item whose events come faster than the origin answers.

const (
	debitInterval = 25 * time.Millisecond
	originLatency = 100 * time.Millisecond
)

// keepSending calls send with the versions from 6 on, until stop returns.
func (f *fixture) keepSending(interval time.Duration, send func(version uint64)) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for version := uint64(6); ctx.Err() == nil; version++ {
			send(version)
			f.prove(interval)
		}
	})
	return func() {
		cancel()
		sending.Wait()
	}
}

func TestEventDuringAReadSparesEarlierCallers(t *testing.T) {
	for _, e := range lagEvents {
		for name, options := range map[string]ReadOptions{"read": {}, "decision": onBothSides} {
			t.Run(e.name+", "+name, func(t *testing.T) {
				withOld(t, nil, func(f *fixture) {
					f.withoutList()
					f.origin.delay(originLatency)
					later := make(chan Answer, 1)
					time.AfterFunc(originLatency/2, func() {
						f.catchUp(e.then)
						e.send(f)
						a, _ := f.read(f.cost, "k", options)
						later <- a
					})
					a, err := f.read(f.cost, "k", options)
					if got := describe(a, err); got != "old fresh origin" || a.TTL != 0 {
						f.Errorf("before the event: got %s, to keep for %v", got, a.TTL)
					}
					if kept, _ := f.tenant.Peek(f.cost, "k"); string(kept.Value) == "old" {
						f.Error("the node has kept the value")
					}
					if a := <-later; string(a.Value) != "new" && !a.Absent {
						f.Errorf("after the event: got %s", describe(a, nil))
					}
				})
			})
		}
	}
}

func TestRevokedReadMustShowEarlierEvents(t *testing.T) {
	for _, maxLag := range []time.Duration{testMaxLag, 0} {
		withOld(t, func(c *Config) { c.MaxLag = maxLag }, func(f *fixture) {
			f.origin.delay(originLatency)
			defer f.keepSending(debitInterval, func(v uint64) { f.invalidate(f.user, "k", v) })()
			f.pass(time.Second)
			f.want(f.user, "k", "old stale origin")
			f.wantWith(f.user, "k", onBothSides, "*cache.UnavailableError")
		})
	}
}

// A replica never catches up with such an item, but with the events before each caller.
func TestBusyItemBehindAReplica(t *testing.T) {
	for _, lag := range []time.Duration{0, 60 * time.Millisecond, time.Second} {
		withOld(t, nil, func(f *fixture) {
			f.want(f.user, "k", "old fresh origin")
			f.origin.delay(originLatency)
			defer f.keepSending(debitInterval, func(v uint64) {
				time.AfterFunc(lag, func() { f.origin.put("user", "k", doc(fmt.Sprint(v), v)) })
				f.invalidate(f.user, "k", v)
			})()
			for range 20 {
				f.pass(333 * time.Millisecond)
				announced := f.entry(f.user, "k").HighestVersion()
				a, err := f.read(f.user, "k", onBothSides)
				if err != nil || a.State != Fresh || a.Version < announced || a.TTL != 0 {
					f.Errorf("lag %v, after version %d: got %s", lag, announced, describe(a, err))
				}
			}
		})
	}
}

func TestRevokedReadsUpdateTheOriginsSide(t *testing.T) {
	for _, scale := range []uint64{0, 1} { // without and with versions
		withOld(t, nil, func(f *fixture) {
			f.load()
			f.origin.delay(originLatency)
			f.set("k", "late", 0)
			f.pass(time.Second)
			f.wantSides(f.cost, "late provisional event / old")

			stop := f.keepSending(debitInterval, func(v uint64) {
				f.origin.put("cost", "k", doc(fmt.Sprint(v), v))
				f.set("k", fmt.Sprint(v), v*scale)
			})
			for range 30 {
				f.pass(time.Second)
				a, err := f.read(f.cost, "k", onBothSides)
				if err != nil || a.State != Provisional || a.Origin == nil {
					f.Errorf("got %s, want the dispute to go on", describe(a, err))
					break
				}
				event, _ := strconv.Atoi(string(a.Value))
				origin, _ := strconv.Atoi(string(a.Origin.Value))
				if event-origin > 20 {
					f.Errorf("the origin's side is %s at event %d", a.Origin.Value, event)
				}
			}
			stop()
			if n := f.origin.count("cost", "k"); n > 4*31 {
				f.Errorf("%d reads in 31 s", n)
			}
			f.pass(time.Second)
			if a, err := f.read(f.cost, "k", onBothSides); err != nil || a.State != Fresh {
				f.Errorf("after the last event: got %s", describe(a, err))
			}
		})
	}
}

func TestHealthyWalletGetsNoDispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.origin.delay(originLatency)
		defer f.keepSending(debitInterval, func(v uint64) {
			f.origin.put("cost", "k", doc(fmt.Sprint(v+2), 0)) // ahead of its events
			f.set("k", fmt.Sprint(v), 0)
		})()
		f.pass(time.Minute)
		if a, err := f.read(f.cost, "k", onBothSides); err != nil || a.Origin != nil {
			f.Errorf("got %s with the side %v", describe(a, err), a.Origin)
		}
	})
}

func TestSlowRevokedReadReplacesNoNewerSide(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.origin.delay(time.Second)
		f.set("k", "first", 0)
		f.pass(250 * time.Millisecond) // its check has read "old"
		f.origin.delay(0)
		f.catchUp("spent")
		f.set("k", "second", 0)
		f.read(f.cost, "k", ReadOptions{HasMaxAge: true})
		f.origin.fail(errDown)
		f.pass(time.Second)
		f.wantSides(f.cost, "second provisional event / spent")
	})
}

// Decisions soon get the origin's side, for wrong events of any rate and form.
func TestEventsNeverPutOffACheck(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		interval := rapid.SampledFrom([]time.Duration{
			debitInterval, 150 * time.Millisecond, time.Second, 2 * time.Second,
		}).Draw(r, "interval")
		latency := rapid.SampledFrom(latencies[:6]).Draw(r, "latency")
		scale := rapid.Uint64Range(0, 1).Draw(r, "has versions")
		invalidates := rapid.Bool().Draw(r, "an event without a value precedes each")
		follows := rapid.Bool().Draw(r, "has a leader")
		grantsAccess := scale > 0 || rapid.Bool().Draw(r, "grants access")
		if invalidates {
			// No check is then due at the instant of two events, where it could run between them.
			// TestCheckBetweenTwoEventsEndsADispute has that case.
			interval += time.Nanosecond
		}
		inRapidBubble(t, func(t *testing.T) {
			f := newFixture(t, func(c *Config) { c.Kinds[0].CheckEvents = grantsAccess })
			if follows {
				f.cache.Follow(fixedLeader{})
			}
			defer f.start()()
			f.pass(time.Minute)
			f.origin.put("cost", "k", doc("old", 5))
			f.load()
			f.origin.delay(latency)
			defer f.keepSending(interval, func(v uint64) {
				if invalidates {
					f.invalidate(f.cost, "k", (2*v-1)*scale)
				}
				f.set("k", "granted", 2*v*scale)
			})()
			f.pass(3500*time.Millisecond + time.Microsecond)
			for range 40 {
				a, err := f.read(f.cost, "k", onBothSides)
				if err == nil && a.Origin == nil {
					r.Fatalf("a decision got only %s", describe(a, err))
				}
				f.pass(370 * time.Millisecond)
			}
		})
	})
}

// The origin cannot contradict an event without a value or a version. So the next value starts
// outside of a dispute, and needs its own check.
func TestCheckBetweenTwoEventsEndsADispute(t *testing.T) {
	withOld(t, checkingEvents, func(f *fixture) {
		f.load()
		f.set("k", "granted", 0)
		f.pass(time.Second)
		f.wantSides(f.cost, "granted provisional event / old")

		f.invalidate(f.cost, "k", 0)
		f.pass(time.Second)
		f.wantSides(f.cost, "old fresh memory")

		f.set("k", "granted", 0)
		f.wantSides(f.cost, "granted provisional event")
		f.pass(f.cost.ConfirmAfter)
		f.wantSides(f.cost, "granted provisional event / old")
	})
}

func TestInvalidationKeepsTheRecheckOfAnEvent(t *testing.T) {
	for name, needRecheck := range map[string]func(f *fixture){
		"the leader does not confirm": func(f *fixture) {
			rereader{f.tenant.stores.get(f.cost)}.askLeader(f.entry(f.cost, "k"))
		},
		"a lower version arrives": func(f *fixture) { f.set("k", "late", 4) },
	} {
		t.Run(name, func(t *testing.T) {
			withOld(t, checkingEvents, func(f *fixture) {
				f.cache.Follow(fixedLeader{})
				f.load()
				f.set("k", "granted", 6)
				f.pass(2 * time.Second)
				needRecheck(f)
				f.invalidate(f.cost, "k", 7)
				f.set("k", "granted", 8)
				f.pass(1500 * time.Millisecond)
				f.wantSides(f.cost, "granted provisional event / old")
			})
		})
	}
}

func TestHonestEventsCostOneCheckInTwoSeconds(t *testing.T) {
	for _, interval := range []time.Duration{debitInterval, 330 * time.Millisecond} {
		withOld(t, checkingEvents, func(f *fixture) {
			f.load()
			f.origin.delay(originLatency)
			defer f.keepSending(interval, func(v uint64) {
				f.origin.put("cost", "k", doc(fmt.Sprint(v), v))
				f.set("k", fmt.Sprint(v), v)
			})()
			for range 200 {
				f.pass(100 * time.Millisecond)
				if a, ok := f.tenant.Peek(f.cost, "k"); !ok || a.State != Fresh {
					f.Errorf("got %s", f.peek(f.cost, "k"))
				}
			}
			if n := f.origin.count("cost", "k"); n < 7 || n > 10 {
				f.Errorf("%d reads in 20 s of events every %v", n, interval)
			}
		})
	}
}

// startBusyItem changes an item all the time, in some histories. The other actions change it too.
func (n *simNode) startBusyItem(ctx context.Context, running *sync.WaitGroup) {
	h := n.randomItem()
	if h.kind.Relayed || rapid.Bool().Draw(n.r, "no item is busy") {
		return
	}
	n.mu.Lock()
	h.isBusy = true
	n.mu.Unlock()
	change := Change{
		Kind: h.kind, Key: h.key, Versioned: rapid.Bool().Draw(n.r, "its events have versions"),
		Effect: rapid.SampledFrom([]Effect{Set, Set, Invalidate}).Draw(n.r, "their effect"),
	}
	running.Go(func() {
		time.Sleep(time.Nanosecond) // so that no other commit has the same time
		for ctx.Err() == nil {
			n.mu.Lock()
			i := len(h.commits)
			c := commit{at: time.Now(), value: fmt.Sprint(-i), version: h.commits[i-1].version + 1}
			h.commits = append(h.commits, c)
			n.mu.Unlock()
			n.replicate(h, &c)
			change.Value = []byte(c.value)
			change.Version = c.version
			n.publish(h, i, change, make([]time.Duration, len(n.nodes())))
			time.Sleep(2 * debitInterval) // a node must be able to catch up after a stall
		}
	})
}

// checkOriginSide checks that a side could have been FRESH at a time. Callers hold mu.
func (n *simNode) checkOriginSide(h *item, side *Side, at time.Time) {
	if reason, broken := h.violation(strings.TrimRight(string(side.Value), "'"), at, 0); broken {
		n.broken = append(n.broken, fmt.Sprintf("origin's side of %s: %s", h.key, reason))
	}
}
