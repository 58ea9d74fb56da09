package shard

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// ErrNotCached reports that entries of an on-demand kind cannot be invalidated, because
// they are never cached.
var ErrNotCached = errors.New("on-demand kinds are never cached")

// Description describes a tenant on this node. For a cold tenant, only State, BytesLimit,
// Preloaded, and Load are meaningful. Counters start with the activation.
type Description struct {
	Summary

	// InState is the time since the state changed.
	InState    time.Duration
	Generation uint64
	BytesLimit int64
	Watches    int
	// ProofAge is the age of the newest proof of the tenant's connection, if Proven is set.
	ProofAge time.Duration
	Proven   bool
	// Preloaded tenants are active from the start and never idle.
	Preloaded bool
	// Channels are the confirmed channels, sorted.
	Channels []string
	// Kinds are sorted by name.
	Kinds []KindDescription
	// Stats are the counters of the tenant. Kinds has the counters of each kind.
	Stats cache.Stats
	// Events counts the received events. RecentEvents are the last ones, the newest first.
	Events       uint64
	RecentEvents []Event
	Load         LoadDescription
	// Faults has recent faults of the tenant and of the whole node, the latest first.
	Faults []faults.Fault
}

// KindDescription describes one kind of a tenant.
type KindDescription struct {
	Name  string
	Class cache.Class
	cache.KindStats
}

// LoadDescription describes how the lists of a tenant are loaded.
type LoadDescription struct {
	// Age is the time since the load of the oldest list began; 0: no list is in memory.
	Age time.Duration
	// LastError is why the last attempt failed: a reason of [cache.FaultError], or "absent"
	// if the origin does not know the tenant. It is empty after a success.
	LastError string
	// Missing names the kinds to load.
	Missing []string
	// Failures counts the failed attempts in a row.
	Failures int
	// RetryIn is the time until the next attempt, if RetryScheduled is set. If the origin
	// does not know the tenant, it is the time until a read may activate it again.
	RetryIn        time.Duration
	RetryScheduled bool
}

// Summary describes a tenant in a list.
type Summary struct {
	Name    string
	State   State
	Entries int
	// Bytes is the used part of the memory budget.
	Bytes int64
	// Idle is the time since the last read, to about a second.
	Idle time.Duration

	// Doubtful reports that a list which somebody reads is of an older generation.
	Doubtful bool
	// Hits are the reads from memory, and Misses those that needed the origin.
	Hits, Misses uint64
	// ReadsPerSecond is set by [Node.Top] with [ByReads].
	ReadsPerSecond float64
	// OpenFaults is the number of faults that are not over. Only lists have it.
	OpenFaults int
}

// Describe describes a tenant without activating it. It visits every entry of the tenant.
func (n *Node) Describe(name string) Description {
	d := Description{
		Summary: Summary{Name: name}, BytesLimit: n.tenantBytes(name), Preloaded: n.preload[name],
		Faults: append(n.faults.Of(name), n.faults.Of("")...),
	}
	t := n.lookup(name)
	if t == nil {
		if left := n.unknown.remaining(name); left > 0 {
			d.Load = LoadDescription{LastError: "absent", RetryIn: left, RetryScheduled: true}
		}
		return d
	}
	now := n.Now()
	kinds := n.kinds.Load() // before the statistics, which then have all of them
	d.Stats, d.Generation, d.Channels = t.cache.Stats(), t.cache.Generation(), n.bus.Channels(name)
	d.Summary, d.Watches = t.summary(&d.Stats), int(t.watches.Load())
	d.Kinds = kinds.describe(d.Stats.Kinds)
	d.ProofAge, d.Proven = t.conn.proofAge(now)
	d.Load = t.describeLoad(kinds.listed, now)
	t.describe(&d, now)
	return d
}

func (s *kindSet) describe(stats []cache.KindStats) []KindDescription {
	kinds := make([]KindDescription, len(s.cached))
	for i, k := range s.cached {
		kinds[i] = KindDescription{k.Name, k.Class, stats[k.ID]}
	}
	slices.SortFunc(kinds, func(a, b KindDescription) int { return cmp.Compare(a.Name, b.Name) })
	return kinds
}

