package cache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/internal/late"
)

var onBothSides = ReadOptions{Decision: true, BothSides: true}

// logTo makes a cache with a late origin log to a buffer.
func logTo(log *logBuffer) func(*Config) {
	return func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(log, nil))
	}
}

// wantSides checks what a decision gets without a wait, as "event / origin".
func (f *fixture) wantSides(k *Kind, want string) {
	f.Helper()
	start := time.Now()
	a, err := f.read(k, "k", onBothSides)
	got := describe(a, err)
	if a.Origin != nil {
		got += " / " + string(a.Origin.Value)
		if a.Origin.Absent {
			got += "absent"
		}
	}
	if got != want || time.Since(start) > 0 {
		f.Fatalf("a decision got %q after %v, want %q at once", got, time.Since(start), want)
	}
}

func TestEqualVersionWithoutValueAsksTheOrigin(t *testing.T) {
	for _, lag := range []time.Duration{0, 2 * time.Second, 9 * time.Second} {
		withOld(t, nil, func(f *fixture) {
			f.load()
			for _, value := range []string{"second", "third"} {
				if got := f.invalidate(f.cost, "k", 5); got != OutcomeInvalidated {
					f.Fatalf("outcome %s", got)
				}
				f.wantPeek(f.cost, "k", "nothing")
				f.read(f.cost, "k", ReadOptions{})
				f.pass(lag)
				f.origin.put("cost", "k", doc(value, 5))
				f.pass(1200*time.Millisecond + max(0, 2*time.Second-lag))
				f.wantPeek(f.cost, "k", value+" fresh memory")
			}
		})
	}
}

// The late event of an earlier change with the same version must not pass for the newest.
func TestEqualVersionSucceedsNothing(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.origin.put("cost", "k", doc("second", 6))
		f.invalidate(f.cost, "k", 6)
		f.set("k", "first", 6)
		f.wantPeek(f.cost, "k", "first provisional event")
		f.pass(time.Minute)
		f.wantPeek(f.cost, "k", "second fresh memory")
	})
}

func TestEqualVersionWithAnotherValueIsADispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.set("k", "new", 5)
		f.pass(time.Second)
		f.wantSides(f.cost, "new provisional event / old")
		f.origin.put("cost", "k", doc("new", 5))
		f.pass(2 * time.Second)
		f.wantSides(f.cost, "new fresh memory")
	})
}

func TestReplayedEventIsADispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.set("k", "replayed", 0)
		f.pass(f.cost.ConfirmAfter)
		for range 3 {
			f.wantSides(f.cost, "replayed provisional event / old")
			f.want(f.cost, "k", "replayed provisional event")
			f.set("k", "replayed", 0) // again: the node has not forgotten the origin's side
		}
		start := time.Now()
		if _, err := f.read(f.cost, "k", deciding); !errors.Is(err, ErrBehind) ||
			time.Since(start) != 2*time.Second {
			f.Errorf("with one side: got %v after %v", err, time.Since(start))
		}

		f.origin.fail(errDown) // no outage ends a dispute
		f.pass(time.Minute)
		f.wantSides(f.cost, "replayed provisional event / old")
		f.tenant.Doubt()
		f.wantSides(f.cost, "replayed stale event / old")
		f.wantWith(f.cost, "k", deciding, "*cache.UnavailableError")
		f.repair()
		f.wantSides(f.cost, "old fresh origin")
	})
}

func TestWaitingDecisionsShareTheirReads(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.set("k", "new", 0)
		f.pass(f.cost.ConfirmAfter)
		time.AfterFunc(time.Second, func() { f.catchUp("new") })
		answers := make(chan string)
		for range 50 {
			go func() { answers <- describe(f.read(f.cost, "k", deciding)) }()
			time.Sleep(7 * time.Millisecond)
		}
		for range 50 {
			if got := <-answers; got != "new fresh origin" {
				f.Errorf("got %s", got)
			}
		}
		if n := f.origin.count("cost", "k"); n > 22 {
			f.Errorf("%d origin reads in a second", n)
		}
	})
}

