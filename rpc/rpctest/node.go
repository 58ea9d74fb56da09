package rpctest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/shardtest"
	"github.com/tenantry/tenantry/subscriber"
)

// The settings of each node, which are the defaults of the product.
const (
	Bound    = 4 * time.Second
	ProofTTL = 3 * time.Second
)

// Node is a running [shard.Node] that records its calls. A test can fix some of its answers, for
// states that would take a long story to reach: see [Node.Set], [Node.SetDescription],
// [Node.SetView], and OnWatch. It is safe for concurrent use.
type Node struct {
	*shard.Node

	Auditor *shard.Auditor
	// Wait runs at the start of each Read, without a lock. It may be nil.
	Wait func(ctx context.Context, e Entry)
	// OnWatch replaces Watch, but not the feeds of WatchMany. It may be nil.
	OnWatch func(ctx context.Context, kinds []string, from *shard.WatchPosition,
		send func(*shard.Update) error) error

	cache *cache.Cache
	bus   *bus
	table table

	mu           sync.Mutex
	reads        []Read
	cachedReads  []Read
	operations   []Operation
	activity     []shard.Activity
	descriptions map[string]shard.Description
	reasons      []string
	degraded     []string
	view         View
	ringChanged  chan struct{}
}

// Kinds returns the kinds of a new node. All have the definition 100.
func Kinds() []*cache.Kind {
	kinds := []*cache.Kind{
		{Name: "role", Class: cache.Critical, Listed: true},
		{Name: "user", Class: cache.Reference},
		{Name: "user-status", Class: cache.Critical, Listed: true, Bulk: true},
		{Name: "credit-config", Class: cache.Critical, Listed: true},
		{Name: "credit-balance", Class: cache.Reference},
		{Name: "plan", Class: cache.Critical},
		{Name: "config", Class: cache.Critical, Listed: true},
		{Name: "hierarchy", Class: cache.Reference},
		{Name: "history", Class: cache.OnDemand},
		{Name: "audit-log", Class: cache.OnDemand},
	}
	for i, k := range kinds {
		k.ID = i
		k.Definition = 100
		k.IsInput = decision.IsInput(k.Name)
		k.Debited = k.Name == decision.KindCreditBalance
		k.TTL = time.Hour
		k.NegativeTTL = time.Minute
		k.MaxStale = time.Minute
	}
	return kinds
}

// NewNode starts a node that runs until the end of the test. It is ready, and has no cluster.
func NewNode(t testing.TB) *Node {
	n, stop := StartNode()
	t.Cleanup(stop)
	return n
}

// StartNode is [NewNode] for an example.
func StartNode() (n *Node, stop func()) {
	n = &Node{descriptions: make(map[string]shard.Description), ringChanged: make(chan struct{})}
	n.view.Owns = func(string) bool { return true }
	kinds := Kinds()
	reader := origintest.New(&n.table, origin.Config{})
	n.cache = cachetest.New(cache.Config{
		Kinds: kinds, Origin: reader, Bound: Bound, ProofTTL: ProofTTL, Parse: parse, Widens: widens,
	})
	n.Node = shardtest.New(shard.Config{
		Kinds: kinds, Cache: n.cache, Limits: shard.Limits{ActivationsPerSecond: 1 << 20},
	})
	n.Auditor = shard.NewAuditor(n.Node, shard.AuditConfig{HasRoom: reader.HasRoom})
	n.bus = newBus(n.Node, n.cache)
	n.SetBus(n.bus)
	n.bus.handle(func() {}) // a node is ready only after its first proof

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, run := range []func(context.Context) error{n.bus.run, n.cache.Run, n.Run, n.Auditor.Run} {
		running.Go(func() { _ = run(ctx) }) // none of them can fail
	}
	return n, func() {
		cancel()
		running.Wait()
	}
}

func parse(kind string, value []byte) string { return string(decision.Parse(kind, value)) }

// widens compares two states under the settings of the preset crm.
func widens(kind string, before, after cache.Side) bool {
	settings := decision.Settings{Active: []string{"active"}}
	return settings.Widens(kind,
		decision.Item{Fields: decision.Fields(before.Parsed), Absent: before.Absent},
		decision.Item{Fields: decision.Fields(after.Parsed), Absent: after.Absent})
}

// Reload replaces the kinds.
func (n *Node) Reload(kinds []*cache.Kind) {
	n.bus.replace(func() { n.ReplaceKinds(n.cache.ReplaceKinds(kinds)) })
}

// ChangeKinds reloads the kinds of a new node, after a change of each.
func (n *Node) ChangeKinds(change func(*cache.Kind)) {
	kinds := Kinds()
	for _, k := range kinds {
		change(k)
	}
	n.Reload(kinds)
}

