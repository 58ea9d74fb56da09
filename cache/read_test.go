package cache

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestMaxAge(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.prove(10 * time.Second)
		within := ReadOptions{HasMaxAge: true, MaxAge: 10 * time.Second}
		f.wantWith(f.cost, "a", within, "2.5 fresh memory")
		within.MaxAge = 9 * time.Second
		f.wantWith(f.cost, "a", within, "2.5 fresh origin")
		f.wantWith(f.cost, "a", ReadOptions{HasMaxAge: true}, "2.5 fresh origin")
		f.wantWith(f.cost, "a", ReadOptions{HasMaxAge: true}, "2.5 fresh origin")
		if n := f.origin.count("cost", "a"); n != 4 {
			f.Errorf("%d origin reads, want 4", n)
		}
	})
}

func TestMaxAgeJoinsNoOlderFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		f.origin.put("cost", "a", doc("1", 1))
		var reads sync.WaitGroup
		reads.Go(func() { f.want(f.cost, "a", "1 fresh origin") })
		time.Sleep(time.Millisecond)
		for i := range 50 { // each read must see the version at its arrival
			reads.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				v := uint64(i + 2)
				f.origin.put("cost", "a", doc(fmt.Sprint(v), v))
				a, err := f.read(f.cost, "a", ReadOptions{HasMaxAge: true})
				if err != nil || a.Version < v {
					f.Errorf("read version %d (%v) after version %d was committed", a.Version, err, v)
				}
			})
		}
		reads.Wait()
		if n := f.origin.count("cost", "a"); n > 6 {
			f.Errorf("%d origin reads for 51 reads, want at most 6", n)
		}
	})
}

func TestMinVersionAndEarlierAnswer(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 5))
		a, err := f.read(f.cost, "a", ReadOptions{})
		if err != nil {
			f.Fatal(err)
		}
		f.prove(time.Second)
		f.wantWith(f.cost, "a", ReadOptions{MinVersion: 5, AsOf: a.AsOf, ReadBy: a.ReadBy},
			"2.5 fresh memory")
		f.wantWith(f.cost, "a", ReadOptions{AsOf: a.AsOf + 1, ReadBy: a.ReadBy + 1},
			"2.5 fresh origin")
		f.wantWith(f.cost, "a", ReadOptions{MinVersion: 6}, "*errors.errorString")
		f.origin.put("cost", "a", doc("3", 6))
		f.wantWith(f.cost, "a", ReadOptions{MinVersion: 6}, "3 fresh origin")
	})
}

func TestMinVersionJoinsNoOlderFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		f.origin.put("cost", "a", doc("1", 1))
		var reads sync.WaitGroup
		reads.Go(func() { f.want(f.cost, "a", "1 fresh origin") })
		time.Sleep(50 * time.Millisecond)
		f.origin.put("cost", "a", doc("2", 2))
		f.wantWith(f.cost, "a", ReadOptions{MinVersion: 2}, "2 fresh origin")
		reads.Wait()
	})
}

// A client that names an answer from the future must not cause one origin read per request.
func TestForgedAnswersShareReads(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		f.origin.put("cost", "a", doc("1", 1))
		forged := ReadOptions{AsOf: 1, ReadBy: math.MaxInt64}
		var reads sync.WaitGroup
		for range 100 {
			reads.Go(func() { f.wantWith(f.cost, "a", forged, "1 fresh origin") })
		}
		reads.Wait()
		if n := f.origin.count("cost", "a"); n > 2 {
			f.Errorf("%d origin reads, want at most 2", n)
		}
	})
}

func TestConcurrentReadsShareOneOriginRead(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutList()
		f.origin.delay(50 * time.Millisecond)
		f.origin.put("cost", "a", doc("2.5", 1))
		var reads sync.WaitGroup
		for range 1000 {
			reads.Go(func() { f.want(f.cost, "a", "2.5 fresh origin") })
		}
		reads.Wait()
		if n := f.origin.count("cost", "a"); n != 1 {
			f.Errorf("%d origin reads, want 1", n)
		}
	})
}

func TestReadHonorsItsContext(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		f.origin.put("cost", "a", doc("2.5", 1))
		done := make(chan struct{})
		ctx, cancel := context.WithTimeout(f.Context(), 10*time.Millisecond)
		defer cancel()
		go func() {
			defer close(done)
			f.want(f.cost, "a", "2.5 fresh origin") // another read of the same flight
		}()
		var err error
		took := f.duration(func() { _, err = f.tenant.Read(ctx, f.cost, "a", ReadOptions{}) })
		if !errors.Is(err, ctx.Err()) || took != 10*time.Millisecond {
			f.Errorf("error %v after %v", err, took)
		}
		<-done
	})
}

