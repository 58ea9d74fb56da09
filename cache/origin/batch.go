package origin

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// Batch is [Rows] for several reads in one statement, which the database ends after the given time.
// The reads ask only for items, or only for lists. Batch may leave any of them to Rows. After an
// error, no row counts.
type Batch func(ctx context.Context, limit time.Duration, reads []BatchRead) error

// BatchRead is one read of a [Batch].
type BatchRead struct {
	// Tenant, Key, and Row are the arguments of [Rows].
	Tenant, Key string
	Row         func(key string, doc []byte) error
	// Done is set by the batch if it has passed on all rows of the read.
	Done bool
}

const (
	// The most reads of a batch.
	maxBatchItems, maxBatchLists = 512, 32
	// Background reads wait this long for others. The items of a round arrive in a burst, and lists
	// at a pace.
	gatherItems, gatherLists = 10 * time.Millisecond, 50 * time.Millisecond
	// gatherCallers is that time for callers. They wait only while a batch is in flight.
	gatherCallers = 2 * time.Millisecond
	// gatherLagging replaces these times while the database lacks CPU time. A statement costs it far
	// more than a further read in one.
	gatherLagging = 100 * time.Millisecond
	// A tenant whose read was slow or has failed reads alone for isolationTime.
	isolationTime = 30 * time.Second
	maxIsolated   = 1024
)

// batcher lets the reads of a kind's items, or of its lists, share statements.
//
// Each read waits for a slot of the guard as if it were alone. The first one that gets a slot takes
// the others along as its passengers. So the guard counts statements, and keeps its order and its
// bounds. No read joins a statement that has begun (C2, C16).
//
// A batch has only a part of the time-out. If it fails, each read has a statement of its own. That
// shows which tenant is the cause, and isolates it from later batches.
type batcher struct {
	most   int
	gather time.Duration
	// leftOver counts the passengers that read alone after their batch.
	leftOver atomic.Int64

	mu       sync.Mutex
	size     int       // of a full batch; below most if larger ones took too long
	waiting  list.List // of *passenger
	inFlight int
	lastTook time.Duration        // of the last good batch
	isolated map[string]time.Time // until when, by tenant
}

func newBatcher(most int, gather time.Duration) *batcher {
	return &batcher{most: most, size: most, gather: gather, isolated: make(map[string]time.Time)}
}

// passenger is a read that waits for a batch.
type passenger struct {
	*query
	stopWaiting context.CancelCauseFunc

	// The batcher's mutex guards these.
	place *list.Element // in waiting
	batch *batch        // that has taken it

	isDone bool // written before the batch ends
}

// batch is one statement. Its first passenger has the slot, and runs it.
type batch struct {
	passengers []*passenger
	boarding   sync.WaitGroup // the others, until they have noted the start
	ended      chan struct{}
	fault      error // of all passengers, if the database has left them no time to read alone
}

// run makes a read, in a batch if it can.
func (b *batcher) run(ctx context.Context, q *query) error {
	g := q.reader.database
	alone := func(ctx context.Context) error { return b.attemptAlone(ctx, q) }
	// A place in a batch lets the next due read begin, so unanswered ones could fill the guard.
	priority, _ := demand.From(ctx).Priority()
	isBacklogged := priority == demand.Background && b.leftOver.Load() >= int64(b.most)
	if isBacklogged || b.isIsolated(q.route.Tenant) {
		return g.Do(ctx, q.guarded(), alone)
	}
	waiting, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p := &passenger{query: q, stopWaiting: stop}
	b.awaitOthers(waiting, p)

	var own *batch // until it has run
	leads := func() bool {
		own = b.take(p)
		return own != nil
	}
	err := g.DoIf(ctx, waiting, leads, q.guarded(), func(ctx context.Context) error {
		if own == nil { // a retry
			return alone(ctx)
		}
		first := own
		own = nil
		return b.attempt(ctx, first)
	})
	if own != nil { // a breaker has opened
		b.end(own)
	}
	joined := b.leave(p)
	if joined == nil {
		return err
	}

	demand.From(ctx).Sent()
	joined.boarding.Done()
	select {
	case <-joined.ended:
	case <-ctx.Done():
		return guard.Classify(ctx, ctx.Err())
	}
	switch {
	case p.isDone:
		err = q.result()
	case joined.fault != nil:
		err = joined.fault
	default:
		b.leftOver.Add(1)
		defer b.leftOver.Add(-1)
		return g.Do(ctx, q.guarded(), alone)
	}
	g.Report(q.guarded(), err)
	return err
}

// awaitOthers adds a passenger, and gives further ones a moment to arrive.
func (b *batcher) awaitOthers(ctx context.Context, p *passenger) {
	d := demand.From(ctx)
	priority, raised := d.Priority()
	b.mu.Lock()
	p.place = b.waiting.PushBack(p)
	isFull := b.waiting.Len() >= b.size
	isBusy := b.inFlight > 0
	b.mu.Unlock()

	var wait time.Duration
	switch {
	case isFull:
		return
	case priority <= demand.Background:
		wait = b.gather
		d.Sent() // the tenant's next due read waits for this; the start is noted again later
	case isBusy:
		wait = gatherCallers
	default:
		return
	}
	if p.reader.cfg.DatabaseLags() {
		wait = gatherLagging
	}
	select {
	case <-time.After(min(wait, p.batchLimit())):
	case <-raised:
	case <-ctx.Done():
	}
}

