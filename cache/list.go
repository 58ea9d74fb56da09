package cache

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/lists"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// listLoad stores a list or an import. The tenant's mutex guards it.
type listLoad struct {
	*lists.Load
	store   *store
	etag    string // of the earlier list, sent with the request
	losses  uint32 // of the table at the start
	edits   uint32 // of the table after the last page
	content uint8  // of the first page; see [contentOf]
	inexact bool   // a document was not stored as listed
	gap     Gap    // set at the end
	listFlaws
}

// listFlaws are the faults of a list that the log reports.
type listFlaws struct {
	leftOut, unusable int // documents
	firstUnusable     error
	weakTag           bool   // the list has changed, and its ETag has not
	lacksVersion      string // a key that is behind its event after MaxLag
}

// ErrOverflow means that too many events arrived during a list read or an import. The cache can no
// longer tell which of its values are older than an event.
var ErrOverflow = errors.New("too many events during the list read")

// newListLoad begins a load. No other load of the store may be in flight.
func newListLoad(s *store) *listLoad {
	s.list.load = lists.NewLoad(func() lists.Moment {
		return lists.Moment{At: s.now(), Generation: s.generation(), Forgotten: s.claims.forgotten}
	})
	l := &listLoad{Load: s.list.load, store: s, losses: s.table.Losses()}
	if !s.list.tag.Full || !s.list.Growth.Matters() {
		l.etag = s.list.validator()
	}
	return l
}

// isWhole reports whether no entry was evicted or left out since the start.
func (l *listLoad) isWhole() bool { return l.store.table.Losses() == l.losses }

// check returns why the load cannot go on, or nil.
func (l *listLoad) check() error {
	switch {
	case l.store.isClosed():
		return ErrClosed
	case l.Overflow:
		return ErrOverflow
	}
	return nil
}

// addPage stores one page of the list. The request for the next page begins after it returns.
func (l *listLoad) addPage(docs []Document, age time.Duration) error {
	t := l.store.tenant
	var bytes int64
	for i := range docs {
		bytes += table.EntryBytes(l.store.kind.payload(docs[i].Key, docs[i].Value))
	}
	t.cache.makeRoom(bytes)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := l.check(); err != nil {
		return err
	}
	sent := l.Page.At
	l.Backdate(age)
	if l.Pages == 0 {
		l.content = contentOf(docs)
	} else {
		t.requests.Add(1)
	}
	for i := range docs {
		l.add(&docs[i], sent)
	}
	l.Pages++
	l.BeginPage()
	l.edits = l.store.table.Edits()
	return nil
}

// add stores one document. Once a new key would evict entries of its own kind, the rest of the list
// only updates the entries in memory. Otherwise each refresh would replace the entries that clients
// read with the end of the list.
func (l *listLoad) add(d *Document, sent instant) {
	s := l.store
	if d.Err != nil {
		l.addUnusable(d)
		return
	}
	l.Keys[d.Key] = true
	old := s.table.Get(d.Key)
	if old == nil && (l.leftOut > 0 || s.table.Crowds(s.kind.payload(d.Key, d.Value))) {
		l.leftOut++
		s.table.NoteLoss()
		return
	}
	r, _ := newResult(d.Key, d, nil, l.Page.At)
	r.sent, r.generation, r.cached = sent, l.Page.Generation, l.Cached
	switch {
	case l.MayStore(d.Key, r.isAbove(old)):
		l.offer(&r)
	case l.MayStore(d.Key, true) && l.provesLatest(&r, old):
		s.observeProvisional(old)
		trusted := old.Draft()
		trusted.State, trusted.Next = table.Trusted, due.None
		trusted.Expires = min(old.Expires, s.expiry(r.start, false))
		s.limitEarly(&trusted, r.start, s.settledAt())
		s.put(&trusted)
	}
}

// provesLatest reports whether a listed document makes the version of an event the latest:
//
//  1. The list begins, and has version 5.
//  2. The event of version 6 arrives in the same generation. It is Provisional without an entry.
//  3. The list arrives. No event was lost since it began, so version 6 succeeds a current one.
func (l *listLoad) provesLatest(r *result, e *entry) bool {
	s := l.store
	if !e.Is(table.Provisional) || e.Absent || e.AwaitsRecheck() || s.kind.CheckEvents || r.cached {
		return false
	}
	if c := s.claims.concerning(r); c != nil && s.lag().IsVagueAt(c, r.start) {
		return false
	}
	isSuccessor := r.versioned && e.Versioned && r.version < e.Version && r.start < e.Verified
	return isSuccessor && r.generation == e.Generation && e.Generation.Started()
}

