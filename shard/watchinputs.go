package shard

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// A copy gets a new value of an input only after the drops of its commit (C15). So any set of
// copies is consistent, and those who keep them need no rule of their own:
//
//  1. A commit widens a role, and takes Ann out of it. The watch sends the role's change at once,
//     but without the value.
//  2. Ann's change follows, and ends her copy.
//  3. The watch passes a proof that covers the commit, and sends the role's value.

// maxOwed limits the values that wait in a watch. Clients read the others.
const maxOwed = 1024

// Such values wait for owedPatience before their watch asks for a proof, so that the changes of
// many tenants share it. A decision usually asks sooner, so the watch looks at each owedPoll.
const owedPatience, owedPoll = 250 * time.Millisecond, 25 * time.Millisecond

// inputs is the progress of a watch through the commits of its tenant.
type inputs struct {
	passed    time.Duration // the watch has sent each change of an input up to this instant
	owed      []owedValue
	isWaiting atomic.Bool // for those values
	told      int64       // the last mark that the watch has sent

	mu     sync.Mutex
	fenced fenced
}

// fenced has the start and the mark of the latest fences that have ended.
type fenced struct {
	at   time.Duration
	mark int64
}

type owedValue struct {
	change  cache.KeyChange
	settles time.Duration
}

// FenceRequest asks a watch of [Node.WatchMany] to send all changes of inputs that were committed
// so far, and then an update with the mark. Without a proof, it gets no answer.
type FenceRequest struct {
	Watch uint64
	// Mark rises with each request, from 1.
	Mark int64
}

// handled returns how far the node has handled the changes of the tenant's inputs.
func (w *watcher) handled() fenced {
	w.inputs.mu.Lock()
	defer w.inputs.mu.Unlock()
	return fenced{max(w.inputs.fenced.at, w.tenant.cache.InputsProof()), w.inputs.fenced.mark}
}

// owes reports whether the value of a change must wait, and then sends it later.
func (w *watcher) owes(c *cache.KeyChange, value *cache.Answer) bool {
	in := &w.inputs
	if w.hold.wake == nil || value.Settles <= in.passed {
		return false
	}
	if len(in.owed) < maxOwed {
		follows := cache.KeyChange{Kind: c.Kind, Key: c.Key, Confirmed: true}
		in.owed = append(in.owed, owedValue{follows, value.Settles})
	}
	return true
}

// takeOwed makes the values pending that have waited long enough, and reports whether there are
// any.
func (w *watcher) takeOwed() bool {
	w.inputs.owed = slices.DeleteFunc(w.inputs.owed, func(o owedValue) bool {
		if o.settles > w.inputs.passed {
			return false
		}
		o.change.After = w.at.Position
		w.pending = append(w.pending, o.change)
		return true
	})
	return len(w.pending) > 0
}

// awaitOwed wakes a watch when its next value may follow.
func (s *watchSet) awaitOwed(id uint64, w *watcher) {
	if len(w.inputs.owed) == 0 || w.inputs.isWaiting.Swap(true) {
		return
	}
	settles := w.inputs.owed[0].settles
	for _, o := range w.inputs.owed {
		settles = min(settles, o.settles)
	}
	s.spawn(func(ctx context.Context) {
		defer s.wake(id)
		defer w.inputs.isWaiting.Store(false)
		early := max(0, settles-s.node.Now())
		end := s.node.Now() + early + owedPatience
		for pause := early + owedPoll; wakeup.Sleep(ctx, pause) == nil; pause = owedPoll {
			if w.handled().at >= settles {
				return
			}
			if s.node.Now() >= end {
				w.fence(ctx, 0) // after a failure, the next poll tries again
				return
			}
		}
	})
}

// fence handles a request. Near caches can have their copies at once, and not at the next proof.
func (s *watchSet) fence(r *FenceRequest) {
	w := s.watchers[r.Watch]
	if w == nil {
		return
	}
	s.spawn(func(ctx context.Context) {
		w.fence(ctx, r.Mark)
		s.wake(r.Watch)
	})
}

// fence waits until the node has handled each earlier change of an input, and records that.
func (w *watcher) fence(ctx context.Context, mark int64) {
	start := w.node.Now()
	o := cache.ReadOptions{Current: time.Now(), ExtendsSpan: true}
	for _, k := range w.node.kinds.Load().cached {
		// The fence for the first kind covers all others with the same origin.
		if k.HasSpans() && w.node.awaitProof(ctx, w.tenant, k, &o) != nil {
			return
		}
	}
	in := &w.inputs
	in.mu.Lock()
	defer in.mu.Unlock()
	in.fenced = fenced{max(in.fenced.at, start), max(in.fenced.mark, mark)}
}
