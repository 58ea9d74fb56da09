package cache

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// importJob is an import in progress. Like a list read, it holds a lease of every key of its kinds
// (C2). It stores the entries as they arrive. They are known to be current only after the import
// has ended without a doubt.
type importJob struct {
	*Tenant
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
	// oldest is the highest age of the exporter's current entries.
	oldest time.Duration
	// unsettled is set if one of them needs a second read.
	unsettled bool
	// keepsOwn is set if the exporter's list is no better than the last one of this node.
	keepsOwn bool
}

type renewal struct{ old, next *entry }

// Import stores entries that another node exports. It calls pull after it has started to record
// events. Pull requests the export, passes each page to keep, and returns the result of the export.
// If the export fails or is not consistent, none of its entries is known to be current.
//
// Import returns the kinds that are now as current as on the other node, and the age of their
// oldest value. If the export was not consistent, it returns no kinds. It leaves out the kinds
// whose list this node is reading with [Tenant.Refresh] or for a miss.
//
// Errors: [ErrOverflow] if too many events arrived, [ErrClosed], or the error of pull or ctx.
func (t *Tenant) Import(ctx context.Context, kinds []*Kind,
	pull func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error),
) (imported []*Kind, oldest time.Duration, err error) {
	i := &importJob{Tenant: t, targets: make(map[*Kind]*importTarget)}
	if err := i.begin(ctx, kinds); err != nil {
		return i.end(ExportResult{}, err)
	}
	result, err := pull(i.addPage)
	return i.end(result, err)
}

