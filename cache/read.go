package cache

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// State tells how far an answer can be trusted (C0, C4, C9).
type State uint8

const (
	// Fresh answers are known to be current.
	Fresh State = iota
	// Provisional answers come from an event that the origin has not confirmed or contradicts, or
	// from memory while the origin fails; see [Config.MaxOutage] and [Cache.SetGrace].
	Provisional
	// Stale answers may be out of date.
	Stale
)

// String returns the state as the Tenantry-Freshness header spells it.
func (s State) String() string { return [...]string{"fresh", "provisional", "stale"}[s] }

// Source is the place that an answer came from.
type Source uint8

const (
	// SourceMemory is a value in memory that an origin read has verified.
	SourceMemory Source = iota
	// SourceEvent is a value in memory that an event has set.
	SourceEvent
	// SourcePeer is a value from another node.
	SourcePeer
	// SourceOrigin is a value that this read fetched from the origin, or revalidated there. It also
	// marks a value from memory after the origin has failed the waiting read.
	SourceOrigin
)

// Answer is the result of a read.
type Answer struct {
	// Value is the canonical JSON value. The cache shares the slice: do not modify it.
	Value []byte
	// Parsed is the result of [Config.Parse] for Value, if that is from memory. Otherwise it is empty.
	Parsed string
	State  State
	Source Source
	// Absent is set if the item does not exist. Value is then empty.
	Absent bool
	// StandsIn is set if the value is from memory because the origin fails, and is not in dispute. The
	// state is then never FRESH.
	StandsIn bool
	// Version is valid only if Versioned is set.
	Versioned bool
	Version   uint64
	// Age is the time since the value was last verified.
	Age time.Duration
	// AsOf is an instant at which the value was current, on the clock of [Cache.Now]: the start of
	// the verifying origin read, or the arrival of the event. It identifies the answer among all
	// answers of this node for the entry.
	AsOf time.Duration
	// ReadBy is an instant by which the value had been read or announced. An origin read that begins
	// later returns the same value or a newer one.
	ReadBy time.Duration
	// Silence is for how long the node may have missed changes of a value that stands in. It is at
	// least 1 ns, or 0 if that is unknown.
	Silence time.Duration
	// TTL is the time until the entry expires, or until its second read is due. It is 0 unless events
	// keep the value current: a copy would not learn of a change.
	TTL time.Duration
	// Origin is nil unless the origin contradicts the value or has yet to show what it grants, and the
	// read has [ReadOptions.BothSides]. The state is then never FRESH.
	Origin *Side

	Span
	// Earlier is nil, or for a decision the state before a span that has not settled. A yes that it
	// gives too is older than that span.
	Earlier *Side
}

// ReadOptions restrict the answers that a read accepts. The zero value accepts any.
type ReadOptions struct {
	// MaxAge limits the time since the value was verified. It is valid only if HasMaxAge is set. Zero
	// always reads the origin.
	MaxAge    time.Duration
	HasMaxAge bool
	// MinVersion rejects lower versions.
	MinVersion uint64
	// AsOf and ReadBy identify an earlier answer. The read rejects a value that may be older than
	// that answer: one whose origin read began before ReadBy, so that the two reads may have
	// overlapped, or one from an event of unknown order.
	AsOf, ReadBy time.Duration
	// Decision marks a read on which a yes or no depends. It treats every kind as critical: it never
	// gets a value that an event declared old, it has no soft timeout, and it accepts a STALE value no
	// longer than any critical kind does. While the origin contradicts an event, it waits for them to
	// agree, and then fails with [ErrBehind].
	Decision bool
	// BothSides lets a Decision go on in a dispute. The caller must say yes only if it would also say
	// so with [Answer.Origin].
	BothSides bool
	// NoActivation tells a node to leave an inactive tenant as it is, and to use [Cache.ReadThrough].
	NoActivation bool
	// Current asks for an answer that shows every change announced before this result of time.Now.
	// Such an answer is never STALE, and outlasts no outage. The zero time asks for none.
	Current time.Time
	// Fenced says that each of those changes has been applied, or has caused a doubt. A node sets it.
	// Otherwise only a later origin read counts.
	Fenced bool
	// Unordered says that the bus may have delivered those changes in another order than it
	// acknowledged them. The value of an unconfirmed event is then not current. A node sets it.
	Unordered bool
	// NeedsProof tells a node to fail a Current read that it cannot fence. It waits as long as
	// the context lasts, and reads a kind without events as usual.
	NeedsProof bool
	// RowsUnchanged tells a node to take a relayed kind as fenced, because the caller has peeked into
	// the outbox. The answer may then miss a change of the catalog, or a time that has passed.
	RowsUnchanged bool
	// OnlyPublished lets a Current read miss the unpublished changes of a kind with OptionalEvents.
	OnlyPublished bool
	// ExtendsSpan marks a Current read, or one with a MaxAge of 0, that no client has asked for. Any
	// fence will do for it.
	ExtendsSpan bool
	// HasOtherSource says that the caller can ask elsewhere if the origin fails. So it does not wait
	// for the probe of an open breaker.
	HasOtherSource bool
}

