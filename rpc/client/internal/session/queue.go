package session

import "slices"

// queue holds the reads of a session until they are sent. It admits only a share of the reads of a
// tenant at a time, so that a tenant whose origin hangs leaves room for the others.
type queue struct {
	ready    []*attempt       // admitted, and not yet sent
	shares   map[string]share // of the tenants with admitted reads
	admitted int              // ready or sent
}

// share has the reads of one tenant.
type share struct {
	admitted int
	parked   []*attempt
}

func newQueue() queue { return queue{shares: make(map[string]share)} }

// hasRoom allows a tenant a third as many reads as the session has left, and at least one.
func (q *queue) hasRoom(s *share) bool {
	return s.admitted == 0 || 3*s.admitted < maxSent-q.admitted
}

func (q *queue) admit(s *share, a *attempt) {
	q.ready = append(q.ready, a)
	q.admitted++
	s.admitted++
}

// add reports whether the queue takes a read.
func (q *queue) add(a *attempt) bool {
	s := q.shares[a.message.Tenant]
	switch {
	case len(q.ready)+len(s.parked) >= maxQueued:
		return false
	case len(s.parked) == 0 && q.hasRoom(&s):
		q.admit(&s, a)
	default:
		s.parked = append(s.parked, a)
	}
	q.shares[a.message.Tenant] = s
	return true
}

// take passes up to limit reads to send. A large question counts as several. It skips the ones
// whose callers have left.
func (q *queue) take(limit int, send func(*attempt)) {
	n := 0
	for ; n < len(q.ready) && limit > 0; n++ { // leave may add more
		if a := q.ready[n]; a.isAbandoned() {
			q.leave(a.message.Tenant)
		} else {
			send(a)
			limit -= 1 + a.oversize
		}
	}
	q.ready = slices.Delete(q.ready, 0, n)
}

// leave gives the place of an admitted read to the next ones of its tenant.
func (q *queue) leave(tenant string) {
	s := q.shares[tenant]
	q.admitted--
	s.admitted--
	for len(s.parked) > 0 && q.hasRoom(&s) {
		q.admit(&s, s.parked[0])
		s.parked[0], s.parked = nil, s.parked[1:]
	}
	if s.admitted == 0 {
		delete(q.shares, tenant)
	} else {
		q.shares[tenant] = s
	}
}

// prune frees the parked reads whose callers have left.
func (q *queue) prune() {
	for tenant, s := range q.shares {
		s.parked = slices.DeleteFunc(s.parked, (*attempt).isAbandoned)
		q.shares[tenant] = s
	}
}

// reset forgets all reads, and returns the ones that were not sent.
func (q *queue) reset() []*attempt {
	unsent := q.ready
	for _, s := range q.shares {
		unsent = append(unsent, s.parked...)
	}
	*q = newQueue()
	return unsent
}