// begin begins a load of each kind. All imports use the same order, so they cannot deadlock.
func (i *importJob) begin(ctx context.Context, kinds []*Kind) error {
	byID := func(a, b *Kind) int { return cmp.Compare(a.ID, b.ID) }
	for _, k := range slices.SortedFunc(slices.Values(kinds), byID) {
		if k.Class == OnDemand {
			continue
		}
		if i.ListState(k).Fetching {
			continue
		}
		l, err := i.beginLoad(ctx, k, (*store).newLoad)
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
	i.mu.Lock()
	defer i.mu.Unlock()
	target := i.targets[k]
	switch {
	case target == nil: // not requested
		return nil
	case target.store.isClosed():
		return ErrClosed
	case target.overflow:
		return ErrOverflow
	}
	for n := range entries {
		target.addEntry(&entries[n])
	}
	return nil
}

// addEntry stores one entry unless this node has a better one.
func (i *importTarget) addEntry(x *ExportedEntry) {
	i.keys[x.Key] = struct{}{}
	old := i.store.entry(x.Key)
	acceptable := i.checkClaim(old, x)
	if x.Current {
		i.oldest, i.unsettled = max(i.oldest, x.Age), i.unsettled || x.Unsettled
	}
	switch {
	case !acceptable:
		return
	case i.mayRenew(old, x):
		i.addRenewal(old, x)
		return
	case i.hasBetter(old, x):
		return
	case x.Form == FormStub:
		i.addStub(old, x)
	default:
		i.addValue(old, x)
	}
	i.adoptClaim(x)
}

// isValid reports whether the entry has a value or absence that no event has declared old.
func (x *ExportedEntry) isValid() bool { return x.Form != FormStub && !x.Invalidated }

func (i *importTarget) result(x *ExportedEntry) *originResult {
	return &originResult{
		payload: payload{key: x.Key, value: x.Value}, absent: x.Form == FormAbsent,
		version: x.Version, versioned: x.Versioned, start: i.agedStart(x.Age),
	}
}

// checkClaim reports whether an exported entry agrees with the recent events of this node, which
// the exporter may have missed. Only the origin ends a dispute, not the event's value at a node
// that has not seen it.
func (i *importTarget) checkClaim(old *entry, x *ExportedEntry) bool {
	s, r := i.store, i.result(x)
	lag, open := s.lag(), s.claims.byKey[x.Key]
	inDispute := old != nil && old.has(disputed) || open != nil && open.contradictedAt != 0
	switch {
	case !x.isValid():
		return !old.isValid() || !open.needsValue(x.Floor)
	case inDispute && (x.FromEvent || x.Provisional):
		return false
	case open != nil:
		v := lag.judge(&open.claim, r)
		return !v.isBehind() && v.recheckAt == 0
	case old == nil || old.isValid():
		return true
	}
	c := s.claimAt(r) // the claim of the invalidation may not have fit
	if c == nil {
		return true
	}
	v := lag.judge(c, r)
	return v.recheckAt == 0 || i.start.add(x.ExpiresIn) <= v.freshUntil
}

// needsValue reports whether an origin at the given version may contradict the value of the event.
// Decisions then need that value as a side. The claim may be nil.
func (c *openClaim) needsValue(floor uint64) bool {
	return c != nil && c.says.value != unknown && (!c.says.versioned || floor <= c.says.version)
}

// adoptClaim records a recent event that only the exporter has received.
func (i *importTarget) adoptClaim(x *ExportedEntry) {
	s, r := i.store, i.result(x)
	switch {
	case s.claims.byKey[x.Key] != nil, !x.isValid() && !x.Unsettled:
	case !x.isValid():
		says := statement{version: x.Floor, versioned: x.Floor > 0}
		s.hear(x.Key, &arrival{says: says, at: i.start, published: i.start})
	case x.Provisional, x.FromEvent && s.lag().mayLag(r.start, i.start):
		s.hear(x.Key, &arrival{says: r.statement(), at: r.start, published: r.start})
	}
}

// missedEvent reports whether the exporter knows of a change that one of the first reads of this
// node lacks.
func (i *importTarget) missedEvent(old *entry, x *ExportedEntry) bool {
	return old.has(unsettled) && old.isValid() && i.store.claims.byKey[x.Key] == nil &&
		!x.isOutdated(old) && !old.sameValue(x.Value) &&
		(x.Provisional || (old.has(versioned) || x.FromEvent) && x.Floor > old.highestVersion())
}

// hasBetter reports whether this node's entry, or an event since the import began, is newer than
// the exported entry or may be.
func (i *importTarget) hasBetter(old *entry, x *ExportedEntry) bool {
	newer := x.Versioned && x.Version > old.highestVersion()
	if unversioned, changed := i.changedKeys[x.Key]; changed && (unversioned || !newer) {
		return true
	}
	if old == nil || i.missedEvent(old, x) {
		return false
	}
	verifiedLater := old.verified >= i.start.add(-x.Age)
	switch {
	case i.isCurrentHere(old), x.isOutdated(old):
		return true
	case x.Current, x.Form == FormStub:
		return verifiedLater && !newer && x.contradicts(old)
	default: // the exporter may have missed the event that invalidated the entry here
		return old.has(invalidated) || verifiedLater
	}
}

// mayRenew reports whether both nodes know their entry to be current, and the exporter's is not
// older. It may have read the origin for both.
func (i *importTarget) mayRenew(old *entry, x *ExportedEntry) bool {
	if old == nil || !i.isCurrentHere(old) || old.has(unconfirmed) || i.missedEvent(old, x) {
		return false
	}
	if !x.Current || !x.isValid() || x.Provisional || x.isOutdated(old) {
		return false
	}
	return x.sameAs(old) || !x.FromEvent && i.agedStart(x.Age) > old.verified
}

// addRenewal keeps an exported entry for the end of the import, if it is any better than the old.
func (i *importTarget) addRenewal(old *entry, x *ExportedEntry) {
	next := i.newEntry(old, x)
	settles := old.has(unsettled) && !next.has(unsettled)
	if settles || next.expires > old.expires || !x.sameAs(old) {
		i.renewals = append(i.renewals, renewal{old, next})
	}
}

// renew replaces the entries that no event and no read has touched during the import.
func (i *importTarget) renew() {
	for _, r := range i.renewals {
		if key := r.old.key(); i.store.entry(key) == r.old && !i.hasChanged(key) {
			r.next.generation = i.generation
			i.store.replace(r.old, r.next)
		}
	}
}

// isCurrentHere reports whether this node knows an entry to be current. The exporter cannot have a
// newer value, and an imported entry would not be known to be current yet.
func (i *importTarget) isCurrentHere(e *entry) bool {
	s := i.store
	return e.generation == s.generation() && e.generation.started() &&
		!e.has(invalidated|stub|provisional) && s.tenant.cache.clock.now() < e.expires
}

// contradicts reports whether this node has read another value from the origin. If it did so later,
// its value is newer, even if the exporter has not received the event yet.
func (x *ExportedEntry) contradicts(e *entry) bool {
	return x.Form != FormStub && !e.has(invalidated|stub|provisional|fromEvent) && !x.sameAs(e)
}

// sameAs reports whether both entries have the same value and version.
func (x *ExportedEntry) sameAs(e *entry) bool {
	return e.flags&(versioned|negative|stub) == x.flags()&(versioned|negative) &&
		(!x.Versioned || x.Version == e.version) && e.sameValue(x.Value)
}

// isOutdated reports whether this node has seen a higher version in an event or a document.
func (x *ExportedEntry) isOutdated(e *entry) bool {
	return x.Versioned && x.Form == FormValue && x.Version < e.highestVersion()
}

// flags returns the flags of the imported entry.
func (x *ExportedEntry) flags() (f flags) {
	if x.Versioned {
		f |= versioned
	}
	if x.Form == FormAbsent {
		f |= negative
	}
	if x.Provisional {
		f |= provisional
	}
	if x.FromEvent {
		f |= fromEvent
	}
	if x.Invalidated {
		f |= invalidated
	}
	return f
}

// unshownAfter returns the flag unshown if the exporter has a higher version only from an event.
// The old entry may be nil.
func (x *ExportedEntry) unshownAfter(old *entry) flags {
	announced := x.FromEvent && x.Versioned || !x.isValid() && x.Unsettled && x.Floor > 0
	c := Change{Version: max(x.Version, x.Floor), Versioned: announced}
	return c.flagsAfter(old)
}

// addStub records that an item may exist whose value is unknown.
func (i *importTarget) addStub(old *entry, x *ExportedEntry) {
	s := i.store
	switch {
	case old == nil:
		e := &entry{
			floor: x.Floor, verified: i.start, expires: i.start.add(s.jitter(s.ttl())),
			hash: s.tenant.cache.hash(x.Key), flags: stub | x.unshownAfter(nil),
		}
		i.incomplete = !s.put(e.withPayload(payload{key: x.Key})) || i.incomplete
	case old.highestVersion() < x.Floor:
		e := old.with(invalidated|x.unshownAfter(old), unconfirmed)
		e.floor, e.generation = x.Floor, 0
		s.put(e)
	}
}

// addValue stores a value or an absence. It has no generation yet, so it is not known to be
// current.
func (i *importTarget) addValue(old *entry, x *ExportedEntry) {
	s := i.store
	e := i.newEntry(old, x)
	switch {
	case !e.has(provisional):
		s.observeProvisional(old)
	case x.Age > s.kind.ConfirmAfter && s.lag().maxLag > 0: // the origin may have contradicted it
		e.flags |= disputed
		s.keepSide(s.claims.byKey[x.Key], nil)
	}
	if !s.put(e) {
		i.incomplete = true
		return
	}
	if x.Current {
		i.current = append(i.current, e)
	}
	if e.has(provisional) {
		s.scheduleConfirm(x.Key, cmp.Or(s.kind.ConfirmAfter, recheckAfter))
	} else {
		s.confirmed(x.Key)
	}
}

// newEntry converts an exported entry. Its age counts from the start of the import, which is before
// the export, so it is never too low. It does not expire later than at the exporter.
func (i *importTarget) newEntry(old *entry, x *ExportedEntry) *entry {
	s, c := i.store, i.store.tenant.cache
	e := &entry{verified: i.agedStart(x.Age), hash: c.hash(x.Key), flags: x.flags()}
	e.flags |= x.unshownAfter(old)
	if x.Versioned {
		e.version = x.Version
	}
	ttl := s.ttl()
	if x.Form == FormAbsent {
		ttl = s.kind.NegativeTTL
	}
	e.floor = max(old.highestVersion(), x.Floor, e.version)
	e.expires = min(i.start.add(x.ExpiresIn), e.verified.add(s.jitter(ttl)))
	e.lag = lagSince(i.start.add(-x.Lag), c.clock.now())
	e = e.withPayload(payload{key: x.Key, value: x.Value, etag: x.ETag})
	if old != nil && old.verified > e.verified && !old.has(invalidated|provisional|fromEvent) &&
		!e.has(provisional|fromEvent) && x.sameAs(old) {
		e.verified, e.lag = old.verified, old.lag // verified later here
		// An entry in doubt may have missed the event for which the exporter's ends early.
		if !old.has(unsettled) && old.generation == i.generation {
			e.expires = old.expires
		}
	}
	if x.Unsettled {
		s.importedAt.Store(int64(i.start))
		s.limitEarly(e, i.start)
	}
	return e
}

// agedStart returns the instant that was the given age before the import began.
func (i *importTarget) agedStart(age time.Duration) instant {
	return i.start.add(-min(age, beforeStart/2))
}

// end ends the loads. If the export was consistent, its current entries are now known to be current
// here, too.
func (i *importJob) end(result ExportResult,
	err error) (imported []*Kind, oldest time.Duration, _ error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, target := range i.targets {
		defer target.release()
		switch {
		case err != nil:
		case target.store.isClosed():
			err = ErrClosed
		case target.overflow:
			err = ErrOverflow
		}
	}
	if err != nil || !result.Consistent {
		return nil, 0, err
	}
	for _, target := range i.targets {
		target.verifyCurrent()
		target.renew()
	}
	for _, k := range result.Kinds {
		if target := i.targets[k]; target != nil {
			imported = append(imported, k)
			target.adoptSchedule(&result)
		}
	}
	for _, k := range result.Complete {
		if target := i.targets[k.Kind]; target != nil {
			target.finishComplete(k)
		}
	}
	for _, k := range imported {
		oldest = max(oldest, i.targets[k].oldest)
	}
	return imported, oldest, nil
}

// sameList is about the error of an age that has traveled between two nodes.
const sameList = 100 * time.Millisecond

// adoptSchedule takes over the time of the exporter's list and of its second read. So this node
// reads the list in time if the exporter dies.
func (i *importTarget) adoptSchedule(result *ExportResult) {
	s := i.store
	if !s.kind.Listed {
		return
	}
	list := i.exportedList(result)
	var settleAt instant
	if list.Unsettled && s.lag().maxLag > 0 {
		settleAt = s.tenant.cache.clock.now().add(min(list.SettlesIn, s.lag().maxLag))
	}
	start := i.agedStart(list.Age)
	settles := s.schedule.settleAt != 0 && settleAt == 0
	if s.isListCurrent() && !settles && start.sub(s.schedule.readAt) < sameList {
		i.keepsOwn = true
		return
	}
	s.noteListed(i.generation, start, settleAt, nil)
	// The exporter may only have had a 304.
	s.growth.possible.Store(!s.kind.Bulk && !i.incomplete)
}

// exportedList returns the schedule of the kind. For an older exporter it follows from the entries.
func (i *importTarget) exportedList(result *ExportResult) ExportedList {
	k := i.store.kind
	for _, list := range result.Lists {
		if list.Kind == k {
			return list
		}
	}
	list := ExportedList{Age: i.oldest, Unsettled: i.unsettled, SettlesIn: i.store.lag().maxLag}
	for _, complete := range result.Complete {
		if complete.Kind == k {
			list.Age, list.Unsettled = complete.Age, complete.Unsettled
		}
	}
	return list
}

// verifyCurrent moves the entries that the exporter knows to be current into the generation in
// which the import began. It skips entries that have been replaced since, unless only by a
// lower event.
func (i *importTarget) verifyCurrent() {
	table := i.store.table.Load()
	for _, e := range i.current {
		at, found := table.slot(e.hash, e.key())
		n := table.slots[at].Load()
		if !found || n != e && (n.flags|unshown != e.flags|unshown|recheck || n.verified != e.verified) {
			continue
		}
		n = n.with(0, 0)
		n.generation = i.generation
		i.store.verifyAt(table, at, n)
	}
}

// finishComplete makes the store complete, unless an entry did not fit. It removes entries that the
// complete export did not contain, except those that this node has verified after the exporter's
// list read.
func (i *importTarget) finishComplete(k CompleteKind) {
	s, verified := i.store, i.agedStart(k.Age)
	i.oldest = k.Age
	own := s.complete.Load()
	hasOwn := own != nil && own.generation == i.generation
	// An unsettled list needs a second read, and may lack an item whose claim did not fit here.
	unusable := k.Unsettled && s.lag().maxLag > 0 &&
		(!s.isListUnsettled() || s.mayLack(i.forgotten, verified, false))
	if (i.keepsOwn && hasOwn) || unusable {
		return
	}
	if k.Unsettled {
		s.importedAt.Store(int64(i.start))
	}
	s.growth.reset(false)
	i.gap = k.Gap
	i.removeMissing(verified)
	if !s.anyInDoubt() {
		s.listGeneration.Store(uint64(i.generation))
	}
	i.complete(verified)
}
