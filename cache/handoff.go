package cache

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// EntryForm is the form of an exported entry.
type EntryForm uint8

const (
	// FormValue is an item with its value.
	FormValue EntryForm = iota
	// FormAbsent is an item that does not exist at the origin.
	FormAbsent
	// FormStub is an item that may exist, but whose value is unknown or out of date. Completeness
	// does not make it absent, and its floor is valid.
	FormStub
)

// ExportedEntry is an entry on its way to another node. Durations count from the export.
type ExportedEntry struct {
	Key  string
	Form EntryForm
	// Value is the canonical JSON value of a FormValue. [Tenant.Import] copies it.
	Value []byte
	// Age is the time since the value was verified. Lag is the time from then until the value had
	// been read. ExpiresIn is the remaining TTL.
	Age, Lag, ExpiresIn time.Duration
	// SettlesIn is the time until the span of the value settles, or 0.
	SettlesIn time.Duration
	// Version is valid only if Versioned is set.
	Version   uint64
	Versioned bool
	// Floor is the lowest version that may be kept, or 0.
	Floor uint64
	ETag  string
	// Provisional values come from an unversioned event and are not confirmed. FromEvent marks all
	// values from events.
	Provisional, FromEvent bool
	// Invalidated values are out of date and may only be served STALE. They belong to reference
	// kinds that are not relayed.
	Invalidated bool
	// Current reports whether the value was verified in the exporter's current generation.
	Current bool
	// Unsettled is set if the origin may have lagged behind an event of the item, or still may.
	Unsettled bool
}

// CompleteKind is a kind whose entries were all exported, so that a missing key does not exist.
type CompleteKind struct {
	Kind *Kind
	// Age is the time since the start of the list read that made the kind complete.
	Age time.Duration
	// Unsettled is set if the list must be read once more, because the origin may have lagged.
	Unsettled bool
	// Gap says why the list may lack items. A missing key may then exist.
	Gap Gap
}

// ExportedList is the schedule of an exported kind, which the importer takes over.
type ExportedList struct {
	Kind *Kind
	// Age is the time since the last list began.
	Age time.Duration
	// Unsettled is set if that list must be read once more, after SettlesIn. That is negative if the
	// read is late.
	Unsettled bool
	SettlesIn time.Duration
}

// ExportResult describes a finished export.
type ExportResult struct {
	// Kinds are the exported kinds.
	Kinds []*Kind
	// Complete are the exported kinds that are complete.
	Complete []CompleteKind
	// Lists are the exported kinds whose list is current.
	Lists []ExportedList
	// Consistent reports whether there was no doubt since the fence. If there was one, none of the
	// exported values is known to be current.
	Consistent bool
	// Mark is the last mark of the exporter's bus after the fence, or 0. This package ignores it.
	Mark uint64
}

// ErrClosed means that the tenant was closed or a kind replaced during an export or import, which
// is therefore incomplete.
var ErrClosed = errors.New("the tenant is no longer active, or a kind has changed")