// offer treats a listed result as a flight treats its own. A list that may lack the change of an
// event leaves no validator for the next one.
func (l *listLoad) offer(r *result) {
	s := l.store
	r.listed = true
	s.claims.judge(r)
	kept, _ := r.fill(s)
	l.recheckAfterEvent(kept)
	rereader{s}.followUp(r, nil)
	l.inexact = l.inexact || kept == nil || r.verdict.RecheckAt != 0 || l.HasChanged(r.key)
	if r.lacksVersion() {
		l.lacksVersion = r.key
	}
}

// recheckAfterEvent follows the storing of an entry, which may be nil. If its version has beaten an
// event during the load, that event is usually late. But the item may also have been restored or
// created again since the load began, so the origin must say which.
func (l *listLoad) recheckAfterEvent(e *entry) {
	if !e.IsValid() || !l.HasChanged(e.Key()) {
		return
	}
	s := l.store
	s.recheckUntil(e, dueBy(e, s.now().Add(late.MinRetry)), l.Start.Add(s.bound()))
}

// imply offers a result that follows from the list as a whole.
func (l *listLoad) imply(r result) {
	r.sent, r.start, r.generation, r.cached = l.Sent.At, l.Start, l.Sent.Generation, l.Cached
	l.offer(&r)
}

// release lets the next load begin, and plans the reads that this one has left.
func (l *listLoad) release() {
	s := l.store
	s.list.load = nil
	close(l.Done)
	s.tenant.watchers.noteList(s)
	s.list.planNext()
	rereader{s}.planWalk(due.Second)
}

// end ends the load and reports whether it must start again.
func (l *listLoad) end(end ListResult, err error, isLastTry bool) (again bool) {
	s, t := l.store, l.store.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	defer l.release()
	if s.isClosed() {
		return false
	}
	notModified := errors.Is(err, ErrNotModified)
	overflowed := l.Overflow && (err == nil || notModified || errors.Is(err, ErrOverflow))
	editedSince := notModified && s.list.validator() == ""
	if overflowed || editedSince {
		if isLastTry {
			l.fail(ErrOverflow)
		}
		return true
	}
	l.gap = end.Gap
	switch {
	case notModified:
		l.gap = Gap(s.list.tag.Gap)
		l.Backdate(end.Age)
		l.verifyEntries()
		l.cover(end.PageSize, true)
	case err != nil:
		l.fail(err)
	case l.Pages > 1 && !s.kind.Snapshot:
		l.outgrow()
		l.note()
	case l.isCut():
		l.endCut()
	default:
		l.apply(end.ETag)
		l.cover(end.PageSize, false)
	}
	t.watchers.fit()
	return false
}

// fail records a list that has ended with an error. One that is absent, too large, or too slow gets
// no retry.
func (l *listLoad) fail(err error) {
	s := l.store
	if s.kind.Bulk && s.list.isTooSlow(err) {
		err = fmt.Errorf("%w: %w", ErrListTooLong, err)
	}
	if errors.Is(err, ErrAbsent) || errors.Is(err, ErrListTooLong) || hasReason(err, reasonOversized) {
		l.outgrow()
		s.list.NoteListed(l.Sent.Generation, l.Sent.At, 0, err)
		s.list.Served = false
		return
	}
	s.list.NoteFailure(l.Sent.Generation, s.now(), s.kind.TTL, err, isRefusal(err))
	s.noteOutcome(err)
}

// note records a list that has arrived, and the time of its second read.
func (l *listLoad) note() {
	s, maxLag := l.store, l.store.lag().MaxLag
	var secondAt instant
	if maxLag > 0 && (l.isTooOld() || l.Start < s.settledAt()) {
		secondAt = max(s.settledAt(), l.Sent.Forgotten.Add(maxLag))
		if secondAt <= l.Sent.At { // an HTTP cache has sent an earlier response
			secondAt = l.Sent.At.Add(maxLag)
		}
	}
	s.list.NoteListed(l.Sent.Generation, l.Sent.At, secondAt, nil)
	s.noteOutcome(nil)
	s.list.Served = true
	s.list.Pages = uint16(min(max(l.Pages, 1), math.MaxUint16))
}

// outgrow ends a completeness that waited for a verification, if the list can no longer give it.
func (l *listLoad) outgrow() {
	s := l.store
	if s.list.SecondAt != 0 || s.list.Growth.IsPossible() {
		s.table.NoteLoss()
	}
	s.list.Growth.Reset(false)
}