// Publish is [Node.Set] with an event, which has the value and the version of a FRESH answer.
func (n *Node) Publish(tenant, kind, key string, a cache.Answer) {
	n.Set(tenant, kind, key, a)
	if a.State != cache.Fresh {
		n.Announce(tenant, kind, key)
		return
	}
	change := subscriber.Change{Kind: kind, Key: key, Effect: subscriber.Set, Value: a.Value}
	if a.Absent {
		change.Effect = subscriber.Remove
	}
	n.deliver(&subscriber.Event{
		Tenant: tenant, Version: a.Version, Versioned: a.Versioned, Changes: []subscriber.Change{change},
	})
}

// Announce publishes an event without a value.
func (n *Node) Announce(tenant, kind, key string) {
	change := subscriber.Change{Kind: kind, Key: key, Effect: subscriber.Invalidate}
	n.deliver(&subscriber.Event{Tenant: tenant, Changes: []subscriber.Change{change}})
}

func (n *Node) deliver(e *subscriber.Event) { n.bus.handle(func() { n.Event(e) }) }

// LoseEvent makes the node notice a gap in the events of a tenant.
func (n *Node) LoseEvent(tenant string) { n.bus.handle(func() { n.Gap(tenant, "roles") }) }

// StopProofs makes the bus lose all further heartbeats.
func (n *Node) StopProofs() { n.bus.isSilent.Store(true) }

// Watch calls OnWatch, if there is one.
func (n *Node) Watch(ctx context.Context, tenant string, o shard.WatchOptions,
	send func(*shard.Update) error) error {
	if n.OnWatch != nil {
		return n.OnWatch(ctx, o.Kinds, o.From, send)
	}
	return n.Node.Watch(ctx, tenant, o, send)
}

// Activate activates tenants, as a request at another owner does. It waits until each is live, or
// has failed to load.
func (n *Node) Activate(tenants ...string) {
	for _, tenant := range tenants {
		n.Node.ReceiveActivity([]shard.Activity{{Tenant: tenant}})
		n.awaitLoad(tenant)
	}
}

func (n *Node) awaitLoad(tenant string) {
	for n.Holds(tenant) && n.State(tenant) != shard.Live {
		if n.Node.Describe(tenant).Load.Failures > 0 {
			return
		}
		<-time.After(time.Microsecond) // the node announces no state
	}
}

// SetDescription activates a tenant, and fixes what Describe says while it is active.
func (n *Node) SetDescription(d shard.Description) {
	n.Activate(d.Name)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.descriptions[d.Name] = d
}

// Describe prefers the text of [Node.SetDescription].
func (n *Node) Describe(tenant string) shard.Description {
	n.mu.Lock()
	d, ok := n.descriptions[tenant]
	n.mu.Unlock()
	if ok && n.Holds(tenant) {
		return d
	}
	return n.Node.Describe(tenant)
}

// SetReadiness makes the node not ready if there are reasons, or degraded.
func (n *Node) SetReadiness(reasons, degraded []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reasons = reasons
	n.degraded = degraded
}

// Readiness returns what [Node.SetReadiness] has set.
func (n *Node) Readiness() (ready bool, reasons, degraded []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.reasons) == 0, slices.Clone(n.reasons), slices.Clone(n.degraded)
}

// PublicReadiness returns the same texts as Readiness.
func (n *Node) PublicReadiness() (ready bool, reasons, degraded []string) { return n.Readiness() }

// Operation is a recorded change by an operator.
type Operation struct {
	What string // "invalidate" or "drop"
	Entry
}

// Invalidate records a call that has succeeded.
func (n *Node) Invalidate(tenant, kind, key string) (active bool, err error) {
	active, err = n.Node.Invalidate(tenant, kind, key)
	if err == nil {
		record(n, &n.operations, Operation{"invalidate", Entry{tenant, kind, key}})
	}
	return active, err
}

// Drop records the call.
func (n *Node) Drop(tenant string) (active bool) {
	record(n, &n.operations, Operation{"drop", Entry{Tenant: tenant}})
	return n.Node.Drop(tenant)
}

// ReceiveActivity records the call.
func (n *Node) ReceiveActivity(tenants []shard.Activity) {
	record(n, &n.activity, tenants...)
	n.Node.ReceiveActivity(tenants)
}

// Operations returns the changes by operators since the last call, in order.
func (n *Node) Operations() []Operation { return take(n, &n.operations) }

// ReceivedActivity returns the tenants of ReceiveActivity since the last call, in order.
func (n *Node) ReceivedActivity() []shard.Activity { return take(n, &n.activity) }

func record[T any](n *Node, list *[]T, calls ...T) {
	n.mu.Lock()
	defer n.mu.Unlock()
	*list = append(*list, calls...)
}

func take[T any](n *Node, list *[]T) []T {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := *list
	*list = nil
	return all
}
