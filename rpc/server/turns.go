package server

import (
	"errors"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxRunnable is the number of goroutines that may wait for each processor. CockroachDB's
	// admission control has the same.
	maxRunnable = 32
	// A server looks at that number after sampleReads reads for each processor, and after each read
	// of sampleBytes.
	sampleReads = 4
	sampleBytes = 1 << 10
	// turnPause is the time between two looks while connections wait. It is shorter than the work of
	// maxRunnable goroutines, so no processor gets idle.
	turnPause = 100 * time.Microsecond
	// callBytes is the size of a small call in HTTP/2. A read may start a goroutine for each.
	callBytes = 128
	// turnBytes is how much a connection may read in one turn: all calls of an HTTP/2 connection.
	turnBytes = 32 << 10
	// Callers get one call for each processor in each minShare, even if other work fills the
	// processors.
	minShare = time.Millisecond
	// Once a connection has waited for lateTurn, the newest one goes first. In the order of arrival,
	// each caller would get its answer just after it has given up.
	lateTurn = 250 * time.Millisecond
	// lastTurn is the longest wait.
	lastTurn = time.Second
)

var errCongested = errors.New("the server lacks CPU time")

// turns keeps the work of callers out of Go's run queue while that is long. The queue has no
// priorities, so heartbeats and probes would wait behind all calls. A connection waits after a read
// instead, and what it has not read stays with the system. That costs no CPU time, whereas even a
// refusal costs half as much as an answer.
type turns struct {
	runnable   func() int // goroutines that wait for a processor
	processors int

	reads atomic.Int64
	// unstarted counts the calls that HTTP/2 connections have read. They start one by one, so the
	// run queue does not show them.
	unstarted atomic.Int64
	isActive  atomic.Bool // the goroutine of run exists; changes only with mu

	mu      sync.Mutex
	waiting []*turn // the oldest first
}

// turn is the wait of a connection.
type turn struct {
	since time.Time
	calls int // an estimate
	begin chan struct{}
}

func newTurns() *turns {
	return &turns{runnable: runnableGoroutines, processors: runtime.GOMAXPROCS(0)}
}

func runnableGoroutines() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64()) //nolint:gosec // a number of goroutines
}

// room returns how many more goroutines may wait for a processor.
func (t *turns) room() int {
	return maxRunnable*t.processors - t.runnable() - int(t.unstarted.Load())
}

// mustWait counts a read of n bytes, and reports whether it needs a turn.
func (t *turns) mustWait(n int) bool {
	isSampled := t.reads.Add(1)%int64(sampleReads*t.processors) == 0 || n >= sampleBytes
	return t.isActive.Load() || isSampled && t.room() < 0
}

// await returns when a connection may start this many calls, and how long it has waited.
func (t *turns) await(calls int) time.Duration {
	own := &turn{since: time.Now(), calls: calls, begin: make(chan struct{})}
	t.mu.Lock()
	t.waiting = append(t.waiting, own)
	if !t.isActive.Swap(true) {
		go t.run()
	}
	t.mu.Unlock()
	<-own.begin
	return time.Since(own.since)
}

// length returns the number of connections that wait.
func (t *turns) length() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.waiting)
}

// run hands out turns until nobody waits.
func (t *turns) run() {
	credit, credited := 0, time.Now() // in calls
	for {
		now, room := time.Now(), t.room()
		if shares := int(now.Sub(credited) / minShare); shares > 0 {
			// A long time is the pause of a process with a quota.
			credit, credited = min(credit+min(shares, 2)*t.processors, maxRunnable), now
		}
		if room > 0 {
			credit = room
		}
		var isOver bool
		if credit, isOver = t.handOut(credit, now); isOver {
			return
		}
		if room > 0 {
			runtime.Gosched() // those that have got a turn
		} else {
			time.Sleep(turnPause)
		}
	}
}

// handOut begins turns for about this many calls, and returns the rest, which may be negative.
func (t *turns) handOut(calls int, now time.Time) (rest int, isOver bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 && calls > 0 {
		t.waiting = nil
		t.isActive.Store(false)
		return 0, true
	}
	for len(t.waiting) > 0 && calls > 0 {
		next, waited := t.waiting[0], now.Sub(t.waiting[0].since)
		if waited >= lateTurn && waited < lastTurn {
			last := len(t.waiting) - 1
			next, t.waiting = t.waiting[last], t.waiting[:last]
		} else {
			t.waiting = t.waiting[1:]
		}
		close(next.begin)
		calls -= next.calls
	}
	return calls, false
}

// awaitTurn returns when the connection may handle the n bytes that it has read into a buffer of
// that size. It closes the connection if the answers would come too late.
func (c *conn) awaitTurn(n, size int) error {
	if c.limiter.congestion == nil || n <= 0 || c.isTrusted.Load() {
		return nil
	}
	if c.turnLeft > 0 {
		c.turnLeft -= n
		return nil
	}
	// A turn covers all that has arrived. Otherwise each wait would be short, and their sum long.
	c.turnLeft = 0
	if n == size {
		c.turnLeft = min(unreadBytes(c.Conn), turnBytes)
	}
	t, calls := c.limiter.congestion.turns, 1+min(n+c.turnLeft, turnBytes)/callBytes
	if t.mustWait(n + c.turnLeft) {
		if waited := t.await(calls); waited >= lateTurn && c.isTooLate(waited, n) {
			_ = c.Close()
			c.report(LimitCPU)
			return errCongested
		}
	}
	if c.isHTTP2.Load() && c.unstarted.Add(int64(calls)) > 0 {
		t.unstarted.Add(int64(calls))
	}
	return nil
}

// isTooLate reports whether nobody wants the answers to the n bytes that have waited.
func (c *conn) isTooLate(waited time.Duration, n int) bool {
	c.limiter.congestion.note()
	// In HTTP/2, callers give up and keep the connection. Only the pile of their calls shows that.
	_, hasLeft := inspect(c.Conn)
	return hasLeft || waited >= lastTurn && n+unreadBytes(c.Conn) >= readBuffer
}

// endTurn records that the connection has started all calls that it has read.
func (c *conn) endTurn() {
	if c.unstarted.Load() > 0 {
		c.resetUnstarted(0)
	}
}

func (c *conn) resetUnstarted(calls int64) {
	if before := c.unstarted.Swap(calls); before > 0 {
		c.limiter.congestion.turns.unstarted.Add(-before)
	}
}
