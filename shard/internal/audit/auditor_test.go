package audit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func TestUnannouncedChangeHealsWithin30Seconds(t *testing.T) {
	for name, c := range map[string]struct {
		key, value string
		version    uint64
		sides      string
	}{
		"new version":  {"k77", `{"a":"secret"}`, 6, "5 6"},
		"same version": {"k77", `{"a":"secret"}`, 5, "5 5"},
		"restored":     {"k77", `{"a":"secret"}`, 3, "5 3"},
		"deleted":      {"k77", "", 0, "5 absent"},
		"created":      {"k100", `{"a":"secret"}`, 1, "absent 1"},
	} {
		for i, class := range []string{"critical", "reference"} {
			t.Run(name+" "+class, func(t *testing.T) {
				run(t, 10, func(f *fixture) {
					kind := []*cache.Kind{f.role, f.user}[i]
					var reads int
					f.every(10*time.Millisecond, func() { f.read(kind, key(reads%101)); reads++ })
					time.Sleep(30*time.Second + rand.N(restTime))
					f.put(c.key, c.value, c.version)
					time.Sleep(29 * time.Second)
					if got := f.read(kind, c.key); got != c.value {
						f.Errorf("read %q, want %q", got, c.value)
					}
					time.Sleep(30 * time.Second)
					f.wantDisagreed(1)
					d := f.results().Disagreements[0]
					if d.Key != c.key || fmt.Sprint(d.Served, d.Origin) != c.sides {
						f.Errorf("got %+v", d)
					}
					f.locked(func() {
						if log := f.logged.String(); strings.Contains(log, "secret") ||
							!strings.Contains(log, "changed at the origin without an event") {
							f.Errorf("log: %s", log)
						}
					})
				})
			})
		}
	}
}

func TestSamplesSpreadAndRest(t *testing.T) {
	for _, perSecond := range []int{2, 10, 1000} {
		t.Run(fmt.Sprint(perSecond), func(t *testing.T) {
			run(t, perSecond, func(f *fixture) {
				f.readAll(f.role)
				time.Sleep(time.Minute)
				if n := f.itemReads(); n > 60*perSecond {
					f.Errorf("%d reads in a minute", n)
				}
				f.locked(func() {
					if len(f.asked) != 101 {
						f.Errorf("%d items have samples", len(f.asked))
					}
					for key, times := range f.asked {
						for i := 1; i < len(times); i++ {
							if gap := times[i].Sub(times[i-1]); gap < restTime {
								f.Errorf("%s again after %v", key, gap)
							}
						}
					}
				})
			})
		})
	}
}

func TestSamplesFollowTheTraffic(t *testing.T) {
	for name, c := range map[string]struct {
		readsPerSecond, want int
		volatile             bool
	}{
		"quiet":        {readsPerSecond: 2, want: 50},
		"busy":         {readsPerSecond: 100, want: 2500},
		"ceiling":      {readsPerSecond: 500, want: 3000},
		"second looks": {readsPerSecond: 20, want: 500, volatile: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 10, func(f *fixture) {
				kind := f.role
				if c.volatile {
					kind = f.user
					for i := range 100 {
						f.put(key(i), `{"at":NOW}`, 0)
						f.read(kind, key(i))
					}
				}
				f.every(time.Second/time.Duration(c.readsPerSecond),
					func() { f.read(kind, key(rand.N(100))) })
				time.Sleep(time.Minute)
				before := f.itemReads()
				time.Sleep(5 * time.Minute)
				if n := f.itemReads() - before; n < c.want*9/10 || n > c.want*11/10 {
					f.Errorf("%d origin reads in 5 minutes, want about %d", n, c.want)
				}
			})
		})
	}
}

func TestBurstOfReadsSavesUpOneSecond(t *testing.T) {
	run(t, 10, func(f *fixture) {
		for i := range 10_000 {
			f.read(f.role, key(i%100))
		}
		if time.Sleep(time.Minute); f.itemReads() != 10 {
			f.Errorf("%d origin reads, want 10", f.itemReads())
		}
	})
}

