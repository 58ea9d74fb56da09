package cache

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/lists"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// rereader plans and starts the background reads of a store's items.
//
// The entries are the truth, and the queue only their alarm clock: a read starts only if its entry
// still needs it. Each entry that waits for a check has a planned read, or a read in flight.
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
	case old != nil && old.Next == due.Rollback && e.Due() > old.Due() && e.Next == old.Next:
		// Each event of a burst puts it off. The planned read finds that out, which is cheaper.
	case old == nil || old.Next != e.Next || old.Due() != e.Due():
		r.planCheck(e, e.Due())
	}
	if e.Next == due.Second && r.store.list.load == nil { // a load does this at its end
		r.queue().PlanBy(r.read("", due.Second, r.store.secondReadsAt()))
	}
}

// recheckStep rounds up the times of rechecks, so that those of a burst can share a list.
const recheckStep = instant(50 * time.Millisecond)

func (r rereader) planCheck(e *entry, at instant) {
	if e.AwaitsRecheck() && at > r.store.now() {
		at = (at + recheckStep - 1) / recheckStep * recheckStep
	}
	r.queue().Plan(r.read(e.Key(), e.Next, at))
}

// followUp plans the next check if an entry still needs one after an origin read.
//
// After a failure of the origin, which includes an open circuit breaker, the entry gets a new due
// time, and stays in use. After a check that found no room in this node, it gets none.
func (r rereader) followUp(res *result, err error) {
	s := r.store
	e := s.table.Get(res.key)
	switch {
	case !e.AwaitsCheck() || e.Next == due.Expiry:
	case res.sent < e.Due(): // this was not the check
		r.planCheck(e, e.Due())
	case foundNoRoom(err):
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
	case res.revoked: // it has checked nothing, so only the event that overtook it counts
		return max(e.Due(), e.Verified.Add(delay))
	}
	return now.Add(delay)
}

// Start implements [due.Reader].
func (r rereader) Start(turn due.Turn) (requests int) {
	s := r.store
	s.tenant.mu.Lock()
	defer s.tenant.mu.Unlock()
	var started bool
	switch {
	case s.isClosed():
	case turn.Reason == due.Review:
		s.claims.prune()
	case turn.Reason == due.Refresh:
		started = r.refresh(&turn)
	case turn.Reason.IsCheck():
		started = r.check(&turn)
	default:
		started = r.walk(&turn)
	}
	if started {
		return 1
	}
	return 0
}

func (r rereader) refresh(turn *due.Turn) (started bool) {
	s := r.store
	e := s.table.Get(turn.Key)
	if e == nil || !s.isAging(e, s.now()) || s.isInFlight(turn.Key) {
		return false
	}
	if !r.tryList(turn, turn.Waiting, turn.At, e.Expires) {
		r.readItem(turn, e, e.Expires)
	}
	return true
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
	if r.tryLeader(turn, e) {
		return true
	}
	if !r.tryList(turn, turn.Waiting, turn.At, s.overdueAt(e)) {
		r.readItem(turn, e, s.overdueAt(e))
	}
	return true
}

// needsRead returns the test for the entries that need a read for [due.Second] or [due.Doubt], and
// since when they do. It leaves out those that only a caller should bring back.
func (r rereader) needsRead(why due.Reason) (needs func(*entry) bool, since instant) {
	s := r.store
	now, current := s.now(), s.generation()
	if why == due.Second {
		return func(e *entry) bool {
			return e.Next == due.Second && e.IsValid() && e.Generation == current && now < e.Expires
		}, s.secondReadsAt()
	}
	return func(e *entry) bool {
		isInDoubt := e.State == table.Trusted && e.Generation != current && now < e.Expires
		return isInDoubt && !e.Absent && (s.kind.Class == Critical || s.table.WasReadLately(e))
	}, s.generationStart()
}