// cover records that a list has covered the kind. It makes the store complete, unless the list may
// be too old or may have gained a page.
func (l *listLoad) cover(pageSize int, notModified bool) {
	s, tag := l.store, &l.store.list.tag
	tag.Full = int(tag.Size) >= max(pageSize, 1)
	mayHaveGrown := notModified && tag.Full
	s.list.Growth.Reset(mayHaveGrown)
	isSecond := s.list.needsSecond()
	l.note()
	switch first := s.table.Rest(); {
	case l.isTooOld():
	case !mayHaveGrown:
		l.complete(l.Start)
	case isSecond && first != nil && first.Generation == l.Sent.Generation:
		l.complete(first.Verified) // with the TTL of the first list
	}
}

// isTooOld reports whether the list may lack changes for which the store has no claims.
func (l *listLoad) isTooOld() bool {
	s := l.store
	precedesGeneration := l.Cached && l.Start < s.generationStart()
	return precedesGeneration || s.lag().MayLack(l.Sent.Forgotten, l.Start, l.Cached)
}

// apply removes the entries that the list does not contain. The next list has the ETag of this one
// if the remaining entries match it exactly.
func (l *listLoad) apply(etag string) {
	s, tag := l.store, &l.store.list.tag
	exact := l.Pages == 1 && l.isWhole() && !l.HasChanges() && s.table.Edits() == l.edits
	l.weakTag = tag.IsReusedBy(etag, l.content)
	if l.isTooOld() {
		exact = false
	} else {
		l.removeMissing(l.Start)
	}
	for key := range s.claims.byKey {
		if l.gap == NoGap && l.Lacks(key) { // as if the origin had answered 404
			l.imply(result{key: key, absent: true})
		}
	}
	if len(etag) > table.MaxETag {
		etag = ""
	}
	s.tenant.account.Charge(int64(len(etag) - len(tag.ETag)))
	*tag = lists.Tag{
		ETag: etag, Edits: s.table.Edits(), Size: int32(len(l.Keys)), Content: l.content,
		Gap: uint8(l.gap),
	}
	isUnlisted := func(e *entry) bool { return !e.Absent && !l.Keys[e.Key()] }
	if !exact || l.inexact || s.table.Count(isUnlisted) > 0 {
		s.table.NoteEdit()
	}
}

// complete makes the store complete as of the given instant, unless an entry is missing. An item
// with a claim may exist although the list lacks it.
func (l *listLoad) complete(verified instant) {
	s := l.store
	for key, c := range s.claims.byKey {
		if s.table.Get(key) == nil && l.isWhole() {
			s.putStub(key, c.Floor, false)
		}
	}
	if !l.isWhole() {
		return
	}
	rest := table.Draft{Head: table.Head{
		Absent: true, Generation: l.Sent.Generation, Verified: verified,
		Lag: table.LagSince(verified, s.now()), Expires: s.expiry(verified, false),
	}}
	if at := s.list.SecondAt; at != 0 {
		rest.Next, rest.Due, rest.Expires = due.List, at, min(rest.Expires, at.Add(s.bound()))
	}
	s.date(&rest)
	s.list.Served = true // also if another node has read it
	s.noteFilled(rest.Generation)
	s.table.SetRest(withGap(rest, l.gap))
}

// removeMissing removes the entries that the list does not contain, because they do not exist at
// the origin. It keeps entries that were verified after the list began, and keys that events have
// named. After a list with a gap, the next read of a removed entry asks the origin.
func (l *listLoad) removeMissing(start instant) {
	s := l.store
	if rest := s.table.Rest(); rest != nil && l.gap != NoGap {
		s.table.SetRest(withGap(rest.Draft(), l.gap))
	}
	for e := range s.table.All {
		key := e.Key()
		isBetter := e.Verified >= start || (e.Absent && l.gap != NoGap)
		if isBetter || !l.Lacks(key) || s.claims.get(key) != nil {
			continue
		}
		s.observeProvisional(e)
		if l.gap == NoGap {
			s.reportReplaced(e, &result{key: key, absent: true, start: start})
		}
		s.dateRemoval(e)
		s.table.Delete(e)
		if e.HasItem() && e.IsValid() { // for an invalid one, the watches have had the event
			s.noteChange(key)
		}
	}
}

// verifyEntries handles a 304: the list still has every entry that came from it. Absences are not
// part of a list.
func (l *listLoad) verifyEntries() {
	s := l.store
	for e := range s.table.All {
		if e.HasItem() && e.Verified < l.Start && !l.HasChanged(e.Key()) {
			l.imply(resultOf(e))
		}
	}
}
