package cache

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// This file decides when the list of a kind is due. fetch.go reads it, and join.go decides whether
// a miss waits for it.

// listRecord is the schedule of one list. Lists from the origin and imports both update it. The
// tenant's mutex guards it.
type listRecord struct {
	// The last list that needs no retry began in this generation, at this time. 0: never.
	generation generation
	readAt     instant
	// settleAt is when that list must be read once more, because the origin may have lagged. 0: never.
	settleAt instant
	// quietAt is when the origin has caught up with many invalidations. 0: there were only a few.
	quietAt instant

	err      error      // of the last list
	failedIn generation // a later generation does not wait for retryAt
	retryAt  instant

	fetch    *listFetch  // in flight, or nil
	asked    atomic.Bool // somebody needs the kind, though perhaps no read has counted yet
	awaited  bool        // callers read single items until the next list has arrived
	served   bool        // the origin has served the list, and has not said since that it is gone
	outdated int32       // entries that events have invalidated
	failures uint16      // in a row
	pages    uint16      // of the last list from the origin; 0: unknown
}

// Interest says who reads a kind.
type Interest uint8

// The levels of interest, the lowest first.
const (
	NoInterest     Interest = iota // no client of this node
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
	// the error matches [ErrAbsent], or the list is too large.
	Err error
	// Failures counts the failed lists in a row. RetryAt is the end of the delay after the last one.
	Failures int
	RetryAt  time.Duration
}

// ListState returns the state of a list.
func (t *Tenant) ListState(kind *Kind) ListState {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.store(kind)
	if s == nil {
		return ListState{}
	}
	r := &s.schedule
	return ListState{
		ReadAt: time.Duration(r.readAt), Current: s.isListCurrent(), Interest: s.interest(),
		DueAt: time.Duration(s.listDueAt()), Direct: s.growth.isWanted(), Fetching: r.fetch != nil,
		Err: r.err, Failures: int(r.failures), RetryAt: time.Duration(s.retryAt()),
	}
}

// Want records that somebody needs a kind of the tenant, as a read does.
func (t *Tenant) Want(kind *Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.ensureStore(kind); s != nil {
		s.want()
	}
}

func (s *store) want() {
	if r := &s.schedule; !r.asked.Load() {
		r.asked.Store(true)
		s.tenant.settling.request(s.tenant.cache.clock.now())
	}
}

func (s *store) interest() Interest {
	var own readCounts
	s.reads.addTo(&own)
	if s.schedule.asked.Load() || own != (readCounts{}) {
		return TenantInterest
	}
	if s.tenant.cache.kinds.Load().reads[s.kind.ID].sum() != (readCounts{}) {
		return NodeInterest
	}
	return NoInterest
}

func (s *store) isListCurrent() bool {
	return s.schedule.readAt != 0 && s.schedule.generation == s.generation()
}

// quietMargin lets another owner, whose events arrived a little later, accept the list too.
const quietMargin = time.Second

// listDueAt returns when the list must be read. 0 means at once.
func (s *store) listDueAt() instant {
	r := &s.schedule
	due := r.readAt.add(refreshAge(s.tenant.name, s.kind.TTL))
	switch {
	case r.readAt == 0, s.growth.isWanted():
		due = 0
	case !s.isListCurrent():
		if s.interest() != NoInterest {
			due = 0
		}
	default:
		if r.settleAt != 0 {
			due = min(due, r.settleAt)
		}
		if r.quietAt != 0 && s.interest() != NoInterest {
			due = min(due, r.quietAt.add(quietMargin))
		}
	}
	return max(due, s.retryAt())
}

// timeToRelist returns the time until the list is overdue: its second read is one bound late, or
// its first entries expire. It is negative if that time has passed.
func (s *store) timeToRelist(now instant) time.Duration {
	if s.isListUnsettled() {
		return s.schedule.settleAt.add(s.cfg.Bound).sub(now)
	}
	return s.schedule.readAt.add(s.kind.TTL / 10 * 9).sub(now)
}

// retryAt returns the end of the delay after a failed list, or 0.
func (s *store) retryAt() instant {
	if s.schedule.failedIn != s.generation() {
		return 0
	}
	return s.schedule.retryAt
}

// Lists are refreshed after 6/10 to 8/10 of their TTL. The TTL has a jitter of a tenth, so no read
// ever waits for an expired list. If 100,000 tenants with four lists and a TTL of one hour are
// activated together, they ask the origin for 555 lists per second, over 12 minutes.
const minRefreshTenths, maxRefreshTenths = 6, 8

// MeanRefreshAge returns the average age at which a list with the given TTL is read again.
func MeanRefreshAge(ttl time.Duration) time.Duration {
	return ttl / 20 * (minRefreshTenths + maxRefreshTenths)
}

