package cache

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// amountOfSide returns a value as a number. A higher one allows more, and an absence nothing.
func amountOfSide(s Side) int {
	n, _ := strconv.Atoi(strings.TrimRight(string(s.Value), "'"))
	return n
}

func widensAmount(_ string, before, after Side) bool {
	return amountOfSide(after) > amountOfSide(before)
}

// amountOf returns the most that all sides of an answer allow.
func amountOf(a *Answer) int {
	n := amountOfSide(Side{Value: a.Value})
	if a.Origin != nil {
		n = min(n, amountOfSide(*a.Origin))
	}
	return n
}

// withInput makes the costs an input. The node has read 10 in version 7, long ago.
func withInput(t *testing.T, configure func(*Config), test func(f *fixture)) {
	t.Helper()
	inBubble(t, configure, func(f *fixture) {
		f.cost.IsInput = true
		f.origin.put("cost", "a", doc("10", 7))
		f.prove(time.Minute)
		f.load()
		f.prove(time.Minute)
		test(f)
	})
}

// wantAmount checks what a decision may take from memory.
func (f *fixture) wantAmount(want int) {
	f.Helper()
	reads := f.origin.total()
	a, err := f.read(f.cost, "a", onBothSides)
	if err != nil || amountOf(&a) != want || f.origin.total() != reads {
		f.Errorf("got %+v with the other side %+v, %v; want %d without a read", a, a.Origin, err, want)
	}
}

func TestEventGrantsNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		before func(f *fixture)
		want   int
	}{
		"after a read":       {func(*fixture) {}, 10},
		"after a revocation": {func(f *fixture) { f.set("a", "5", 8) }, 5},
		"after a grant":      {func(f *fixture) { f.set("a", "15", 8) }, 10},
		"after both":         {func(f *fixture) { f.set("a", "15", 8); f.set("a", "5", 9) }, 5},
		"after a doubt":      {func(f *fixture) { f.tenant.Doubt() }, 0},
		"after an eviction":  {func(f *fixture) { f.evictAll() }, 0},
		"after a key alone":  {func(f *fixture) { f.invalidate(f.cost, "a", 8) }, 0},
		"with max_lag 0":     {func(f *fixture) { f.withoutLag() }, 10},
		"after the TTL's end": {func(f *fixture) {
			f.origin.fail(errOutage)
			f.prove(2 * time.Hour)
			_, _ = f.read(f.user, "ada", ReadOptions{}) // the first use after a pause starts a list
			synctest.Wait()
		}, 0},
	} {
		for _, version := range []uint64{0, 10} {
			t.Run(name+", version "+strconv.FormatUint(version, 10), func(t *testing.T) {
				withInput(t, nil, func(f *fixture) {
					tt.before(f)
					f.set("a", "20", version)
					f.wantPeek(f.cost, "a", "20 provisional event")
					f.wantAmount(tt.want)
				})
			})
		}
	}
}

// The node may have missed a revocation, and the event from before it arrives again.
func TestReplayOfAValueInDoubtGrantsNothing(t *testing.T) {
	withInput(t, nil, func(f *fixture) {
		f.tenant.Doubt()
		f.set("a", "10", 0)
		f.wantAmount(0)
	})
}

func TestImportedEventGrantsNothing(t *testing.T) {
	withInput(t, nil, func(f *fixture) {
		other := f.cache.NewTenant("other", f.bus)
		other.BeginGeneration()
		f.set("a", "20", 8)
		kinds := []*Kind{f.cost}
		err := other.Import(f.Context(), kinds,
			func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
				return f.tenant.Export(kinds, f.tenant.Generation(), 1<<20, keep)
			})
		if err != nil {
			f.Fatal(err)
		}
		f.tenant = other
		if a, err := f.read(f.cost, "a", onBothSides); err != nil || amountOf(&a) != 10 {
			f.Errorf("got %+v with the other side %+v, %v", a, a.Origin, err)
		}
	})
}

// A read began before a revocation, and an event has undone that.
func TestOvertakenReadIsNoSideOfALaterGrant(t *testing.T) {
	withInput(t, nil, func(f *fixture) {
		f.origin.delay(100 * time.Millisecond)
		go func() { _, _ = f.read(f.cost, "a", ReadOptions{HasMaxAge: true}) }()
		f.prove(10 * time.Millisecond)
		f.set("a", "5", 8)
		f.set("a", "10", 9)
		f.prove(100 * time.Millisecond)
		f.wantAmount(5)
	})
}

// wantNewSpan checks whether the span of a key has begun within the last second.
func (f *fixture) wantNewSpan(key string, want bool) {
	f.Helper()
	a, ok := f.tenant.Peek(f.cost, key)
	if isNew := a.Since >= f.cache.Now()-time.Second; !ok || isNew != want {
		f.Errorf("got %+v, %t at %v; want a new span: %t", a, ok, f.cache.Now(), want)
	}
}

func TestOnlyKnownStepsContinueASpan(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(f *fixture)
		isNew  bool
	}{
		"the same value":     {func(*fixture) {}, false},
		"the same, in doubt": {func(f *fixture) { f.tenant.Doubt() }, false},
		"a revocation": {func(f *fixture) {
			f.origin.put("cost", "a", doc("5", 8))
			f.set("a", "5", 8)
		}, false},
		"a wider one": {func(f *fixture) { f.origin.put("cost", "a", doc("20", 8)) }, true},
		// Another value may have come in between.
		"less, without an event":  {func(f *fixture) { f.origin.put("cost", "a", doc("5", 9)) }, true},
		"another version":         {func(f *fixture) { f.origin.put("cost", "a", doc("10", 9)) }, true},
		"the same after an event": {func(f *fixture) { f.invalidate(f.cost, "a", 0) }, true},
		"the same after a change of the kind": {
			func(f *fixture) { f.tenant.KindsChanged([]*Kind{f.cost}) }, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withInput(t, nil, func(f *fixture) {
				tt.change(f)
				f.prove(time.Millisecond)
				f.load()
				f.wantNewSpan("a", tt.isNew)
			})
		})
	}
}

func TestItemThatAListRemovesGetsANewSpan(t *testing.T) {
	absenceIsFree := func(c *Config) {
		c.Widens = func(_ string, before, after Side) bool { return after.Absent && !before.Absent }
	}
	withInput(t, absenceIsFree, func(f *fixture) {
		f.load()
		f.wantNewSpan("never listed", false)
		f.origin.delete("cost", "a")
		f.prove(time.Millisecond)
		f.load()
		f.wantNewSpan("a", true)
	})
}

func TestSpanSettlesAfterAnImport(t *testing.T) {
	withInput(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("20", 8))
		f.set("a", "20", 8)
		f.prove(time.Second)
		want, _ := f.tenant.Peek(f.cost, "a")
		other, kinds := f.cache.NewTenant("other", f.bus), []*Kind{f.cost}
		other.BeginGeneration()
		err := other.Import(f.Context(), kinds,
			func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
				return f.tenant.Export(kinds, f.tenant.Generation(), 1<<20, keep)
			})
		got, _ := other.Peek(f.cost, "a")
		if err != nil || want.Settles <= f.cache.Now() || got.Settles != want.Settles {
			f.Errorf("got %+v, %v; want %+v", got.Span, err, want.Span)
		}
	})
}
