package shard

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// A copy gets a new value of an input only after the drops of its commit (C15). So any set of copies
// is consistent, and those who keep them need no rule of their own:
//
//  1. A commit widens a role, and takes Ann out of it. The watch sends the role's change at once,
//     but without the value.
//  2. Ann's change follows, and ends her copy.
//  3. The watch passes a proof that covers the commit, and sends the role's value.

// maxOwed limits the values that wait in a watch. Clients read the others.
const maxOwed = 1024

// owedPatience is how long such values wait for a proof, before their watch asks for one. So the
// changes of many tenants share it.
const owedPatience = 250 * time.Millisecond

// inputs is the progress of a watch through the commits of its tenant.
type inputs struct {
	passed    time.Duration // the watch has sent each change of an input up to this proof
	owed      []owedValue
	isWaiting atomic.Bool // for the proof of those values
	// A fence has ended for the request with this mark. The watch has said so up to told.
	fenced atomic.Int64
	told   int64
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

// takeOwed makes the values pending that have waited long enough, and reports whether there are any.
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
	s.fences.Go(func() {
		defer s.wake(id)
		defer w.inputs.isWaiting.Store(false)
		err := wakeup.Sleep(s.ctx, max(0, settles-s.node.Now())+owedPatience)
		if err == nil && w.tenant.cache.InputsProof() < settles {
			_ = s.node.fenceInputs(s.ctx, w.tenant, time.Now()) // the next poll tries again
		}
	})
}

// fence handles a request. Near caches can have their copies at once, and not at the next proof.
func (s *watchSet) fence(r *FenceRequest) {
	w := s.watchers[r.Watch]
	if w == nil {
		return
	}
	asked := time.Now()
	s.fences.Go(func() {
		if s.node.fenceInputs(s.ctx, w.tenant, asked) != nil {
			return
		}
		for old := w.inputs.fenced.Load(); old < r.Mark; old = w.inputs.fenced.Load() {
			w.inputs.fenced.CompareAndSwap(old, r.Mark)
		}
		s.wake(r.Watch)
	})
}

// fenceInputs waits until the node has handled each change of an input before a time.
func (n *Node) fenceInputs(ctx context.Context, t *tenant, asked time.Time) error {
	o := cache.ReadOptions{Current: asked, ExtendsSpan: true}
	for _, k := range n.kinds.Load().cached {
		if !k.HasSpans() {
			continue
		}
		if err := n.awaitProof(ctx, t, k, &o); err != nil { // the first one covers its equals
			return err
		}
	}
	return nil
}
