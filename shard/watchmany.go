package shard

import (
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// WatchCommand starts a watch of [Node.WatchMany], or stops it.
type WatchCommand struct {
	ID uint64
	// Tenant is empty to stop the watch.
	Tenant string
	// From is as in [WatchOptions].
	From *WatchPosition
	// Renewals adds updates with the entries that the node verifies again.
	Renewals bool
	// ReportsReads is set if the caller sends Reads. The watch itself is then no use of the tenant: it
	// activates none here, keeps none active, and counts against no limit.
	ReportsReads bool
	// Request takes the place of all other fields, and so do Fence and Reads.
	Request *CopyRequest
	Fence   *FenceRequest
	Reads   *CopyReads
}

// WatchUpdate is an update of one of many watches.
type WatchUpdate struct {
	Update

	ID     uint64
	Tenant string
	// First is set for the first update of the watch.
	First bool
	// Err has ended the watch; see [Node.Watch].
	Err error
	// Copies takes the place of all fields of Update but At.
	Copies *Copies
}

const (
	// maxUpdates is about the largest number of updates in one call of send.
	maxUpdates = 512
	// gatherTime is the shortest time between two messages to a hot cache that have only debits. Each
	// debit goes to each node, and a message costs both ends more than a decision.
	gatherTime = 50 * time.Millisecond
)

// WatchMany runs any number of watches of all kinds, with evictions, until ctx ends or send fails.
// An idle one has no goroutine and no timer: a change wakes its watch, and one sweep proves all.
//
// A relayed change of a Debited kind waits briefly for its value. Other relayed changes leave at
// once, and their values follow; see [cache.KeyChange.Reread]. With [WatchCommand.ReportsReads],
// frequent debits also wait for each other.
//
// It calls send at once, and then at least each second, also without updates. Send must not keep
// the slice.
func (n *Node) WatchMany(ctx context.Context, commands <-chan []WatchCommand,
	send func([]WatchUpdate) error) error {
	var fences sync.WaitGroup
	defer fences.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &watchSet{
		node: n, send: send, watchers: make(map[uint64]*watcher), poke: make(chan struct{}, 1),
		spawn: func(wait func(context.Context)) { fences.Go(func() { wait(ctx) }) },
	}
	defer s.close()
	doubted, stop := n.watchDoubts(ctx)
	defer stop()
	ticker := time.NewTicker(n.proofInterval())
	defer ticker.Stop()
	for s.flush(); s.err == nil; {
		select {
		case some := <-commands:
			s.apply(some)
		case <-s.poke:
			s.pollWoken()
		case <-doubted:
			s.sweep()
		case <-ticker.C:
			s.sweep()
		case <-ctx.Done():
			return ctx.Err()
		}
		if len(s.updates) > 0 {
			s.flush()
		}
	}
	return s.err
}

// watchDoubts reports the doubts of all bus connections, until stop.
func (n *Node) watchDoubts(ctx context.Context) (_ <-chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	doubted := make(chan struct{}, 1)
	var running sync.WaitGroup
	for _, c := range n.conns {
		next := c.Doubted()
		running.Go(func() {
			for {
				select {
				case <-next:
					next = c.Doubted()
					wakeup.Poke(doubted)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return doubted, func() { cancel(); running.Wait() }
}

// watchSet is a WatchMany in progress.
type watchSet struct {
	node     *Node
	send     func([]WatchUpdate) error
	err      error // of send
	watchers map[uint64]*watcher
	updates  []WatchUpdate // not sent yet
	poke     chan struct{}
	// spawn runs a wait for a fence. It ends with the call.
	spawn func(wait func(context.Context))

	mu    sync.Mutex
	woken map[uint64]struct{}
	// gatheredUntil is the time of the latest poll for debits, which may be in the future.
	gatheredUntil time.Time
}

func (s *watchSet) apply(commands []WatchCommand) {
	for _, c := range commands {
		if c.Request != nil {
			s.request(c.Request)
			continue
		}
		if c.Fence != nil {
			s.fence(c.Fence)
			continue
		}
		if c.Reads != nil {
			s.noteReads(c.Reads)
			continue
		}
		id := c.ID
		if s.remove(id); c.Tenant == "" {
			continue
		}
		w, err := s.newWatcher(&c)
		if err != nil {
			s.updates = append(s.updates, WatchUpdate{ID: id, Err: err})
			continue
		}
		wake := func() { s.wake(id) }
		w.hold.wake = wake
		w.evictions = w.tenant.cache.Notify(wake)
		if c.ReportsReads {
			w.evictions.ExpectReads()
			w.evictions.NotifyOfDebits(func() { s.wakeSoon(id) })
		}
		if c.Renewals {
			w.renewals = w.tenant.cache.WatchRenewals(wake)
		}
		s.watchers[id] = w
		s.poll(id, w)
	}
}

func (s *watchSet) newWatcher(c *WatchCommand) (*watcher, error) {
	n := s.node
	if !c.ReportsReads {
		return n.newWatcher(c.Tenant, WatchOptions{From: c.From})
	}
	t := n.lookup(c.Tenant)
	if t == nil {
		return nil, ErrNotHeld
	}
	n.countWatcher(t)
	return &watcher{node: n, tenant: t, from: c.From, started: n.Now()}, nil
}

func (s *watchSet) remove(id uint64) {
	if w := s.watchers[id]; w != nil {
		w.close()
		delete(s.watchers, id)
	}
}

func (s *watchSet) close() {
	for id := range s.watchers {
		s.remove(id)
	}
}

// wake asks for a poll of a watch. It never waits.
func (s *watchSet) wake(id uint64) {
	s.mu.Lock()
	s.addWoken(id)
	s.mu.Unlock()
	wakeup.Poke(s.poke)
}

// wakeSoon is wake for a debit, which waits for the next ones unless it is the first for some time.
func (s *watchSet) wakeSoon(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addWoken(id)
	now := time.Now()
	if now.Before(s.gatheredUntil) {
		return
	}
	wait := max(0, gatherTime-now.Sub(s.gatheredUntil))
	s.gatheredUntil = now.Add(wait)
	time.AfterFunc(wait, func() { wakeup.Poke(s.poke) })
}

func (s *watchSet) addWoken(id uint64) {
	if s.woken == nil {
		s.woken = make(map[uint64]struct{})
	}
	s.woken[id] = struct{}{}
}

func (s *watchSet) pollWoken() {
	s.mu.Lock()
	woken := s.woken
	s.woken = nil
	s.mu.Unlock()
	for id := range woken {
		if w := s.watchers[id]; w != nil {
			s.poll(id, w)
		}
	}
}

// sweep sends a proof for each watch. Changes do not wait for its end.
func (s *watchSet) sweep() {
	for id, w := range s.watchers {
		w.proofDue = 0
		if s.poll(id, w); len(s.updates) == 0 {
			s.pollWoken()
		}
	}
	s.flush()
}

// poll takes the next updates of a watch. A busy tenant then lets the others go first.
func (s *watchSet) poll(id uint64, w *watcher) {
	for range watchBatch {
		first := !w.begun
		u, err := w.next()
		if err != nil {
			s.remove(id)
			u = new(Update)
		} else if u == nil {
			s.pollCopies(id, w, false)
			s.awaitOwed(id, w)
			return
		}
		s.updates = append(s.updates, WatchUpdate{*u, id, w.tenant.name, first, err, nil})
		if len(s.updates) >= maxUpdates {
			s.flush()
		}
		if u.Proven {
			s.pollCopies(id, w, true)
		}
		if err != nil || u.Proven && !first && !w.takeEvictions() { // no changes wait behind a proof
			return
		}
	}
	s.wake(id)
}

func (s *watchSet) flush() {
	if s.err == nil {
		s.err = s.send(s.updates)
	}
	clear(s.updates)
	s.updates = s.updates[:0]
}
