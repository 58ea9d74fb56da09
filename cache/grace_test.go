package cache

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

const (
	graced       = "1 provisional origin"
	onlyStale    = "1 stale origin"
	noSubstitute = "*cache.UnavailableError"
)

// withGrace runs a test with a grace of a minute. The cost "0" was read ten minutes ago, and its
// last proof is 10 s old.
func withGrace(t *testing.T, test func(f *fixture)) {
	t.Helper()
	withCosts(t, 1, nil, func(f *fixture) {
		f.cache.SetGrace(time.Minute)
		f.load()
		f.prove(10 * time.Minute)
		time.Sleep(10 * time.Second)
		synctest.Wait() // the test may change settings that the second read has used
		test(f)
	})
}

func TestGrace(t *testing.T) {
	const gracedAbsence = "absent provisional origin"
	const staleAbsence = "absent stale origin"
	failWith := func(reason string) func(*fixture) {
		return func(f *fixture) { f.origin.fail(&FaultError{Reason: reason, Err: errors.New("no")}) }
	}
	wait := func(d time.Duration) func(*fixture) { return func(*fixture) { time.Sleep(d) } }
	for name, c := range map[string]struct {
		change        func(f *fixture)
		item, absence string
	}{
		"at its end":          {wait(50 * time.Second), graced, gracedAbsence},
		"after its end":       {wait(51 * time.Second), onlyStale, staleAbsence},
		"turned off":          {func(f *fixture) { f.cache.SetGrace(0) }, onlyStale, staleAbsence},
		"a refused query":     {failWith("status"), graced, gracedAbsence},
		"a timeout":           {failWith("timeout"), graced, gracedAbsence},
		"a fault of the item": {failWith("malformed"), onlyStale, staleAbsence},
		"a doubt":             {(*fixture).breakBus, graced, gracedAbsence},
		"an event": {
			func(f *fixture) { f.invalidate(f.cost, "0", 0) }, noSubstitute, gracedAbsence,
		},
		"a change of the kind": {
			func(f *fixture) { f.tenant.KindsChanged([]*Kind{f.cost}) }, noSubstitute, noSubstitute,
		},
		"a change of another kind": {
			func(f *fixture) { f.tenant.KindsChanged([]*Kind{f.user}) }, graced, gracedAbsence,
		},
		"beyond max_stale": {
			func(f *fixture) {
				f.cache.SetGrace(time.Hour)
				time.Sleep(5 * time.Minute)
			},
			noSubstitute, noSubstitute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGrace(t, func(f *fixture) {
				f.origin.fail(errOutage)
				c.change(f)
				f.wantWith(f.cost, "0", deciding, c.item)
				f.wantWith(f.cost, "none", deciding, c.absence)
			})
		})
	}
}

// Another node may replace a stand-in, but its grace must not replace a known change.
func TestFailureTellsWhatTheNodeKnows(t *testing.T) {
	for name, c := range map[string]struct {
		change func(f *fixture)
		want   string
	}{
		"in the grace":     {func(*fixture) {}, "stands in"},
		"stale":            {func(f *fixture) { f.cache.SetGrace(0) }, "stands in"},
		"beyond max_stale": {func(*fixture) { time.Sleep(5 * time.Minute) }, "knows no change"},
		"an event":         {func(f *fixture) { f.invalidate(f.cost, "0", 0) }, "knows a change"},
		"a change of the kind": {
			func(f *fixture) { f.tenant.KindsChanged([]*Kind{f.cost}) }, "knows a change",
		},
		"a fault of the item": {
			func(f *fixture) { f.origin.fail(&FaultError{Reason: "malformed", Err: errOutage}) }, "answers",
		},
	} {
		withGrace(t, func(f *fixture) {
			f.origin.fail(errOutage)
			c.change(f)
			a, err := f.read(f.cost, "0", deciding)
			got := "answers"
			switch e, hasFailed := errors.AsType[*UnavailableError](err); {
			case a.StandsIn:
				got = "stands in"
			case hasFailed && e.KnowsChange:
				got = "knows a change"
			case hasFailed:
				got = "knows no change"
			}
			if got != c.want {
				f.Errorf("%s: the node %s, want: %s", name, got, c.want)
			}
		})
	}
}

func TestGraceYieldsToOptionsAndAllowsNoCopy(t *testing.T) {
	withGrace(t, func(f *fixture) {
		f.origin.fail(errOutage)
		f.wantWith(f.cost, "0", ReadOptions{Current: time.Now()}, noSubstitute)
		f.wantWith(f.cost, "0", ReadOptions{HasMaxAge: true, MaxAge: time.Hour}, onlyStale)
		if a, _ := f.read(f.cost, "0", deciding); a.State != Provisional || a.TTL != 0 {
			f.Errorf("got %v with a TTL of %v", a.State, a.TTL)
		}
		f.wantPeek(f.cost, "0", "nothing")
	})
}

func TestGraceOfAnEventsValue(t *testing.T) {
	for pause, want := range map[time.Duration]string{
		0:           "2 provisional event",
		time.Minute: "2 stale event", // the event may be as old as the last proof
	} {
		withGrace(t, func(f *fixture) {
			f.origin.fail(errOutage)
			time.Sleep(pause)
			f.set("0", "2", 0)
			f.want(f.cost, "0", want)
		})
	}
}