// describe adds the fields that mu guards.
func (t *tenant) describe(d *Description, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d.State, d.InState = t.state, now-t.stateSince
	d.RecentEvents = t.history.newestFirst(now)
	if t.history != nil {
		d.Events = t.history.total
	}
}

// describeLoad sums up the lists of a tenant.
func (t *tenant) describeLoad(listed []*cache.Kind, now time.Duration) (d LoadDescription) {
	for _, k := range listed {
		s := t.cache.ListState(k)
		if s.ReadAt != 0 {
			d.Age = max(d.Age, now-s.ReadAt)
		}
		if s.DueAt <= now || s.Failures > 0 {
			d.Missing = append(d.Missing, k.Name)
		}
		if s.Failures > d.Failures {
			d.LastError, d.Failures = errorReason(s.Err), s.Failures
			d.RetryIn, d.RetryScheduled = max(0, s.RetryAt-now), s.RetryAt != 0 && !s.Fetching
		}
	}
	return d
}

func (t *tenant) summary(stats *cache.Stats) Summary {
	s := Summary{
		Name: t.name, State: t.currentState(), Bytes: t.cache.Bytes(), Idle: t.cache.LastRead(),
		Doubtful: t.isDoubtful(),
	}
	for i := range stats.Kinds {
		k := &stats.Kinds[i]
		s.Entries += k.Entries
		s.Hits += k.Hits
		s.Misses += k.Misses
	}
	return s
}

// summarize describes a tenant in a list.
func (n *Node) summarize(t *tenant, stats *cache.Stats) Summary {
	s := t.summary(stats)
	for _, f := range n.faults.Of(t.name) {
		if !f.Over {
			s.OpenFaults++
		}
	}
	return s
}

// List returns a page of at most limit active tenants, sorted by name. It contains the
// tenants after the given name that begin with prefix and match. To get the next page,
// pass next as after. It is empty on the last page. A tenant that stays active is listed
// exactly once.
func (n *Node) List(after, prefix string, limit int,
	match func(tenant string) bool) (page []Summary, next string) {
	for t := range n.sorted.after(after, prefix) {
		if !match(t.name) {
			continue
		}
		if len(page) == limit {
			return page, page[limit-1].Name
		}
		stats := t.cache.Stats()
		page = append(page, n.summarize(t, &stats))
	}
	return page, ""
}

// Invalidate marks an entry as out of date; see [cache.Tenant.Discard]. The next read asks the
// origin, and the result of a read in progress is not cached. It reports whether the tenant is
// active. If not, there is nothing to invalidate. Errors: [*UnknownKindError], [ErrNotCached].
func (n *Node) Invalidate(tenant, kind, key string) (active bool, err error) {
	t, k, err := n.findCached(tenant, kind)
	if t != nil {
		t.cache.Discard(k, key)
	}
	return t != nil, err
}

// findCached returns a kind that has entries, and a tenant if it is active.
func (n *Node) findCached(name, kind string) (*tenant, *cache.Kind, error) {
	k, err := n.kinds.Load().find(kind)
	if err != nil {
		return nil, nil, err
	}
	if k.Class == cache.OnDemand {
		return nil, nil, ErrNotCached
	}
	return n.lookup(name), k, nil
}

// Drop deactivates a tenant and reports whether it was active. It also forgets that the
// origin does not know the tenant. Reads in progress are answered. The next read activates
// the tenant again. A preloaded tenant is activated at once. For 30 s, the tenant imports
// nothing that another node has read before the call.
func (n *Node) Drop(tenant string) (active bool) {
	n.dropped.add(strings.Clone(tenant))
	n.unknown.remove(tenant)
	t := n.lookup(tenant)
	if t == nil {
		return false
	}
	active = n.deactivate(t)
	if t.pinned {
		n.activate(tenant)
	}
	return active
}