// Export passes the entries of the given kinds to page, in pages of about pageBytes. The page
// function must not keep its arguments. Fenced is the tenant's generation before the fence.
//
// Errors: [ErrClosed], or the error of page, which ends the export.
func (t *Tenant) Export(kinds []*Kind, fenced uint64, pageBytes int,
	page func(*Kind, []ExportedEntry) error) (ExportResult, error) {
	var end ExportResult
	for _, k := range kinds {
		if k.Class == OnDemand {
			continue
		}
		end.Kinds = append(end.Kinds, k)
		if s := t.stores.get(k); s != nil {
			if err := exportStore(s, &end, pageBytes, page); err != nil {
				return ExportResult{}, err
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return ExportResult{}, ErrClosed
	}
	end.Consistent = t.Generation() == fenced
	if !end.Consistent {
		end.Complete, end.Lists = nil, nil
	}
	return end, nil
}

// HasEntries reports whether any of the given kinds has an entry.
func (t *Tenant) HasEntries(kinds []*Kind) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(kinds, func(k *Kind) bool {
		s := t.stores.get(k)
		return s != nil && s.table.Len() > 0
	})
}

// HasItem reports whether memory has an item of the given kinds. Absences do not count.
// Without an item, it first waits for the reads in flight, also for those that wait for a list.
func (t *Tenant) HasItem(ctx context.Context, kinds []*Kind) bool {
	if t.HoldsItem(kinds) {
		return true
	}
	t.mu.Lock()
	reads := slices.Collect(maps.Keys(t.joiners))
	for _, f := range slices.Concat(slices.Collect(maps.Values(t.flights))...) {
		reads = append(reads, f.done)
	}
	t.mu.Unlock()
	for _, ended := range reads {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	return t.HoldsItem(kinds)
}

// HoldsItem is [Tenant.HasItem] for the current state of the memory.
func (t *Tenant) HoldsItem(kinds []*Kind) bool {
	for _, k := range kinds {
		if s := t.stores.get(k); s != nil {
			for e := range s.table.All {
				if e.HasItem() {
					return true
				}
			}
		}
	}
	return false
}

// entryOverhead is the approximate size of an exported entry without key, value, and ETag.
const entryOverhead = 64

// exportStore exports one kind, and adds its schedule and completeness to end. It reads the table
// without a lock, so it may miss a new key. The receiver's completeness is still right:
//
//  1. The receiver subscribes, and then asks for the export.
//  2. The fence applies all earlier events here.
//  3. So the event of a key that is added later reaches the receiver too.
func exportStore(s *store, end *ExportResult, pageBytes int,
	page func(*Kind, []ExportedEntry) error) error {
	t := s.tenant
	t.mu.Lock() // the schedule comes before the entries, which are then at least as new
	now := s.now()
	list := ExportedList{Kind: s.kind, Age: now.Sub(s.list.ReadAt), Unsettled: s.list.needsSecond()}
	if list.Unsettled {
		list.SettlesIn = s.list.SecondAt.Sub(now)
	}
	if s.list.isCurrent() {
		end.Lists = append(end.Lists, list)
	}
	rest := s.table.Rest()
	t.mu.Unlock()

	var entries []ExportedEntry
	size := 0
	for e := range s.table.All {
		n := len(e.Key()) + len(e.Value()) + len(e.ETag()) + entryOverhead
		if size > 0 && size+n > pageBytes {
			if err := page(s.kind, entries); err != nil {
				return err
			}
			entries, size, now = nil, 0, s.now()
		}
		size += n
		entries = append(entries, exportEntry(s, e, now))
	}
	if len(entries) > 0 {
		if err := page(s.kind, entries); err != nil {
			return err
		}
	}
	if rest != nil && rest == s.table.Rest() && isCurrentForExport(s, rest, now) {
		end.Complete = append(end.Complete, CompleteKind{
			Kind: s.kind, Age: s.now().Sub(rest.Verified), Unsettled: list.Unsettled, Gap: gapOf(rest),
		})
	}
	return nil
}

func isCurrentForExport(s *store, e *entry, now instant) bool {
	return e.Generation == s.generation() && (now < e.Expires || s.outlasts(e, now))
}

// exportEntry converts an entry. An entry that may not even be served STALE becomes a stub.
func exportEntry(s *store, e *entry, now instant) ExportedEntry {
	mayLag := e.Next == due.Second || (e.AwaitsRecheck() && !e.InDispute())
	if !e.IsValid() {
		mayLag = e.FloorFromEvent || s.tenant.HasRecentEvent(s.kind, e.Key())
	}
	current := e.IsValid() && isCurrentForExport(s, e, now)
	isUsable := current || (e.IsValid() && now < e.Expires)
	mayBeStale := e.HasItem() && (e.IsValid() || s.kind.Class != Critical) &&
		now.Sub(e.Verified) <= s.kind.MaxStale
	if s.isVoid(e) || (!isUsable && !mayBeStale) {
		return ExportedEntry{
			Key: e.Key(), Form: FormStub, Floor: e.HighestVersion(), Current: true,
			Unsettled: mayLag && !e.IsValid(),
		}
	}
	x := ExportedEntry{
		Key: e.Key(), ETag: s.validator(e), Age: max(0, now.Sub(e.Verified)),
		Lag: time.Duration(e.Lag) * time.Millisecond, ExpiresIn: max(0, e.Expires.Sub(now)),
		Version: e.Version, Versioned: e.Versioned, Floor: e.Floor,
		Provisional: e.IsUnconfirmed(), FromEvent: e.Source == table.FromEvent,
		Invalidated: !e.IsValid(), Unsettled: mayLag, Current: current && !s.ignoresEvent(e),
	}
	if e.Settles() > max(now, e.Since()) {
		x.SettlesIn = e.Settles().Sub(now)
	}
	if e.Absent {
		x.Form = FormAbsent
	} else {
		x.Value = e.Value()
	}
	return x
}
