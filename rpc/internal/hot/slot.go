package hot

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
)

// slotBytes is about the memory of a slot and its copy, besides the key and the value.
const slotBytes = 656

// slot is the place for the copy of an entry that a caller has needed. It outlasts its copies, so
// that a change can bring the next one. A busy wallet changes during each read, and could get a
// copy in no other way.
type slot struct {
	tenant *Tenant
	name   feed.Entry
	copy   atomic.Pointer[entry] // nil: none
	// reportAt is the time from which the next read is reported with its key, in nanoseconds since
	// the tenant began. It also tells evictions how long ago the slot was in use.
	reportAt atomic.Int64

	// The hub's lock guards the rest.
	floor   floor
	pool    *pool
	index   int // in its pool
	bytes   int64
	askedAt time.Time // for a fill; zero after a change
	setAt   time.Time // when it got its copy
	isInput bool      // decisions need it
}

// entry is a copy. Its age and its TTL count from the time at.
type entry struct {
	dispatch.Result

	at      time.Time
	isInput bool // decisions may use it
}

func (e *entry) hasValueOf(res *dispatch.Result) bool {
	return e.Absent == res.Absent && e.Version == res.Version && bytes.Equal(e.Value, res.Value)
}

// copyAt returns the copy of a slot, or nil if it has expired. The slot may be nil.
func (s *slot) copyAt(now time.Time) *entry {
	if s == nil {
		return nil
	}
	e := s.copy.Load()
	if e == nil || now.Sub(e.at) >= e.TTL {
		return nil
	}
	return e
}

// inputAt is copyAt for a decision.
func (s *slot) inputAt(now time.Time) *entry {
	if e := s.copyAt(now); e != nil && e.isInput {
		return e
	}
	return nil
}

// floor records the newest state of an entry that owners have sent to callers. An answer can
// overtake the feed, and the caller must not get an older copy next:
//
//  1. An event suspends Ann. The owner applies it, and sends the change.
//  2. A current request gets the owner's answer.
//  3. The next request finds Ann's copy, or an even earlier change brings one.
type floor struct {
	state    dispatch.State // no answer after since was newer
	since    time.Time
	answered time.Time // the latest one
}

// unknownFloor returns the floor for an entry of which callers may have got anything.
func unknownFloor(now time.Time) floor { return floor{since: now, answered: now} }

// admits reports whether a state is as new as all answers. The owner had it after start.
func (f *floor) admits(state dispatch.State, start time.Time) bool {
	return !start.Before(f.answered) || (!start.Before(f.since) && state.IsAtLeast(f.state))
}

// raise adds an answer.
func (f *floor) raise(state dispatch.State, now time.Time) {
	f.answered = now
	switch {
	case state.IsAtLeast(f.state):
		f.state = state
	case !f.state.IsAtLeast(state):
		f.state = state
		f.since = now
	}
}
