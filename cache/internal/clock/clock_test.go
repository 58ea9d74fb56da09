package clock

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/realtime/realtimetest"
)

// jumpBy lets the wall clock jump, and the next check come due.
func (c Clock) jumpBy(d time.Duration) {
	last := *c.watch.last.Load()
	last.seenAt = realtimetest.BeforeSleep(last.seenAt, d)
	c.watch.last.Store(&last)
	c.watch.nextCheck.Store(0)
}

// The jumps are whole hours, so the time that the test takes does not matter.
func TestEachJumpAheadCountsOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := time.Now()
		c := New(start)
		first := c.Now()
		var slept time.Duration
		for _, hours := range rapid.SliceOf(rapid.IntRange(-48, 48)).Draw(t, "jumps") {
			c.jumpBy(time.Duration(hours) * time.Hour)
			slept += time.Duration(max(0, hours)) * time.Hour
			var readers sync.WaitGroup
			for range 3 {
				readers.Go(func() {
					if got := c.Now().Sub(first).Round(time.Hour); got != slept {
						t.Errorf("%v have passed, want %v", got, slept)
					}
				})
			}
			readers.Wait()
		}
		got := c.Earliest(realtimetest.BeforeSleep(start, slept))
		if late := got.Sub(first).Round(time.Hour); late > 0 {
			t.Errorf("a time from before all jumps is %v too late", late)
		}
	})
}

func TestProofFromAfterASleepIsNew(t *testing.T) {
	c := New(time.Now())
	c.jumpBy(time.Hour)
	proof := c.Earliest(time.Now())
	if age := c.Now().Sub(proof); age.Round(time.Hour) != 0 {
		t.Errorf("its age is %v", age)
	}
}

func TestFakeTimePassesExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c := New(start)
		first := c.Now()
		time.Sleep(time.Hour)
		if c.Now().Sub(first) != time.Hour || c.At(start) != first || c.Earliest(start) != first {
			t.Errorf("got %v, %v, and %v after %v", c.Now(), c.At(start), c.Earliest(start), first)
		}
	})
}
