package shed

import (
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
	// Without a congestion, small reads begin to wait only at calmRunnable. A wait costs CPU time,
	// and a few hundred callers that await their answers do no harm.
	calmRunnable = 256
	// The queue is measured after sampleReads reads for each processor, and after each read of
	// sampleBytes.
	sampleReads = 4
	sampleBytes = 1 << 10
	// turnPause is the time between two looks while connections wait. It is shorter than the work of
	// maxRunnable goroutines, so no processor gets idle.
	turnPause = 100 * time.Microsecond
	// Callers get one call for each processor in each minShare, even if other work fills the queue.
	minShare = time.Millisecond
	// Once a connection has waited for lateTurn, the newest one goes first. In order of arrival, each
	// caller would get its answer just after it has given up. After lastTurn, it is first again.
	lateTurn = 250 * time.Millisecond
	lastTurn = time.Second
)

// turns is the queue of the connections that have read something while Go's run queue was long.
type turns struct {
	runnable   func() int // goroutines that wait for a processor
	processors int

	// reads counts the reads of callers, and their calls in HTTP/2. It measures the work done.
	reads atomic.Int64
	// unstarted counts the calls that HTTP/2 connections have read. They start one by one, so the run
	// queue does not show them.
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
	return int(sample[0].Value.Uint64())
}

// room returns how many more calls may wait for a processor.
func (t *turns) room() int {
	return maxRunnable*t.processors - t.runnable() - int(t.unstarted.Load())
}

// mustWait counts a read of n bytes, and reports whether it needs a turn.
func (c *Congestion) mustWait(n int) bool {
	t := c.turns
	isSampled := t.reads.Add(1)%int64(sampleReads*t.processors) == 0
	switch {
	case t.isActive.Load():
		return true
	case n >= sampleBytes || isSampled && c.Lasts():
		return t.room() < 0
	}
	return isSampled && t.runnable() > calmRunnable*t.processors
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

// run hands out turns until nobody waits.
func (t *turns) run() {
	credit, credited := 0, time.Now() // in calls
	for {
		now, room := time.Now(), t.room()
		if room > 0 {
			credit, credited = room, now
		} else if now.Sub(credited) >= minShare { // only one, because a quota may have paused the process
			credit, credited = credit+t.processors, now
		}
		var isOver bool
		if credit, isOver = t.handOut(credit, now); isOver {
			return
		}
		if room > 0 {
			runtime.Gosched() // to those that have got a turn
		} else {
			time.Sleep(turnPause) //nolint:forbidigo // it ends with the last waiter
		}
	}
}

// handOut begins turns for about this many calls. It returns a debt if they were more.
func (t *turns) handOut(calls int, now time.Time) (debt int, isOver bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 && calls > 0 {
		t.waiting = nil
		t.isActive.Store(false)
		return 0, true
	}
	for len(t.waiting) > 0 && calls > 0 {
		next := t.waiting[0]
		if waited := now.Sub(next.since); waited >= lateTurn && waited < lastTurn {
			last := len(t.waiting) - 1
			next, t.waiting = t.waiting[last], t.waiting[:last]
		} else {
			t.waiting = t.waiting[1:]
		}
		close(next.begin)
		calls -= next.calls
	}
	return min(calls, 0), false
}