// Each of 1,000 tenants decides once a minute, and two nodes share them. Refreshes leave 0.12
// origin reads for each decision.
func TestQuietTenantsCostLittle(t *testing.T) {
	for name, library := range map[string]bool{"at the node": false, "in a library": true} {
		t.Run(name, func(t *testing.T) {
			run(t, 10, func(f *fixture) {
				tenants := make([]*cache.Tenant, 1000)
				for i := range tenants {
					tenants[i] = f.cfg.Cache.NewTenant(fmt.Sprint("t", i), f.bus)
					tenants[i].BeginGeneration()
				}
				time.Sleep(maxLag) // earlier lists would need a second read
				for i := range tenants {
					f.running.Go(func() { _ = tenants[i].Refresh(f.ctx, f.role, context.Context.Err) })
					if library && i%2 == 0 {
						f.Follow(tenants[i], 1)
					}
				}
				time.Sleep(time.Second)
				const decisions = 5000
				for i := range decisions {
					for range 4 { // a library has no copy yet
						tenants[2*i%1000].ReadCached(f.role, key(rand.N(100)), cache.ReadOptions{})
						if library {
							f.CountInputs(1)
						}
					}
					if !library {
						f.CountAnswer()
					}
					time.Sleep(time.Minute / 500)
				}
				if share := float64(f.itemReads()) / decisions; share < 0.08 || share > 0.12 {
					f.Errorf("%.3f origin reads for each decision, want 0.08 to 0.12", share)
				}
			})
		})
	}
}

func TestNoSamples(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond  int
		read, busy bool
	}{"off": {0, true, false}, "no reads": {10, false, false}, "busy origin": {10, true, true}} {
		t.Run(name, func(t *testing.T) {
			run(t, c.perSecond, func(f *fixture) {
				if f.busy.Store(c.busy); c.read {
					f.readAll(f.role)
				}
				if time.Sleep(time.Minute); f.itemReads() != 0 {
					f.Errorf("%d reads of the origin", f.itemReads())
				}
			})
		})
	}
}

// An event comes up to max_lag before or after the origin shows its change.
func TestHonestLoadNeverDisagrees(t *testing.T) {
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, 10, func(f *fixture) {
				f.readAll(f.role)
				f.every(47*time.Second, f.load)
				f.every(3*time.Second, func() { f.readOrigin(f.role, "k1") })
				for i := range 30 {
					r, version := rand.New(rand.NewPCG(seed, uint64(i))), uint64(5)
					f.every(time.Duration(1+2*i)*time.Second, func() {
						version++
						value := fmt.Sprintf(`{"a":%d}`, version)
						steps := []func(){
							func() { f.put(key(i), value, version) },
							func() { f.announce(key(i), value, version*r.Uint64N(2)) },
						}
						first := r.IntN(2)
						steps[first]()
						time.Sleep(time.Duration(r.Int64N(int64(maxLag))))
						steps[1-first]()
					})
				}
				time.Sleep(10 * time.Minute)
				f.wantDisagreed(0)
				if got := f.total(); got.Agreed < 4000 || got.Lagging == 0 || got.Volatile > 0 {
					f.Errorf("got %+v", got)
				}
			})
		})
	}
}

func TestExcuses(t *testing.T) {
	for name, excuse := range map[string]func(f *fixture){
		"late event":   func(f *fixture) { f.announce("k1", `{"a":2}`, 4) },
		"doubt":        func(f *fixture) { f.tenant.Doubt() },
		"late replica": func(f *fixture) { f.put("k1", `{"a":1}`, 5) },
		"deactivation": func(f *fixture) { f.tenant.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 0, func(f *fixture) {
				f.put("k1", `{"a":2}`, 4)
				c, err := f.Compare(f.ctx, f.tenant, f.role, "k1")
				if err != nil || c.Verdict != Differs || fmt.Sprint(c.Fields) != "[.a]" {
					f.Fatal(c, err)
				}
				time.Sleep(13 * time.Second)
				excuse(f)
				time.Sleep(time.Minute)
				f.wantDisagreed(0)
			})
		})
	}
}

func TestOriginLagsBehindAnEventLostInADoubt(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.tenant.Doubt()
		f.load()
		f.put("k1", `{"a":2}`, 6)
		time.Sleep(maxLag + time.Minute)
		f.wantDisagreed(0)
	})
}

func TestOldResponseOfHTTPCacheHealsNothing(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.locked(func() { f.docs["k1"] = cache.Document{Value: []byte(`{"a":0}`), Age: time.Hour} })
		f.readAll(f.role)
		time.Sleep(time.Minute)
		if f.wantDisagreed(0); f.total().Lagging == 0 {
			f.Error("no sample lags")
		}
	})
}

