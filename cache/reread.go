package cache

import (
	"context"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// rereader plans and starts the background reads of a store's items.
//
// The entries are the truth, and the queue only their alarm clock: a read starts only if its entry
// still needs it. Each entry that waits for a check has a planned read, or a read in flight.
// Only an unused balance has neither (balance.go).
type rereader struct{ store *store }

func (r rereader) read(key string, why due.Reason, at instant) due.Read {
	return due.Read{Reader: r, Key: strings.Clone(key), Reason: why, At: at}
}

func (r rereader) queue() *due.Queue { return r.store.tenant.cache.queue }

func (r rereader) cancel(key string, why due.Reason) {
	r.queue().Cancel(due.Read{Reader: r, Key: key, Reason: why})
}

// track brings the queue in line with an entry that has replaced old, which may be nil.
func (r rereader) track(old, e *entry) {
	switch {
	case !e.AwaitsCheck() && old.AwaitsCheck():
		r.cancel(e.Key(), old.Next)
	case !e.AwaitsCheck():
	case e.Next == due.Expiry && r.store.claims.get(e.Key()) == nil: // too many to tell the watches
	case old == nil || old.Next != e.Next || old.Due() != e.Due():
		r.planCheck(e, e.Due())
	}
	if e.Next == due.Second && r.store.list.load == nil { // a load does this at its end
		r.queue().PlanBy(r.read("", due.Second, r.store.secondReadsAt()))
	}
}

// recheckStep rounds up the times of rechecks, so that a burst can share a list.
const recheckStep = instant(50 * time.Millisecond)

func (r rereader) planCheck(e *entry, at instant) {
	if e.AwaitsRecheck() && at > r.store.now() {
		at = (at + recheckStep - 1) / recheckStep * recheckStep
	}
	r.queue().Plan(r.read(e.Key(), e.Next, at))
}

// followUp plans the next check if an entry still needs one after an origin read.
//
// If the origin is down, the entry gets a new due time, and stays in use. Any other failure leaves
// that time as it is. One timeout may come from a long queue, so only an open circuit breaker
// brings an overdue entry back.
func (r rereader) followUp(res *result, err error) {
	s := r.store
	e := s.table.Get(res.key)
	if !e.AwaitsCheck() || e.Next == due.Expiry {
		return
	}
	isExcused := hasReason(err, reasonOpen) || (isDown(err) && s.now() < s.overdueAt(e))
	switch {
	case res.sent < e.Due(): // this was not the check
		r.planCheck(e, e.Due())
	case err != nil && !isExcused:
		r.planCheck(e, r.nextTry(e, res, err))
	default:
		d := e.Draft()
		d.Due = r.nextTry(e, res, err)
		s.put(&d)
		r.planCheck(e, d.Due) // even if it has not changed
	}
}

// nextTry returns the time of the next check. After a failure, the delay is the age of the entry,
// so it doubles with each try.
func (r rereader) nextTry(e *entry, res *result, err error) instant {
	s, now := r.store, r.store.now()
	if c := s.claims.get(res.key); c != nil && c.contradictedAt != 0 {
		if at := s.lag().NextTry(&c.Claim, now, c.pastMaxLag); at > now {
			return at
		}
	}
	delay := s.kind.checkDelay()
	switch {
	case err != nil, res.cached, res.lacksVersion():
		delay = min(max(2*delay, now.Sub(e.Verified)), max(delay, late.MaxRetry))
	case res.revoked: // the events that overtook it need their own check
		if e.Next == due.Rollback {
			return max(e.Due(), s.lag().CaughtUp(min(res.sent, e.Verified)))
		}
		return max(e.Due(), e.Verified.Add(delay))
	}
	return now.Add(delay)
}

// Start implements [due.Reader].
func (r rereader) Start(turn due.Turn) (started bool) {
	s := r.store
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	switch {
	case s.isClosed():
	case turn.Reason == due.Review:
		s.claims.prune()
	case turn.Reason == due.Resume:
		r.resume(turn.Key)
	case turn.Reason == due.Refresh:
		started = r.refresh(&turn)
	case turn.Reason.IsCheck():
		started = r.check(&turn)
	default:
		started = r.walk(&turn)
	}
	return started
}

func (r rereader) refresh(turn *due.Turn) (started bool) {
	s := r.store
	e := s.table.Get(turn.Key)
	if e == nil || !s.isAging(e, s.now()) || s.isInFlight(turn.Key) {
		return false
	}
	return r.readEither(turn, e, e.Expires)
}

func (r rereader) check(turn *due.Turn) (started bool) {
	s := r.store
	e := s.table.Get(turn.Key)
	switch {
	case e == nil && turn.Reason == due.Confirm:
		return false
	case e != nil && e.Next != turn.Reason: // it has changed since
		return false
	case e != nil && e.Due() > s.now():
		r.planCheck(e, e.Due())
		return false
	case e == nil, e.Next == due.Expiry: // evicted or ended, so watches must read it themselves
		s.noteChange(turn.Key)
		return false
	}
	isCheck := func(f *flight) bool {
		return !f.revoked && (e.Next == due.Confirm || f.start >= e.Due())
	}
	if f, _ := s.tenant.flights.find(itemKey{s.kind, turn.Key}, isCheck); f != nil {
		return false // its end follows up
	}
	if s.isUnused(e) {
		s.deferCheck(e)
		return false
	}
	if r.tryLeader(turn, e) {
		return true
	}
	return r.readEither(turn, e, s.overdueAt(e))
}

// maxBatchedChecks is the most keys of a tenant in one round. A database reads the keys of all
// tenants in one statement, so a list would only add to its work.
const maxBatchedChecks = 100

// readEither reads an item, or the list if many others are due too. During such a list, the read
// waits for it or for the next one, unless it is one of a few that came later.
func (r rereader) readEither(turn *due.Turn, e *entry, overdue instant) (started bool) {
	l := &r.store.list
	isMany := l.isPreferred(&lists.Need{Items: turn.Waiting, Since: turn.At, At: r.store.now()})
	if r.store.kind.NoLag && turn.Reason == due.Recheck && turn.Waiting <= maxBatchedChecks {
		isMany = false
	}
	cameLater := l.load != nil && l.load.HasChanged(turn.Key)
	if l.load != nil && e.AwaitsRecheck() {
		cameLater = cameLater || e.Due() > l.load.Sent.At
	}
	switch f := l.fetch; {
	case f != nil && len(f.Replaces) > 0 && (isMany || !cameLater):
		f.Replaces = append(f.Replaces, turn.Read)
		return false
	case isMany && !l.isBusy():
		r.readList(turn, overdue)
	default:
		r.readItem(turn, e, overdue)
	}
	return true
}

// readList reads the list in place of some items. Those that it leaves open return to the queue.
func (r rereader) readList(turn *due.Turn, overdue instant) {
	s, pace := r.store, noWait
	if !turn.Reason.IsCheck() {
		pace = s.tenant.cache.paceAfterTurn(true)
	}
	f := s.list.startFetch(context.Background(), demand.Background, pace, r.endList)
	f.Replaces, f.OnSent = []due.Read{turn.Read}, turn.Release
	f.Demand.OverdueIn(overdue.Sub(s.now()))
}

func (r rereader) endList(f *lists.Fetch) {
	defer f.OnSent() // if it never was
	r.store.tenant.mu.Lock()
	defer r.store.tenant.mu.Unlock()
	for _, read := range f.Replaces {
		switch e := r.store.table.Get(read.Key); {
		case e == nil || !read.Reason.IsCheck():
			r.queue().PlanBy(read)
		case e.AwaitsCheck():
			r.planCheck(e, e.Due())
		}
	}
}

func (r rereader) readItem(turn *due.Turn, e *entry, overdue instant) {
	s := r.store
	f := newFlight(s.tenant, itemKey{s.kind, strings.Clone(e.Key())}, demand.Background)
	f.request.demand.OverdueIn(overdue.Sub(s.now()))
	f.turn = *turn
	f.launch(context.Background())
	if s.kind.ListOnly { // the reads that wait together share one search of the list
		turn.Release()
	}
}
