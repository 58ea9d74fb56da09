package line

import (
	"context"
	"slices"
	"time"
)

// patience is the time after which a call without a deadline is late.
const patience = time.Second

// LateAt returns when a call that begins to wait now is late.
func LateAt(ctx context.Context) time.Time {
	now := time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		return now.Add(deadline.Sub(now) / 4)
	}
	return now.Add(patience)
}

// Line holds waiting calls. The zero value is empty.
type Line[T interface{ LateAt() time.Time }] struct {
	timely, late []T // the oldest first
}

// Len returns the number of calls.
func (l *Line[T]) Len() int { return len(l.timely) + len(l.late) }

// Push adds a call.
func (l *Line[T]) Push(call T) { l.timely = append(l.timely, call) }

// Pop removes the oldest timely call, or else the newest one. The line must not be empty.
func (l *Line[T]) Pop(now time.Time) (call T) {
	var none T
	for len(l.timely) > 0 {
		call = l.timely[0]
		l.timely[0] = none
		l.timely = l.timely[1:]
		if now.Before(call.LateAt()) {
			return call
		}
		l.late = append(l.late, call)
	}
	last := len(l.late) - 1
	call = l.late[last]
	l.late[last] = none
	l.late = l.late[:last]
	return call
}

// Remove removes and returns the calls that match.
func (l *Line[T]) Remove(matches func(T) bool) (removed []T) {
	remove := func(call T) bool {
		if !matches(call) {
			return false
		}
		removed = append(removed, call)
		return true
	}
	l.late = slices.DeleteFunc(l.late, remove)
	l.timely = slices.DeleteFunc(l.timely, remove)
	return removed
}
