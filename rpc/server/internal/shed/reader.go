package shed

import (
	"math"
	"net"
	"sync/atomic"
	"time"
)

const (
	// callBytes is the size of a small call in HTTP/2. A read may start a goroutine for each.
	callBytes = 128
	// turnBytes is how much a connection may read in one turn: all calls of an HTTP/2 connection.
	turnBytes = 32 << 10
	// pileBytes is more than a caller sends who waits for each answer.
	pileBytes = 2 << 10
)

// Reader makes the reads of a connection wait for their turn. Its zero value never waits.
type Reader struct {
	Congestion *Congestion
	Conn       net.Conn

	left          int          // bytes that this turn still covers; only reads use it
	unstarted     atomic.Int64 // its part of turns.unstarted; negative after Close
	isMultiplexed atomic.Bool
	isTrusted     atomic.Bool
}

// Trust ends all further waits.
func (r *Reader) Trust() { r.isTrusted.Store(true) }

// IsTrusted reports whether Trust was called.
func (r *Reader) IsTrusted() bool { return r.isTrusted.Load() }

// CountCall counts a call or message of HTTP/2, of which one read brings many.
func (r *Reader) CountCall() {
	if r.Congestion != nil {
		r.isMultiplexed.Store(true)
		r.Congestion.turns.reads.Add(1)
	}
}

// Before must precede each read of HTTP/2. It says that the calls of the earlier ones have started.
func (r *Reader) Before() {
	if r.left <= 0 && r.unstarted.Load() > 0 {
		r.resetUnstarted(0)
	}
}

// After must follow each read of n bytes into a buffer of that size. It waits until the connection
// may handle them, and returns false if nobody wants the answers any more.
func (r *Reader) After(n, size int) bool {
	if r.left > 0 {
		r.left -= max(n, 0)
		return true
	}
	if r.Congestion == nil || n <= 0 || r.IsTrusted() {
		return true
	}
	// A turn covers all that has arrived. Otherwise each wait would be short, and their sum long.
	r.left = 0
	if n == size {
		r.left = min(unreadBytes(r.Conn), turnBytes)
	}
	t, calls := r.Congestion.turns, 1+min(n+r.left, turnBytes)/callBytes
	if r.Congestion.mustWait(n + r.left) {
		if waited := t.await(calls); waited >= lateTurn {
			r.Congestion.note()
			if r.isForsaken(waited, n) {
				return false
			}
		}
	}
	if r.isMultiplexed.Load() && r.unstarted.Add(int64(calls)) > 0 {
		t.unstarted.Add(int64(calls))
	}
	return true
}

// isForsaken reports whether the callers have given up on n bytes that have waited long. In HTTP/2,
// they keep their connection, and only the pile of their calls shows it.
func (r *Reader) isForsaken(waited time.Duration, n int) bool {
	_, hasLeft := inspect(r.Conn)
	return hasLeft || waited >= lastTurn && n+unreadBytes(r.Conn) >= pileBytes
}

// Close frees the reader's room. Close the connection first, so that later reads count nothing.
func (r *Reader) Close() { r.resetUnstarted(math.MinInt64) }

func (r *Reader) resetUnstarted(calls int64) {
	if before := r.unstarted.Swap(calls); before > 0 {
		r.Congestion.turns.unstarted.Add(-before)
	}
}
