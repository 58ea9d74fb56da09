package cache

import (
	"strconv"
	"testing"
	"time"
)

// uncheckedLimit is the time from an event until its check is overdue.
const uncheckedLimit = 200*time.Millisecond + promisedBound

var errOpenBreaker = &FaultError{Reason: reasonOpen, Err: errDown, Outage: true, NotSent: true}

// withBalance makes the reference kind a balance. The origin has 0 credits in version 7.
func withBalance(t *testing.T, test func(f *fixture)) {
	t.Helper()
	inBubble(t, nil, func(f *fixture) {
		f.user.Debited = true
		f.origin.delay(time.Millisecond) // or a resumed check could end before its caller misses
		f.origin.put("user", "u", doc("0", 7))
		f.prove(time.Minute)
		test(f)
	})
}

// setBalance applies an event. Version 0 means unversioned.
func (f *fixture) setBalance(credits string, version uint64) {
	f.tenant.Apply(Change{
		Kind: f.user, Key: "u", Effect: Set, Value: []byte(credits),
		Version: version, Versioned: version > 0,
	})
}

func (f *fixture) wantBalanceReads(want int) {
	f.Helper()
	if got := f.origin.count("user", "u"); got != want {
		f.Errorf("got %d reads of the balance, want %d", got, want)
	}
}

func TestUnusedBalanceCostsNoRead(t *testing.T) {
	for name, events := range map[string]func(f *fixture){
		"a value": func(f *fixture) {
			f.setBalance("0", 0)
		},
		"a version": func(f *fixture) {
			f.setBalance("0", 7)
		},
		"a duplicate": func(f *fixture) {
			f.setBalance("0", 7)
			f.prove(time.Second)
			f.setBalance("0", 7)
		},
		"a late one": func(f *fixture) {
			f.setBalance("0", 7)
			f.prove(time.Second)
			f.setBalance("5", 6)
		},
		"a key": func(f *fixture) {
			f.setBalance("5", 0)
			f.invalidate(f.user, "u", 0)
		},
		"a deletion": func(f *fixture) {
			f.tenant.Apply(Change{Kind: f.user, Key: "u", Effect: Remove})
		},
		"a doubt": func(f *fixture) {
			f.setBalance("0", 0)
			f.tenant.Doubt()
			f.tenant.PlanRevalidation()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				events(f)
				f.prove(time.Minute)
				f.wantBalanceReads(0)
				if claims := f.balanceClaims(); claims > 0 {
					f.Errorf("%d claims are left", claims)
				}
				f.want(f.user, "u", "0 fresh origin")
				f.prove(time.Minute)
				f.want(f.user, "u", "0 fresh memory")
				f.wantBalanceReads(1)
			})
		})
	}
}

func TestOnlyReferenceBalancesWaitForACaller(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.cost.Debited = true
		f.origin.put("cost", "u", doc("0", 0))
		f.origin.put("user", "u", doc("0", 0))
		f.set("u", "0", 0)
		f.setBalance("0", 0)
		f.prove(time.Second)
		f.wantPeek(f.cost, "u", "0 fresh memory")
		f.wantPeek(f.user, "u", "0 fresh memory")
	})
}

func TestFirstCallerStartsTheCheckOfABalance(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.setBalance("0", 0)
		f.prove(time.Second)
		f.want(f.user, "u", "0 provisional event")
		f.prove(2 * time.Millisecond)
		f.want(f.user, "u", "0 fresh memory")
		f.wantBalanceReads(1)
	})
}

func TestBalanceInUseIsConfirmedAtOnce(t *testing.T) {
	hotCache := func(f *fixture) {
		f.tenant.KeepChanges(time.Hour)
		f.tenant.Notify(func() {}).ExpectReads()
	}
	nearCache := func(f *fixture) { f.tenant.Notify(func() {}) }
	for name, tt := range map[string]struct {
		watch func(f *fixture)
		pause time.Duration // between the read and the event
		reads int
	}{
		"read lately":                {func(*fixture) {}, 8 * time.Second, 1},
		"read long ago":              {func(*fixture) {}, 12 * time.Second, 0},
		"hot cache, reported lately": {hotCache, 25 * time.Second, 1},
		"hot cache, not reported":    {hotCache, 32 * time.Second, 0},
		"near cache with a copy":     {nearCache, 4 * time.Minute, 1},
		"near cache without one":     {nearCache, 7 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				tt.watch(f)
				f.want(f.user, "u", "0 fresh origin")
				f.prove(tt.pause)
				f.origin.put("user", "u", doc("5", 8))
				f.setBalance("5", 0)
				f.prove(250 * time.Millisecond)
				f.wantBalanceReads(1 + tt.reads)
			})
		})
	}
}

func TestOfferedBalanceIsInUse(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.want(f.user, "u", "0 fresh origin")
		f.entry(f.user, "u").ForgetAsk() // as after an import
		f.tenant.Notify(func() {})
		f.tenant.Copies([]*Kind{f.user})
		f.setBalance("0", 0)
		f.prove(250 * time.Millisecond)
		f.wantBalanceReads(2)
	})
}

func TestDebitOfAnUnusedBalanceCountsAtOnce(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.origin.put("user", "u", doc("100", 0)) // it lags
		for range 3 {                            // the check of the first one is not overdue yet
			f.setBalance("50", 0)
			f.prove(time.Second)
		}
		f.setBalance("0", 0)
		f.prove(4 * time.Second)
		f.wantBalanceReads(0)
		if a, ok := f.tenant.ReadCached(f.user, "u", onBothSides); !ok || string(a.Value) != "0" {
			f.Errorf("got %+v, %t; want 0 from memory", a, ok)
		}
	})
}