func TestReadThroughHonorsItsContext(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(time.Second)
		ctx, cancel := context.WithTimeout(f.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := f.cache.ReadThrough(ctx, "cold", f.cost, "a", ReadOptions{})
		if _, ok := errors.AsType[*UnavailableError](err); ok ||
			!errors.Is(err, context.DeadlineExceeded) {
			f.Errorf("got %v, want the error of the context", err)
		}
	})
}

func TestHangingOriginReadTimesOut(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutList()
		f.origin.delay(time.Hour)
		took := f.duration(func() { f.want(f.cost, "a", "*cache.UnavailableError") })
		if took != requestTimeout {
			f.Errorf("the read took %v, want %v", took, requestTimeout)
		}
	})
}

func (f *fixture) duration(do func()) time.Duration {
	start := time.Now()
	do()
	return time.Since(start)
}

// wantAnswer reads a key and returns the answer.
func (f *fixture) wantAnswer(k *Kind, key, want string) Answer {
	f.Helper()
	a, err := f.read(k, key, ReadOptions{})
	if got := describe(a, err); got != want {
		f.Errorf("got %q, want %q", got, want)
	}
	return a
}

// wantAfter reads a key and accepts only values that are not older than an earlier answer.
func (f *fixture) wantAfter(k *Kind, key string, earlier Answer, want string) {
	f.Helper()
	f.wantWith(k, key, ReadOptions{AsOf: earlier.AsOf, ReadBy: earlier.ReadBy}, want)
}

// An unversioned event may be late. A client that has seen the newer value must not get the older
// one afterwards.
func TestLateEventDoesNotGoBackInTime(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("2", 0))
		two := f.wantAnswer(f.cost, "a", "2 fresh origin")
		f.prove(time.Second)
		f.wantAfter(f.cost, "a", two, "2 fresh memory")
		f.set("a", "1", 0) // the late event
		one := f.wantAnswer(f.cost, "a", "1 provisional event")
		f.prove(time.Millisecond)
		f.wantAfter(f.cost, "a", two, "2 fresh origin")
		f.prove(time.Millisecond)
		f.set("a", "3", 0)
		f.wantAfter(f.cost, "a", one, "2 fresh origin")
		f.tenant.Apply(Change{Kind: f.cost, Key: "a", Effect: Remove})
		f.wantAfter(f.cost, "a", two, "2 fresh origin")
	})
}

// A client has seen the value of an event, and a second event has removed it from memory. Once the
// origin has caught up, the client must not get what a read found before that.
func TestLateOriginDoesNotGoBackInTime(t *testing.T) {
	for name, version := range map[string]uint64{"in dispute": 7, "without a sign of the lag": 0} {
		for _, latency := range []time.Duration{0, 50 * time.Millisecond} {
			t.Run(fmt.Sprint(name, ", ", latency), func(t *testing.T) {
				withOld(t, nil, func(f *fixture) {
					f.load()
					f.set("k", "new", 0)
					seen := f.wantAnswer(f.cost, "k", "new provisional event")
					f.pass(100 * time.Millisecond)
					f.invalidate(f.cost, "k", version)
					f.pass(time.Second)
					f.origin.delay(latency)
					go func() { _, _ = f.read(f.cost, "k", ReadOptions{HasMaxAge: true}) }()
					f.pass(time.Millisecond)
					f.origin.put("cost", "k", doc("newest", 7))
					f.wantAfter(f.cost, "k", seen, "newest fresh origin")
				})
			})
		}
	}
}

func TestProvisionalAnswerIsRepeated(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 0))
		f.want(f.cost, "a", "1 fresh origin")
		f.origin.put("cost", "a", doc("2", 0))
		f.set("a", "2", 0)
		provisional := f.wantAnswer(f.cost, "a", "2 provisional event")
		f.wantAfter(f.cost, "a", provisional, "2 provisional event")
		f.prove(time.Second) // confirms the value
		f.wantAfter(f.cost, "a", provisional, "2 fresh memory")
	})
}

