package table

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// A reference entry is never refreshed. So the bits that count refresh attempts can hold the second
// in which somebody last asked for it, or 0. The methods of this file need no lock.

// askCycle is the number of seconds after which the marks repeat: about 68 minutes.
const askCycle = refreshBits / refreshUnit

func askMark(now clock.Instant) uint32 {
	second := uint64(now) / uint64(time.Second)
	return uint32(second%askCycle+1) * refreshUnit
}

// MarkAsked records that somebody asks for a reference entry, and reports whether it had no mark.
// It writes at most once a second, so that the cache line of a hot entry stays shared.
func (e *Entry) MarkAsked(now clock.Instant) (isFirst bool) {
	mark := askMark(now)
	for {
		b := e.use.Load()
		if b&refreshBits == mark {
			return false
		}
		if e.use.CompareAndSwap(b, b&^refreshBits|mark) {
			return b&refreshBits == 0
		}
	}
}

// WasAsked reports whether there is an entry with a mark.
func (e *Entry) WasAsked() bool { return e != nil && e.use.Load()&refreshBits != 0 }

// SinceAsked returns the age of the mark in whole seconds, modulo askCycle. It may be a second too
// high or too low.
func (e *Entry) SinceAsked(now clock.Instant) time.Duration {
	asked := e.use.Load() & refreshBits / refreshUnit
	next := askMark(now)/refreshUnit + 1 // a reader may have a later time than now
	seconds := (next + askCycle - asked) % askCycle
	return time.Duration(seconds)*time.Second - time.Second
}

// InheritAsk gives an entry the mark of the one that it replaces, unless it has its own.
func (e *Entry) InheritAsk(old *Entry) {
	mark := old.use.Load() & refreshBits
	for {
		b := e.use.Load()
		if b&refreshBits != 0 || e.use.CompareAndSwap(b, b|mark) {
			return
		}
	}
}

// ForgetAsk removes the mark.
func (e *Entry) ForgetAsk() { e.use.And(^uint32(refreshBits)) }