// A caller has started the check, and the origin is slow.
func TestDebitsDoNotPutOffTheCheckOfABalance(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.setBalance("500", 0)
		f.prove(time.Second)
		f.origin.delay(2 * time.Second)
		f.want(f.user, "u", "500 provisional event")
		asked := f.cache.clock.Now()
		for credits := 499; credits > 490; credits-- {
			f.pass(100 * time.Millisecond)
			f.setBalance(strconv.Itoa(credits), 0)
		}
		if delay := f.entry(f.user, "u").Due().Sub(asked); delay > 0 {
			f.Errorf("the check is due %v after the call, so it would never be overdue", delay)
		}
		f.prove(time.Minute)
	})
}

// The origin has 0 credits, and an old top-up arrives again, twice.
func TestReplayedBalanceGrantsNothingInAnOutage(t *testing.T) {
	faults := map[string]error{"outage": errOutage, "open breaker": errOpenBreaker}
	for name, fault := range faults {
		for _, firstCall := range []time.Duration{time.Second, uncheckedLimit - 1, time.Minute} {
			t.Run(name+", first caller after "+firstCall.String(), func(t *testing.T) {
				withBalance(t, func(f *fixture) {
					f.user.IsInput = true
					f.cache.SetGrace(time.Hour)
					f.setBalance("100", 0)
					f.prove(firstCall)
					f.origin.fail(fault)
					for i := range 20 {
						if i == 10 {
							f.setBalance("100", 0)
						}
						if a, err := f.read(f.user, "u", onBothSides); err == nil && amountOf(&a) > 0 {
							f.Fatalf("got %+v with the other side %+v", a, a.Origin)
						}
						f.prove(time.Second)
					}
				})
			})
		}
	}
}

func TestUnusedBalanceKeepsItsGrace(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.user.IsInput = true
		f.cache.SetGrace(time.Hour)
		f.origin.put("user", "u", doc("100", 7))
		f.want(f.user, "u", "100 fresh origin")
		f.prove(time.Minute)
		f.setBalance("90", 0)
		f.prove(time.Minute)
		f.origin.fail(errOutage)
		if a, err := f.read(f.user, "u", onBothSides); err != nil || a.State != Provisional {
			f.Fatalf("got %+v, %v", a, err)
		}
	})
}

func TestOverdueBalanceWaitsForTheOrigin(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.setBalance("100", 0)
		f.prove(time.Minute)
		f.origin.delay(time.Second)
		f.wantWith(f.user, "u", onBothSides, "0 fresh origin")
	})
}

func TestBalanceInUseOutlastsAFailedCheck(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.want(f.user, "u", "0 fresh origin")
		f.origin.fail(errOutage)
		f.setBalance("100", 0)
		for range 30 {
			f.prove(2 * time.Second)
			f.wantWith(f.user, "u", onBothSides, "100 provisional event")
		}
	})
}

func TestLateCheckOfABalanceBeginsADispute(t *testing.T) {
	for name, tt := range map[string]struct {
		version uint64
		after   time.Duration
	}{
		"within max_lag":            {0, 6 * time.Second},
		"a version beyond max_lag":  {8, time.Minute},
		"a version, before its TTL": {8, 4 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				f.setBalance("100", tt.version)
				f.prove(tt.after)
				a, err := f.read(f.user, "u", onBothSides)
				if err != nil || string(a.Value) != "100" || a.Origin == nil {
					f.Fatalf("got %+v, %v; want both sides", a, err)
				}
				f.prove(time.Minute)
				if claims := f.balanceClaims(); claims > 0 {
					f.Errorf("%d claims are left of a dispute that nobody asks about", claims)
				}
			})
		})
	}
}

// balanceClaims returns the number of open claims for balances.
func (f *fixture) balanceClaims() int {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	return len(f.tenant.stores.get(f.user).claims.byKey)
}

func TestLeaderConfirmsAnOverdueBalance(t *testing.T) {
	for name, tt := range map[string]struct {
		event   string
		options ReadOptions
		want    string
	}{
		"the same value": {"0", ReadOptions{}, "0 fresh peer"},
		"another value":  {"100", ReadOptions{}, "100 fresh origin"},
		"a maximum age":  {"0", ReadOptions{HasMaxAge: true}, "0 fresh origin"},
	} {
		t.Run(name, func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				leader := f.cache.NewTenant("leader", f.bus)
				leader.BeginGeneration()
				f.prove(time.Minute)
				if _, err := leader.Read(f.Context(), f.user, "u", ReadOptions{}); err != nil {
					f.Fatal(err)
				}
				f.cache.Follow(simLeader{leader})
				f.origin.put("user", "u", doc(tt.event, 8))
				f.origin.delay(100 * time.Millisecond)
				f.setBalance(tt.event, 0)
				f.prove(time.Minute)
				f.wantWith(f.user, "u", tt.options, tt.want)
				f.prove(time.Second)
				f.want(f.user, "u", tt.event+" fresh memory")
				f.wantBalanceReads(2)
			})
		})
	}
}

// The first caller has started a check that is long overdue, and the origin is slow.
func TestDebitDuringALateCheckCountsAtOnce(t *testing.T) {
	for _, firstCall := range []time.Duration{4 * time.Second, time.Minute} {
		t.Run("first caller after "+firstCall.String(), func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				f.origin.put("user", "u", doc("100", 0))
				f.setBalance("100", 0)
				f.prove(firstCall)
				f.origin.delay(3 * time.Second)
				go func() { _, _ = f.read(f.user, "u", onBothSides) }()
				f.prove(100 * time.Millisecond)
				f.setBalance("0", 0)
				f.prove(time.Second)
				f.wantPeek(f.user, "u", "0 provisional event")
				f.prove(time.Minute)
			})
		})
	}
}