// If two origin reads overlap, the one that began later may return the older value.
func TestOverlappingReadsDoNotGoBackInTime(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		now := f.cache.clock.Now()
		first := result{
			key: "u", value: []byte("new"), start: now,
			generation: generation(f.tenant.Generation()),
		}
		second := first
		second.value, second.start = []byte("old"), now.Add(100*time.Millisecond)
		time.Sleep(300 * time.Millisecond)
		f.fill(f.user, first)
		seen := f.wantAnswer(f.user, "u", "new fresh memory")
		f.fill(f.user, second)
		f.want(f.user, "u", "old fresh memory")
		f.origin.put("user", "u", doc("new", 0))
		f.wantAfter(f.user, "u", seen, "new fresh origin")
	})
}

func (f *fixture) fill(k *Kind, r result) {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	r.fill(f.tenant.stores.ensure(k))
}

func TestSoftTimeout(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("old", 0))
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.user, "u", "old fresh origin")
		f.want(f.cost, "a", "2.5 fresh origin")
		f.origin.put("user", "u", doc("new", 0))
		f.origin.delay(time.Second)
		f.invalidate(f.user, "u", 0)
		f.invalidate(f.cost, "a", 0)

		for _, test := range []struct {
			name    string
			kind    *Kind
			key     string
			options ReadOptions
			want    string
			took    time.Duration
		}{
			{"stale value", f.user, "u", ReadOptions{}, "old stale origin", 200 * time.Millisecond},
			{"max_age 0", f.user, "u", ReadOptions{HasMaxAge: true}, "new fresh origin", time.Second},
			{"filled by the same read", f.user, "u", ReadOptions{}, "new fresh memory", 0},
			{"critical kind", f.cost, "a", ReadOptions{}, "2.5 fresh origin", time.Second},
			{"nothing in memory", f.user, "missing", ReadOptions{}, "absent fresh origin", time.Second},
		} {
			took := f.duration(func() { f.wantWith(test.kind, test.key, test.options, test.want) })
			if took != test.took {
				f.Errorf("%s: answered after %v, want %v", test.name, took, test.took)
			}
		}
	})
}

func TestSoftTimeoutServesOnlyAcceptableValues(t *testing.T) {
	for name, test := range map[string]struct {
		before  func(f *fixture)
		options ReadOptions
		want    string
	}{
		"known to be current recently": {nil, ReadOptions{}, "old stale origin"},
		"beyond max_stale": {
			func(f *fixture) { time.Sleep(f.user.MaxStale) }, ReadOptions{}, "new fresh origin",
		},
		"invalidated and beyond max_stale": {
			func(f *fixture) {
				f.invalidate(f.user, "u", 0)
				f.prove(f.user.MaxStale)
			}, ReadOptions{}, "new fresh origin",
		},
		"within max_age":    {nil, ReadOptions{HasMaxAge: true, MaxAge: time.Hour}, "old stale origin"},
		"beyond max_age":    {nil, ReadOptions{HasMaxAge: true, MaxAge: time.Minute}, "new fresh origin"},
		"min_version":       {nil, ReadOptions{MinVersion: 1}, "old stale origin"},
		"below min_version": {nil, ReadOptions{MinVersion: 2}, "new fresh origin"},
		"older than an earlier answer": {
			nil, ReadOptions{AsOf: 1, ReadBy: 1 << 62}, "new fresh origin",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(f *fixture) {
				f.origin.put("user", "u", doc("old", 1))
				f.want(f.user, "u", "old fresh origin")
				f.origin.put("user", "u", doc("new", 2))
				f.origin.delay(time.Second)
				time.Sleep(10 * time.Minute) // past the TTL
				if test.before != nil {
					test.before(f)
				}
				f.wantWith(f.user, "u", test.options, test.want)
			})
		})
	}
}

// The flight and the soft timeout end at the same time, so either may wake the read.
func TestSoftTimeoutCallsNoCurrentEntryStale(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("{}", 0))
		f.want(f.user, "u", "{} fresh origin")
		late := &miss{tenant: f.tenant, kind: f.user, key: "u", waited: true}
		if a, ok := late.substitute(failing); !ok || a.State != Fresh {
			f.Errorf("after the flight has landed: got %s, %t", describe(a, nil), ok)
		}

		f.origin.delay(200 * time.Millisecond)
		for i := range 100 {
			key := "cold" + strconv.Itoa(i)
			f.origin.put("user", key, doc("{}", 0))
			f.want(f.user, key, "{} fresh origin")
		}
	})
}

// After the soft timeout a read keeps waiting for its flight, even if an event has arrived since.
func TestSoftTimeoutKeepsItsFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("{}", 0))
		f.origin.delay(time.Second)
		go func() {
			time.Sleep(100 * time.Millisecond)
			f.invalidate(f.user, "u", 0)
		}()
		took := f.duration(func() { f.want(f.user, "u", "{} fresh origin") })
		if n := f.origin.count("user", "u"); took != time.Second || n != 1 {
			f.Errorf("%d origin reads in %v, want one in a second", n, took)
		}
	})
}

