package shard

import (
	"time"

	"github.com/tenantry/tenantry/cache"
)

// A relayed change has no value until the node has read its item again. If near caches dropped a
// balance meanwhile, each process would ask for it after each debit. So their watch holds such
// changes back until it can send the values along.
//
// The watch stands still as a whole, so nothing overtakes a held change. In particular no proof
// does, and leases rest on proofs. Any other change ends the hold, because it may revoke a right.

// maxHold limits a hold. The values of slower reads follow their changes.
const maxHold = 100 * time.Millisecond

// hold is the wait of a watch for values.
type hold struct {
	wake func() // asks for a poll; nil: the watch serves no near caches
	// timer is nil until the watch waits. It stays until the watch has caught up, so that a stream of
	// debits cannot put off the next proof.
	timer *time.Timer
	until time.Duration
}

// holdsBack reports whether the next changes of the watch must wait. A poll follows when they need
// not.
func (w *watcher) holdsBack(changes []cache.KeyChange, now time.Duration) bool {
	h := &w.hold
	if h.wake == nil || !w.awaitsValues(changes) {
		return false
	}
	if h.timer == nil {
		longest := min(maxHold, w.node.proofInterval()/4)
		h.until = now + longest
		h.timer = time.AfterFunc(longest, h.wake)
	}
	return now < h.until
}

// awaitsValues reports whether all changes may wait, and the value of one is on its way.
func (w *watcher) awaitsValues(changes []cache.KeyChange) bool {
	if len(changes) == watchBatch { // any change may follow
		return false
	}
	awaits := false
	for _, c := range changes {
		isDebit := c.Kind.Relayed && c.Kind.Debited
		if !isDebit && !c.Reread {
			return false
		}
		awaits = awaits || w.tenant.cache.AwaitsReread(c.Kind, c.Key)
	}
	return awaits
}

// end allows the next hold.
func (h *hold) end() {
	if h.timer != nil {
		h.timer.Stop()
		h.timer = nil
	}
}
