package dispatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// hedgeDelay is how long the first source may take before it counts as slow. Most origin reads take
// less.
const hedgeDelay = 400 * time.Millisecond

// Reply is the result of one source: an entry, a decision, or an error.
type Reply[T any] struct {
	retry.Outcome

	Value T
	Err   error
}

// executor runs a [plan], and returns the better reply (C18).
type executor[T any] struct {
	plan

	finder       *finder
	originFailed *atomic.Bool // see [Bounds.ForManyReads]; may be nil
	// ask asks one source. Earlier is the outcome that the caller has so far.
	ask func(ctx context.Context, from source, earlier retry.Outcome) Reply[T]
	// join gives a weak reply the value of one that it has beaten. It may be nil.
	join func(kept, beaten Reply[T]) Reply[T]
}

// run asks the first source, and the second if the plan says so.
func (e executor[T]) run(ctx context.Context) Reply[T] {
	if e.when < ifSlow {
		return e.resume(ctx, e.ask(ctx, e.first, retry.Outcome{}))
	}
	best, unheard := e.race(ctx)
	return e.improve(ctx, best, unheard)
}

// resume goes on after the reply of the first source.
func (e executor[T]) resume(ctx context.Context, first Reply[T]) Reply[T] {
	if e.fallsShort(&first) {
		return e.better(first, e.ask(ctx, e.second, first.Outcome))
	}
	return e.improve(ctx, first, e.second)
}

// race asks the first source, and the second once the first is slow or falls short. It also returns
// a source that has not replied, or nobody.
func (e executor[T]) race(ctx context.Context) (best Reply[T], unheard source) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	slow := time.NewTicker(hedgeDelay)
	defer slow.Stop()
	firstDone := e.start(ctx, e.first)
	var secondDone <-chan Reply[T]
	for {
		select {
		case <-slow.C:
			// In a congestion, the first source is slow because it queues. The second would add to that.
			if secondDone == nil && !e.finder.node.Congested() {
				secondDone = e.start(ctx, e.second)
			}
		case first := <-firstDone:
			if !e.fallsShort(&first) {
				return first, e.second
			}
			if secondDone == nil {
				secondDone = e.start(ctx, e.second)
			}
			return e.betterOfRace(first, <-secondDone), nobody
		case second := <-secondDone:
			// This node may still reach the origin, although another owner does not.
			awaitsOrigin := (second.Grade == retry.Bridged || second.StandsIn) && e.first == origin
			if second.Err != nil || awaitsOrigin {
				return e.betterOfRace(<-firstDone, second), nobody
			}
			if e.first == origin {
				return second, memory
			}
			return second, e.first
		}
	}
}

// start asks a source in a goroutine. A panic becomes the error of the reply.
func (e executor[T]) start(ctx context.Context, from source) <-chan Reply[T] {
	done := make(chan Reply[T], 1) // has room: nobody may be waiting any more
	go func() {
		defer request.Recover(func(err error) { done <- Failure[T](err) })
		done <- e.ask(ctx, from, retry.Outcome{})
	}()
	return done
}

// fallsShort reports whether the reply of the first source triggers the second.
func (e executor[T]) fallsShort(first *Reply[T]) bool {
	switch {
	case first.Err == nil:
		return e.when >= ifWeak && first.IsWeak()
	case first.Grade == retry.Silent:
		return e.when > never
	case e.when >= ifUnavailable:
		return request.IsUnavailable(first.Err)
	case e.when == ifOriginFails:
		return request.IsOriginUnavailable(first.Err)
	case e.when == ifOriginIsDown:
		return request.IsOriginUnavailable(first.Err) && !e.finder.node.Congested()
	}
	return false
}

// improve asks a source that has not replied, if the best reply is a stand-in. Its node may be the
// only one that cannot reach the origin, or that has missed a change.
func (e executor[T]) improve(ctx context.Context, best Reply[T], unheard source) Reply[T] {
	switch {
	case !best.StandsIn, unheard == nobody:
		return best
	case unheard == sharedOrigin:
		return e.tryOrigin(ctx, best)
	}
	return e.better(best, e.ask(ctx, unheard, best.Outcome))
}

// tryOrigin reads the origin on a node that is no owner, after the owners' stand-in. The node hears
// no events, so only a FRESH result counts. The caller has an answer, so the wait is short, and
// useless reads have a budget.
func (e executor[T]) tryOrigin(ctx context.Context, standIn Reply[T]) Reply[T] {
	budget := e.finder.originRetries
	hasFailed := e.originFailed != nil && e.originFailed.Load()
	if !standIn.IsSettled || hasFailed || !budget.Allows() {
		return standIn
	}
	ctx, cancel := context.WithTimeout(ctx, retry.Within(ctx, retry.OwnerPatience))
	defer cancel()
	own := e.ask(ctx, sharedOrigin, standIn.Outcome)
	if own.Grade == retry.Fresh && standIn.YieldsTo(own.Outcome) {
		return own
	}
	budget.Waste()
	if e.originFailed != nil {
		e.originFailed.Store(true)
	}
	return standIn
}

// betterOfRace prefers the first of two equal errors, and this node's of two equal answers.
func (e executor[T]) betterOfRace(first, second Reply[T]) Reply[T] {
	if first.Err == nil && e.second == origin {
		return e.better(second, first)
	}
	return e.better(first, second)
}

// better returns the better of two replies, or else the first.
func (e executor[T]) better(kept, other Reply[T]) Reply[T] {
	if kept.YieldsTo(other.Outcome) {
		kept, other = other, kept
	}
	if e.join != nil && kept.IsWeak() {
		return e.join(kept, other)
	}
	return kept
}