func TestGraceOfAReferenceKind(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.cache.SetGrace(time.Minute)
		f.user.TTL = 5 * time.Second
		f.origin.put("user", "ann", doc("1", 0))
		f.want(f.user, "ann", "1 fresh origin")
		f.prove(30 * time.Second)
		f.origin.delay(time.Hour)
		f.want(f.user, "ann", onlyStale) // after the soft timeout
		f.wantWith(f.user, "ann", deciding, graced)
		f.want(f.user, "ann", graced)
		f.invalidate(f.user, "ann", 0)
		f.want(f.user, "ann", onlyStale)
	})
}

func TestGraceCoversNoEventThatTheOriginLacks(t *testing.T) {
	for name, c := range map[string]struct {
		event func(f *fixture)
		want  string
	}{
		"a dispute":         {func(f *fixture) { f.set("0", "2", 0) }, "2 stale event"},
		"an unchanged read": {func(f *fixture) { f.invalidate(f.cost, "0", 0) }, onlyStale},
	} {
		t.Run(name, func(t *testing.T) {
			withGrace(t, func(f *fixture) {
				f.prove(0)
				c.event(f)
				_, _ = f.read(f.cost, "0", ReadOptions{})
				f.prove(time.Second)
				f.origin.fail(errOutage)
				time.Sleep(6 * time.Second)
				f.want(f.cost, "0", c.want)
			})
		})
	}
}

// wantTaking expects the answer to a decision about the cost "0", and its duration.
func (f *fixture) wantTaking(d time.Duration, want string) {
	f.Helper()
	start := time.Now()
	f.wantWith(f.cost, "0", deciding, want)
	if took := time.Since(start); took != d {
		f.Errorf("%q took %v, want %v", want, took, d)
	}
}

func TestGraceWaitsForOneTimeoutOnly(t *testing.T) {
	withGrace(t, func(f *fixture) {
		f.origin.delay(time.Hour)
		f.wantTaking(requestTimeout, graced)
		time.Sleep(5 * time.Second)
		f.wantTaking(gracePatience, graced)
		f.wantTaking(0, graced)

		f.origin.delay(200 * time.Millisecond)
		time.Sleep(5 * time.Second)
		f.wantTaking(200*time.Millisecond, "1 fresh origin")
		f.origin.delay(time.Second)
		time.Sleep(5 * time.Second)
		f.wantTaking(time.Second, "1 fresh origin")
	})
}

func TestGraceLearnsFromOtherTenants(t *testing.T) {
	for others, took := range map[int]time.Duration{2: requestTimeout, 3: gracePatience} {
		withGrace(t, func(f *fixture) {
			f.origin.delay(time.Hour)
			for range others {
				other := *f
				other.tenant = f.cache.NewTenant("other", f.bus)
				other.want(f.cost, "0", noSubstitute)
				other.want(f.cost, "0", noSubstitute)
			}
			f.wantTaking(took, graced)
		})
	}
}

func TestGraceSparesAnOriginThatRefusesAllTenants(t *testing.T) {
	withGrace(t, func(f *fixture) {
		f.origin.fail(&FaultError{Reason: "status", Err: errors.New("permission denied")})
		for range 3 {
			other := *f
			other.tenant = f.cache.NewTenant("other", f.bus)
			other.want(f.cost, "0", noSubstitute)
		}
		before := f.origin.count("cost", "0")
		for range 1000 {
			if a, err := f.read(f.cost, "0", deciding); a.State != Provisional {
				f.Fatal(describe(a, err))
			}
			f.wantWith(f.cost, "0", ReadOptions{Current: time.Now(), NeedsProof: true}, noSubstitute)
			time.Sleep(time.Millisecond)
		}
		if got := f.origin.count("cost", "0") - before; got != 10 {
			f.Errorf("got %d requests in a second, want 10", got)
		}
		f.origin.fail(nil)
		f.want(f.cost, "0", "1 fresh origin")
	})
}

func TestImportKeepsTheGrace(t *testing.T) {
	withGrace(t, func(f *fixture) {
		leader := f.join()
		leader.load()
		f.prove(10 * time.Minute)
		f.origin.fail(errOutage)
		f.bus.Doubt()
		f.takeOver(leader)
		f.want(f.cost, "0", graced)
	})
}

// After any series of proofs, doubts, and changes, an answer has the level that a model gives it.
func TestGraceFollowsTheModel(t *testing.T) {
	for seed := range uint64(200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withCosts(t, 1, nil, func(f *fixture) { followGrace(f, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func followGrace(f *fixture, random *rand.Rand) {
	f.withoutLag()
	f.withoutList()
	f.cache.SetGrace(time.Minute)
	var rightAt time.Time
	var isDoubted, isOld bool
	for step := range 30 {
		switch action := random.IntN(8); {
		case step == 0, action == 0:
			f.repair()
			f.want(f.cost, "0", "1 fresh origin")
			f.origin.fail(errOutage)
			rightAt = time.Now()
			isDoubted = false
			isOld = false
		case action == 1:
			f.tenant.KindsChanged([]*Kind{f.cost})
			isDoubted = true
			isOld = true
		case action == 2:
			f.bus.Doubt()
			isDoubted = true
		case action == 3:
			f.tenant.BeginGeneration()
			isDoubted = true
		default:
			f.bus.Prove(time.Now())
			if !isDoubted {
				rightAt = time.Now()
			}
		}
		time.Sleep(time.Duration(5+random.IntN(40)) * time.Second)
		switch age := time.Since(rightAt); {
		case age > f.cost.MaxStale, isOld:
			f.want(f.cost, "0", noSubstitute)
		case age > time.Minute:
			f.want(f.cost, "0", onlyStale)
		default:
			f.want(f.cost, "0", graced)
		}
	}
}