func TestFindingsOfTheCacheCostNoRead(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.busy.Store(true) // no samples
		f.put("k1", `{"a":2}`, 6)
		f.readOrigin(f.role, "k1")
		f.put("k2", `{"a":2}`, 6)
		f.put("k3", "", 0)
		f.put("new", `{}`, 1)
		f.put("k4", `{"a":1.0}`, 6)
		f.tenant.KeepLists()
		time.Sleep(f.tenant.ListState(f.role).DueAt - f.cfg.Cache.Now())
		f.load()
		time.Sleep(15 * time.Second)
		if f.wantDisagreed(4); f.itemReads() != 1 {
			f.Errorf("%d item reads, want only the client's", f.itemReads())
		}

		f.read(f.role, "k5")
		a, _ := f.tenant.Peek(f.role, "k5")
		f.put("k5", `{"a":2}`, 6)
		time.Sleep(a.TTL - time.Minute)
		f.read(f.role, "k5") // starts a refresh
		time.Sleep(15 * time.Second)
		f.wantDisagreed(5)
	})
}

func TestNearCachesAreSampledAndHealed(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.Follow(f.tenant, 1)
		f.read(f.role, "new")
		time.Sleep(20 * time.Second)
		_, at, _, _ := f.tenant.Changes(cache.Position{}, 0)
		f.put("k42", `{"a":2}`, 6)
		f.put("new", `{}`, 1)
		const round = 105 * followedInterval
		var changes []string
		for range (round + f.patience(&cache.Kind{})) / time.Second {
			time.Sleep(time.Second)
			next, end, _, _ := f.tenant.Changes(at, 10)
			for _, c := range next {
				changes = append(changes, c.Key)
			}
			at = end
		}
		f.wantDisagreed(2)
		if n := f.itemReads(); n > 120 {
			f.Errorf("%d origin reads without traffic, want one in %v", n, followedInterval)
		}
		if len(changes) != 2 {
			f.Errorf("watches get %+v", changes)
		}
		f.Follow(f.tenant, -1)
		time.Sleep(30 * time.Second)
		before := f.itemReads()
		if time.Sleep(time.Minute); f.itemReads() != before {
			f.Error("samples go on without a watch")
		}
	})
}

func TestVolatileKindIsNamedOnce(t *testing.T) {
	run(t, 10, func(f *fixture) {
		for i := range 5 {
			f.put(key(i), `{"meta":{"at":NOW,"a":1}}`, 0)
			f.every(time.Second, func() { f.read(f.user, key(i)) })
		}
		f.every(3*time.Second, func() { f.readOrigin(f.user, "k0") })
		time.Sleep(3 * time.Minute)
		if f.wantDisagreed(0); f.total().Volatile == 0 {
			f.Error("the report does not name the kind")
		}
		f.locked(func() {
			if log := f.logged.String(); strings.Count(log, "kind=user field=meta ") != 1 {
				f.Errorf("log: %s", log)
			}
		})
		f.put("k3", `{"meta":{"at":NOW,"a":2}}`, 0)
		time.Sleep(time.Minute)
		f.wantDisagreed(1)
	})
}

func TestAllLooksAtAnItemRest(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.put("k1", `{"at":NOW}`, 0)
		f.every(time.Second, func() { f.read(f.user, "k1") })
		if time.Sleep(time.Minute); f.total().Volatile == 0 {
			f.Error("the kind is not volatile")
		}
		f.locked(func() {
			times := f.asked["k1"][1:] // the client made the first read
			for i := 1; i < len(times); i++ {
				if gap := times[i].Sub(times[i-1]); gap < restTime {
					f.Errorf("read %d came after %v", i+1, gap)
				}
			}
		})
	})
}

func TestBusyCriticalItemHealsAlthoughItLooksVolatile(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.every(time.Second, func() { f.read(f.role, "k1") })
		for credits := range 60 {
			f.put("k1", fmt.Sprintf(`{"a":%d}`, 100+credits), 5)
			time.Sleep(time.Second)
		}
		if got := f.read(f.role, "k1"); got == `{"a":1}` || f.total().Volatile == 0 {
			f.Errorf("read %s after %+v", got, f.total())
		}
	})
}

func TestNewOrderOfAnArrayDisagrees(t *testing.T) {
	run(t, 0, func(f *fixture) {
		f.put("range", `{"a":[10,100]}`, 5)
		f.read(f.user, "range")
		f.put("range", `{"a":[100,10]}`, 5)
		_, _ = f.Compare(f.ctx, f.tenant, f.user, "range")
		time.Sleep(20 * time.Second)
		f.wantDisagreed(1)
	})
}

func TestShortLivedKindNeedsNoEvents(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.user.TTL = 5 * time.Second
		for version := range uint64(60) {
			f.put("k1", fmt.Sprintf(`{"credits":%d}`, version), version+1)
			f.read(f.user, "k1")
			time.Sleep(time.Second)
		}
		if f.wantDisagreed(0); f.total().Lagging == 0 {
			f.Error("no sample lags")
		}
	})
}