// planWalk plans a walk, if any entry needs one.
func (r rereader) planWalk(why due.Reason) {
	s := r.store
	needs, since := r.needsRead(why)
	if s.list.willVerify(needs) {
		return
	}
	if e, _ := s.table.Search(0, needs); e != nil {
		r.queue().PlanBy(r.read("", why, max(since, s.now())))
	}
}

// walk reads the next entry that needs it. A second read or a doubt may concern all entries, so the
// queue holds only a cursor. Passes follow at growing intervals, until one finds nothing.
func (r rereader) walk(turn *due.Turn) (started bool) {
	s, now := r.store, r.store.now()
	needs, since := r.needsRead(turn.Reason)
	e, cursor := s.table.Search(turn.Cursor, needs)
	beginsPass := turn.Cursor == 0
	switch {
	case beginsPass && (e == nil || s.list.willVerify(needs)):
		return false
	case now < since:
		r.queue().Plan(r.read("", turn.Reason, since))
		return false
	case e == nil || !s.isFollowed():
		r.queue().Plan(r.read("", turn.Reason, now.Add(max(s.bound()/2, now.Sub(since)))))
		return false
	}
	mayList := beginsPass && s.kind.Class == Critical
	if mayList && r.tryList(turn, s.table.Count(needs), since, e.Expires) {
		return true
	}
	turn.Cursor = cursor
	r.queue().Plan(turn.Read)
	if s.isInFlight(e.Key()) {
		return false
	}
	r.readItem(turn, e, e.Expires)
	return true
}

// pause spares a failing origin the rest of a walk for a while.
func (r rereader) pause(walk due.Read) {
	walk.At = r.store.now().Add(r.store.bound() / 2)
	r.queue().Plan(walk)
}

// tryList starts the list if that is the better way to some items. Their reads stay in the queue,
// and their line waits for the list. Those that it leaves open then go one by one.
func (r rereader) tryList(turn *due.Turn, items int, since, overdue instant) (started bool) {
	s, l := r.store, &r.store.list
	isBusy := l.load != nil || l.fetch != nil // that list may take long, and began too early
	if isBusy || !l.isPreferred(&lists.Need{Items: items, Since: since, At: s.now()}) {
		return false
	}
	r.queue().Plan(turn.Read)
	pace, release := noWait, turn.Release
	if !turn.Reason.IsCheck() {
		pace = s.tenant.cache.paceOfPages()
	}
	l.startFetch(context.Background(), demand.Background, pace, func(error) { release() })
	l.fetch.Demand.OverdueIn(overdue.Sub(s.now()))
	return true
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

// A node may have missed an event just before a generation began, and the origin may lag behind
// that event. So what the node reads within MaxLag needs a second read (C6).

// secondReadsAt returns when the origin shows all changes whose events the node may have missed.
func (s *store) secondReadsAt() instant {
	return max(s.generationStart(), instant(s.importedAt.Load())).Add(s.lag().MaxLag)
}

// limitEarly gives the draft of an early response its second read. The entry ends one bound later,
// however long the queue is.
func (s *store) limitEarly(d *table.Draft, start instant) {
	at := s.secondReadsAt()
	if s.lag().MaxLag > 0 && start < at {
		d.Next = cmp.Or(d.Next, due.Second)
		d.Expires = min(d.Expires, at.Add(s.bound()))
	}
}

// isEarly reports whether an entry needs a second read, perhaps after a recheck.
func (s *store) isEarly(e *entry) bool {
	if e.AwaitsRecheck() {
		return s.lag().MaxLag > 0 && e.Expires <= s.secondReadsAt().Add(s.bound())
	}
	return e.Next == due.Second || e.Next == due.List
}

// PlanRevalidation reads the entries that are still in doubt in the background (C6). Call it when
// the lists are current again. Of the reference entries, it reads only those in use.
func (t *Tenant) PlanRevalidation() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.stores.all {
		rereader{s}.planWalk(due.Doubt)
	}
}
