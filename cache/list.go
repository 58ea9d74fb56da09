package cache

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// listLoad is a list read or an import in flight. It holds a lease of every key that it may contain
// (C2). Guarded by the tenant's mutex.
type listLoad struct {
	store          *store
	done           chan struct{}
	demand         *demand.Demand      // nil for an import
	generation     generation          // at the start
	sentAt         instant             // of the first request
	start          instant             // of the list read, or of its oldest cached page
	cached         bool                // a page came from an HTTP cache
	forgotten      instant             // of the store's claims, at the start
	pageStart      instant             // of the current page
	pageGeneration generation          // at the start of the current page
	pages          int                 // so far
	keys           map[string]struct{} // listed so far
	changedKeys    map[string]bool     // from events during the load; true without a version
	overflow       bool                // changedKeys was full
	incomplete     bool                // an entry was removed or did not fit
	leftOut        int                 // documents that did not fit
	inexact        bool                // a document was not stored as listed
	etag           string              // of the earlier list, sent with the request
	edits          uint64              // of the store after the last page
	content        uint8               // of the first page; see [contentOf]
	weakTag        bool                // the list has changed, and its ETag has not
	overdueKey     string              // of an item that lacks the version of an event after MaxLag
	listFlaws
}

// listFlaws are the reasons why a list says too little about some items; see gap.go.
type listFlaws struct {
	gap           Gap // set at the end
	unusable      int // documents
	firstUnusable error
}

// maxChangedKeys limits the changed keys that a load records, unless it has listed more keys than
// that. Beyond the limit, the load starts again.
const maxChangedKeys = 4096

// ErrOverflow means that too many events arrived during a list read or an import. The cache can no
// longer tell which of its values are older than an event.
var ErrOverflow = errors.New("too many events during the list read")