func TestTwoChangesAreNotVolatile(t *testing.T) {
	run(t, 0, func(f *fixture) {
		f.put("k1", `{"a":2}`, 5)
		_, _ = f.Compare(f.ctx, f.tenant, f.role, "k1")
		f.put("k1", `{"a":3}`, 5)
		time.Sleep(25 * time.Second)
		f.wantDisagreed(1)
	})
}

func (f *fixture) compareTenant() (r Report, last Progress, err error) {
	r, err = f.CompareTenant(f.ctx, f.tenant, []*cache.Kind{f.role}, context.Context.Err,
		func(p Progress) {
			f.locked(func() { last = Progress{Done: max(p.Done, last.Done), Total: p.Total} })
		})
	return r, last, err
}

func TestFullAudit(t *testing.T) {
	run(t, 0, func(f *fixture) {
		f.read(f.user, "k1")
		f.put("k1", `{"a":2}`, 5)
		f.put("k2", "", 0)
		for i := range 120 {
			f.put(key(100+i), `{}`, 1)
		}
		r, progress, err := f.compareTenant()
		if err != nil || r.Kinds["role"] != (Counts{Agreed: 98, Disagreed: 122}) ||
			r.Kinds["user"] != (Counts{Disagreed: 1}) || progress != (Progress{Done: 221, Total: 221}) {
			f.Errorf("got %v, %+v, %v", r.Kinds, progress, err)
		}
		if f.wantDisagreed(123); len(f.results().Disagreements) != 100 {
			f.Errorf("%d disagreements are kept", len(f.results().Disagreements))
		}
		got := f.read(f.user, "k1") + f.read(f.role, "k2") + f.read(f.role, "k100")
		if got != `{"a":2}{}` {
			f.Errorf("read %s", got)
		}

		down, before := errors.New("down"), f.itemReads()
		f.locked(func() { f.fault = down })
		if _, _, err := f.compareTenant(); !errors.Is(err, down) || f.itemReads() > before+2*maxFaults {
			f.Errorf("got %v after %d reads", err, f.itemReads()-before)
		}
	})
}

func TestLedgerIsBounded(t *testing.T) {
	run(t, 0, func(f *fixture) {
		f.record(&Disagreement{Tenant: "offender", Kind: "role"})
		for i := range 3 * maxRows {
			f.add(row{key(i), "role"}, Agreed.counts())
		}
		own := f.Report(func(tenant string) bool { return tenant == "offender" }).Kinds["role"]
		if len(f.rows) > maxRows+1 || f.total().Agreed != 3*maxRows || own != Disagreed.counts() {
			f.Errorf("%d rows with %+v; the offender has %+v", len(f.rows), f.total(), own)
		}
	})
}

// The origin is behind, not the node. Healing the entry would bring the old value back.
func TestAuditRestoresNoVersionThatAnEventReplaced(t *testing.T) {
	run(t, 10, func(f *fixture) {
		f.announce(key(0), `{"a":2}`, 6)
		f.readAll(f.role)
		for range 120 {
			time.Sleep(time.Second)
			if got := f.read(f.role, key(0)); got == `{"a":1}` {
				f.Fatal("the value of the replica is FRESH")
			}
		}
		if got := f.read(f.role, key(0)); got != "provisional <nil>" {
			f.Errorf("got %s, want a dispute", got)
		}
		f.wantDisagreed(0)
		f.put(key(0), `{"a":2}`, 6)
		time.Sleep(31 * time.Second)
		if got := f.read(f.role, key(0)); got != `{"a":2}` {
			f.Errorf("got %s after the replica has caught up", got)
		}
	})
}

func TestSamplesOfARelayedKindLeaveTogether(t *testing.T) {
	isRelayed := func(f *fixture) { f.role.Relayed = true }
	runWith(t, 4, isRelayed, func(f *fixture) {
		f.every(time.Second, func() { f.cfg.Cache.ProveCommits(time.Now()) })
		f.Follow(f.tenant, 1)
		f.every(10*time.Millisecond, f.CountAnswer)
		time.Sleep(20 * time.Second)
		moments := make(map[time.Time]bool)
		reads := 0
		f.locked(func() {
			for _, times := range f.asked {
				for _, at := range times {
					moments[at] = true
					reads++
				}
			}
		})
		if reads < 60 || reads > 80 || len(moments) > 10 {
			f.Errorf("%d reads at %d moments, want 8 together every 2 s", reads, len(moments))
		}
	})
}
