package cache

import (
	"cmp"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/lists"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// This file has the reads that follow the start of a generation, and may concern all entries.
//
// A node may have missed an event just before a generation began, and the origin may lag behind
// that event. So what the node reads within MaxLag needs a second read (C6).

// settledAt returns when the origin shows all changes whose events the node may have missed.
func (s *store) settledAt() instant { return s.generationStart().Add(s.lag().MaxLag) }

// secondReadsAt is settledAt for the entries, some of which another node may have read.
func (s *store) secondReadsAt() instant {
	return max(s.settledAt(), instant(s.importedAt.Load()).Add(s.lag().MaxLag))
}

// limitEarly gives a draft its second read at a time, if its response began earlier. The entry ends
// one bound later, however long the queue is.
func (s *store) limitEarly(d *table.Draft, start, at instant) {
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
	mayList := beginsPass && s.kind.Class == Critical && !s.list.isBusy()
	if mayList && s.list.isPreferred(&lists.Need{Items: s.table.Count(needs), Since: since, At: now}) {
		r.readList(turn, e.Expires)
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