// hasBounds reports whether the read may reject a FRESH answer.
func (o *ReadOptions) hasBounds() bool {
	return o.HasMaxAge || o.MinVersion > 0 || o.AsOf > 0 || o.ReadBy > 0 || o.wantsCurrent()
}

// tooOld reports whether the origin's answer may precede MinVersion. An absence has no version. It
// is the latest state, unless it comes from an HTTP cache.
func (o *ReadOptions) tooOld(a *Answer, cached bool) bool {
	if a.Absent {
		return o.MinVersion > 0 && cached
	}
	return o.MinVersion > 0 && (!a.Versioned || a.Version < o.MinVersion)
}

// accept reports whether the options accept a value by the time of its verification.
func (o *ReadOptions) accept(verified, now instant) bool {
	if o.HasMaxAge && (now.Sub(verified) > o.MaxAge || o.MaxAge == 0) {
		return false
	}
	return verified >= instant(o.ReadBy) || verified == instant(o.AsOf)
}

// followsEvent reports whether the earlier answer came from an event without a version. An origin
// read that began later may still lack that change.
func (o *ReadOptions) followsEvent() bool {
	return o.AsOf > 0 && o.AsOf == o.ReadBy && o.MinVersion == 0
}

// acceptEntry reports whether the options accept the version and the age of an entry.
func (o *ReadOptions) acceptEntry(e *entry, now instant) bool {
	if o.MinVersion > 0 && (!e.Versioned || e.Version < o.MinVersion) {
		return false
	}
	if o.AsOf > 0 && e.Verified != instant(o.AsOf) {
		mayLackEvent := o.followsEvent() && e.AwaitsCheck()
		if e.IsUnconfirmed() || mayLackEvent {
			return false
		}
	}
	return o.accept(e.Verified, now)
}

// ErrTooOld means that the origin's own value has a lower version than the read's MinVersion. Retry
// later, or read without MinVersion.
var ErrTooOld = errors.New("the origin's value is older than the requested minimum version")

// UnavailableError means that the origin is unreachable and that memory has no value that may be
// served.
type UnavailableError struct {
	// RetryAfter is the suggested delay before the next try.
	RetryAfter time.Duration
	// Err is the fault of the origin read.
	Err error
	// KnowsChange is set if the node knows of a change that another node's value may lack, unless that
	// is FRESH.
	KnowsChange bool
	// ChangeAge is for how long the node has known of that change, at least.
	ChangeAge time.Duration
}

func (e *UnavailableError) Error() string { return "no usable value: " + e.Err.Error() }

// Unwrap returns the fault of the origin read.
func (e *UnavailableError) Unwrap() error { return e.Err }

// Read returns the value of a key. It reads the origin if memory has no suitable answer. An item
// that does not exist is an answer, not an error.
//
// Errors: [*UnavailableError] if neither memory nor the origin has an answer (C9), [ErrTooOld], or
// the error of ctx.
func (t *Tenant) Read(ctx context.Context, kind *Kind, key string,
	o ReadOptions) (a Answer, err error) {
	if kind.Items != nil {
		return t.readItem(kind, key, &o)
	}
	if kind.Class == OnDemand {
		return t.cache.ReadThrough(ctx, t.name, kind, key, o)
	}
	isHit := false
	if s := t.stores.get(kind); s != nil {
		o.Fenced = o.Fenced && !s.mayLackEvent(key)
		isHit = s.read(key, &o, &a)
	}
	if !isHit {
		m := &miss{tenant: t, kind: kind, key: key, options: o, arrival: t.cache.clock.Now()}
		a, err = m.read(ctx)
	}
	if o.Decision {
		t.addEarlier(kind, key, &a)
	}
	return a, err
}

// ReadCached is [Tenant.Read] without the origin. It reports whether memory has an answer.
func (t *Tenant) ReadCached(kind *Kind, key string, o ReadOptions) (a Answer, ok bool) {
	if kind.Items != nil {
		a, err := t.readItem(kind, key, &o)
		return a, err == nil
	}
	o.Fenced = false // mayLackEvent would take a lock
	if s := t.stores.get(kind); s != nil && kind.Class != OnDemand {
		ok = s.read(key, &o, &a)
	}
	if o.Decision {
		t.addEarlier(kind, key, &a)
	}
	return a, ok
}