// If the origin hangs, all reads share one flight and get a STALE value after the soft timeout.
func TestSoftTimeoutSharesOneFlight(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("{}", 0))
		f.want(f.user, "u", "{} fresh origin")
		f.invalidate(f.user, "u", 0)
		f.origin.delay(time.Hour)
		for range 10 {
			f.want(f.user, "u", "{} stale origin")
		}
		if n := f.origin.count("user", "u"); n != 2 {
			f.Errorf("%d origin reads, want the first and the hanging one", n)
		}
		if n := f.tenant.stores.get(f.user).reads.n[resultStale].Load(); n != 10 {
			f.Errorf("%d stale answers counted, want 10", n)
		}
	})
}

func TestClosedTenantKeepsNothing(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.delay(10 * time.Millisecond)
		f.origin.put("cost", "a", doc("2.5", 1))
		go func() {
			time.Sleep(5 * time.Millisecond)
			f.tenant.Close()
			f.tenant.Close()
		}()
		f.want(f.cost, "a", "2.5 fresh origin")
		f.want(f.cost, "a", "2.5 fresh origin")
		f.set("a", "3.0", 0)
		f.load()
		if n := f.cache.Bytes(); n != 0 {
			f.Errorf("%d bytes are left", n)
		}
	})
}

func TestPeek(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 1))
		f.wantPeek(f.cost, "a", "nothing")
		f.load()
		f.wantPeek(f.cost, "a", "2.5 fresh memory")
		f.wantPeek(f.cost, "missing", "absent fresh memory")
		if n := f.tenant.Stats().Kinds[f.cost.ID].Hits; n != 0 {
			f.Errorf("%d hits counted, want 0", n)
		}
	})
}

func TestPeekHasNoSideEffects(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.load()
		f.prove(58 * time.Minute) // a read would now start a refresh
		stats, originReads := f.tenant.Stats(), f.origin.total()
		lastRead := f.tenant.LastRead()
		time.Sleep(2 * time.Second)
		f.prove(0)
		f.peek(f.cost, "a")
		f.peek(f.cost, "missing")
		f.wantPeek(&Kind{ID: 1, Class: OnDemand}, "a", "nothing")
		synctest.Wait()
		if got := f.tenant.LastRead(); got != lastRead+2*time.Second {
			f.Errorf("last read %v ago, want %v", got, lastRead+2*time.Second)
		}
		if f.tenant.stores.get(f.cost).table.WasReadLately(f.entry(f.cost, "a")) {
			f.Error("the entry counts as read")
		}
		if n := f.origin.total() - originReads; n != 0 {
			f.Errorf("%d origin reads, want 0", n)
		}
		got := f.tenant.Stats()
		if got.Kinds[0] != stats.Kinds[0] || got.OriginRequests != stats.OriginRequests {
			f.Errorf("the statistics changed from %+v to %+v", stats, got)
		}
	})
}

type traceKey struct{}

// tracingOrigin records the trace in the context of each read.
type tracingOrigin struct {
	FakeService
	traces []any
}

func (o *tracingOrigin) Item(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	o.traces = append(o.traces, ctx.Value(traceKey{}))
	return o.FakeService.Item(ctx, tenant, k, key, etag)
}

// An origin read gets the values of the context of the read that started it, but not its deadline.
func TestOriginReadKeepsTheTrace(t *testing.T) {
	origin := &tracingOrigin{}
	configure := func(c *Config) {
		origin.FakeService = serviceOf(c)
		c.Origin = guard(origin)
	}
	inBubble(t, configure, func(f *fixture) {
		f.origin.put("user", "u", doc("{}", 0))
		f.origin.delay(100 * time.Millisecond)
		traced := context.WithValue(f.Context(), traceKey{}, "trace")
		ctx, cancel := context.WithTimeout(traced, 10*time.Millisecond)
		defer cancel()
		if _, err := f.tenant.Read(ctx, f.user, "u", ReadOptions{}); err == nil {
			f.Error("the read ignored the deadline of its context")
		}
		time.Sleep(time.Second)
		f.want(f.user, "u", "{} fresh memory")
		if len(origin.traces) != 1 || origin.traces[0] != "trace" {
			f.Errorf("got the traces %v, want one", origin.traces)
		}
	})
}