func TestInvalidationWithExpectedValue(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.want(f.user, "k", "old fresh origin")
		f.tenant.Apply(Change{
			Kind: f.user, Key: "k", Effect: Invalidate, Value: []byte("90"), Version: 6, Versioned: true,
		})
		for range 2 {
			f.wantSides(f.user, "90 provisional event / old")
			f.want(f.user, "k", "old stale memory")
		}
		f.invalidate(f.user, "k", 7)
		if _, err := f.read(f.user, "k", onBothSides); !errors.Is(err, ErrBehind) {
			f.Errorf("after an event without a value: got %v", err)
		}
	})
}

// lastingEvents are the events whose version the origin can fail to show.
var lastingEvents = map[string]struct {
	send          func(f *fixture)
	read, decided string
}{
	"value": {
		func(f *fixture) { f.set("k", "new", 6) }, "new provisional", "new provisional event / old",
	},
	"deletion": {
		func(f *fixture) { f.remove(6) }, "absent provisional", "absent provisional event / old",
	},
	"key": {func(f *fixture) { f.invalidate(f.cost, "k", 6) }, "old stale", "*cache.UnavailableError"},
}

func TestVersionThatTheOriginNeverShowed(t *testing.T) {
	endings := map[string]func(f *fixture) (want string){
		"the origin shows it": func(f *fixture) string { f.catchUp("shown"); return "shown" },
		"another event":       func(f *fixture) string { f.invalidate(f.cost, "k", 0); return "old" },
		"an operator":         func(f *fixture) string { f.tenant.Discard(f.cost, "k"); return "old" },
		"the whole kind":      func(f *fixture) string { f.tenant.DiscardKind(f.cost); return "old" },
		"the TTL":             func(f *fixture) string { f.pass(f.cost.TTL); return "old" },
	}
	for name, e := range lastingEvents {
		for ending, end := range endings {
			t.Run(name+", "+ending, func(t *testing.T) {
				var log logBuffer
				withOld(t, logTo(&log), func(f *fixture) {
					f.load()
					e.send(f)
					for range 10 { // the first list comes long after the claim has ended
						f.pass(time.Minute)
						f.load()
						if got := describe(f.read(f.cost, "k", ReadOptions{})); !strings.HasPrefix(got, e.read) {
							f.Fatalf("read %s", got)
						}
						f.wantSides(f.cost, e.decided)
					}
					alerts := testutil.ToFloat64(f.cache.metrics.missingVersions)
					if n := f.origin.count("cost", "k"); n > 35 || alerts == 0 ||
						!strings.Contains(log.String(), "version_missing") {
						f.Errorf("%d origin reads, %v for the alert, log:\n%s", n, alerts, &log)
					}
					want := end(f)
					f.pass(time.Minute)
					f.read(f.cost, "k", ReadOptions{})
					f.pass(time.Minute)
					f.wantPeek(f.cost, "k", want+" fresh memory")
				})
			})
		}
	}
}

// Whatever else happens on two nodes, a replica that stands still is never FRESH again, and no
// decision gets its value alone.
func TestReplicaThatStandsStillNeverWins(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		e := lastingEvents[rapid.SampledFrom([]string{"value", "deletion", "key"}).Draw(r, "event")]
		steps := rapid.SliceOfN(rapid.IntRange(0, 17), 1, 40).Draw(r, "steps")
		inRapidBubble(t, func(t *testing.T) {
			f := newFixture(t, nil)
			defer f.start()()
			f.origin.put("cost", "k", doc("old", 5))
			nodes := []*fixture{f, f.join()}
			for _, n := range nodes {
				n.load()
				e.send(n)
			}
			for _, step := range steps {
				n, other := nodes[step%2], nodes[1-step%2]
				[]func(){
					func() { n.pass(time.Second) }, func() { n.pass(20 * time.Second) },
					func() { // after an outage, the breaker may still be open
						if err := n.tenant.readList(n.Context(), n.cost); err != nil && !hasReason(err, reasonOpen) {
							r.Fatal(err)
						}
					},
					n.tenant.Doubt, func() { n.takeOver(other) }, func() { e.send(n) },
					func() { n.origin.fail(errDown); n.pass(15 * time.Second); n.origin.fail(nil) },
					func() { n.read(n.cost, "k", ReadOptions{HasMaxAge: true}) },
					func() { n.tenant.Fetch(n.Context(), n.cost, "k") },
				}[step/2]()
				a, _ := n.read(n.cost, "k", ReadOptions{})
				decided, err := n.read(n.cost, "k", onBothSides)
				isFreshOld := string(a.Value) == "old" && a.State == Fresh
				if isFreshOld || err == nil && string(decided.Value) == "old" {
					r.Fatalf("read %s, decided with %s", describe(a, nil), describe(decided, err))
				}
			}
		})
	})
}