// refreshAge returns the age at which a list is refreshed. It differs between tenants, so that
// those activated together drift apart. All owners of a tenant compute the same age.
func refreshAge(tenant string, ttl time.Duration) time.Duration {
	const steps = 1 << 16
	least, most := ttl/10*minRefreshTenths, ttl/10*maxRefreshTenths
	step := xxhash.Sum64String(tenant) >> 48
	return least + (most-least)/steps*time.Duration(step)
}

// noteListed records a list or an import that needs no retry.
func (s *store) noteListed(g generation, start, settleAt instant, err error) {
	r := &s.schedule
	r.generation, r.readAt, r.settleAt = g, start, settleAt
	r.err, r.failures, r.retryAt = err, 0, 0
	r.awaited, r.outdated = false, 0
	if start >= r.quietAt || err != nil {
		r.quietAt = 0
	}
	if settleAt != 0 {
		s.tenant.settling.request(settleAt)
	}
}

// The delay before a failed list is retried doubles within these bounds.
const (
	minRetryDelay = 500 * time.Millisecond
	maxRetryDelay = 30 * time.Second
)

// noteFailure records a list that must be retried.
func (s *store) noteFailure(g generation, err error) {
	r, t := &s.schedule, s.tenant
	delay := min(minRetryDelay<<min(r.failures, 10), maxRetryDelay)
	if r.readAt != 0 { // several tries must fit in before the entries expire
		delay = min(delay, max(s.kind.TTL/30, minRetryDelay))
	}
	r.err, r.failedIn, r.retryAt = err, g, t.cache.clock.now().add(delay)
	r.failures = min(r.failures+1, 1<<15)
	t.noteFault(err)
	t.settling.request(r.retryAt)
}

// maxBulkTimeouts is the number of failures after which a bulk list may count as too large.
const maxBulkTimeouts = 3

// explain marks the error of a bulk list that cannot succeed. Such a list changes too fast, or the
// origin serves all other lists and has never finished this one in time.
func (s *store) explain(err error) error {
	if !s.kind.Bulk {
		return err
	}
	r := &s.schedule
	neverRead := r.readAt == 0 || errors.Is(r.err, ErrListTooLong)
	tooSlow := hasReason(err, reasonTimeout) && neverRead && s.tenant.hasSmallLists() &&
		(r.failures >= maxBulkTimeouts || r.readAt != 0)
	if tooSlow || errors.Is(err, ErrOverflow) {
		return fmt.Errorf("%w: %w", ErrListTooLong, err)
	}
	return err
}

// hasSmallLists reports whether no list of a kind without Bulk fails. Callers hold mu.
func (t *Tenant) hasSmallLists() bool {
	for s := range t.usedStores {
		if !s.kind.Bulk && s.schedule.failures > 0 {
			return false
		}
	}
	return true
}

// isTransient reports whether a list has failed, and another try may do better.
func isTransient(err error) bool {
	tooLarge := hasReason(err, reasonOversized) || errors.Is(err, ErrListTooLong)
	return err != nil && !errors.Is(err, ErrAbsent) && !tooLarge
}

// isMany reports whether one list is the cheaper way to n entries, of which callers may need only
// some.
func (s *store) isMany(n int) bool {
	return n >= 2*max(int(s.schedule.pages), 1) && 4*n >= s.table.Load().entries
}

// noteInvalidated counts an invalidated entry. Many make the list due as soon as the origin has
// caught up with the last one.
func (s *store) noteInvalidated() {
	if s.schedule.outdated++; s.isMany(int(s.schedule.outdated)) {
		s.renewAfter(s.tenant.cache.clock.now())
	}
}

// noteHealed takes back noteInvalidated for an entry that an origin read replaces. It may be nil.
func (s *store) noteHealed(old *entry) {
	if old != nil && !old.isValid() {
		s.schedule.outdated = max(0, s.schedule.outdated-1)
	}
}

// renewAfter makes the list due when the origin has caught up with an event.
func (s *store) renewAfter(event instant) {
	if r := &s.schedule; s.isScheduled() && r.err == nil {
		r.quietAt = max(r.quietAt, event.add(s.lag().maxLag))
		s.tenant.settling.request(r.quietAt.add(quietMargin))
	}
}

// isScheduled reports whether somebody reads the list of the kind when it is due.
func (s *store) isScheduled() bool {
	return s.tenant.scheduled && s.kind.Class == Critical && s.kind.Listed
}

// ScheduleLists promises that the caller runs [Tenant.Refresh] for each list of a critical kind
// when it is due. A miss may then wait for a list in place of its item. Call it before the first
// read.
func (t *Tenant) ScheduleLists() { t.scheduled = true }
