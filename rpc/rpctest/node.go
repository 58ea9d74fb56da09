package rpctest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// Node is a fake that answers from a table and records its calls. It implements rpc.Node and
// rpc.Readiness, and is safe for concurrent use. The zero value has no entries, is ready, and
// has no cluster.
type Node struct {
	Alone

	// Wait runs at the start of each Read, without a lock. It may be nil.
	Wait func(ctx context.Context, e Entry)
	// OnWatch serves Watch. Default: it sends one proof.
	OnWatch func(ctx context.Context, kinds []string, from *shard.WatchPosition,
		send func(*shard.Update) error) error
	// Live replaces OnWatch by watches that last, and prove ten times per second. Clients may then
	// keep the fresh answers that have a TTL. [Node.Publish] tells them of changes.
	Live bool
	// Clock is the result of Now.
	Clock time.Duration

	watches sync.Map // its keys are the *liveWatch

	mu          sync.Mutex
	answers     map[Entry]result
	reads       []Read
	cachedReads []Read
	reasons     []string
	degraded    []string
	tenants     map[string]shard.Description
	operations  []Operation
	view        *View // nil: there is no cluster
	ringChanged chan struct{}
	activity    []shard.Activity
}

// Entry names an entry.
type Entry struct{ Tenant, Kind, Key string }

// Read is a recorded read.
type Read struct {
	Entry
	Options cache.ReadOptions
}

type result struct {
	answer cache.Answer
	err    error
}

// Set sets the answer for an entry.
func (n *Node) Set(tenant, kind, key string, a cache.Answer) {
	n.set(Entry{tenant, kind, key}, result{answer: a})
}

// Fail sets the error for an entry.
func (n *Node) Fail(tenant, kind, key string, err error) {
	n.set(Entry{tenant, kind, key}, result{err: err})
}

func (n *Node) set(e Entry, r result) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.answers == nil {
		n.answers = make(map[Entry]result)
	}
	n.answers[e] = r
}

