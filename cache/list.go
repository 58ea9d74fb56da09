package cache

import (
	"context"
	"errors"
	"fmt"
)

// listLoad is a list read or an import in flight. It holds a lease of every key that it may contain
// (C2). Guarded by the tenant's mutex.
type listLoad struct {
	store          *store
	done           chan struct{}
	generation     generation          // at the start
	start          instant             // of the list read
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
}

// maxChangedKeys limits the changed keys that a load records, unless it has listed more keys than
// that. Beyond the limit, the load starts again.
const maxChangedKeys = 4096

// maxListTries limits the restarts after an overflow.
const maxListTries = 3

// ErrOverflow means that too many events arrived during a list read or an import. The cache can no
// longer tell which of its values are older than an event.
var ErrOverflow = errors.New("too many events during the list read")

// Load reads the list of a kind from the origin and stores its items. If the kind allows it, the
// store becomes complete. Loads of one kind run one after the other. Load does nothing for a closed
// tenant and for a kind that is no longer in use.
//
// Errors: [ErrAbsent] if the origin has no such list (single items may still exist), a
// [*FaultError], [ErrOverflow], or the error of ctx.
func (t *Tenant) Load(ctx context.Context, kind *Kind) error {
	return t.LoadPaced(ctx, kind, func(context.Context) error { return nil })
}

// LoadPaced is [Tenant.Load] at a limited rate: it calls wait before each request to the origin,
// also for further pages. An error of wait ends the load.
func (t *Tenant) LoadPaced(ctx context.Context, kind *Kind,
	wait func(context.Context) error) error {
	for range maxListTries {
		if err := wait(ctx); err != nil {
			return err
		}
		l, err := t.beginLoad(ctx, kind, 1)
		if err != nil || l == nil {
			return err
		}
		addPage := func(docs []Document) error {
			if l.pages > 0 {
				if err := wait(ctx); err != nil {
					return err
				}
			}
			return l.addPage(docs)
		}
		etag, err := t.cfg.Origin.List(ctx, t.name, kind, l.etag, addPage)
		if restart := l.end(etag, err); restart {
			continue
		}
		l.reportLeftOut()
		if err == nil || errors.Is(err, ErrNotModified) || errors.Is(err, ErrClosed) {
			return nil
		}
		return fmt.Errorf("list %s of tenant %s: %w", kind.Name, t.name, err)
	}
	return ErrOverflow
}

// beginLoad begins a load after the current one of the kind, if any, has ended. It counts the given
// number of requests to the origin. It returns nil if the tenant is closed or the kind replaced.
func (t *Tenant) beginLoad(ctx context.Context, kind *Kind, requests uint64) (*listLoad, error) {
	for {
		l, current := t.tryBeginLoad(kind, requests)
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

func (t *Tenant) tryBeginLoad(kind *Kind, requests uint64) (l, current *listLoad) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.ensureStore(kind)
	switch {
	case s == nil:
		return nil, nil
	case s.load != nil:
		return nil, s.load
	}
	now, g := t.cache.clock.now(), t.generation()
	s.load = &listLoad{
		store: s, done: make(chan struct{}), etag: s.listETag(),
		changedKeys: map[string]bool{}, keys: map[string]struct{}{},
		generation: g, start: now, pageStart: now, pageGeneration: g,
	}
	t.requests += requests
	return s.load, nil
}

// addPage stores one page of the list. The request for the next page begins after it returns.
func (l *listLoad) addPage(docs []Document) error {
	t := l.store.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case l.store.closed:
		return ErrClosed
	case l.overflow:
		return ErrOverflow
	}
	for i := range docs {
		l.add(&docs[i])
	}
	if l.pages++; l.pages > 1 {
		t.requests++
	}
	l.pageStart, l.pageGeneration, l.edits = t.cache.clock.now(), t.generation(), l.store.edits
	return nil
}

// add stores one document. If events have named its key during the load, only a document with a
// higher version is stored, and none after an unversioned event.
func (l *listLoad) add(d *Document) {
	s := l.store
	l.keys[d.Key] = struct{}{}
	if !l.admits(d) {
		return
	}
	r, _ := newOriginResult(d.Key, d, nil, l.pageStart)
	r.generation = l.pageGeneration
	if unversioned, changed := l.changedKeys[d.Key]; changed {
		old := s.entry(d.Key)
		if !unversioned && r.provesLatest(old) {
			old = s.confirmEvent(old, &r)
		}
		if unversioned || !r.versioned || r.version <= old.highestVersion() {
			return
		}
	}
	kept, outdated := s.fill(r)
	l.inexact = l.inexact || !kept
	if !kept && !outdated && s.entry(d.Key) == nil {
		l.incomplete = true // it does not fit
	}
	s.followUp(d.Key, false)
}

