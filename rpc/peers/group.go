package peers

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

// Group sends many reads to their first owners, and waits for all in one goroutine. Only a read
// that is not answered then needs a goroutine of its own, for [Read.Await].
//
// Call [Peers.Add] for each read, and then [Group.Send] once. The zero value is an empty group. It
// is not safe for concurrent use.
type Group struct {
	// The reads of a batch have the same owners. These are the last ones, and those that are up.
	owners    []shard.Peer
	reachable []*peer

	shares []share
	sent   time.Time
	left   atomic.Int64  // reads without an outcome
	done   chan struct{} // closed when none is left
}

// share is the part of a group that goes to one node.
type share struct {
	to    *peer
	reads []pendingRead
}

// Add adds a read or a question to a group. The owners of its tenant are asked in the given order.
func (p *Peers) Add(g *Group, owners []shard.Peer, read *tenantryv1.PeerRead) *Read {
	p.budget.deposit()
	if !slices.Equal(owners, g.owners) {
		g.owners, g.reachable = owners, p.reachable(owners)
	}
	r := &Read{peers: p, group: g, request: read, owners: g.reachable}
	if len(r.owners) == 0 {
		return r
	}
	first := r.owners[0]
	if r.isQuestion() && first.older.Load() {
		r.isForOlder = true
		return r
	}
	r.next, r.pending = 1, 1
	g.left.Add(1)
	for i := range g.shares {
		if s := &g.shares[i]; s.to == first {
			s.reads = append(s.reads, pendingRead{r, read, 0})
			return r
		}
	}
	g.shares = append(g.shares, share{first, []pendingRead{{r, read, 0}}})
	return r
}

// Send asks the owners for answers from memory. It returns when each read has an outcome, when an
// owner is slow, or when ctx ends.
func (g *Group) Send(ctx context.Context) {
	if len(g.shares) == 0 {
		return
	}
	g.sent, g.done = time.Now(), make(chan struct{})
	patience := maxHedge
	for _, s := range g.shares {
		patience = min(patience, s.to.health.hedgeDelay())
		s.to.getCached(s.reads...)
	}
	g.shares = nil // a slow read must not keep the values of the others
	slow := time.NewTimer(patience)
	defer slow.Stop()
	select {
	case <-g.done:
	case <-slow.C:
	case <-ctx.Done():
	}
}

// arrived counts the first outcome of a read.
func (g *Group) arrived() {
	if g.left.Add(-1) == 0 {
		close(g.done)
	}
}
