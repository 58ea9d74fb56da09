package load

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// Forever is the duration of a run that ends with its context.
const Forever = 100 * 365 * 24 * time.Hour

// catchUp is the time after the end of a run in which a late generator still sends requests.
const catchUp = time.Second

// Generator sends requests. Only Interval and Report are optional.
type Generator struct {
	// Rate is the number of requests per second.
	Rate int
	// Concurrency limits the requests in flight. Further ones wait, which counts as latency.
	Concurrency int
	// Timeout limits a request from its real start.
	Timeout time.Duration
	// Next returns the next question. One goroutine calls it.
	Next func() Question
	// Ask must be safe for concurrent use, and return when its context ends.
	Ask func(context.Context, Question) (Answer, error)
	// Report gets the requests that ended in each Interval.
	Interval time.Duration
	Report   func(*Result)
}

// Run sends the requests of the duration d, and waits for their answers. If ctx ends earlier, the
// result leaves out the requests in flight.
func (g *Generator) Run(ctx context.Context, d time.Duration) *Result {
	r, total := &run{Generator: g, begin: time.Now(), recent: NewResult()}, NewResult()
	var ticks <-chan time.Time
	if g.Report != nil {
		ticks = time.Tick(g.Interval)
	}
	unsent := make(chan int64)
	go func() { unsent <- r.send(ctx, d) }()
	for {
		select {
		case <-ticks:
			recent := r.take()
			total.Add(recent)
			g.Report(recent)
		case total.Unsent = <-unsent:
			total.Add(r.take())
			return total
		}
	}
}

// run is one call of [Generator.Run].
type run struct {
	*Generator
	begin time.Time

	mu     sync.Mutex
	recent *Result
	taken  time.Duration // since begin
}

// send starts each request at a random moment of its share of the time. It returns the number of
// requests for which no time was left.
func (r *run) send(ctx context.Context, d time.Duration) (unsent int64) {
	var calls sync.WaitGroup
	defer calls.Wait()
	sending, cancel := context.WithDeadline(ctx, r.begin.Add(d+catchUp))
	defer cancel()
	slots, count := make(chan struct{}, r.Concurrency), int64(math.Ceil(d.Seconds()*float64(r.Rate)))
	for i := range count {
		due := r.begin.Add(time.Duration((float64(i) + rand.Float64()) / float64(count) * float64(d)))
		sleepUntil(sending, due)
		queued := len(slots) == cap(slots)
		select {
		case slots <- struct{}{}:
		case <-sending.Done():
		}
		switch {
		case ctx.Err() != nil:
			return 0
		case sending.Err() != nil:
			return count - i
		}
		q := r.Next()
		calls.Go(func() {
			r.call(ctx, q, due, queued)
			<-slots
		})
	}
	sleepUntil(ctx, r.begin.Add(d))
	return 0
}

func (r *run) call(ctx context.Context, q Question, due time.Time, queued bool) {
	bounded, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	sent := time.Now()
	answer, err := r.Ask(bounded, q)
	took := time.Since(sent)
	if err != nil && ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recent.countTimes(sent.Sub(due), took, queued)
	r.recent.countOutcome(answer, err)
}

// take returns the result since its last call.
func (r *run) take() (recent *Result) {
	next := NewResult()
	r.mu.Lock()
	defer r.mu.Unlock()
	recent, r.recent = r.recent, next
	recent.Elapsed = time.Since(r.begin) - r.taken
	r.taken += recent.Elapsed
	return recent
}

func sleepUntil(ctx context.Context, t time.Time) {
	if wait := time.Until(t); wait > 0 {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// Every calls f at each interval until ctx ends.
func Every(ctx context.Context, interval time.Duration, f func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			f()
		case <-ctx.Done():
			return
		}
	}
}
