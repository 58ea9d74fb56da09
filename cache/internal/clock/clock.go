// Package clock gives the times of a cache. They are monotonic, and never leave the process (C12).
package clock

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache/realtime"
)

// Instant is a time in nanoseconds. Zero stands for no time, and is older than any bound.
type Instant int64

// End is later than any other instant.
const End = Instant(math.MaxInt64)

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Add returns the instant that is d later.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Clock keeps running while the process is stopped or the machine sleeps, so a node can tell how
// long it was frozen. Its copies show the same time.
type Clock struct {
	zero  time.Time
	watch *sleepWatch
}

// sleepWatch notices the jumps of the wall clock; see package realtime.
type sleepWatch struct {
	last      atomic.Pointer[jump]
	nextCheck atomic.Int64 // on the monotonic clock, since zero
}

// jump is the state after a jump of the wall clock, or at the start.
type jump struct {
	seenAt time.Time
	slept  time.Duration // in all jumps so far
}

// checkInterval spares a busy node the wall clock, whose reading can double the time of a read
// from memory. A machine needs far more monotonic time than this to fall asleep and wake up.
const checkInterval = 20 * time.Microsecond

// Past is the age of the instant 0 on a new clock. It is much longer than any configurable bound.
const Past = 10 * 365 * 24 * time.Hour

// New returns a clock that starts at a result of time.Now.
func New(start time.Time) Clock {
	c := Clock{zero: start.Add(-Past), watch: new(sleepWatch)}
	c.watch.last.Store(&jump{seenAt: start})
	return c
}

// Now returns the current instant.
func (c Clock) Now() Instant {
	awake := time.Since(c.zero)
	if int64(awake) >= c.watch.nextCheck.Load() {
		c.watch.check()
		c.watch.nextCheck.Store(int64(awake + checkInterval))
	}
	return Instant(awake + c.watch.last.Load().slept)
}

// check counts a jump once, however many callers see it. It also records a jump back, which would
// otherwise hide a later sleep.
func (w *sleepWatch) check() {
	last := w.last.Load()
	now := time.Now()
	if step := realtime.Step(last.seenAt, now); step != 0 {
		w.last.CompareAndSwap(last, &jump{seenAt: now, slept: last.slept + max(0, step)})
	}
}

// Earliest converts a result of time.Now from this process, such as the start of a proof. The
// instant is never too late.
func (c Clock) Earliest(t time.Time) Instant {
	c.watch.check() // t may come from after a sleep that nobody has noticed yet
	latest := c.At(t)
	return latest.Add(-realtime.Slept(t, time.Now()))
}

// At converts a result of time.Now from this process, such as the arrival of a request. The instant
// is too late if the machine has slept since then, so no earlier instant overtakes it.
func (c Clock) At(t time.Time) Instant {
	return Instant(t.Sub(c.zero) + c.watch.last.Load().slept)
}
