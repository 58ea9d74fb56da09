package due

import (
	"container/heap"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// Queue holds the planned reads of a node.
type Queue struct {
	clock  clock.Clock
	random *rand.Rand
	wake   chan struct{} // capacity 1

	mu       sync.Mutex
	reads    map[readID]*planned
	future   byTime // the reads that are not due yet
	lines    map[lineID]*line
	turns    [classes]byTime
	lastTurn clock.Instant // rises with each line that joins the turns
	held     [classes]int
	interval time.Duration // of the pace
	paceAt   clock.Instant // the next paced turn
	loadNext bool          // loads go before renewals
}

// New returns a queue without a pace.
func New(c clock.Clock, random *rand.Rand) *Queue {
	return &Queue{
		clock: c, random: random, wake: make(chan struct{}, 1),
		reads: make(map[readID]*planned), lines: make(map[lineID]*line),
	}
}

// SetPace sets the most paced requests in a second.
func (q *Queue) SetPace(perSecond int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.interval = time.Second / time.Duration(max(perSecond, 1))
}

// Plan adds a read, or replaces the planned one.
func (q *Queue) Plan(r Read) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.set(q.reads[r.id()], &r)
}

// PlanBy is Plan, unless the planned read is due by then.
func (q *Queue) PlanBy(r Read) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p := q.reads[r.id()]; p == nil || p.At > r.At {
		q.set(p, &r)
	}
}

// Cancel removes a read. It ignores r.At.
func (q *Queue) Cancel(r Read) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p := q.reads[r.id()]; p != nil {
		q.detach(p)
		delete(q.reads, r.id())
	}
}

// Len returns the number of planned reads.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.reads)
}

// Wait waits for the turn of one request that the caller makes itself. It fails only if ctx ends.
func (q *Queue) Wait(ctx context.Context, why Reason) error {
	turn := make(waiter)
	r := Read{Reader: turn, Reason: why, At: q.clock.Now()}
	q.Plan(r)
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
		q.Cancel(r)
		return ctx.Err()
	}
}

type waiter chan struct{}

func (w waiter) Start(t Turn) bool {
	close(w)
	t.Release()
	return true
}

// Run starts the reads until ctx ends.
func (q *Queue) Run(ctx context.Context) {
	for ctx.Err() == nil {
		turn, wait := q.next()
		if wait == 0 {
			q.start(&turn)
			continue
		}
		select {
		case <-time.After(wait):
		case <-q.wake:
		case <-ctx.Done():
		}
	}
}

// next takes the read whose turn it is. Without one, it returns how long to wait.
func (q *Queue) next() (_ Turn, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.clock.Now()
	wakeAt := q.lineUp(now)
	order := [classes]class{checks, reviews, pages, renewals, loads, doubts}
	if q.loadNext {
		order[renewals], order[loads] = loads, renewals
	}
	for _, c := range order {
		for len(q.turns[c]) > 0 && q.held[c] < c.maxHeld() {
			if c.isPaced() && now < q.paceAt {
				return Turn{}, min(wakeAt, q.paceAt).Sub(now)
			}
			l := q.turns[c][0].line
			heap.Pop(&q.turns[c])
			if len(l.due) > 0 {
				return q.take(l), 0
			}
			l.isBusy = false // its reads were canceled
			q.update(l)
		}
	}
	return Turn{}, wakeAt.Sub(now)
}

// timerSlack is how much lost time the pace makes up for, because timers fire late.
const timerSlack = 5 * time.Millisecond

// start starts a read, and moves the pace on by 1 to 1.2 intervals. The jitter keeps nodes that
// started together from staying in step.
func (q *Queue) start(t *Turn) {
	started := t.Reader.Start(*t)
	if !started {
		t.Release()
		return
	}
	c := t.Reason.class()
	if !c.isPaced() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	step := q.interval + time.Duration(q.random.Int64N(int64(q.interval/5)+1))
	from := max(q.paceAt, t.At, q.clock.Now().Add(-timerSlack))
	q.paceAt = from.Add(step)
	q.loadNext = c != loads
}

func (q *Queue) release(l *line) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held[l.class]--
	l.isBusy = false
	q.update(l)
	wakeup.Poke(q.wake)
}

// The callers of the methods below hold mu.

// set puts a read in the place of p, which may be nil.
func (q *Queue) set(p *planned, r *Read) {
	if p == nil {
		p = new(planned)
		q.reads[r.id()] = p
	} else {
		q.detach(p)
	}
	*p = planned{Read: *r}
	heap.Push(&q.future, p)
	if r.Reason == Confirm { // a list replaces it before its time
		q.count(p)
	}
	// The timer of Run stands still while the machine sleeps, so it may be long overdue.
	if p.index == 0 || q.future[0].At <= q.clock.Now() {
		wakeup.Poke(q.wake)
	}
}

// count makes a read count for its line.
func (q *Queue) count(p *planned) {
	id := p.id().lineID
	p.line = q.lines[id]
	if p.line == nil {
		p.line = &line{lineID: id}
		q.lines[id] = p.line
	}
	p.line.waiting++
}

// detach takes a read out of its heap and its line.
func (q *Queue) detach(p *planned) {
	if p.isDue {
		heap.Remove(&p.line.due, int(p.index))
	} else {
		heap.Remove(&q.future, int(p.index))
	}
	if p.line != nil {
		p.line.waiting--
		q.update(p.line)
	}
}

// lineUp moves the due reads into their lines, and returns the time of the next one.
func (q *Queue) lineUp(now clock.Instant) clock.Instant {
	for len(q.future) > 0 {
		p := q.future[0]
		if p.At > now {
			return p.At
		}
		heap.Pop(&q.future)
		if p.line == nil {
			q.count(p)
		}
		p.isDue = true
		heap.Push(&p.line.due, p)
		q.update(p.line)
	}
	return now.Add(time.Hour)
}

// update gives a line a turn if it needs one, and frees it if it is empty.
func (q *Queue) update(l *line) {
	switch {
	case l.isBusy:
	case len(l.due) > 0:
		l.isBusy = true
		q.lastTurn = max(q.lastTurn+1, q.clock.Now())
		place := Read{At: q.lastTurn.Add(-l.due[0].Lead)}
		heap.Push(&q.turns[l.class], &planned{Read: place, line: l})
	case l.waiting == 0:
		delete(q.lines, l.lineID)
	}
}

// take removes the first read of a line, and holds the line.
func (q *Queue) take(l *line) Turn {
	p := l.due[0]
	t := Turn{Read: p.Read, Waiting: l.waiting, Release: sync.OnceFunc(func() { q.release(l) })}
	q.detach(p)
	delete(q.reads, p.id())
	q.held[l.class]++
	return t
}
