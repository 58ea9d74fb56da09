package overload

import (
	"context"
	"sync"
	"time"
)

// Burst lets many patient callers connect to the first node at once. Each asks one question, and
// repeats nothing. It keeps its connection until all have an outcome.
func (b *Bed) Burst(ctx context.Context, way Way, callers int) (_ *Result, took time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	all := make([]caller, callers)
	for i := range all {
		all[i] = way.open(b, b.Nodes()[0], patience)
	}
	result := &Result{length: time.Second}
	begin := time.Now()
	var requests sync.WaitGroup
	for i, c := range all {
		requests.Go(func() {
			err := c.decide(ctx, b.Question(i))
			result.add(0, time.Since(begin), outcomeOf(err, ctx.Err() != nil), err)
		})
	}
	requests.Wait()
	took = time.Since(begin)
	for _, c := range all {
		c.close()
	}
	return result, took
}
