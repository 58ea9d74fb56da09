package cache

import (
	"cmp"
	"fmt"

	"github.com/tenantry/tenantry/cache/internal/table"
)

// An absence needs good evidence (C10). This file has the rule for lists: one with a gap verifies
// the items that it has, and says nothing about others. vanish.go has the rule for 404 responses.

// Gap is the reason why a list that has ended may lack items. Nodes exchange these numbers.
type Gap uint8

// The gaps of a list.
const (
	NoGap           Gap = iota // the list has all items
	GapUsualLength             // its length is a usual limit, and nothing shows that it ends there
	GapUnknownTotal            // the origin says that it does not know the total
	GapKeyless                 // a document has no usable key
	GapLargerTotal             // the origin names a larger total
	GapMovedRows               // its pages may show different states, so a row may be on none
	GapEnvelope                // its envelope may name a next page that the kind does not see
)

// String returns the cause and its remedy.
func (g Gap) String() string {
	const advice = "; if it has more pages, set origin.next; if it is whole, send X-Total-Count " +
		"or set origin.next to 'null'"
	switch g {
	case NoGap:
		return "it has all items"
	case GapUsualLength:
		return "its length is a usual limit, and it names no total and no next page" + advice
	case GapUnknownTotal:
		return "its Content-Range has no total, and it names no next page" + advice
	case GapEnvelope:
		return "its envelope names no total, and the kind has no origin.next" + advice
	case GapKeyless:
		return "one of its documents has no usable key; correct that document"
	case GapLargerTotal:
		return "it ends before the total that it names; set origin.next, or raise the origin's limit"
	case GapMovedRows:
		return "its pages may show different states; origin.snapshot is only for pages that cannot"
	}
	return "it may be cut" + advice
}

// Fault returns the error for a key that is missing in a list with this gap, if the kind has no
// other route.
func (g Gap) Fault() *FaultError {
	return &FaultError{
		Reason: ReasonListIncomplete,
		Err:    fmt.Errorf("the key is not in the list, which may lack items: %s", g),
	}
}

// ReasonListIncomplete is the reason of a [FaultError] if only a list could tell whether an item
// exists, and that list may lack items.
const ReasonListIncomplete = "list_incomplete"

// withGap returns the entry for all keys that a list lacks. With a gap, it is a stub that holds it.
func withGap(rest table.Draft, gap Gap) *entry {
	if gap != NoGap {
		rest.State, rest.Value = table.Stub, []byte{byte(gap)}
	}
	return rest.Entry()
}

// gapOf returns the gap of such an entry, which may be nil.
func gapOf(rest *entry) Gap {
	if !rest.Is(table.Stub) {
		return NoGap
	}
	return Gap(rest.Value()[0])
}

// isCut reports whether a list that has ended is known to lack items. A list that once lacked one
// stays cut while it has the same length.
func (l *listLoad) isCut() bool {
	last := &l.store.list.tag
	stillLacks := last.Lacks && len(l.Keys) == int(last.Size)
	return l.gap == GapLargerTotal || l.gap == GapMovedRows || (l.gap != NoGap && stillLacks)
}

// endCut ends a list that is known to lack items. The first such list is read once more if a reader
// needs it, because the origin may have counted its items at another moment.
func (l *listLoad) endCut() {
	s := l.store
	isFirst := Gap(s.list.tag.Gap) != l.gap
	l.outgrow()
	l.note()
	s.list.tag.Gap = uint8(l.gap)
	s.table.NoteEdit() // the ETag of an earlier list is void
	s.list.Growth.Reset(isFirst)
}

// addUnusable records that the item of an unusable document exists. An entry with a value stays as
// it is, without a verification.
func (l *listLoad) addUnusable(d *Document) {
	s := l.store
	l.unusable++
	l.firstUnusable = cmp.Or(l.firstUnusable, d.Err)
	if d.Key == "" {
		return
	}
	l.Keys[d.Key], l.inexact = true, true
	old := s.table.Get(d.Key)
	switch {
	case old == nil, old.Is(table.Stub):
	case !old.Absent, old.Verified > l.Page.At, s.claims.get(d.Key) != nil:
		return
	}
	if !old.Is(table.Stub) {
		s.noteChange(d.Key) // near caches may hold its absence
	}
	s.putStub(d.Key, old.HighestVersion(), false)
}

// report tells operators what a list has shown about the origin. Callers hold no lock.
func (l *listLoad) report() {
	s := l.store
	c, tenant := s.tenant.cache, s.tenant.name
	if l.leftOut > 0 {
		text := fmt.Sprintf("%d of %d items of %s do not fit; raise tenant_bytes in limits.overrides",
			l.leftOut, len(l.Keys), s.kind.Name)
		log := c.report(tenant, s.kind, "list_too_large", text)
		log.Warn("list is too large", "now", "reading the other items one by one")
	}
	if l.unusable > 0 {
		s.list.reportIncomplete(reasonMalformed,
			fmt.Sprintf("unusable documents: %d; the first one: %.300s", l.unusable, l.firstUnusable))
	}
	if l.gap == GapLargerTotal || (l.gap == GapMovedRows && s.kind.Snapshot) {
		s.list.reportIncomplete(ReasonListIncomplete,
			fmt.Sprintf("the list has only %d items: %s", len(l.Keys), l.gap))
	}
	if l.weakTag {
		c.distrustValidators(tenant, s.kind, "the list")
	}
	if l.lacksVersion != "" {
		c.reportMissingVersion(tenant, s.kind, l.lacksVersion)
	}
}

func (l *listState) reportIncomplete(reason, text string) {
	t := l.store.tenant
	log := t.cache.report(t.name, l.store.kind, reason, text)
	log.Warn("list lacks items", "now", "asking the origin for each missing key")
}

// gapFor returns the gap of a current list that lacks a key, or else NoGap. It needs no lock.
func (l *listState) gapFor(key string, o *ReadOptions) Gap {
	s := l.store
	proof := s.bus.lastProof()
	rest, isOwn := s.table.Lookup(s.tenant.cache.budget.Hash(key), key)
	now := s.now()
	if isOwn || rest == nil || !o.acceptEntry(rest, now) || !s.isVerified(rest, o, proof, now) {
		return NoGap
	}
	return gapOf(rest)
}

// checkListed fails for a key of a kind with only a list, if that list was just read and leaves the
// key open. To read it again would not help.
func (m *miss) checkListed() error {
	if s := m.tenant.stores.get(m.kind); s != nil && m.kind.ListOnly {
		if gap := s.list.gapFor(m.key, &m.options); gap != NoGap {
			return gap.Fault()
		}
	}
	return nil
}

// noteFound handles an item that the origin has. If its list lacks it, the list is cut. Callers
// hold no lock.
func (l *listState) noteFound(key string) {
	s, gap := l.store, l.gapFor(key, &ReadOptions{})
	if gap == NoGap || s.kind.ListOnly {
		return
	}
	s.tenant.mu.Lock()
	// The item may only be new. The next list tells, because its length then differs.
	s.table.SetRest(nil)
	l.tag.Lacks = true
	s.table.NoteEdit() // a 304 would not tell
	l.Growth.Reset(true)
	s.tenant.mu.Unlock()
	l.reportIncomplete(ReasonListIncomplete,
		fmt.Sprintf("the origin has %.100s, but its list does not: %s", key, gap))
}
