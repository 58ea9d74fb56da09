package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

// itemKey identifies an item of a tenant.
type itemKey struct {
	kind *Kind
	key  string
}

// flight is one origin read of one item. It holds a lease: the right to fill the entry, which an
// event for the entry revokes (C2). It runs independently of the reads that wait for it and has its
// own timeout.
type flight struct {
	tenant  *Tenant
	item    itemKey
	request *itemRequest
	base    *entry        // the entry whose ETag the request carries, or nil
	claim   *claim        // a copy from the start; it applies after a revocation
	slot    chan struct{} // receives at the end, to free the slot of a background read
	done    chan struct{}

	// Guarded by the tenant's mutex.
	start      instant    // before the request left
	generation generation // at the start
	revoked    bool
	isRecheck  bool // the origin wins, even below the floor (C3)

	landing // written before done is closed
}

// landing is the result of a flight.
type landing struct {
	answer      Answer
	err         error
	kept        *entry // with the result, or nil
	outdated    bool   // an event has announced a newer state
	verdict     verdict
	sides       sides
	floor       uint64 // the highest version known at the end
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

// startFlight starts an origin read of an item. The context must have no deadline; its values carry
// the trace. A background read passes the slot that it holds, if any. Callers hold mu.
func (t *Tenant) startFlight(ctx context.Context, item itemKey, p demand.Priority,
	slot chan struct{}) *flight {
	f := &flight{
		tenant: t, item: item, start: t.cache.clock.now(),
		slot: slot, done: make(chan struct{}), request: t.cache.newItemRequest(p),
	}
	f.request.onSend = f.restart
	if s := t.ensureStore(item.kind); s != nil {
		f.generation = s.generation()
		e := s.entry(item.key)
		if e != nil && s.validator(e) != "" {
			f.base = e
		}
		if e != nil && p == demand.Background {
			f.request.demand.OverdueIn(s.timeToReread(e, f.start))
		}
		if c := s.claims.byKey[item.key]; c != nil {
			f.claim = new(c.claim)
		}
	}
	t.flights.add(f)
	t.requests++
	//nolint:gosec // detached on purpose: it serves every read that waits, and has its own timeout
	go f.run(ctx)
	return f
}

// timeToReread returns the time until a background read of an entry is overdue.
func (s *store) timeToReread(e *entry, now instant) time.Duration {
	if e.has(unconfirmed) {
		return s.cfg.Bound
	}
	return e.expires.sub(now)
}

// restart moves the start to the time when the request leaves. The time in the queue does not make
// the result older.
func (f *flight) restart() {
	t := f.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	f.start = t.cache.clock.now()
	if s := t.store(f.item.kind); s != nil {
		f.generation = s.generation()
	}
}

// wait waits until the flight has landed or ctx ends.
func (f *flight) wait(ctx context.Context) (landed bool) {
	select {
	case <-f.done:
		return true
	case <-ctx.Done():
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
	c := f.tenant.cache
	_ = c.inFlight.Acquire(context.Background(), 1)
	defer c.inFlight.Release(1)
	var etag string
	if f.base != nil {
		etag = f.base.etag()
	}
	doc, err := f.request.get(ctx, f.tenant.name, f.item, etag)
	doc, err = f.weigh(ctx, doc, err)
	f.tenant.noteFault(err)
	f.land(&doc, err)
	close(f.done)
	if f.regressedFrom > 0 {
		f.reportRegression()
	}
	f.reportLag()
	if f.weakTag {
		f.tenant.distrustValidators(f.item.kind, f.item.key)
	}
	if f.slot != nil {
		<-f.slot
	}
}

// land fills the entry if the lease is still valid, and schedules another confirmation if the entry
// needs one.
func (f *flight) land(doc *Document, err error) {
	t := f.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flights.remove(f)
	s := t.ensureStore(f.item.kind)
	r, err := f.result(doc, err)
	if f.err = err; err == nil {
		f.answer, f.cached = r.answer(), r.cached
	}
	if s == nil {
		return
	}
	if err == nil {
		f.weakTag = s.entry(f.item.key).hasTagOfAnother(&r)
		f.judge(s, &r)
		if !f.revoked {
			f.fill(s, r)
		}
		f.compare(s, &r)
	}
	s.followUp(f.item.key, err != nil || r.cached || r.verdict.isBehind() && r.verdict.overdue)
}

// judge sets the verdict. Events that arrived during the flight do not count, because all of its
// readers have asked before them.
func (f *flight) judge(s *store, r *originResult) {
	switch {
	case !f.revoked || r.cached:
		s.judge(r)
	case f.claim != nil:
		r.verdict = s.lag().judge(f.claim, r)
	}
	f.verdict = r.verdict
}

// fill stores the result, and notes whether the origin has returned to an older version.
func (f *flight) fill(s *store, r originResult) {
	old := s.entry(f.item.key)
	kept, outdated := s.fill(r)
	if f.outdated = outdated; !kept {
		return
	}
	f.kept = s.entry(f.item.key)
	if r.isOutdated(old) {
		f.regressedFrom = old.highestVersion()
	} else if old != nil && old.has(disputed) && r.verdict.finding == undecided {
		f.overruled = r.verdict.overdue && r.statement().differs(old.statement())
	}
}

// compare notes whether the result is older than the entry that is in memory after it.
func (f *flight) compare(s *store, r *originResult) {
	e := s.entry(f.item.key)
	if f.outdated && !f.verdict.isBehind() { // below the floor of an earlier event
		f.verdict.knownOld = true
	}
	f.floor = e.highestVersion()
	f.outdated = f.outdated || f.verdict.isBehind() || r.isOutdated(e)
	f.noteSides(s, e, r)
}

// reportRegression logs that the origin insists on an older version, for example because it was
// restored from a backup (C3).
func (f *flight) reportRegression() {
	c, tenant, kind, key := f.tenant.cache, f.tenant.name, f.item.kind.Name, f.item.key
	known, log := c.cfg.Faults.Failed(faults.Fault{
		Tenant: tenant, Kind: kind, Reason: "version_regression",
		Text: fmt.Sprintf("the origin returned to version %d of %.100s after version %d",
			f.answer.Version, key, f.regressedFrom),
	})
	if log {
		c.cfg.Logger.Warn("origin returned to an older version", "tenant", tenant, "kind", kind,
			"key", key, "reason", known.Reason, "version", f.answer.Version, "previous", f.regressedFrom,
			"left_out", known.LeftOut, "now", "serving the older version")
	}
}

// result returns the result of the flight for the statuses 200, 304, and 404.
func (f *flight) result(doc *Document, err error) (originResult, error) {
	if errors.Is(err, ErrNotModified) {
		if f.base == nil {
			return originResult{}, &FaultError{Reason: "malformed", Err: err}
		}
		f.revalidated, err = true, nil
		doc = &Document{
			Age:   doc.Age,
			Value: f.base.value(), ETag: f.base.etag(),
			Version: f.base.version, Versioned: f.base.has(versioned),
		}
	}
	r, err := newOriginResult(f.item.key, doc, err, f.start)
	r.generation, r.isRecheck = f.generation, f.isRecheck
	return r, err
}

// originResult is the result of an origin read for one item.
type originResult struct {
	payload    payload
	version    uint64
	versioned  bool
	absent     bool
	start      instant // of the request, minus the age of the response
	cached     bool    // the response has an age
	verdict    verdict
	generation generation
	isRecheck  bool // is kept even below the floor
	listed     bool // is part of a list
}

// newOriginResult converts the result of [Origin.Get]. [ErrAbsent] is a result, not an error.
func newOriginResult(key string, d *Document, err error, start instant) (originResult, error) {
	r := originResult{payload: payload{key: key}, start: start.add(-d.Age), cached: d.Age > 0}
	switch {
	case errors.Is(err, ErrAbsent):
		r.absent = true
		return r, nil
	case err != nil:
		return r, err
	}
	r.payload.value, r.payload.etag = d.Value, d.ETag
	if d.Versioned {
		r.version, r.versioned = d.Version, true
	}
	return r, nil
}

// result returns the origin read that the entry came from.
func (e *entry) result() originResult {
	return originResult{
		payload: payload{e.key(), e.value(), e.etag()}, start: e.verified,
		version: e.version, versioned: e.has(versioned), absent: e.has(negative),
	}
}

// answer returns the result as an answer. The caller sets its age.
func (r *originResult) answer() Answer {
	return Answer{
		Value: r.payload.value, Source: SourceOrigin, Version: r.version, Versioned: r.versioned,
		AsOf: time.Duration(r.start), Absent: r.absent,
	}
}

// isOutdated reports whether an event or an earlier document had a higher version.
func (r *originResult) isOutdated(e *entry) bool {
	return r.versioned && r.version < e.highestVersion()
}

// isNewer reports whether the result has a higher version than any known one.
func (r *originResult) isNewer(e *entry) bool {
	return r.versioned && e.has(versioned) && r.version > e.highestVersion()
}

// fill stores the result of an origin read, unless the current entry was verified later or the
// result is behind. Callers hold the tenant's mutex, have checked the lease, and judged the result.
func (s *store) fill(r originResult) (kept, outdated bool) {
	old := s.entry(r.payload.key)
	if old != nil && old.verified > r.start && !r.isNewer(old) && r.verdict.finding != predates {
		return false, r.isOutdated(old)
	}
	if r.verdict.isBehind() {
		s.dispute(old, &r)
		return false, true
	}
	floor := max(old.highestVersion(), r.version)
	if r.isOutdated(old) {
		if !r.isRecheck && !old.has(disputed) && r.verdict.finding != restored {
			s.markForRecheck(old)
			return false, true
		}
		s.tenant.cache.metrics.regressions.Inc()
		floor = r.version
	}
	s.observeProvisional(old)
	s.reportReplaced(old, &r)
	if c := s.complete.Load(); old == nil && !r.absent && c != nil && c.generation == r.generation {
		s.tenant.noteChange(s.kind, r.payload.key, false) // near caches hold its absence
	}
	e := s.newEntry(&r, floor)
	s.accept(old, e, &r)
	s.noteHealed(old)
	return s.replace(old, e), false
}

// markForRecheck records that the origin returned a document below the floor, although no recent
// event explains it. The item is read again after ConfirmAfter. If the document is still below the
// floor, the origin wins (C3).
func (s *store) markForRecheck(e *entry) {
	if !e.has(recheck) {
		s.put(e.with(recheck, 0))
	}
}

// replace stores an entry from the origin. If its value and version are unchanged, this is not an
// edit, and the store still matches its last list.
func (s *store) replace(old, e *entry) (kept bool) {
	etag, edits := s.listETag(), s.edits
	kept = s.put(e)
	if etag != "" && kept && s.edits == edits+1 && e.sameAs(old) {
		s.list.edits = s.edits
	}
	return kept
}

func (s *store) newEntry(r *originResult, floor uint64) *entry {
	c := s.tenant.cache
	e := &entry{
		version: r.version, floor: floor, generation: r.generation, verified: r.start,
		hash: c.hash(r.payload.key), lag: lagSince(r.start, c.clock.now()),
	}
	s.adaptTTL()
	ttl := s.ttl()
	switch {
	case r.absent:
		e.flags, ttl = negative, s.kind.NegativeTTL
	case r.versioned:
		e.flags = versioned
	}
	e.expires = r.start.add(s.jitter(ttl))
	return e.withPayload(r.payload)
}

// sameAs reports whether an entry has the same value and version as the old one.
func (e *entry) sameAs(old *entry) bool {
	return old != nil && e.version == old.version &&
		(e.flags^old.flags)&(versioned|negative|stub) == 0 && e.sameValue(old.value())
}

func (e *entry) sameValue(value []byte) bool { return bytes.Equal(e.value(), value) }