// take returns the batch of a read that has got a slot, or nil if another batch has taken the read.
func (b *batcher) take(first *passenger) *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if first.batch != nil {
		return nil
	}
	b.waiting.Remove(first.place)
	b.inFlight++
	next := &batch{passengers: []*passenger{first}, ended: make(chan struct{})}
	for b.waiting.Len() > 0 && len(next.passengers) < b.size {
		p, _ := b.waiting.Remove(b.waiting.Front()).(*passenger)
		p.batch = next
		next.passengers = append(next.passengers, p)
		next.boarding.Add(1)
		p.stopWaiting(guard.ErrWithdrawn)
	}
	return next
}

// leave ends the wait of a passenger. It returns the batch of another read that has taken it.
func (b *batcher) leave(p *passenger) *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.Remove(p.place)
	return p.batch
}

func (b *batcher) end(of *batch) {
	b.mu.Lock()
	b.inFlight--
	b.mu.Unlock()
	close(of.ended)
}

// attempt runs a batch, and returns the result of its first passenger.
func (b *batcher) attempt(ctx context.Context, own *batch) error {
	first := own.passengers[0]
	own.boarding.Wait()
	limit := first.batchLimit()
	began := time.Now()
	err := own.read(ctx, limit)
	if longer := first.batchLimit(); longer > limit && isCanceledByServer(err) { // a lag has begun
		limit = longer
		err = own.read(ctx, limit)
	}
	took := time.Since(began)
	err = first.reader.database.Blame(guard.Classify(ctx, first.classify(err)))
	outcome := guard.Outcome(err)
	isUnreachable := outcome == guard.ReasonConnect || outcome == reasonTimeout
	switch {
	case err == nil:
		b.grow(len(own.passengers), took, limit)
	case isUnreachable && took > limit+first.reader.cfg.Timeout*3/8, outcome == reasonThrottled:
		own.fault = err
	case outcome == reasonTimeout && len(own.passengers) > 1:
		b.shrink(len(own.passengers))
	case outcome == reasonTimeout: // the plan of a batch may not suit the tenant
		b.isolate(first.route.Tenant)
	}
	b.end(own)
	if first.isDone {
		return first.result()
	}
	if own.fault != nil || outcome == guard.ReasonConnect || outcome == reasonCanceled {
		return err
	}
	return b.attemptAlone(ctx, first.query)
}

// read runs the statement. All its rows together may have the size of one list.
func (b *batch) read(ctx context.Context, limit time.Duration) error {
	bytes := new(int64)
	reads := make([]BatchRead, len(b.passengers))
	for i, p := range b.passengers {
		p.begin(bytes)
		reads[i] = BatchRead{Tenant: p.route.Tenant, Key: p.key, Row: p.add}
	}
	first := b.passengers[0]
	if err := first.kind.Batch(ctx, limit, reads); err != nil {
		return err
	}
	for i, p := range b.passengers {
		p.isDone = reads[i].Done
	}
	return nil
}

// batchLimit is the longest time for which one read of a batch can hold the others. If the
// database lacks CPU time, good batches are slow too, and their reads would cost far more alone.
func (q *query) batchLimit() time.Duration {
	if q.reader.cfg.DatabaseLags() {
		return q.reader.cfg.Timeout / 2
	}
	return q.reader.cfg.Timeout / 8
}

// shrink follows a batch that took too long. The query may be slow for all tenants.
func (b *batcher) shrink(reads int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.size = max(reads/2, 2)
}

// grow follows a good batch. Its time includes the network and a busy node, so a full batch raises
// the size by at least one.
func (b *batcher) grow(reads int, took, limit time.Duration) {
	fits := time.Duration(reads) * (limit / 2) / max(took, time.Microsecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.size = min(max(b.size, reads+1, int(fits)), b.most)
	b.lastTook = took
}

// slowTime returns the time after which a single read is slow for a reason of its own. If the last
// batch took long too, all reads wait for something, and need their batches most.
func (b *batcher) slowTime(limit time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return limit/2 + 2*b.lastTook
}

// attemptAlone makes a read with a statement of its own.
func (b *batcher) attemptAlone(ctx context.Context, q *query) error {
	isolate := func() { b.isolate(q.route.Tenant) }
	slow := time.AfterFunc(b.slowTime(q.batchLimit()), isolate)
	defer slow.Stop()
	err := q.attempt(ctx)
	// After trouble of the whole database, all tenants recover at once, and need their batches.
	refusal, isRefused := errors.AsType[stateError](err)
	isOwnFault := isRefused && refusal.Trouble() == guard.NoTrouble
	if isOwnFault || *q.bytes > q.reader.cfg.MaxListBytes {
		isolate()
	}
	return err
}

func (b *batcher) isolate(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.isolated) >= maxIsolated {
		clear(b.isolated)
	}
	b.isolated[tenant] = time.Now().Add(isolationTime)
}

func (b *batcher) isIsolated(tenant string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.isolated[tenant])
}
