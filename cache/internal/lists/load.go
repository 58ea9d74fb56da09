package lists

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// Moment is the state of a kind just before a request leaves.
type Moment struct {
	At         clock.Instant
	Generation table.Generation
	Forgotten  clock.Instant // arrival of the last event that has no claim
}

// Load is a list read or an import in flight. It must store no key that an event names meanwhile:
//
//  1. The origin writes the list, with the old value of a key.
//  2. A change is committed, and its event arrives.
//  3. The list arrives, and would bring the old value back.
type Load struct {
	Done  chan struct{} // closed at the end
	Fetch *Fetch        // nil for an import
	Sent  Moment        // of the first request
	Page  Moment        // of the current one, minus the age of its response
	Start clock.Instant // of the oldest page
	Pages int           // so far
	// Keys has the keys that were listed so far.
	Keys     map[string]bool
	Cached   bool // a page came from an HTTP cache
	Overflow bool // events have named too many keys, so the load must start again

	now     func() Moment
	changed map[string]bool // from events during the load; true without a version
}

// NewLoad begins a load.
func NewLoad(now func() Moment) *Load {
	l := &Load{
		Done: make(chan struct{}), Keys: map[string]bool{}, now: now, changed: map[string]bool{},
	}
	l.BeginPage()
	return l
}

// BeginPage records that the request for the next page has not left yet. The load begins with its
// first page, so earlier events do not concern it.
func (l *Load) BeginPage() {
	l.Page = l.now()
	if l.Pages == 0 {
		l.Sent, l.Start = l.Page, l.Page.At
		clear(l.changed)
	}
}

// Backdate accounts for the age of the current page.
func (l *Load) Backdate(age time.Duration) {
	l.Page.At = l.Page.At.Add(-age)
	l.Start, l.Cached = min(l.Start, l.Page.At), l.Cached || age > 0
}

// MaxChanged limits the changed keys of a load, unless it has listed more keys than that. Beyond
// it, the load overflows and starts again.
const MaxChanged = 4096

// NoteChange records that an event has named a key. The load may be nil.
func (l *Load) NoteChange(key string, versioned bool) {
	switch {
	case l == nil:
	case len(l.changed) >= max(MaxChanged, len(l.Keys)):
		l.Overflow = true
	default:
		l.changed[key] = l.changed[key] || !versioned
	}
}

// HasChanges reports whether any event has arrived during the load.
func (l *Load) HasChanges() bool { return len(l.changed) > 0 }

// HasChanged reports whether an event has named a key during the load.
func (l *Load) HasChanged(key string) bool {
	_, changed := l.changed[key]
	return changed
}

// MayStore reports whether the lease of a key holds. After events, that needs a higher version
// than all of them.
func (l *Load) MayStore(key string, isNewer bool) bool {
	unversioned, changed := l.changed[key]
	return !changed || (isNewer && !unversioned)
}

// Lacks reports whether a key is not in the list, and no event explains that.
func (l *Load) Lacks(key string) bool { return !l.Keys[key] && !l.HasChanged(key) }

// Tag describes the last list. While the entries match it, one 304 verifies all of them.
type Tag struct {
	ETag    string
	Edits   uint32 // of the table, while its entries match
	Size    int32  // documents in the list
	Content uint8  // a short hash of them; a collision only leaves a discovery to the next change
	Gap     uint8  // why it may lack items; 0: it does not
	Lacks   bool   // the origin has an item that it lacks
	Full    bool   // its page may have no room for another one
}

// IsReusedBy reports whether a list has the ETag of this one, but other documents.
func (t *Tag) IsReusedBy(etag string, content uint8) bool {
	return etag != "" && etag == t.ETag && content != t.Content
}
