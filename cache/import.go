package cache

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// importJob is an import in progress. Like a list read, it holds a lease of every key of its kinds
// (C2). It stores the entries as they arrive. They are known to be current only after the import
// has ended without a doubt.
type importJob struct {
	tenant  *Tenant
	targets map[*Kind]*importTarget
}

// importTarget is one kind of an import.
type importTarget struct {
	*listLoad
	// current holds the stored entries that the exporter knows to be current. If another entry has
	// replaced one of them by the end of the import, that entry is newer.
	current []*entry
	// renewals replace entries that are current here too, but only after a consistent export.
	renewals []renewal
	// keepsOwn is set if the exporter's list is no better than the last one of this node.
	keepsOwn bool
}

type renewal struct{ old, next *entry }

// Import stores entries that another node exports. It calls pull after it has started to record
// events. Pull requests the export, passes each page to keep, and returns the result of the export.
// If the export fails or is not consistent, none of its entries is known to be current.
//
// It leaves out the kinds whose list this node is reading with [Tenant.Refresh] or for a miss.
//
// Errors: [ErrOverflow] if too many events arrived, [ErrClosed], or the error of pull or ctx.
func (t *Tenant) Import(ctx context.Context, kinds []*Kind,
	pull func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error)) error {
	i := &importJob{tenant: t, targets: make(map[*Kind]*importTarget)}
	if err := i.begin(ctx, kinds); err != nil {
		return i.end(ExportResult{}, err)
	}
	end, err := pull(i.addPage)
	return i.end(end, err)
}

// begin begins a load of each kind. All imports use the same order, so they cannot deadlock.
func (i *importJob) begin(ctx context.Context, kinds []*Kind) error {
	byID := func(a, b *Kind) int { return cmp.Compare(a.ID, b.ID) }
	for _, k := range slices.SortedFunc(slices.Values(kinds), byID) {
		if k.Class == OnDemand || i.tenant.ListState(k).Fetching {
			continue
		}
		l, err := beginLoad(ctx, i.tenant, k, newListLoad)
		if err != nil {
			return err
		}
		if l == nil {
			return ErrClosed
		}
		i.targets[k] = &importTarget{listLoad: l}
	}
	return nil
}

// addPage stores one page.
func (i *importJob) addPage(k *Kind, entries []ExportedEntry) error {
	var size int64
	for n := range entries {
		size += table.EntryBytes(k.payload(entries[n].Key, entries[n].Value))
	}
	i.tenant.cache.makeRoom(size)
	i.tenant.mu.Lock()
	defer i.tenant.mu.Unlock()
	target := i.targets[k]
	if target == nil { // not requested
		return nil
	}
	if err := target.check(); err != nil {
		return err
	}
	for n := range entries {
		target.addEntry(&entries[n])
	}
	return nil
}

// addEntry stores one entry unless this node has a better one.
func (i *importTarget) addEntry(x *ExportedEntry) {
	i.Keys[x.Key] = true
	old := i.store.table.Get(x.Key)
	acceptable := i.checkClaim(old, x)
	switch {
	case !acceptable:
		return
	case i.mayRenew(old, x):
		i.addRenewal(old, x)
		return
	case i.hasBetter(old, x):
		return
	case x.Form == FormStub, i.isDistrusted(x.Age):
		i.addStub(old, x)
	default:
		i.addValue(old, x)
	}
	i.adoptClaim(x)
}

// isValid reports whether the entry has a value or absence that no event has declared old.
func (x *ExportedEntry) isValid() bool { return x.Form != FormStub && !x.Invalidated }

func (i *importTarget) result(x *ExportedEntry) *result {
	return &result{
		key: x.Key, value: x.Value, absent: x.Form == FormAbsent,
		version: x.Version, versioned: x.Versioned, start: i.agedStart(x.Age),
	}
}

