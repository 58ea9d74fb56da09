package overload

import (
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Phase is a period with a constant number of requests a second.
type Phase struct {
	Rate float64
	For  time.Duration
}

const (
	// maxDelay is how late a request may leave. A later one would add to a burst that nobody planned.
	maxDelay = 250 * time.Millisecond
	// minSleep saves the generator's CPU time. The requests that fall due meanwhile leave together.
	minSleep = time.Millisecond
)

// offer calls decide at fixed times, each time in a new goroutine. The timeout bounds their number.
func offer(ctx context.Context, phases []Phase, timeout time.Duration,
	decide func(context.Context) error) *Result {
	result := &Result{}
	begin := time.Now()
	send := func(due time.Duration) {
		left := time.Since(begin)
		if left > due+maxDelay {
			result.add(due, left, Unsent, errLate)
			return
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := decide(ctx)
		done := time.Since(begin)
		result.add(due, done, outcomeOf(err, done-left >= timeout), err)
	}

	var requests sync.WaitGroup
	for _, p := range phases {
		count := int(p.Rate * p.For.Seconds())
		for n := 0; n < count && ctx.Err() == nil; n++ {
			due := result.length + p.For*time.Duration(n)/time.Duration(count)
			if wait := due - time.Since(begin); wait > 0 {
				if !testbed.Sleep(ctx, max(wait, minSleep)) {
					break
				}
			}
			requests.Go(func() { send(due) })
		}
		result.length += p.For
	}
	requests.Wait()
	return result
}