// Behind a balancer, one replica shows a change and the next one does not.
func TestValueThatNoEventCarriedIsNeverProvisional(t *testing.T) {
	announceVersion := func(f *fixture) { f.invalidate(f.cost, "k", 6) }
	absent := Document{}
	for _, c := range []struct {
		name         string
		send         func(f *fixture)
		before       Document   // the lagging replica returns this
		then         []Document // the current replica returns these, in order
		during, last string
	}{
		{"version", announceVersion, doc("old", 5), []Document{doc("new", 6)}, "new fresh memory", "old"},
		{"creation", announceVersion, absent, []Document{doc("new", 6)}, "absent stale memory", "absent"},
		{"next version", func(f *fixture) { f.set("k", "between", 6) }, doc("old", 5),
			[]Document{doc("between", 6), doc("new", 7)}, "new fresh memory", "old"},
		{"next value", func(f *fixture) { f.set("k", "between", 0) }, doc("old", 0),
			[]Document{doc("between", 0), doc("new", 0)}, "old stale memory", "old"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withOld(t, nil, func(f *fixture) {
				show := func(d Document) {
					if f.origin.delete("cost", "k"); d.Value != nil {
						f.origin.put("cost", "k", d)
					}
					f.pass(100 * time.Millisecond)
					_, _ = f.read(f.cost, "k", ReadOptions{HasMaxAge: true})
				}
				show(c.before)
				c.send(f)
				for _, d := range c.then {
					show(d)
				}
				f.wantPeek(f.cost, "k", "new fresh memory")

				show(c.before)
				f.want(f.cost, "k", c.during)
				reads := f.origin.count("cost", "k")
				f.pass(15 * time.Second) // it was restored, so it wins after max_lag
				f.wantPeek(f.cost, "k", c.last+" fresh memory")
				if got := f.origin.count("cost", "k") - reads; got > 8 {
					f.Errorf("%d rechecks, want growing intervals", got)
				}
			})
		})
	}
}

func TestDisputeSurvivesEviction(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.set("k", "new", 6)
		f.pass(time.Second)
		for range 3 {
			f.evictAll()
			f.pass(time.Minute)
			f.want(f.cost, "k", "old stale origin")
		}
	})
}

func TestLastingDisputeFailsNoListing(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.invalidate(f.cost, "k", 6)
		f.pass(time.Minute)
		if keys, err := f.tenant.Existing(f.cost, []string{"k"}); len(keys) != 1 {
			f.Errorf("got %v, %v", keys, err)
		}
	})
}

func TestVersionsOfAnotherScaleEndTheirDispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.invalidate(f.cost, "k", 1_700_000_000)
		f.want(f.cost, "k", "old stale origin")
		f.pass(testMaxLag + time.Duration(recheckStep))
		f.wantPeek(f.cost, "k", "old fresh memory")
	})
}

// The other node has not seen the dispute, or only the other node has.
func TestImportEndsNoDispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		trusting := f.join()
		f.pass(time.Minute)
		for _, n := range []*fixture{f, trusting} {
			n.load()
			n.set("k", "new", 6)
		}
		f.pass(time.Second)
		f.load()
		f.takeOver(trusting)
		f.wantSides(f.cost, "new provisional event / old")

		joined := f.join()
		joined.takeOver(f)
		joined.wantSides(f.cost, "new provisional event / old")
		joined.pass(time.Minute)
		joined.wantSides(f.cost, "new provisional event / old")
	})
}