// checkClaim reports whether an exported entry agrees with the recent events of this node, which
// the exporter may have missed. Only the origin ends a dispute, not the event's value at a node
// that has not seen it.
func (i *importTarget) checkClaim(old *entry, x *ExportedEntry) bool {
	s, r := i.store, i.result(x)
	lag, open := s.lag(), s.claims.get(x.Key)
	inDispute := old.InDispute() || (open != nil && open.contradictedAt != 0)
	switch {
	case !x.isValid():
		return !old.IsValid() || !open.needsValue(x.Floor)
	case inDispute && (x.FromEvent || x.Provisional):
		return false
	case open != nil:
		v := lag.Judge(&open.Claim, new(r.seen()))
		return !v.IsBehind() && v.RecheckAt == 0
	case old == nil || old.IsValid():
		return true
	}
	c := s.claims.concerning(r) // the claim of the invalidation may not have fit
	if c == nil {
		return true
	}
	v := lag.Judge(c, new(r.seen()))
	return v.RecheckAt == 0 || i.Start.Add(x.ExpiresIn) <= v.FreshUntil
}

// needsValue reports whether an origin at the given version may contradict the value of the event.
// Decisions then need that value as a side. The claim may be nil.
func (c *openClaim) needsValue(floor uint64) bool {
	return c != nil && c.Says.Value != late.Unknown && (!c.Says.Versioned || floor <= c.Says.Version)
}

// adoptClaim records a recent event that only the exporter has received.
func (i *importTarget) adoptClaim(x *ExportedEntry) {
	s, r := i.store, i.result(x)
	switch {
	case s.claims.get(x.Key) != nil, !x.isValid() && !x.Unsettled:
	case !x.isValid():
		says := late.Statement{Version: x.Floor, Versioned: x.Floor > 0}
		s.claims.hear(x.Key, &late.Event{Says: says, At: i.Start, Published: i.Start})
	case x.Provisional, x.FromEvent && s.lag().MayLag(r.start, i.Start):
		s.claims.hear(x.Key, &late.Event{Says: r.statement(), At: r.start, Published: r.start})
	}
}

// missedEvent reports whether the exporter knows of a change that one of the first reads of this
// node lacks.
func (i *importTarget) missedEvent(old *entry, x *ExportedEntry) bool {
	isFirstRead := old.IsValid() && i.store.isEarly(old) && i.store.claims.get(x.Key) == nil
	isHigher := (old.Versioned || x.FromEvent) && x.Floor > old.HighestVersion()
	differs := !x.isOutdated(old) && !bytes.Equal(old.Value(), x.Value)
	return isFirstRead && differs && (x.Provisional || isHigher)
}

// hasBetter reports whether this node's entry, or an event since the import began, is newer than
// the exported entry or may be.
func (i *importTarget) hasBetter(old *entry, x *ExportedEntry) bool {
	newer := x.Versioned && x.Version > old.HighestVersion()
	if !i.MayStore(x.Key, newer) {
		return true
	}
	if old == nil || i.missedEvent(old, x) {
		return false
	}
	verifiedLater := old.Verified >= i.Start.Add(-x.Age)
	switch {
	case i.isCurrentHere(old), x.isOutdated(old):
		return true
	case x.Current, x.Form == FormStub:
		return verifiedLater && !newer && x.contradicts(old)
	default: // the exporter may have missed the event that invalidated the entry here
		return old.Is(table.Outdated, table.Behind) || verifiedLater
	}
}

// mayRenew reports whether both nodes know their entry to be current, and the exporter's is not
// older. It may have read the origin for both.
func (i *importTarget) mayRenew(old *entry, x *ExportedEntry) bool {
	if old == nil || !i.isCurrentHere(old) || old.AwaitsCheck() || i.missedEvent(old, x) {
		return false
	}
	if !x.Current || !x.isValid() || x.Provisional || x.isOutdated(old) {
		return false
	}
	return x.sameAs(old) || (!x.FromEvent && i.agedStart(x.Age) > old.Verified)
}

// addRenewal keeps an exported entry for the end of the import, if it is any better than the old.
func (i *importTarget) addRenewal(old *entry, x *ExportedEntry) {
	next := i.draft(old, x)
	isSecond := old.Next == due.Second && !x.Unsettled
	if isSecond || next.Expires > old.Expires || !x.sameAs(old) {
		i.renewals = append(i.renewals, renewal{old, next.Entry()})
	}
}

// renew replaces the entries that no event and no read has touched during the import.
func (i *importTarget) renew() {
	for _, r := range i.renewals {
		if key := r.old.Key(); i.store.table.Get(key) == r.old && !i.HasChanged(key) {
			i.verify(r.next)
		}
	}
}

