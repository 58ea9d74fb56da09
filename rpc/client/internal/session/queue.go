package session

import (
	"time"

	"github.com/tenantry/tenantry/rpc/client/internal/line"
)

// minWindow is the smallest limit for the sent reads of a session.
const minWindow = 64

// queue holds the reads of a session until they are sent. It admits only a share of the reads of a
// tenant at a time, so that a tenant whose origin hangs leaves room for the others.
type queue struct {
	ready    line.Line[*attempt] // admitted, and not yet sent
	shares   map[string]share    // of the tenants with admitted reads
	admitted int                 // ready or sent
	// window limits the sent reads. It shrinks while the node is busy, because a refusal costs the
	// node nearly as much as an answer.
	window int
}

// share has the reads of one tenant.
type share struct {
	admitted int
	parked   line.Line[*attempt]
}

func newQueue() queue { return queue{shares: make(map[string]share), window: maxSent} }

// narrow counts a read that the node has refused as busy.
func (q *queue) narrow() { q.window = max(q.window-1, minWindow) }

// widen runs at each tick.
func (q *queue) widen() { q.window = min(q.window+q.window/4, maxSent) }

// hasRoom allows a tenant a third as many reads as the session has left, and at least one.
func (q *queue) hasRoom(s *share) bool {
	return s.admitted == 0 || 3*s.admitted < q.window-q.admitted
}

func (q *queue) admit(s *share, a *attempt) {
	q.ready.Push(a)
	q.admitted++
	s.admitted++
}

// add reports whether the queue takes a read.
func (q *queue) add(a *attempt) bool {
	s := q.shares[a.message.Tenant]
	switch {
	case q.ready.Len()+s.parked.Len() >= maxQueued:
		return false
	case s.parked.Len() == 0 && q.hasRoom(&s):
		q.admit(&s, a)
	default:
		s.parked.Push(a)
	}
	q.shares[a.message.Tenant] = s
	return true
}

// take passes up to limit reads to send. A large question counts as several. It skips the ones
// whose callers have left.
func (q *queue) take(limit int, send func(*attempt)) {
	for now := time.Now(); q.ready.Len() > 0 && limit > 0; { // leave may add more
		if a := q.ready.Pop(now); a.isAbandoned() {
			q.leave(a.message.Tenant)
		} else {
			send(a)
			limit -= 1 + a.oversize
		}
	}
}

// leave gives the place of an admitted read to the next ones of its tenant.
func (q *queue) leave(tenant string) {
	s := q.shares[tenant]
	q.admitted--
	s.admitted--
	for s.parked.Len() > 0 && q.hasRoom(&s) {
		q.admit(&s, s.parked.Pop(time.Now()))
	}
	if s.admitted == 0 {
		delete(q.shares, tenant)
	} else {
		q.shares[tenant] = s
	}
}

// prune frees the reads whose callers have left.
func (q *queue) prune() {
	for tenant, s := range q.shares {
		s.parked.Remove((*attempt).isAbandoned)
		q.shares[tenant] = s
	}
	for _, a := range q.ready.Remove((*attempt).isAbandoned) {
		q.leave(a.message.Tenant)
	}
}

// reset forgets all reads, and returns the ones that were not sent.
func (q *queue) reset() []*attempt {
	all := func(*attempt) bool { return true }
	unsent := q.ready.Remove(all)
	for _, s := range q.shares {
		unsent = append(unsent, s.parked.Remove(all)...)
	}
	*q = newQueue()
	return unsent
}