// On a split bus, only this node gets an event with a value, and only the other one an event
// without. A decision still needs that value as its second side.
func TestImportKeepsTheValueOfAnEvent(t *testing.T) {
	const both = "new provisional event / old"
	for _, test := range []struct {
		here, there uint64
		want        string
	}{{0, 0, both}, {0, 6, both}, {6, 0, both}, {6, 6, both}, {6, 7, "newer fresh origin"}} {
		for id := range 2 { // a critical kind is exported as a stub, a reference kind as invalid
			t.Run(fmt.Sprint("kind ", id, " versions ", test.here, test.there), func(t *testing.T) {
				withOld(t, nil, func(f *fixture) {
					k, other := []*Kind{f.cost, f.user}[id], f.join()
					f.pass(time.Minute)
					f.want(k, "k", "old fresh origin")
					f.tenant.Apply(Change{
						Kind: k, Key: "k", Value: []byte("new"), Version: test.here, Versioned: test.here > 0,
					})
					f.pass(time.Second)
					f.tenant.Doubt()
					f.pass(time.Millisecond)
					other.want(k, "k", "old fresh origin")
					other.invalidate(k, "k", test.there)
					f.takeOver(other)
					if test.want != both {
						f.origin.put(k.Name, "k", doc("newer", test.there))
					}
					f.wantSides(k, test.want)
				})
			})
		}
	}
}

func TestDeletionOfAPart(t *testing.T) {
	for _, test := range []struct {
		name          string
		event         uint64
		shown, decide string
		version       uint64
	}{
		{"a new version with its value", 6, "rest", "rest fresh origin", 6},
		{"the last version of the row", 5, "rest", "absent provisional event / rest", 5},
		{"another value", 6, "other", "absent provisional event / other", 6},
		{"a late replica", 6, "rest", "absent provisional event / rest", 5},
	} {
		t.Run(test.name, func(t *testing.T) {
			withOld(t, nil, func(f *fixture) {
				f.load()
				f.origin.put("cost", "k", doc(test.shown, test.version))
				f.tenant.Apply(Change{
					Kind: f.cost, Key: "k", Effect: Remove, Value: []byte("rest"),
					Version: test.event, Versioned: true,
				})
				if test.event == 5 {
					f.pass(f.cost.ConfirmAfter)
				}
				f.wantSides(f.cost, test.decide)

				f.catchUp("absent") // it was a real deletion after all
				f.pass(3 * time.Second)
				f.wantPeek(f.cost, "k", "absent fresh memory")
			})
		})
	}
}

func checkingEvents(c *Config) {
	c.Kinds[0].CheckEvents = true
}

func TestRolledBackEventIsFound(t *testing.T) {
	withOld(t, checkingEvents, func(f *fixture) {
		f.load()
		f.set("k", "granted", 6)
		f.wantSides(f.cost, "granted fresh event")
		f.pass(2200 * time.Millisecond)
		f.wantReads(f.cost, "k", 1)
		f.wantSides(f.cost, "granted provisional event / old")

		f.pass(time.Minute)
		f.catchUp("granted") // the second try of the transaction
		f.set("k", "granted", 6)
		f.pass(late.MinRetry)
		f.wantSides(f.cost, "granted fresh memory")
	})
}

func TestBurstOfEventsGetsOneCheck(t *testing.T) {
	withOld(t, checkingEvents, func(f *fixture) {
		f.load()
		for version := range uint64(30) {
			value := fmt.Sprint(version)
			f.origin.put("cost", "k", doc(value, 6+version))
			f.set("k", value, 6+version)
			f.pass(60 * time.Millisecond)
			f.wantPeek(f.cost, "k", value+" fresh event")
		}
		f.pass(time.Minute)
		f.wantPeek(f.cost, "k", "29 fresh memory")
		f.wantReads(f.cost, "k", 1)
	})
}

// fixedLeader always has the same answer.
type fixedLeader struct {
	answer Answer
	ok     bool
}

func (fixedLeader) Exists(string) bool { return true }

func (l fixedLeader) Peek(context.Context, string, *Kind, string) (Answer, bool) {
	return l.answer, l.ok
}

