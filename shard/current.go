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

const (
	// proofPatience is how long a current read waits for its proof. Most origins answer sooner.
	proofPatience = 250 * time.Millisecond
	// Current reads cause at most fencesPerSecond on a connection of the bus, after a burst.
	fencesPerSecond, fenceBurst = 50, 10
)

// errNoProof is the error for [cache.ReadOptions.NeedsProof].
var errNoProof = errors.New("no proof covers the kind")

// prepareCurrent waits for the proof of a current read, and notes the outcome in its options. The
// tenant is nil if it is not active.
func (n *Node) prepareCurrent(ctx context.Context, t *tenant, k *cache.Kind,
	o *cache.ReadOptions) error {
	if o.NeedsProof && k.NoEvents && t != nil { // it has no event to wait for
		o.Current = time.Time{}
		return nil
	}
	// A coarse clock gives an earlier proof or read the time of the request. Only a later tick counts.
	o.Current = o.Current.Add(time.Nanosecond)
	time.Sleep(min(time.Until(o.Current), time.Nanosecond))

	patience := proofPatience
	if o.NeedsProof { // the origin is no way out
		patience *= 2
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	o.Fenced = t != nil && n.awaitProof(waiting, t, k, o.Current) == nil
	if err := ctx.Err(); err != nil {
		return err
	}
	n.metrics.countCurrent(o.Fenced)
	if o.NeedsProof && !o.Fenced {
		return errNoProof
	}
	return nil
}

// awaitProof waits until the node has handled each change of a kind that precedes a time.
func (n *Node) awaitProof(ctx context.Context, t *tenant, k *cache.Kind, before time.Time) error {
	switch {
	case k.NoEvents, k.Class == cache.OnDemand:
		return errNoProof
	case k.Relayed: // the outbox shares and paces its proofs
		return n.commits.ensure(ctx, before, n.fenceCommits)
	}
	return t.conn.fences.await(ctx, t.conn, before)
}

// lastFence is the start of the newest fence that has passed.
type lastFence struct {
	mu    sync.Mutex
	start time.Time
}

func (l *lastFence) covers(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.start.Before(t)
}

// ensure runs a fence, unless the last one covers a time.
func (l *lastFence) ensure(ctx context.Context, t time.Time,
	fence func(context.Context) error) error {
	if l.covers(t) {
		return nil
	}
	start := time.Now()
	if err := fence(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if start.After(l.start) {
		l.start = start
	}
	return nil
}

// sharedFences lets the current reads of a connection take turns at its fence. One fence covers
// all that wait at its start.
type sharedFences struct {
	last lastFence
	turn chan struct{} // capacity 1
	pace *rate.Limiter
}

func newSharedFences() *sharedFences {
	return &sharedFences{
		turn: make(chan struct{}, 1), pace: rate.NewLimiter(fencesPerSecond, fenceBurst),
	}
}

func (f *sharedFences) await(ctx context.Context, c *busConn, before time.Time) error {
	if f.last.covers(before) {
		return nil
	}
	if status := c.status(); !status.Live || status.Replicated {
		return errNoProof
	}
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if f.last.covers(before) {
		return nil
	}
	if err := f.pace.Wait(ctx); err != nil {
		return err
	}
	return f.last.ensure(ctx, before, c.fenceStrictly)
}

// fenceStrictly is a fence that fails if its own heartbeat has found a replica.
func (c *busConn) fenceStrictly(ctx context.Context) error {
	err := c.fence(ctx)
	if err == nil && c.isReplicated() {
		return errNoProof
	}
	return err
}