// provesLatest reports whether a listed document proves that the version of an event is the latest:
// the origin still had a lower version when the read began, and the event arrived afterwards in the
// same generation. So no later event is lost.
func (r *originResult) provesLatest(e *entry) bool {
	return r.versioned && e != nil && e.has(versioned) && e.has(provisional) && !e.has(negative) &&
		r.version < e.version && r.start < e.verified && r.generation == e.generation &&
		e.generation.started()
}

// confirmEvent makes a provisional entry FRESH, and returns the new entry.
func (s *store) confirmEvent(old *entry, r *originResult) *entry {
	s.observeProvisional(old)
	e := old.with(0, provisional)
	e.expires = min(old.expires, r.start.add(jitter(s.ttl())))
	s.put(e)
	return e
}

// end ends the load and reports whether it must start again.
func (l *listLoad) end(etag string, err error) (restart bool) {
	s, t := l.store, l.store.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	s.load = nil
	close(l.done)
	coversKind := err == nil && (l.pages <= 1 || s.kind.Snapshot)
	switch {
	case s.closed:
		return false
	case l.overflow:
		return err == nil || errors.Is(err, ErrOverflow)
	case errors.Is(err, ErrNotModified) && s.listETag() == "":
		return true // the entries have changed since the request
	case errors.Is(err, ErrNotModified):
		l.verifyEntries()
	case !coversKind:
		return false
	default:
		l.apply(etag)
	}
	s.listGeneration.Store(uint64(l.generation))
	l.complete(l.start)
	s.tenant.fitHistory()
	return false
}

// apply removes the entries that the list does not contain. It keeps the ETag of the list if the
// remaining entries match it exactly.
func (l *listLoad) apply(etag string) {
	s := l.store
	exact := l.pages == 1 && !l.inexact && !l.incomplete && len(l.changedKeys) == 0 &&
		s.edits == l.edits
	l.removeMissing(l.start)
	if !exact || len(etag) > maxETag || !s.table.Load().hasOnly(l.keys) {
		etag = ""
	}
	s.tenant.charge(int64(len(etag) - len(s.list.etag)))
	s.list = listTag{etag, s.edits}
}

// complete makes the store complete as of the given instant, unless an entry is missing.
func (l *listLoad) complete(verified instant) {
	if l.incomplete {
		return
	}
	l.store.complete.Store(&completeness{
		generation: l.generation, verified: verified, readBy: l.store.tenant.cache.clock.now(),
		expires: verified.add(jitter(l.store.kind.TTL)),
	})
}

// removeMissing removes the entries that the list does not contain, because they do not exist at
// the origin. It keeps entries that were verified after the list began, and keys that events have
// named.
func (l *listLoad) removeMissing(start instant) {
	s := l.store
	table := s.table.Load()
	for at, e := range table.all {
		if e.verified >= start {
			continue
		}
		_, listed := l.keys[e.key()]
		_, changed := l.changedKeys[e.key()]
		if !listed && !changed {
			s.observeProvisional(e)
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

// listTag is the ETag of a list that the entries of a store match, as long as nothing has edited
// them. While they match, one 304 response verifies all of them. Events are edits, and so are
// origin reads that return another value or version.
type listTag struct {
	etag  string
	edits uint64 // store.edits at which the entries match
}

// listETag returns the ETag of the list that the entries match, or "".
func (s *store) listETag() string {
	if s.list.edits != s.edits {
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
	for at, e := range table.all {
		if e.has(negative) || e.verified >= l.start {
			continue
		}
		if _, changed := l.changedKeys[e.key()]; changed {
			continue
		}
		n := e.with(0, 0)
		n.verified, n.generation, n.expires = l.start, l.generation, l.start.add(jitter(s.ttl()))
		n.lag = lagSince(l.start, s.tenant.cache.clock.now())
		s.verifyAt(table, at, n)
	}
}
