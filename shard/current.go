package shard

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
)

// This file gets the proofs for current reads (C16).

// proofPatience is how long a request waits for its proofs. A missing sequence number can hold up
// two fences in a row for 200 ms each.
const proofPatience = 500 * time.Millisecond

// errNoProof is the error for [cache.ReadOptions.NeedsProof].
var errNoProof = errors.New("no proof covers the kind")

// RowsUnchanged is [Config.RowsUnchanged]. Kinds that are not relayed have no rows.
func (n *Node) RowsUnchanged(ctx context.Context, tenant string, kinds []string) bool {
	return n.unchanged(ctx, tenant, kinds)
}

// prepareCurrent waits for the proof of a current read, and notes the outcome in its options. The
// tenant is nil if it is not active.
func (n *Node) prepareCurrent(ctx context.Context, t *tenant, k *cache.Kind,
	o *cache.ReadOptions) error {
	needsOrigin := o.NeedsOrigin(k)
	if o.NeedsProof && k.NoEvents && t != nil && !needsOrigin { // it has no event to wait for
		o.Current = time.Time{}
		return nil
	}
	// A coarse clock gives an earlier proof or read the time of the request. Only a later tick counts.
	o.Current = o.Current.Add(time.Nanosecond)
	if time.Until(o.Current) > 0 {
		<-time.After(time.Nanosecond)
	}

	o.Fenced = t != nil && n.awaitProof(ctx, t, k, o) == nil
	o.Unordered = o.Fenced && t.conn.status().Unordered
	if err := ctx.Err(); err != nil {
		return err
	}
	if !o.ExtendsSpan {
		n.metrics.countCurrent(o.Fenced && !needsOrigin)
	}
	if needsOrigin && t != nil {
		return nil
	}
	if o.NeedsProof && !o.Fenced {
		return errNoProof
	}
	return nil
}

// awaitProof waits until the node has handled each change of a kind before a current read.
func (n *Node) awaitProof(ctx context.Context, t *tenant, k *cache.Kind,
	o *cache.ReadOptions) (err error) {
	if k.NoEvents || k.Class == cache.OnDemand {
		return errNoProof
	}
	// Anybody can cause a no, so its second try opens no connection. It has its own deadline.
	events := t.conn.fences
	if !o.NeedsProof {
		// A read may get its turn long after its arrival, and still has its full patience. After one
		// wait has failed, the rest of its batch or pipeline counts the patience from the arrival.
		began := time.Now()
		if t.conn.gaveUp.covers(o.Current) {
			began = o.Current
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, began.Add(proofPatience))
		defer cancel()
		defer func() {
			if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				t.conn.gaveUp.note(began)
			}
		}()
		if !o.ExtendsSpan {
			events = t.conn.proofs
		}
	}
	if !k.Relayed {
		return events.await(ctx, o.Current)
	}
	if o.RowsUnchanged {
		return nil
	}

	// The outbox replaces the heartbeat (C14), so a bus that is down does not matter.
	if k.HasTopics && !o.NeedsProof && t.conn.canFence() {
		if err := t.conn.fences.await(ctx, o.Current); err != nil {
			return err
		}
	}
	return n.fenceCommits(ctx, o.Current) // the outbox shares and paces them
}

// lastFence is the start of the newest fence with some outcome, usually of one that has passed.
type lastFence struct {
	mu    sync.Mutex
	start time.Time
}

func (l *lastFence) covers(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.start.Before(t)
}

func (l *lastFence) note(start time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if start.After(l.start) {
		l.start = start
	}
}

// A [sharedFences] runs at most fencesPerSecond, after a burst that covers the denials of a page.
const fencesPerSecond, fenceBurst = 50, 50

// sharedFences runs the fences of a connection for all current reads. It has its own goroutine, so
// that a slow fence still counts after its first caller has left.
type sharedFences struct {
	conn   *busConn
	fence  func(ctx context.Context, conn int) error
	last   lastFence
	wanted chan struct{} // capacity 1

	mu           sync.Mutex
	next         chan struct{} // closed at the end of the next fence; nil if nobody waits for it
	present      chan struct{} // the same for the latest fence, which may have ended
	presentSince time.Time     // zero after a failure
}

func newSharedFences(c *busConn, fence func(context.Context, int) error) *sharedFences {
	return &sharedFences{conn: c, fence: fence, wanted: make(chan struct{}, 1)}
}

// await waits for a fence that begins after a time.
func (f *sharedFences) await(ctx context.Context, t time.Time) error {
	if !f.last.covers(t) && f.conn.canFence() {
		select {
		case <-f.request(t):
		case <-ctx.Done():
		}
	}
	if !f.last.covers(t) {
		return errNoProof
	}
	return nil
}

// request returns the end of a fence that begins after a time. That may be the present one, because
// the inputs of a decision share their time, but ask one after the other.
func (f *sharedFences) request(t time.Time) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.presentSince.Before(t) {
		return f.present
	}
	if f.next == nil {
		f.next = make(chan struct{})
		f.wanted <- struct{}{} // run has emptied it before it took the last channel
	}
	return f.next
}

func (f *sharedFences) run(ctx context.Context) {
	pace := rate.NewLimiter(fencesPerSecond, fenceBurst)
	for pace.Wait(ctx) == nil {
		select {
		case <-f.wanted:
		case <-ctx.Done():
			return
		}
		f.mu.Lock()
		done, start := f.next, time.Now()
		f.next, f.present, f.presentSince = nil, done, start
		f.mu.Unlock()

		err := f.fence(ctx, f.conn.number)
		if err == nil && f.conn.canFence() { // its own heartbeat may have found a replica
			f.last.note(start)
		} else {
			f.mu.Lock()
			f.presentSince = time.Time{}
			f.mu.Unlock()
		}
		close(done)
	}
}
