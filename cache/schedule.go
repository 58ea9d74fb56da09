package cache

import (
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/lists"
)

// listState connects package lists with a store. fetch.go reads the list, list.go stores it, and
// join.go lets a miss wait for it.
type listState struct {
	lists.Schedule
	store *store
	tag   lists.Tag
	fetch *lists.Fetch // in flight, or nil
	load  *lists.Load  // the list read or import in flight, or nil
}

// Interest says who reads a kind.
type Interest uint8

// The levels of interest, the lowest first.
const (
	NoInterest     Interest = iota // no client of this node, or the tenant is unused
	NodeInterest                   // clients of other tenants
	TenantInterest                 // clients of this tenant
)

// ListState describes the list of one kind of a tenant. Times use the clock of [Cache.Now].
type ListState struct {
	// ReadAt is when the last list began, here or at the node that it came from. 0: never.
	ReadAt time.Duration
	// Current reports whether no doubt has concerned the kind since.
	Current bool
	// Interest says who reads the kind. Without any, a doubt does not make the list due.
	Interest Interest
	// DueAt is when the list must be read again, or RetryAt if that is later.
	DueAt time.Duration
	// Direct is set if only the origin has what this node lacks, so that an import cannot help.
	Direct bool
	// Fetching is set while this node reads the list.
	Fetching bool
	// Err is the error of the last list. Unless Failures is set, a retry would end in the same way:
	// the error matches [ErrAbsent], or the list is too large or too slow.
	Err error
	// Failures counts the failed lists in a row. RetryAt is the end of the delay after the last one.
	Failures int
	RetryAt  time.Duration
}

// ListState returns the state of a list.
func (t *Tenant) ListState(kind *Kind) ListState {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stores.get(kind)
	if s == nil {
		return ListState{}
	}
	l := &s.list
	return ListState{
		ReadAt: time.Duration(l.ReadAt), Current: l.isCurrent(), Interest: l.interest(),
		DueAt: time.Duration(l.dueAt()), Direct: l.Growth.IsWanted(), Fetching: l.fetch != nil,
		Err: l.Err, Failures: int(l.Failures), RetryAt: time.Duration(l.RetryAt(s.generation())),
	}
}

// isScheduled reports whether a node keeps the kind's list loaded. Its [Loader] runs
// [Tenant.Refresh] for one that is due and not current. A miss may wait for it in place of an item.
func (k *Kind) isScheduled() bool { return k.Class == Critical && k.Listed }

func (l *listState) isScheduled() bool { return l.store.kind.isScheduled() }

// Want records that somebody needs a kind of the tenant, as a read does.
func (t *Tenant) Want(kind *Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.stores.ensure(kind); s != nil {
		s.list.want()
	}
}

func (l *listState) want() {
	if !l.Asked {
		l.Asked = true
		l.reviewBy(l.store.now())
	}
}

// needCompleteness records that a reader asks for more than the entries. It needs no lock.
func (l *listState) needCompleteness() {
	isDue := l.Growth.Want()
	if isDue {
		l.reviewBy(l.store.now())
	}
}

func (l *listState) interest() Interest {
	switch s := l.store; {
	case l.hasLapsed():
		return NoInterest
	case l.Asked || s.reads.sum() > 0:
		return TenantInterest
	case s.tenant.cache.kinds.Load().reads[s.kind.ID].sum() != (readCounts{}):
		return NodeInterest
	}
	return NoInterest
}

func (l *listState) isCurrent() bool { return l.IsCurrent(l.store.generation()) }

func (l *listState) needsSecond() bool { return l.NeedsSecond(l.store.generation()) }

func (l *listState) dueAt() instant {
	return l.DueAt(l.store.generation(), l.refreshAge(), l.interest() != NoInterest)
}

// plannedAt is dueAt for a list that somebody will read then, and else [clock.End].
func (l *listState) plannedAt() instant {
	if l.isScheduled() || l.needsSecond() || l.Growth.IsWanted() {
		return l.dueAt()
	}
	return clock.End
}

func (l *listState) reviewBy(at instant) { renewer{l.store.tenant}.reviewBy(at) }

// planNext plans what a load has left. A short pause keeps a list that stays due from looping.
func (l *listState) planNext() {
	if s := l.store; !s.isClosed() {
		l.reviewBy(max(l.plannedAt(), s.now().Add(late.MinRetry)))
	}
}

// MeanRefreshAge returns the average age at which a list with the given TTL is read again.
func MeanRefreshAge(ttl time.Duration) time.Duration {
	return ttl / 20 * (lists.MinRefreshTenths + lists.MaxRefreshTenths)
}

// isPreferred reports whether the list is a better way to some items than single reads.
func (l *listState) isPreferred(n *lists.Need) bool {
	s := l.store
	return s.kind.Listed && l.PrefersList(n, s.table.Len(), s.generation())
}

// willVerify reports whether a list that is due anyway will verify some entries. If it fails, only
// many entries wait for its next try.
func (l *listState) willVerify(needs func(*entry) bool) bool {
	isComing := l.needsSecond() || (l.isScheduled() && !l.isCurrent())
	if !isComing || l.Failures == 0 {
		return isComing
	}
	n := lists.Need{Items: l.store.table.Count(needs), Since: clock.End, At: clock.End}
	return l.isPreferred(&n)
}

// noteInvalidated counts an invalidated entry. Many make the list due as soon as the origin has
// caught up with the last one.
func (l *listState) noteInvalidated() {
	l.Outdated++
	n := lists.Need{Items: int(l.Outdated), OnDemand: true, Since: clock.End, At: clock.End}
	if l.isPreferred(&n) {
		l.renewAfter(l.store.now())
	}
}

// renewAfter makes the list due when the origin has caught up with an event.
func (l *listState) renewAfter(event instant) {
	if l.isScheduled() && l.Err == nil {
		l.reviewBy(l.RenewAfter(event.Add(l.store.lag().MaxLag)))
	}
}

// maxBulkTimeouts is the number of failures after which a bulk list may count as too slow.
const maxBulkTimeouts = 3

// isTooSlow reports whether a bulk list cannot succeed. Such a list changes too fast, or the
// origin serves all other lists and has never finished this one in time.
func (l *listState) isTooSlow(err error) bool {
	if !hasReason(err, reasonTimeout) || errors.Is(err, ErrStarved) {
		return errors.Is(err, ErrOverflow)
	}
	for other := range l.store.tenant.stores.all {
		if !other.kind.Bulk && other.list.Failures > 0 {
			return false
		}
	}
	if l.ReadAt == 0 {
		return l.Failures >= maxBulkTimeouts
	}
	return errors.Is(l.Err, ErrListTooLong)
}
