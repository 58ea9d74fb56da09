// Package clock gives the times of a cache. They are monotonic, and never leave the process (C12).
package clock

import (
	"math"
	"time"
)

// Instant is a time in nanoseconds. Zero stands for no time, and is older than any bound.
type Instant int64

// End is later than any other instant.
const End = Instant(math.MaxInt64)

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Add returns the instant that is d later.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Clock keeps running while the process is stopped, so a node can tell how long it was frozen.
type Clock struct{ zero time.Time }

// Past is the age of the instant 0 on a new clock. It is much longer than any configurable bound.
const Past = 10 * 365 * 24 * time.Hour

// New returns a clock.
func New() Clock { return Clock{zero: time.Now().Add(-Past)} }

// Now returns the current instant.
func (c Clock) Now() Instant { return Instant(time.Since(c.zero)) }

// At converts a result of time.Now from this process.
func (c Clock) At(t time.Time) Instant { return Instant(t.Sub(c.zero)) }
