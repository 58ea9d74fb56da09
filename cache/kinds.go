package cache

import (
	"cmp"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// Class decides how an entry is kept and how its reads fail.
type Class uint8

const (
	// Critical entries are set by events, loaded as lists, and evicted last. A critical entry is
	// never served after an event has announced a change of its value.
	Critical Class = iota
	// Reference entries are read on demand and invalidated by events.
	Reference
	// OnDemand values pass through and are never kept.
	OnDemand
)

// String returns the class as configuration and metrics spell it.
func (c Class) String() string {
	return [...]string{"critical", "reference", "on-demand"}[c]
}

// Kind describes a kind of data. Kinds are compared by pointer. A [Cache] gets all of its kinds in
// [Config.Kinds].
type Kind struct {
	// ID is the index of the kind in [Config.Kinds], or what [Cache.ReplaceKinds] has set.
	ID int
	// Name is the configured name, such as "credit-config".
	Name  string
	Class Class
	// TTL limits the time since an entry was last verified, with a jitter of ± 10 % (C10).
	TTL time.Duration
	// NegativeTTL is the TTL of an item that does not exist at the origin.
	NegativeTTL time.Duration
	// MaxStale is how long an entry may be served STALE after it was last known to be current, while
	// the origin is unreachable or too slow (C9).
	MaxStale time.Duration
	// ConfirmAfter is the delay from the first unversioned event for an entry to the origin read
	// that confirms it (C4). Zero means that the publisher guarantees the order of its events:
	// unversioned values are then never PROVISIONAL.
	ConfirmAfter time.Duration
	// Listed reports whether the origin has a list of a tenant's entries of this kind.
	Listed bool
	// ListOnly marks a kind without a route for single items. [Origin.Get] searches its list.
	ListOnly bool
	// Snapshot reports whether the pages of a list show one consistent state. Only then does a list
	// of several pages make the kind complete (C10).
	Snapshot bool
	// Bulk marks a critical kind that grows with the tenant, such as one with an entry for each user.
	// Its entries are evicted before those of other critical kinds, and never evict them.
	Bulk bool
	// NoEvents marks a kind whose changes nobody publishes. The bus proves nothing about it, so
	// [Config.MaxOutage] does not apply.
	NoEvents bool
	// OptionalEvents marks a kind whose changes may go unpublished, although it may have a topic. No
	// fence makes it current; see [ReadOptions.NeedsOrigin].
	OptionalEvents bool
	// NoLag marks a kind whose origin shows each change before its event, as the primary of a database
	// does. [Config.MaxLag] does not apply.
	NoLag bool
	// IsInput marks a kind that decisions read. Its events grant nothing by themselves (C4).
	IsInput bool
	// CheckEvents gives an event with a value and a version one origin read in the background, because
	// its transaction may have been rolled back. It needs [Config.MaxLag].
	CheckEvents bool
	// Restriction is a text that a value has if it withholds something, such as the exceptions of a
	// role. An event that would remove it only invalidates, because its publisher may send too few
	// fields. It may be empty.
	Restriction string
	// Relayed marks a kind whose changes come from the outbox of a database. [Cache.ProveCommits]
	// gives its proofs, and a doubt of a bus connection does not concern it.
	Relayed bool
	// Debited marks a kind that changes with most uses, such as a balance. Near caches may hear of a
	// Relayed change a moment later, together with its value. If the kind is a Reference, an event
	// is confirmed only when somebody asks for its item.
	Debited bool
	// HasTopics marks a kind with events on the bus. It matters only for a Relayed one.
	HasTopics bool
	// Items replaces the origin, unless it is nil. Such a kind is not Listed, and has NoEvents.
	Items *Items
	// Definition is a hash of the topics, expressions, and origin of the kind. Nodes exchange
	// entries only if their definitions are equal.
	Definition uint64
}

func (k *Kind) priority() table.Priority {
	switch {
	case k.Class != Critical:
		return table.Reference
	case k.Bulk:
		return table.Bulk
	}
	return table.Critical
}

// checkDelay returns the time between two checks of an item.
func (k *Kind) checkDelay() time.Duration { return cmp.Or(k.ConfirmAfter, late.MinRetry) }

// kindSet is the kinds of a cache. It is immutable.
//
// A kind has the same ID as the last one with the same name and class. So the counters of an ID
// belong to one series of the metrics, which never falls.
type kindSet struct {
	// byID contains removed kinds too. They are copies, so that no kind in use has their pointer.
	byID  []*Kind
	inUse []*Kind
	// reads has the counters of each ID. The next set takes them over.
	reads []*kindReads
	// criticalStale is the shortest MaxStale of the critical kinds in use.
	criticalStale time.Duration
	anyRelayed    bool // of the kinds in use
}

// defaultCriticalStale takes the place of criticalStale if no kind is critical.
const defaultCriticalStale = 5 * time.Minute

func criticalStale(kinds []*Kind) time.Duration {
	var limits []time.Duration
	for _, k := range kinds {
		if k.Class == Critical {
			limits = append(limits, k.MaxStale)
		}
	}
	if len(limits) == 0 {
		return defaultCriticalStale
	}
	return slices.Min(limits)
}

func anyRelayed(kinds []*Kind) bool {
	return slices.ContainsFunc(kinds, func(k *Kind) bool { return k.Relayed })
}

// has reports whether a kind is in use.
func (s *kindSet) has(k *Kind) bool { return k.ID < len(s.byID) && s.byID[k.ID] == k }

// cachedAs returns the cached kind in use with a name, or nil.
func (s *kindSet) cachedAs(name string) *Kind {
	for _, k := range s.inUse {
		if k.Name == name && k.Class != OnDemand {
			return k
		}
	}
	return nil
}

// replaced returns the next set, and the kinds in use in the order of next. An unchanged kind keeps
// its pointer. The others get their IDs.
func (s *kindSet) replaced(next []*Kind) (*kindSet, []*Kind) {
	n := &kindSet{byID: make([]*Kind, len(s.byID)), criticalStale: criticalStale(next)}
	n.anyRelayed = anyRelayed(next)
	for id, k := range s.byID {
		removed := *k
		n.byID[id] = &removed
	}
	inUse := slices.Clone(next)
	for i, k := range next {
		k.ID = slices.IndexFunc(s.byID, func(o *Kind) bool {
			return o.Name == k.Name && o.Class == k.Class
		})
		switch {
		case k.ID < 0:
			k.ID, n.byID = len(n.byID), append(n.byID, k)
		case *s.byID[k.ID] == *k:
			inUse[i], n.byID[k.ID] = s.byID[k.ID], s.byID[k.ID]
		default:
			n.byID[k.ID] = k
		}
	}
	n.inUse = slices.Clone(inUse)
	n.reads = growReads(s.reads, len(n.byID))
	return n, inUse
}

// ReplaceKinds replaces the kinds and returns those in use, in the order of next. A kind whose
// fields are all unchanged keeps its pointer and its entries. The entries of changed and removed
// kinds are freed. Their old pointers stay valid: reads go to the origin, and nothing is kept. A
// changed kind keeps what events have said about its items (C3).
//
// It sets the IDs of next, which nobody may use before it returns. All tenants must be in doubt
// from before the call until their channels are confirmed again (C1). Calls must not overlap.
func (c *Cache) ReplaceKinds(next []*Kind) []*Kind {
	kinds, inUse := c.kinds.Load().replaced(next)
	c.kinds.Store(kinds)
	c.metrics.addKinds(inUse)
	for _, a := range c.budget.Accounts() {
		t := tenantOf(a)
		t.mu.Lock()
		for s := range t.stores.all {
			if kinds.has(s.kind) {
				continue
			}
			t.retiredReads += s.reads.sum()
			carryover := s.carryover()
			t.stores.remove(s)
			if successor := kinds.cachedAs(s.kind.Name); successor != nil {
				t.inherit(successor, &carryover)
			}
		}
		t.mu.Unlock()
	}
	return inUse
}