// read reads memory without a lock. It fills the caller's answer in place, because a copy would
// take as long as the search for the entry.
func (s *store) read(key string, o *ReadOptions, a *Answer) bool {
	t := s.tenant
	start := s.reads.begin(&t.cache.clock)
	proof := s.bus.lastProof() // before the value; see isProven
	hash := t.cache.budget.Hash(key)
	e, isOwn := s.table.Lookup(hash, key)
	now := t.cache.clock.Now()
	t.touch(now)
	if !isOwn && s.list.Growth.IsPossible() {
		s.list.needCompleteness()
	}
	if !s.isKnownCurrent(e, o, proof, now) {
		return false
	}
	a.fill(e, now)
	a.TTL, a.Span = s.copyTTL(e, proof, now), s.span(e, proof, now)
	if isOwn {
		s.table.MarkRead(e)
		if s.kind.checksOnDemand() {
			s.noteAsked(e, now)
		}
		if s.isAging(e, now) {
			rereader{s}.planRefresh(e, now)
		}
	}
	s.reads.countHit(a.Absent, start, now)
	if bit, ok := t.cache.observation.wants(s, hash); ok {
		t.cache.observation.report(s, key, bit)
	}
	return true
}

// Peek returns a FRESH or PROVISIONAL value from memory. It does not count as a read, and it has no
// influence on eviction, refreshes, or [Tenant.LastRead].
func (t *Tenant) Peek(kind *Kind, key string) (a Answer, ok bool) {
	s := t.stores.get(kind)
	if s == nil {
		return a, false
	}
	return s.readUncounted(key, &ReadOptions{})
}

func (s *store) readUncounted(key string, o *ReadOptions) (a Answer, ok bool) {
	proof := s.bus.lastProof()
	e := s.lookup(key)
	now := s.now()
	if !s.isKnownCurrent(e, o, proof, now) {
		return a, false
	}
	a.fill(e, now)
	a.TTL, a.Span = s.copyTTL(e, proof, now), s.span(e, proof, now)
	return a, true
}

// lookup returns the entry of a key, or else the one that stands for all missing keys, or nil.
func (s *store) lookup(key string) *entry {
	e, _ := s.table.Lookup(s.tenant.cache.budget.Hash(key), key)
	return e
}

// copyTTL returns how long a copy of an entry may be kept. It ends when a check is overdue. It ends
// as soon as a second read is due, because this node may be gone by then.
func (s *store) copyTTL(e *entry, proof, now instant) time.Duration {
	end := e.Expires
	switch {
	case !s.isProven(e.Generation, proof, now):
		return 0
	case e.Next == due.None:
	case e.Next == due.List:
		end = min(end, e.Due())
	case s.isEarly(e):
		end = min(end, s.overdueAt(e), s.secondReadsAt())
	default:
		end = min(end, s.overdueAt(e))
	}
	return max(0, end.Sub(now))
}

// fill fills a zero answer with an entry, as FRESH or PROVISIONAL, and without a TTL.
func (a *Answer) fill(e *entry, now instant) {
	if !e.Absent {
		a.Value, a.Parsed = e.Value(), e.Parsed()
	}
	a.Absent, a.Version, a.Versioned = e.Absent, e.Version, e.Versioned
	a.Age, a.AsOf = now.Sub(e.Verified), time.Duration(e.Verified)
	a.ReadBy = time.Duration(min(e.ReadBy(), now))
	if e.IsUnconfirmed() {
		a.State = Provisional
	}
	if e.Source == table.FromEvent {
		a.Source = SourceEvent
	}
}

// ReadThrough reads the origin and keeps nothing. It serves on-demand kinds and tenants that are
// not active on this node. It returns the same errors as [Tenant.Read].
func (c *Cache) ReadThrough(ctx context.Context, tenant string, kind *Kind, key string,
	o ReadOptions) (Answer, error) {
	if kind.Items != nil {
		return c.readItem(tenant, kind, key, &o, c.clock.Now())
	}
	a, err := c.readUncached(ctx, tenant, kind, key, &o)
	c.CountPassthrough(kind, err)
	return a, err
}

func (c *Cache) readUncached(ctx context.Context, tenant string, kind *Kind, key string,
	o *ReadOptions) (Answer, error) {
	if refusal := c.probeAlone(ctx, tenant, itemKey{kind, key}, o); refusal != nil {
		return Answer{}, &UnavailableError{RetryAfter: retryAfter(refusal), Err: refusal}
	}
	request := c.newItemRequest(demand.Item)
	doc, err := request.get(ctx, tenant, itemKey{kind, key}, "")
	if errors.Is(err, ErrAbsent) {
		err = cmp.Or(c.routes.checkStranger(tenant, kind), err)
	}
	r, err := newResult(key, &doc, err, request.sentAt)
	switch {
	case err != nil && ctx.Err() != nil:
		return Answer{}, ctx.Err()
	case err != nil:
		return Answer{}, &UnavailableError{RetryAfter: retryAfter(err), Err: err}
	}
	a := r.answer()
	if o.tooOld(&a, r.cached) {
		return Answer{}, ErrTooOld
	}
	now := c.clock.Now()
	a.Age, a.ReadBy = now.Sub(r.start), time.Duration(now)
	a.Span = spanOfRead(kind, &a)
	if a.Age > c.cfg.Bound && !o.wantsCurrent() {
		a.State = Stale
	}
	if err := c.checkAge(kind, &a, o, r.cached); err != nil {
		return Answer{}, &UnavailableError{RetryAfter: defaultRetryAfter, Err: err}
	}
	return a, nil
}