// Read returns the answer from the table. An entry that is not there is absent.
func (n *Node) Read(ctx context.Context, tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	e := Entry{tenant, kind, key}
	if n.Wait != nil {
		n.Wait(ctx, e)
	}
	if err := ctx.Err(); err != nil {
		return cache.Answer{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reads = append(n.reads, Read{e, o})
	r, ok := n.answers[e]
	if !ok {
		return cache.Answer{Absent: true, Source: cache.SourceOrigin}, nil
	}
	return r.answer, r.err
}

// ReadCached returns the answer from the table, unless its source is the origin.
func (n *Node) ReadCached(tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, bool, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := Entry{tenant, kind, key}
	n.cachedReads = append(n.cachedReads, Read{e, o})
	r, ok := n.answers[e]
	return r.answer, ok && r.err == nil && r.answer.Source != cache.SourceOrigin, nil
}

// Watch calls OnWatch.
func (n *Node) Watch(ctx context.Context, tenant string, o shard.WatchOptions,
	send func(*shard.Update) error) error {
	if n.Live {
		return n.watchLive(ctx, tenant, send)
	}
	if n.OnWatch == nil {
		return send(&shard.Update{Proven: true})
	}
	return n.OnWatch(ctx, o.Kinds, o.From, send)
}

// Publish sets the answer for an entry, and sends the change to the watches of a live node.
func (n *Node) Publish(tenant, kind, key string, a cache.Answer) {
	n.Set(tenant, kind, key, a)
	n.Send(tenant, shard.Update{
		Change: &cache.KeyChange{Kind: &cache.Kind{Name: kind}, Key: key}, Value: &a,
	})
}

// Send sends an update, such as a reset, to the watches of a tenant at a live node.
func (n *Node) Send(tenant string, u shard.Update) {
	for v := range n.watches.Range {
		if w := v.(*liveWatch); w.tenant == tenant {
			select {
			case w.updates <- u:
			case <-w.ended:
			}
		}
	}
}

type liveWatch struct {
	tenant  string
	updates chan shard.Update
	ended   chan struct{}
}

func (n *Node) watchLive(ctx context.Context, tenant string, send func(*shard.Update) error) error {
	w := &liveWatch{tenant, make(chan shard.Update), make(chan struct{})}
	defer close(w.ended)
	n.watches.Store(w, nil)
	defer n.watches.Delete(w)
	proofs := time.NewTicker(100 * time.Millisecond)
	defer proofs.Stop()
	for u := (shard.Update{Proven: true}); ; {
		if err := send(&u); err != nil {
			return err
		}
		select {
		case u = <-w.updates:
		case <-proofs.C:
			u = shard.Update{Proven: true}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Keys returns all keys of the table in one page. The kind "user" is incomplete.
func (n *Node) Keys(tenant, kind string, _ uint64, _ int) (keys []string, next uint64, ok bool,
	err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for e, r := range n.answers {
		if e.Tenant == tenant && e.Kind == kind && r.err == nil && !r.answer.Absent {
			keys = append(keys, e.Key)
		}
	}
	slices.Sort(keys)
	return keys, 0, kind != "user", nil
}

// Reads returns the calls of Read since the last call, in order.
func (n *Node) Reads() []Read { return take(n, &n.reads) }

// CachedReads returns the calls of ReadCached since the last call, in order.
func (n *Node) CachedReads() []Read { return take(n, &n.cachedReads) }

func take[T any](n *Node, list *[]T) []T {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := *list
	*list = nil
	return all
}

// Now returns Clock.
func (n *Node) Now() time.Duration { return n.Clock }

// SetReadiness makes the node not ready if there are reasons, or degraded.
func (n *Node) SetReadiness(reasons, degraded []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reasons, n.degraded = reasons, degraded
}

// Readiness returns what [Node.SetReadiness] has set.
func (n *Node) Readiness() (ready bool, reasons, degraded []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.reasons) == 0, n.reasons, n.degraded
}

// Operation is a recorded change by an operator.
type Operation struct {
	What string // "invalidate" or "drop"
	Entry
}

// Operations returns the changes since the last call, in order.
func (n *Node) Operations() []Operation { return take(n, &n.operations) }

// Activate makes a tenant active.
func (n *Node) Activate(d shard.Description) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tenants == nil {
		n.tenants = make(map[string]shard.Description)
	}
	n.tenants[d.Name] = d
}

// Member describes the node. A node that is not ready is leaving.
func (n *Node) Member() shard.Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := shard.Member{State: shard.Ready, BusLive: len(n.degraded) == 0, ActiveTenants: len(n.tenants)}
	if len(n.reasons) > 0 {
		m.State = shard.Leaving
	}
	return m
}

// Describe describes a tenant. It is cold unless [Node.Activate] has made it active.
func (n *Node) Describe(tenant string) shard.Description {
	n.mu.Lock()
	defer n.mu.Unlock()
	if d, ok := n.tenants[tenant]; ok {
		return d
	}
	return shard.Description{Summary: shard.Summary{Name: tenant}}
}

// List lists the active tenants.
func (n *Node) List(after, prefix string, limit int,
	match func(tenant string) bool) (page []shard.Summary, next string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(n.tenants)) {
		if name <= after || !strings.HasPrefix(name, prefix) || !match(name) {
			continue
		}
		if len(page) == limit {
			return page, page[limit-1].Name
		}
		page = append(page, n.tenants[name].Summary)
	}
	return page, ""
}

// Top returns the tenants with the most memory, for any order.
func (n *Node) Top(_ context.Context, _ shard.Order, prefix string, limit int,
	match func(tenant string) bool) []shard.Summary {
	all, _ := n.List("", prefix, len(n.tenants), match)
	slices.SortStableFunc(all, func(a, b shard.Summary) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return all[:min(limit, len(all))]
}

// Invalidate records the call. The kind "none" is unknown, and "history" is on-demand.
func (n *Node) Invalidate(tenant, kind, key string) (active bool, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch kind {
	case "none":
		return false, &shard.UnknownKindError{Kind: kind, Known: []string{"role", "user"}}
	case "history":
		return false, shard.ErrNotCached
	}
	n.operations = append(n.operations, Operation{"invalidate", Entry{tenant, kind, key}})
	_, active = n.tenants[tenant]
	return active, nil
}

// Drop records the call and deactivates the tenant.
func (n *Node) Drop(tenant string) (active bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.operations = append(n.operations, Operation{"drop", Entry{Tenant: tenant}})
	_, active = n.tenants[tenant]
	delete(n.tenants, tenant)
	return active
}

// View is a cluster as one node sees it, right or wrong.
type View struct {
	// Owns reports whether the node owns a tenant. Default: it owns none.
	Owns func(tenant string) bool
	// Others are the other owners of every tenant.
	Others []shard.Peer
	// Peers are the other members.
	Peers []shard.Peer
	// Ring and Members are the ring and its members.
	Ring    *ring.Ring
	Members []shard.Peer
}

// SetView changes what the node sees of its cluster.
func (n *Node) SetView(v View) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.view = &v; n.ringChanged != nil {
		close(n.ringChanged)
		n.ringChanged = nil
	}
}

func (n *Node) currentView() *View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

// Owns answers from the view. Without a view, the node owns all tenants.
func (n *Node) Owns(tenant string) bool {
	v := n.currentView()
	return v == nil || v.Owns != nil && v.Owns(tenant)
}

// OtherOwners returns View.Others.
func (n *Node) OtherOwners(string) []shard.Peer {
	if v := n.currentView(); v != nil {
		return v.Others
	}
	return nil
}

// PossibleHolders returns View.Others.
func (n *Node) PossibleHolders(tenant string) []shard.Peer { return n.OtherOwners(tenant) }

// Peers returns View.Peers.
func (n *Node) Peers() []shard.Peer {
	if v := n.currentView(); v != nil {
		return v.Peers
	}
	return nil
}

// Ring returns the ring of the view. Changed is closed at the next [Node.SetView].
func (n *Node) Ring() (r *ring.Ring, members []shard.Peer, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ringChanged == nil {
		n.ringChanged = make(chan struct{})
	}
	if n.view == nil {
		return nil, nil, n.ringChanged
	}
	return n.view.Ring, n.view.Members, n.ringChanged
}

// ReceiveActivity records the tenants.
func (n *Node) ReceiveActivity(tenants []shard.Activity) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.activity = append(n.activity, tenants...)
}

