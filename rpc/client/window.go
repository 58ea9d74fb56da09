package client

import (
	"math"
	"time"
)

const minWindow = 4

// window limits the open requests to an address after they have waited too long in its queue. Then
// the excess waits in this process, and the node answers callers that are still there. The zero
// value has no limit. It is not safe for concurrent use.
type window struct {
	limit    int           // 0: none
	fastest  time.Duration // of the answers since it has narrowed
	answered time.Time     // when the newest answered request was sent
}

// allows reports whether another request may join the open ones.
func (w *window) allows(open int) bool { return w.limit == 0 || open < w.limit }

// isOvertaken reports whether a later request has its answer. Then this one has probably waited for
// the origin, and not in a queue.
func (w *window) isOvertaken(sent time.Time) bool { return !w.answered.Before(sent) }

// narrow halves the window.
func (w *window) narrow(open int) {
	if w.limit != 0 {
		open = min(open, w.limit)
	}
	w.limit = max(open/2, minWindow)
	w.fastest = math.MaxInt64
}

// answer widens the window, unless the answer is late and the open requests have made it so.
func (w *window) answer(sent, now time.Time, isLate bool) {
	if sent.After(w.answered) {
		w.answered = sent
	}
	took := now.Sub(sent)
	w.fastest = min(w.fastest, took)
	if w.limit != 0 && (!isLate || took < 2*w.fastest) {
		w.limit++
	}
}