// isCurrentHere reports whether this node knows an entry to be current. The exporter cannot have a
// newer value, and an imported entry would not be known to be current yet.
func (i *importTarget) isCurrentHere(e *entry) bool {
	s := i.store
	return e.Generation == s.generation() && e.Generation.Started() &&
		e.State == table.Trusted && s.now() < e.Expires
}

// contradicts reports whether this node has read another value from the origin. If it did so later,
// its value is newer, even if the exporter has not received the event yet.
func (x *ExportedEntry) contradicts(e *entry) bool {
	return x.Form != FormStub && isFromOrigin(e) && !x.sameAs(e)
}

// sameAs reports whether both entries have the same value and version.
func (x *ExportedEntry) sameAs(e *entry) bool {
	isSameVersion := x.Versioned == e.Versioned && (!x.Versioned || x.Version == e.Version)
	return isSameVersion && e.Has(x.Value, x.Form == FormAbsent)
}

func isFromOrigin(e *entry) bool { return e.Is(table.Trusted) && e.Source != table.FromEvent }

// isOutdated reports whether this node has seen a higher version in an event or a document.
func (x *ExportedEntry) isOutdated(e *entry) bool {
	return x.Versioned && x.Form == FormValue && x.Version < e.HighestVersion()
}

// floorFromEvent reports whether the exporter has a higher version only from an event. The old
// entry may be nil.
func (x *ExportedEntry) floorFromEvent(old *entry) bool {
	isAnnounced := (x.FromEvent && x.Versioned) || (!x.isValid() && x.Unsettled && x.Floor > 0)
	return isAnnounced && floorFromEvent(old, max(x.Version, x.Floor))
}

// addStub records that an item may exist whose value is unknown.
func (i *importTarget) addStub(old *entry, x *ExportedEntry) {
	switch s := i.store; {
	case old == nil:
		s.putStub(x.Key, x.Floor, x.floorFromEvent(nil))
	case old.HighestVersion() < x.Floor:
		d := s.outdated(old)
		d.Floor, d.FloorFromEvent = x.Floor, old.FloorFromEvent || x.floorFromEvent(old)
		s.put(&d)
	}
}

// addValue stores a value or an absence. It is not known to be current yet.
func (i *importTarget) addValue(old *entry, x *ExportedEntry) {
	s := i.store
	d := i.draft(old, x)
	if !x.Provisional {
		s.observeProvisional(old)
	}
	if d.State.HasTwoSides() {
		s.claims.keepSide(x.Key, nil)
	}
	if old.IsValid() && old.Generation != s.generation() && x.sameAs(old) {
		d.Generation = old.Generation // its past proofs still count
	}
	e := s.put(&d)
	i.recheckAfterEvent(e)
	if e != nil && x.Current {
		i.current = append(i.current, e)
	}
}

// draft converts an exported entry. Its age counts from the start of the import, which is before
// the export, so it is never too low. The import puts off neither its end nor its check.
func (i *importTarget) draft(old *entry, x *ExportedEntry) table.Draft {
	s := i.store
	d := table.Draft{Key: x.Key, Value: x.Value, ETag: x.ETag, Head: table.Head{
		Absent: x.Form == FormAbsent, Versioned: x.Versioned, FloorFromEvent: x.floorFromEvent(old),
		Verified: i.agedStart(x.Age), Lag: table.LagSince(i.Start.Add(-x.Lag), s.now()),
	}}
	if x.Versioned {
		d.Version = x.Version
	}
	if x.FromEvent {
		d.Source = table.FromEvent
	}
	if x.SettlesIn > 0 {
		d.Settles = s.now().Add(min(x.SettlesIn, s.bound()))
	}
	d.Floor = max(old.HighestVersion(), x.Floor, d.Version)
	d.Expires = min(i.Start.Add(x.ExpiresIn), s.expiry(d.Verified, d.Absent))
	switch {
	case x.Invalidated:
		d.State = table.Outdated
	case x.Provisional:
		d.State, d.Next, d.Due = table.Provisional, due.Confirm, d.Verified.Add(s.kind.checkDelay())
		if x.Age > s.kind.ConfirmAfter && s.lag().MaxLag > 0 { // the origin may have contradicted it
			d.State = table.Disputed
		} else if s.widens(unknownSide(), sideOfDraft(&d)) {
			d.State = table.Granting
		}
	case x.FromEvent && x.Unsettled:
		s.checkCommit(&d)
	case !x.FromEvent && isFromOrigin(old) && old.Verified > d.Verified && x.sameAs(old):
		d.Verified, d.Lag = old.Verified, old.Lag // verified later here
		// An entry in doubt may have missed the event for which the exporter's ends early.
		if !s.isEarly(old) && old.Generation == i.Sent.Generation {
			d.Expires = old.Expires
		}
	}
	if x.Unsettled {
		s.importedAt.Store(int64(i.Start))
		s.limitEarly(&d, i.Start, s.secondReadsAt())
	}
	return d
}