// ReceivedActivity returns the tenants of ReceiveActivity since the last call, in order.
func (n *Node) ReceivedActivity() []shard.Activity { return take(n, &n.activity) }

// Alone implements rpc.Node for a node without a cluster and without entries. Embed it, and
// define the methods that a test needs.
type Alone struct{}

// Read returns an absent item.
func (Alone) Read(context.Context, string, string, string,
	cache.ReadOptions) (cache.Answer, error) {
	return cache.Answer{Absent: true}, nil
}

// ReadCached finds nothing.
func (Alone) ReadCached(string, string, string,
	cache.ReadOptions) (a cache.Answer, ok bool, err error) {
	return a, false, nil
}

// Now returns one hour.
func (Alone) Now() time.Duration { return time.Hour }

// Definition knows no kind.
func (Alone) Definition(string) (d shard.KindVersion, ok bool) { return d, false }

// Watch returns [shard.ErrNotHeld].
func (Alone) Watch(context.Context, string, shard.WatchOptions, func(*shard.Update) error) error {
	return shard.ErrNotHeld
}

// Keys knows no kind completely.
func (Alone) Keys(string, string, uint64, int) (keys []string, next uint64, ok bool, err error) {
	return nil, 0, false, nil
}

// Owns returns true.
func (Alone) Owns(string) bool { return true }

// OtherOwners returns none.
func (Alone) OtherOwners(string) []shard.Peer { return nil }

// Holds returns false.
func (Alone) Holds(string) bool { return false }

// PreviousHolders returns none.
func (Alone) PreviousHolders(string) []shard.Peer { return nil }

// PossibleHolders returns none.
func (Alone) PossibleHolders(string) []shard.Peer { return nil }

// Peers returns none.
func (Alone) Peers() []shard.Peer { return nil }

// Ring returns no ring. The ring never changes.
func (Alone) Ring() (*ring.Ring, []shard.Peer, <-chan struct{}) { return nil, nil, nil }

// Member returns an empty description.
func (Alone) Member() (m shard.Member) { return m }

// Describe returns an empty description.
func (Alone) Describe(string) (d shard.Description) { return d }

// List returns no tenants.
func (Alone) List(string, string, int, func(string) bool) (page []shard.Summary, next string) {
	return nil, ""
}

// Top returns no tenants.
func (Alone) Top(context.Context, shard.Order, string, int,
	func(string) bool) []shard.Summary {
	return nil
}

// Invalidate does nothing.
func (Alone) Invalidate(string, string, string) (active bool, err error) { return false, nil }

// Drop does nothing.
func (Alone) Drop(string) (active bool) { return false }

// ReceiveActivity does nothing.
func (Alone) ReceiveActivity([]shard.Activity) {}

// Peek finds nothing.
func (Alone) Peek(string, shard.KindVersion, string) (a cache.Answer, ok bool) { return a, false }

// Export returns [shard.ErrNotHeld].
func (Alone) Export(context.Context, shard.ExportRequest, []shard.KindVersion, int,
	shard.ExportWriter) (cache.ExportResult, error) {
	return cache.ExportResult{}, shard.ErrNotHeld
}

// TakeOver activates nothing.
func (Alone) TakeOver(_ string, tenants []shard.Activity) []shard.State {
	return make([]shard.State, len(tenants))
}

// ActiveTenants passes nothing to the function.
func (Alone) ActiveTenants(func([]shard.Activity) error) error { return nil }

// PublicReadiness returns the same texts as Readiness.
func (n *Node) PublicReadiness() (ready bool, reasons, degraded []string) { return n.Readiness() }
