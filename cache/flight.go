package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
)

// itemKey identifies an item of a tenant.
type itemKey struct {
	kind *Kind
	key  string
}

// flight is one origin read of one item. It runs independently of the reads that wait for it, and
// has its own timeout. It holds a lease: the right to fill the entry (C2).
//
//  1. The origin writes its response, with the old value.
//  2. A change is committed. Its event arrives, and revokes the lease.
//  3. The response arrives. The waiting reads get it, because they began before the event. The node
//     does not keep it, except as the origin's side of a dispute (revoked.go).
type flight struct {
	tenant   *Tenant
	item     itemKey
	request  *itemRequest
	base     *entry   // the entry whose ETag the request carries, or nil
	turn     due.Turn // in the queue of due reads; released when the request leaves
	done     chan struct{}
	wantedAt instant // before its time in the queue

	// The claim and the highest version at the start. They apply after a revocation.
	claim      *late.Claim
	startFloor uint64

	// Guarded by the tenant's mutex.
	start      instant    // before the request left
	generation generation // at the start
	revoked    bool

	landing // written before done is closed
}

// landing is the result of a flight.
type landing struct {
	answer      Answer
	err         error
	kept        *entry // with the result, or nil
	outdated    bool   // an event has announced a newer state
	verdict     late.Verdict
	sides       sides
	floor       uint64 // the highest version that the readers may know of
	cached      bool   // the response comes from an HTTP cache
	overruled   bool   // the origin has won a dispute by outlasting it
	revalidated bool   // the origin confirmed the entry by its ETag
	weakTag     bool   // the result has shown that the validators of the kind miss changes
	// regressedFrom is the highest known version if the origin returned to an older one. Otherwise it
	// is 0.
	regressedFrom uint64
}

// flightsPerItem limits the concurrent origin reads of one item. A read that cannot join any of
// them waits until one ends, and may join the next.
const flightsPerItem = 2

// flights holds the flights of a tenant by item, oldest first. The map is nil while there are no
// flights, to save memory.
type flights map[itemKey][]*flight

// find returns the newest flight of an item that suits the caller, and true. If none does, it
// returns nil if another flight may start. Otherwise it returns the newest, to wait for its end.
func (fs *flights) find(item itemKey, suits func(*flight) bool) (f *flight, found bool) {
	flights := (*fs)[item]
	for _, f := range slices.Backward(flights) {
		if suits(f) {
			return f, true
		}
	}
	if len(flights) < flightsPerItem {
		return nil, false
	}
	return flights[len(flights)-1], false
}

func (fs *flights) add(f *flight) {
	if *fs == nil {
		*fs = make(flights)
	}
	(*fs)[f.item] = append((*fs)[f.item], f)
}

func (fs *flights) remove(f *flight) {
	rest := slices.DeleteFunc((*fs)[f.item], func(o *flight) bool { return o == f })
	if len(rest) > 0 {
		(*fs)[f.item] = rest
		return
	}
	delete(*fs, f.item)
	if len(*fs) == 0 {
		*fs = nil
	}
}

// revoke revokes the leases of all flights of an item (C2).
func (fs *flights) revoke(item itemKey) {
	for _, f := range (*fs)[item] {
		f.revoked = true
	}
}

func (s *store) isInFlight(key string) bool {
	return len(s.tenant.flights[itemKey{s.kind, key}]) > 0
}

// newFlight returns an origin read of an item. Callers hold the tenant's mutex until its launch.
func newFlight(t *Tenant, item itemKey, p demand.Priority) *flight {
	f := &flight{
		tenant: t, item: item, start: t.cache.clock.Now(), turn: due.Turn{Release: func() {}},
		done: make(chan struct{}), request: t.cache.newItemRequest(p),
	}
	f.wantedAt = f.start
	f.request.onSend = f.restart
	if s := t.stores.ensure(item.kind); s != nil {
		s.noteSpelling(item.key)
		f.generation = s.generation()
		e := s.table.Get(item.key)
		f.startFloor = e.HighestVersion()
		if s.validator(e) != "" {
			f.base = e
		}
		if c := s.claims.get(item.key); c != nil {
			f.claim = new(c.Claim)
		}
	}
	return f
}

// launch starts the flight. The context must have no deadline; its values carry the trace.
func (f *flight) launch(ctx context.Context) {
	f.tenant.flights.add(f)
	f.tenant.requests.Add(1)
	f.tenant.cache.reads.start(func() { f.run(ctx) })
}

// restart moves the start to the time when the request leaves. The time in the queue does not make
// the result older.
func (f *flight) restart() {
	t := f.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	f.turn.Release()
	f.start = t.cache.clock.Now()
	if s := t.stores.get(f.item.kind); s != nil {
		f.generation = s.generation()
	}
}

func (f *flight) hasLanded() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// askedOrigin reports whether a flight that has landed was neither recalled from memory nor
// rejected by a circuit breaker.
func (f *flight) askedOrigin() bool {
	return f.tenant != nil && !hasReason(f.err, reasonOpen)
}