// beginLoad calls begin after the current load of the kind, if any, has ended. It returns nil if
// the tenant is closed, the kind is replaced, or begin does.
func (t *Tenant) beginLoad(ctx context.Context, kind *Kind,
	begin func(*store) *listLoad) (*listLoad, error) {
	for {
		l, current := t.tryBeginLoad(kind, begin)
		if current == nil {
			return l, nil
		}
		select {
		case <-current.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (t *Tenant) tryBeginLoad(kind *Kind, begin func(*store) *listLoad) (l, current *listLoad) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.ensureStore(kind)
	switch {
	case s == nil:
		return nil, nil
	case s.load != nil:
		return nil, s.load
	}
	return begin(s), nil
}

// newLoad begins a load. No other load of the store may be in flight.
func (s *store) newLoad() *listLoad {
	s.load = &listLoad{
		store: s, done: make(chan struct{}), etag: s.listETag(),
		changedKeys: map[string]bool{}, keys: map[string]struct{}{},
	}
	if s.list.full && s.growth.matters.Load() {
		s.load.etag = ""
	}
	s.load.beginPage()
	return s.load
}

// beginPage records that the request for the next page has not left yet. The load begins with its
// first page, so earlier events do not concern it.
func (l *listLoad) beginPage() {
	s := l.store
	l.pageStart, l.pageGeneration = s.tenant.cache.clock.now(), s.generation()
	if l.pages == 0 {
		l.start, l.sentAt, l.generation = l.pageStart, l.pageStart, l.pageGeneration
		l.forgotten = s.claims.forgotten
		clear(l.changedKeys)
	}
}

func (l *listLoad) isImport() bool { return l.demand == nil }

// hasChanged reports whether an event has named a key during the load.
func (l *listLoad) hasChanged(key string) bool {
	_, changed := l.changedKeys[key]
	return changed
}

// addPage stores one page of the list. The request for the next page begins after it returns.
func (l *listLoad) addPage(docs []Document, age time.Duration) error {
	t := l.store.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case l.store.isClosed():
		return ErrClosed
	case l.overflow:
		return ErrOverflow
	}
	l.backdate(age)
	if l.pages == 0 {
		l.content = contentOf(docs)
	}
	for i := range docs {
		l.add(&docs[i])
	}
	if l.pages++; l.pages > 1 {
		t.requests++
	}
	l.beginPage()
	l.edits = l.store.edits
	return nil
}

// backdate accounts for the age of the current page.
func (l *listLoad) backdate(age time.Duration) {
	l.pageStart = l.pageStart.add(-age)
	l.start, l.cached = min(l.start, l.pageStart), l.cached || age > 0
}

// add stores one document. If events have named its key during the load, only a document with a
// higher version is stored, and none after an unversioned event.
func (l *listLoad) add(d *Document) {
	s := l.store
	if d.Err != nil {
		l.addUnusable(d)
		return
	}
	l.keys[d.Key] = struct{}{}
	if !l.admits(d) {
		return
	}
	r, _ := newOriginResult(d.Key, d, nil, l.pageStart)
	r.generation, r.cached, r.listed = l.pageGeneration, l.cached, true
	if unversioned, changed := l.changedKeys[d.Key]; changed {
		old := s.entry(d.Key)
		if !unversioned && r.provesLatest(old) && !s.isBlind(&r) && !s.kind.CheckEvents {
			old = s.confirmEvent(old, &r)
		}
		if unversioned || !r.versioned || r.version <= old.highestVersion() {
			return
		}
	}
	s.judge(&r)
	kept, outdated := s.fill(r)
	l.noteVerdict(&r, kept)
	if !kept && !outdated && s.entry(d.Key) == nil {
		l.incomplete = true // it does not fit
	}
	s.followUp(d.Key, r.cached)
}

// noteVerdict records how a result has fared. A list that may lack the change of an event leaves no
// validator for the next one.
func (l *listLoad) noteVerdict(r *originResult, kept bool) {
	l.inexact = l.inexact || !kept || r.verdict.recheckAt != 0
	if r.verdict.isBehind() && r.verdict.overdue {
		l.overdueKey = r.payload.key
	}
}

// report tells operators what the list has shown about the origin. Callers hold no lock.
func (l *listLoad) report() {
	t, kind := l.store.tenant, l.store.kind
	l.reportLeftOut()
	l.reportGaps()
	if l.weakTag {
		t.distrustValidators(kind, "the list")
	}
	if l.overdueKey != "" {
		t.reportMissingVersion(kind, l.overdueKey)
	}
}

// provesLatest reports whether a listed document proves that the version of an event is the latest:
// the origin still had a lower version when the read began, and the event arrived afterwards in the
// same generation. So no later event is lost.
func (r *originResult) provesLatest(e *entry) bool {
	return r.versioned && e != nil && e.has(versioned) && e.has(provisional) &&
		!e.has(negative|disputed) && r.version < e.version && r.start < e.verified &&
		r.generation == e.generation && e.generation.started()
}

// confirmEvent makes a provisional entry FRESH, and returns the new entry.
func (s *store) confirmEvent(old *entry, r *originResult) *entry {
	s.observeProvisional(old)
	e := old.with(0, provisional)
	e.expires = min(old.expires, r.start.add(s.jitter(s.ttl())))
	s.limitEarly(e, r.start)
	s.put(e)
	return e
}

// release lets the next load begin. Until then, an eviction still makes this one incomplete.
func (l *listLoad) release() {
	l.store.load = nil
	close(l.done)
}

// end ends the load and reports whether it must start again. After the last try it does not.
func (l *listLoad) end(result ListResult, err error, lastTry bool) (restart bool) {
	s, t := l.store, l.store.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	defer l.release()
	if s.isClosed() {
		return false
	}
	notModified := errors.Is(err, ErrNotModified)
	overflowed := l.overflow && (err == nil || notModified || errors.Is(err, ErrOverflow))
	if overflowed || notModified && s.listETag() == "" { // the entries have changed since the request
		if lastTry {
			l.fail(ErrOverflow)
		}
		return true
	}
	l.gap = result.Gap
	switch {
	case notModified:
		l.gap = s.list.gap
		l.backdate(result.Age)
		l.verifyEntries()
		l.cover(result.PageSize, true)
	case err != nil:
		l.fail(err)
	case l.pages > 1 && !s.kind.Snapshot:
		l.outgrow()
		l.note()
	case l.isCut():
		l.endCut()
	default:
		l.apply(result.ETag)
		l.cover(result.PageSize, false)
	}
	t.fitHistory()
	return false
}

// fail records a list that has ended with an error.
func (l *listLoad) fail(err error) {
	s := l.store
	if err = s.explain(err); isTransient(err) {
		s.noteFailure(l.generation, err)
		return
	}
	l.outgrow()
	s.noteListed(l.generation, l.sentAt, 0, err)
	s.schedule.served = false
}

// note records a list that has arrived, and when it must be read once more.
func (l *listLoad) note() {
	s := l.store
	var settleAt instant
	if s.lag().maxLag > 0 && (l.isTooOld() || l.start < s.settledFrom()) {
		settleAt = max(s.settledFrom(), l.forgotten.add(s.lag().maxLag))
		if settleAt <= l.sentAt { // an HTTP cache has sent an earlier response
			settleAt = l.sentAt.add(s.lag().maxLag)
		}
	}
	s.noteListed(l.generation, l.sentAt, settleAt, nil)
	s.schedule.served = true
	s.schedule.pages = uint16(min(max(l.pages, 1), math.MaxUint16))
}

// outgrow ends a completeness that waited for a verification, if the list can no longer give it.
func (l *listLoad) outgrow() {
	s := l.store
	if s.schedule.settleAt != 0 || s.growth.possible.Load() {
		s.voidCompleteness()
	}
	s.growth.reset(false)
}

// cover records that a list has covered the kind. It makes the store complete, unless the list may
// be too old or may have gained a page.
func (l *listLoad) cover(pageSize int, notModified bool) {
	s := l.store
	s.list.full = int(s.list.size) >= max(pageSize, 1)
	mayHaveGrown := notModified && s.list.full
	s.growth.reset(mayHaveGrown)
	isSecond := s.isListUnsettled()
	l.note()
	if l.isTooOld() {
		return
	}
	s.listGeneration.Store(uint64(l.generation))
	switch first := s.complete.Load(); {
	case !mayHaveGrown:
		l.complete(l.start)
	case isSecond && first != nil && first.generation == l.generation:
		l.complete(first.verified) // settled now, but with the TTL of the first list
	}
}

// isTooOld reports whether the list may lack changes for which the store has no claims.
func (l *listLoad) isTooOld() bool {
	s := l.store
	return l.cached && l.start < s.generationStart() ||
		s.mayLack(l.forgotten, l.start, l.cached)
}

// apply removes the entries that the list does not contain. The next list has the ETag of this one
// if the remaining entries match it exactly.
func (l *listLoad) apply(etag string) {
	s := l.store
	exact := l.pages == 1 && !l.incomplete && len(l.changedKeys) == 0 && s.edits == l.edits
	l.weakTag = s.list.hasTagOfAnother(etag, l.content)
	if l.isTooOld() {
		exact = false
	} else {
		l.removeMissing(l.start)
	}
	if l.gap == NoGap {
		l.judgeMissing()
	}
	if len(etag) > maxETag {
		etag = ""
	}
	s.tenant.charge(int64(len(etag) - len(s.list.etag)))
	s.list = listTag{
		etag: etag, edits: s.edits, size: int32(len(l.keys)), content: l.content, gap: l.gap,
	}
	if !exact || l.inexact || !s.table.Load().hasOnly(l.keys) {
		s.edits++
	}
}

// judgeMissing treats the unlisted items with a claim as if the origin had answered 404.
func (l *listLoad) judgeMissing() {
	for key := range l.store.claims.byKey {
		_, listed := l.keys[key]
		if _, changed := l.changedKeys[key]; !listed && !changed {
			l.imply(originResult{payload: payload{key: key}, absent: true})
		}
	}
}

// imply stores a result that follows from the list as a whole.
func (l *listLoad) imply(r originResult) {
	s := l.store
	r.start, r.generation, r.cached, r.listed = l.start, l.generation, l.cached, true
	s.judge(&r)
	kept, _ := s.fill(r)
	l.noteVerdict(&r, kept)
	s.followUp(r.payload.key, r.cached)
}

// complete makes the store complete as of the given instant, unless an entry is missing. An item
// with a claim may exist although the list lacks it.
func (l *listLoad) complete(verified instant) {
	for key, c := range l.store.claims.byKey {
		if l.store.entry(key) == nil && !l.incomplete {
			l.store.putStub(key, c.floor)
		}
	}
	if l.incomplete {
		return
	}
	s := l.store
	c := &completeness{
		generation: l.generation, verified: verified, readBy: s.tenant.cache.clock.now(),
		expires: verified.add(s.jitter(s.kind.TTL)), gap: l.gap,
	}
	s.schedule.served = true // also if another node has read it
	if due := s.schedule.settleAt; due != 0 {
		c.settleAt, c.expires = due, min(c.expires, due.add(s.cfg.Bound))
	}
	s.complete.Store(c)
}

// removeMissing removes the entries that the list does not contain, because they do not exist at
// the origin. It keeps entries that were verified after the list began, and keys that events have
// named. After a list with a gap, the next read of a removed entry asks the origin.
func (l *listLoad) removeMissing(start instant) {
	s := l.store
	l.weakenCompleteness()
	table := s.table.Load()
	for at, e := range table.all {
		if e.verified >= start || (e.has(negative) && l.gap != NoGap) {
			continue
		}
		_, listed := l.keys[e.key()]
		_, changed := l.changedKeys[e.key()]
		if !listed && !changed && s.claims.byKey[e.key()] == nil {
			s.observeProvisional(e)
			if l.gap == NoGap {
				s.reportReplaced(e, &originResult{payload: payload{key: e.key()}, absent: true, start: start})
			}
			s.removeAt(table, at)
			if !e.has(negative | stub) {
				s.tenant.noteChange(s.kind, e.key(), false)
			}
		}
	}
	s.shrink()
}

// noteChange records that an event has named a key during the load.
func (l *listLoad) noteChange(key string, versioned bool) {
	if len(l.changedKeys) >= max(maxChangedKeys, len(l.keys)) {
		l.overflow = true
		return
	}
	l.changedKeys[key] = l.changedKeys[key] || !versioned
}

// listTag is the ETag of the last list. While the entries of a store match it, one 304 response
// verifies all of them. They stop matching with an edit: an event, or an origin read that returns
// another value or version.
type listTag struct {
	etag    string
	edits   uint64 // store.edits at which the entries match
	size    int32  // documents in the list
	content uint8  // see [contentOf]
	lacks   bool   // the origin has an item that it lacks
	full    bool   // its page may have no room for another one
	gap     Gap
}

// listETag returns the ETag of the list that the entries match, or "".
func (s *store) listETag() string {
	if s.list.edits != s.edits || s.tenant.cache.hasWeakTags(s.kind) {
		return ""
	}
	return s.list.etag
}

// verifyEntries records that the list has not changed, which verifies every entry that came from
// it. Absences are not part of a list. Keys that events have named during the load may have
// changed.
func (l *listLoad) verifyEntries() {
	s := l.store
	table := s.table.Load()
	tooOld := l.isTooOld()
	var toJudge []*entry // after the loop, because they may change the table
	for at, e := range table.all {
		if e.has(negative) || e.verified >= l.start {
			continue
		}
		if l.hasChanged(e.key()) {
			continue
		}
		if tooOld || e.has(unconfirmed) || s.claims.byKey[e.key()] != nil {
			toJudge = append(toJudge, e)
			continue
		}
		n := e.with(0, unsettled)
		n.verified, n.generation, n.expires = l.start, l.generation, l.start.add(s.jitter(s.ttl()))
		n.lag = lagSince(l.start, s.tenant.cache.clock.now())
		s.limitEarly(n, l.start)
		s.verifyAt(table, at, n)
	}
	for _, e := range toJudge {
		l.imply(e.result())
	}
}