func TestOnlyAReadOfTheLeaderReplacesTheCheck(t *testing.T) {
	for name, spoil := range map[string]func(l *fixedLeader){
		"confirmed":     func(*fixedLeader) {},
		"silent":        func(l *fixedLeader) { l.ok = false },
		"in dispute":    func(l *fixedLeader) { l.answer.State = Provisional },
		"not read yet":  func(l *fixedLeader) { l.answer.Source = SourceEvent },
		"read before":   func(l *fixedLeader) { l.answer.Age = 3 * time.Second },
		"another value": func(l *fixedLeader) { l.answer.Value = []byte("old") },
		"missed it":     func(l *fixedLeader) { l.answer.Version = 5 },
	} {
		t.Run(name, func(t *testing.T) {
			withOld(t, checkingEvents, func(f *fixture) {
				leader := fixedLeader{ok: true, answer: Answer{
					Value: []byte("new"), Version: 6, Versioned: true, Source: SourcePeer, Age: time.Second,
				}}
				spoil(&leader)
				f.cache.Follow(leader)
				f.load()
				f.set("k", "new", 6)
				f.pass(4 * time.Second)
				if name != "confirmed" {
					f.wantSides(f.cost, "new provisional event / old")
					return
				}
				f.pass(time.Minute)
				f.wantSides(f.cost, "new fresh event")
				f.wantReads(f.cost, "k", 0)
			})
		})
	}
}

// The node that gave out a copy may die before its second read.
func TestCopyEndsWhenTheSecondReadIsDue(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.tenant.Doubt()
		f.pass(3 * time.Second)
		f.load()
		joined := f.join()
		joined.takeOver(f)
		for _, item := range []itemKey{{f.cost, "k"}, {f.cost, "missing"}, {f.user, "k"}} {
			first, _ := f.read(item.kind, item.key, ReadOptions{})
			second, _ := f.read(item.kind, item.key, ReadOptions{})
			peeked, _ := f.tenant.Peek(item.kind, item.key)
			if want := 7 * time.Second; first.TTL != want || second.TTL != want || peeked.TTL != want {
				f.Errorf("%s %s: %v, %v, %v", item.kind.Name, item.key, first.TTL, second.TTL, peeked.TTL)
			}
			if imported, _ := joined.read(item.kind, item.key, ReadOptions{}); imported.TTL > testMaxLag {
				f.Errorf("%s %s after an import: %v", item.kind.Name, item.key, imported.TTL)
			}
		}
		f.pass(8 * time.Second)
		if a, _ := f.read(f.cost, "k", ReadOptions{}); a.TTL < time.Minute {
			f.Errorf("after the second read: %v", a.TTL)
		}
	})
}

// The exporter's entry ends early because of an event that the importer has missed.
func TestImportKeepsTheEarlyEndOfAnEntry(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		deaf := f.join()
		f.pass(time.Minute)
		f.invalidate(f.user, "k", 0)
		f.want(f.user, "k", "old fresh origin")
		f.pass(100 * time.Millisecond)
		deaf.want(f.user, "k", "old fresh origin")
		deaf.tenant.Doubt()
		deaf.takeOver(f)
		f.origin.put("user", "k", doc("new", 6))
		f.pass(5 * time.Second)
		deaf.want(f.user, "k", "new fresh origin")
	})
}

// The exporter has missed the event, and the importer had no room for its claim.
func TestImportAfterAnEventWithoutClaim(t *testing.T) {
	withOld(t, tenantBudget(64<<10), func(f *fixture) {
		f.load()
		for i := range 100 {
			f.invalidate(f.cost, fmt.Sprint(i), 0)
		}
		f.invalidate(f.cost, "k", 0)
		deaf := f.join()
		deaf.load()
		f.takeOver(deaf)
		f.catchUp("new")
		f.pass(promisedBound + time.Millisecond)
		f.want(f.cost, "k", "new fresh origin")
	})
}

// An overflow of the queue raises only the generation of the connection.
func TestNothingUnsettledOutlastsAfterAnOverflow(t *testing.T) {
	withOld(t, func(c *Config) { c.MaxOutage = time.Hour }, func(f *fixture) {
		f.bus.Doubt()
		f.pass(time.Second)
		f.load()
		f.origin.fail(&FaultError{Reason: "connect", Err: errDown, Outage: true})
		f.pass(time.Minute)
		f.want(f.cost, "k", "old stale origin")
	})
}

// logBuffer is a log that a test reads while flights write to it.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