// run reads the origin and fills the entry.
func (f *flight) run(ctx context.Context) {
	defer f.turn.Release()
	var etag string
	if f.base != nil {
		etag = f.base.ETag()
	}
	doc, err := f.request.get(ctx, f.tenant.name, f.item, etag)
	doc, err = f.weigh(ctx, doc, err)
	f.land(&doc, err)
	close(f.done)
	f.report()
}

// land judges the result, fills the entry if the lease is still valid, and plans its next check.
func (f *flight) land(doc *Document, err error) {
	t := f.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flights.remove(f)
	r, err := f.result(doc, err)
	f.err = err
	if err == nil {
		f.answer, f.cached = r.answer(), r.cached
		f.answer.ReadBy = t.cache.Now()
		f.answer.Span = spanOfRead(f.item.kind, &f.answer)
	}
	s := t.stores.ensure(f.item.kind)
	if s == nil {
		return
	}
	s.noteOutcome(err)
	if err == nil {
		f.weakTag = r.reusesTagOf(s.table.Get(r.key))
		f.judge(s, &r)
		if f.revoked {
			f.landRevoked(s, &r)
		} else {
			f.fill(s, &r)
		}
		f.compare(s, &r)
		s.settleRead(r.key, &f.answer.Span)
	}
	rereader{s}.followUp(&r, err)
	if err != nil && f.turn.Reason == due.Doubt {
		rereader{s}.pause(f.turn.Read)
	}
}

// result returns the result of the flight for the statuses 200, 304, and 404.
func (f *flight) result(doc *Document, err error) (result, error) {
	switch base := f.base; {
	case !errors.Is(err, ErrNotModified):
	case base == nil:
		err = &FaultError{Reason: reasonMalformed, Err: err}
	default:
		f.revalidated, err = true, nil
		doc.Value, doc.ETag = base.Value(), base.ETag()
		doc.Version, doc.Versioned = base.Version, base.Versioned
	}
	r, err := newResult(f.item.key, doc, err, f.start)
	r.generation, r.revoked = f.generation, f.revoked
	return r, err
}

// judge sets the verdict. Events that arrived during the flight do not count, because all of its
// readers have asked before them.
func (f *flight) judge(s *store, r *result) {
	switch {
	case !f.revoked || r.cached:
		s.claims.judge(r)
	case f.claim != nil:
		r.verdict = s.lag().Judge(f.claim, new(r.seen()))
	}
	f.verdict = r.verdict
}

// fill stores the result, and notes whether the origin has gone back or outlasted an event.
func (f *flight) fill(s *store, r *result) {
	old := s.table.Get(r.key)
	f.kept, f.outdated = r.fill(s)
	f.floor = s.table.Get(r.key).HighestVersion()
	switch {
	case f.kept == nil:
	case r.isBelow(old):
		f.regressedFrom = old.HighestVersion()
	case old.InDispute() && r.verdict.Finding == late.Undecided:
		f.overruled = r.verdict.PastMaxLag && r.statement().Differs(statementOf(old))
	}
}

// compare notes whether the result is behind an event, and the sides of that dispute.
func (f *flight) compare(s *store, r *result) {
	if f.outdated && !f.verdict.IsBehind() { // below the floor of an earlier event
		f.verdict.KnownOld = true
	}
	f.outdated = f.outdated || f.verdict.IsBehind()
	f.noteSides(s, s.table.Get(r.key), r)
}

// report tells operators about an origin that has gone back, or that hides changes.
func (f *flight) report() {
	c, tenant, kind, key := f.tenant.cache, f.tenant.name, f.item.kind, f.item.key
	if f.regressedFrom > 0 {
		text := fmt.Sprintf("the origin returned to version %d of %.100s after version %d",
			f.answer.Version, key, f.regressedFrom)
		c.report(tenant, kind, "version_regression", text).Warn("origin returned to an older version",
			"key", key, "version", f.answer.Version, "previous", f.regressedFrom,
			"now", "serving the older version")
	}
	switch {
	case f.cached && (f.verdict.IsBehind() || f.start.Sub(instant(f.answer.AsOf)) > c.cfg.Bound):
		text := fmt.Sprintf("an HTTP cache sent an old response for %.100s; "+
			"let requests with the User-Agent tenantry pass it", key)
		c.reportLag(tenant, kind, reasonCached, text)
	case f.verdict.IsBehind() && f.verdict.PastMaxLag:
		c.reportMissingVersion(tenant, kind, key)
	case f.overruled:
		text := fmt.Sprintf("the origin contradicted an event of %.100s for %v and has won; "+
			"raise origin.max_lag if the event was right", key, c.cfg.MaxLag)
		c.reportLag(tenant, kind, "event_overruled", text)
	}
	if f.weakTag {
		c.distrustValidators(tenant, kind, key)
	}
}

func (c *Cache) reportLag(tenant string, kind *Kind, reason, text string) {
	c.report(tenant, kind, reason, text).Warn("origin may be behind its events")
}

func (c *Cache) reportMissingVersion(tenant string, kind *Kind, key string) {
	text := fmt.Sprintf("the origin has not shown the version of the last event of %.100s; "+
		"repair the replica, or invalidate the item if the event was wrong", key)
	c.reportLag(tenant, kind, "version_missing", text)
}