// agedStart returns the instant that was the given age before the import began.
func (i *importTarget) agedStart(age time.Duration) instant {
	return i.Start.Add(-min(age, clock.Past/2))
}

// isDistrusted reports whether the exporter's data of that age may lack a change that the audit has
// found; see [Tenant.Distrust].
func (i *importTarget) isDistrusted(age time.Duration) bool {
	return i.store.isDistrusted(i.agedStart(age))
}

// end ends the loads. If the export was consistent, its current entries are now known to be current
// here, too.
func (i *importJob) end(end ExportResult, err error) error {
	i.tenant.mu.Lock()
	defer i.tenant.mu.Unlock()
	for _, target := range i.targets {
		defer target.release()
		err = cmp.Or(err, target.check())
	}
	if err != nil || !end.Consistent {
		return err
	}
	for _, target := range i.targets {
		target.verifyCurrent()
		target.renew()
	}
	for _, list := range end.Lists {
		if target := i.targets[list.Kind]; target != nil && !target.isDistrusted(list.Age) {
			target.adoptSchedule(list)
		}
	}
	for _, k := range end.Complete {
		if target := i.targets[k.Kind]; target != nil && !target.isDistrusted(k.Age) {
			target.finishComplete(k)
		}
	}
	return nil
}

// sameList is about the error of an age that has traveled between two nodes.
const sameList = 100 * time.Millisecond

// adoptSchedule takes over the time of the exporter's list and of its second read. So this node
// reads the list in time if the exporter dies.
func (i *importTarget) adoptSchedule(list ExportedList) {
	s := i.store
	if !s.kind.Listed {
		return
	}
	var secondAt instant
	if list.Unsettled && s.lag().MaxLag > 0 {
		secondAt = s.now().Add(min(list.SettlesIn, s.lag().MaxLag))
	}
	start := i.agedStart(list.Age)
	isSecond := s.list.SecondAt != 0 && secondAt == 0
	if s.list.isCurrent() && !isSecond && start.Sub(s.list.ReadAt) < sameList {
		i.keepsOwn = true
		return
	}
	s.list.NoteListed(i.Sent.Generation, start, secondAt, nil)
	// The exporter may only have had a 304.
	s.list.Growth.Reset(!s.kind.Bulk && i.isWhole())
}

// verifyCurrent verifies the entries that the exporter knows to be current. It skips those that
// have been replaced since, unless only their check has changed.
func (i *importTarget) verifyCurrent() {
	for _, e := range i.current {
		now := i.store.table.Get(e.Key())
		if now == e || (now.AwaitsCheck() && now.State == e.State && now.Verified == e.Verified) {
			i.verify(now)
		}
	}
}

// verify stores an entry with the generation in which the import began.
func (i *importTarget) verify(e *entry) {
	d := e.Draft()
	d.Generation = i.Sent.Generation
	i.store.put(&d)
}

// finishComplete makes the store complete, unless an entry did not fit. It removes entries that the
// complete export did not contain, except those that this node has verified after the exporter's
// list read.
func (i *importTarget) finishComplete(k CompleteKind) {
	s, verified := i.store, i.agedStart(k.Age)
	own := s.table.Rest()
	hasOwn := own != nil && own.Generation == i.Sent.Generation
	// An early list needs a second read, and may lack an item whose claim did not fit here.
	unusable := k.Unsettled && s.lag().MaxLag > 0 &&
		(!s.list.needsSecond() || s.lag().MayLack(i.Sent.Forgotten, verified, false))
	if (i.keepsOwn && hasOwn) || unusable {
		return
	}
	if k.Unsettled {
		s.importedAt.Store(int64(i.Start))
	}
	s.list.Growth.Reset(false)
	i.gap = k.Gap
	i.removeMissing(verified)
	i.complete(verified)
}
