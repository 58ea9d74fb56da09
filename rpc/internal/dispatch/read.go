package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// Node is this node: its cache, and its view of the nodes that have a tenant.
type Node interface {
	cacheReader
	tenantLocator
	// Describe describes a tenant without activating it.
	Describe(tenant string) shard.Description
}

type cacheReader interface {
	// Read returns an entry from memory or from the origin. An absent item is an answer.
	//
	// Errors: *shard.UnknownKindError, shard.ErrTenantLimit, cache.ErrTooOld,
	// *cache.UnavailableError, and the errors of ctx.
	Read(ctx context.Context, tenant, kind, key string, o cache.ReadOptions) (cache.Answer, error)
	// ReadCached returns an entry from memory. It returns ok false without one, and activates
	// the tenant.
	//
	// Errors: *shard.UnknownKindError.
	ReadCached(tenant, kind, key string, o cache.ReadOptions) (a cache.Answer, ok bool, err error)
	// Now is the clock of [cache.Answer.AsOf].
	Now() time.Duration
	// Definition returns how this node defines a kind. It returns ok false for an unknown
	// or on-demand kind.
	Definition(kind string) (d shard.KindVersion, ok bool)
	// Watch sends the changes of a tenant; see [shard.Node.Watch].
	Watch(ctx context.Context, tenant string, o shard.WatchOptions,
		send func(*shard.Update) error) error
	// Keys returns a page of the items of a kind, and the cursor of the next page or 0. It returns ok
	// false if this node does not have all of them in memory.
	//
	// Errors: *shard.UnknownKindError, shard.ErrNotCached.
	Keys(tenant, kind string, cursor uint64, count int) (keys []string, next uint64, ok bool,
		err error)
}

type tenantLocator interface {
	// Owns reports whether this node is an owner of a tenant.
	Owns(tenant string) bool
	// OtherOwners returns the other owners of a tenant, the primary first.
	OtherOwners(tenant string) []shard.Peer
	// Holds reports whether a tenant is active on this node, owned or not.
	Holds(tenant string) bool
	// PreviousHolders returns the nodes that may still hold a tenant that this node is
	// loading. It returns none once the tenant is current here.
	PreviousHolders(tenant string) []shard.Peer
}

// Config configures a [Dispatcher]. Only Node is required.
type Config struct {
	Node Node
	// Peers calls the other nodes. Default: this node is alone.
	Peers *peers.Peers
	// Name is the name of the node, and Epoch returns the epoch of its ring. Default: 0.
	Name  string
	Epoch func() uint64
	// Settings returns the settings of decisions. Default: the zero value.
	Settings func() decision.Settings
	// Bound is coherence.bound. Default: callers share no origin reads outside of the cache.
	Bound time.Duration
	// Rates limits the requests of tenants. Default: no limits.
	Rates *limit.Rates
	// OriginConcurrency bounds the batches of a tenant; see [limit.NewBatches]. Default: no bound.
	OriginConcurrency func(tenant string) int
	Registerer        prometheus.Registerer
}

// Dispatcher finds the answer to a read: on this node, on another, or at the origin.
type Dispatcher struct {
	node        Node
	peers       peerReader // nil: this node is alone
	name        string
	epoch       func() uint64
	processID   uint64
	rates       *limit.Rates
	batches     *limit.Batches // nil: no bound
	definitions *definition.Source
	shared      *sharedReads
	answers     answerCounters
}

// definer is a [Node] that tells its definitions.
type definer interface{ Definitions() shard.Definitions }

var _ definer = (*shard.Node)(nil)

// New returns the dispatcher of a node.
func New(cfg Config) *Dispatcher {
	if cfg.Epoch == nil {
		cfg.Epoch = func() uint64 { return 0 }
	}
	if cfg.Settings == nil {
		cfg.Settings = func() decision.Settings { return decision.Settings{} }
	}
	kinds := func() shard.Definitions { return shard.Definitions{} }
	if n, ok := cfg.Node.(definer); ok {
		kinds = n.Definitions
	}
	d := &Dispatcher{
		node: cfg.Node, name: cfg.Name, epoch: cfg.Epoch, processID: newProcessID(), rates: cfg.Rates,
		definitions: definition.NewSource(kinds, cfg.Settings),
		shared:      &sharedReads{period: cfg.Bound / 4},
		answers:     newAnswerCounters(cfg.Registerer),
	}
	if cfg.Peers != nil {
		d.peers = cfg.Peers
	}
	if cfg.OriginConcurrency != nil {
		d.batches = limit.NewBatches(cfg.OriginConcurrency)
	}
	return d
}

// Definitions returns the definitions of this node.
func (d *Dispatcher) Definitions() definition.Set { return d.definitions.Current() }

// IsLocal reports whether this node reads a tenant itself.
func (d *Dispatcher) IsLocal(tenant string) bool { return d.peers == nil || d.node.Owns(tenant) }

// Admit checks that the caller may read a tenant, and that n more requests are within the limit of
// the tenant. Another node has already counted the requests that it forwards.
func (d *Dispatcher) Admit(ctx context.Context, tenant string, n int) error {
	if err := request.AuthorizeTenant(ctx, tenant, auth.ScopeRead); err != nil {
		return err
	}
	if request.IsForwarded(ctx) {
		return nil
	}
	return d.rates.Take(tenant, n)
}

// Result is the answer to a read, from this node or from another.
type Result struct {
	cache.Answer
	Remote *PeerAnswer // nil: this node answered
}

// IsCached reports whether the value shares its memory with the cache of this node.
func (r *Result) IsCached() bool { return r.Remote == nil && r.Source != cache.SourceOrigin }

// Get checks and authorizes a read of one entry, and reads it. Field is the name of the key
// in the request. An absent item is an error.
func (d *Dispatcher) Get(ctx context.Context, k request.Key, field string,
	req BoundedRequest) (Result, error) {
	b, err := d.AdmitRead(ctx, k, field, req)
	if err != nil {
		return Result{}, err
	}
	return d.ReadExisting(ctx, k, b)
}

// AdmitRead checks and admits a read of one entry, and returns its bounds.
func (d *Dispatcher) AdmitRead(ctx context.Context, k request.Key, field string,
	req BoundedRequest) (Bounds, error) {
	if err := k.Validate(field); err != nil {
		return Bounds{}, err
	}
	if err := d.Admit(ctx, k.Tenant, 1); err != nil {
		return Bounds{}, err
	}
	return ParseBounds(req.GetMaxAge(), req.GetMinVersion(), req.GetAfter(), k)
}

// ReadExisting reads like Read, but an absent item is an error.
func (d *Dispatcher) ReadExisting(ctx context.Context, k request.Key, b Bounds) (Result, error) {
	res, err := d.Read(ctx, k, b)
	if err == nil && res.Absent {
		err = request.Absent(k, d.Freshness(k, &res))
	}
	return res, err
}

// Read returns an entry. The caller has checked and authorized the request. An absent item is an
// answer, not an error. A forwarded call is never forwarded again (C8). Large values for clients
// wait for room; see [limit.Responses].
func (d *Dispatcher) Read(ctx context.Context, k request.Key, b Bounds) (Result, error) {
	forwarded := request.IsForwarded(ctx)
	res, err := d.read(ctx, k, b, !forwarded)
	if err == nil && len(res.Value) > limit.SmallValue && !forwarded {
		err = limit.CallFromContext(ctx).Reserve(ctx, k.Tenant, len(res.Value), res.IsCached())
	}
	if err == nil && !forwarded {
		d.answers.count(&res.Answer)
	}
	return res, err
}

// AdmitsAll reports whether this node has a tenant, and the caller may read it without a limit.
func (d *Dispatcher) AdmitsAll(ctx context.Context, tenant string) bool {
	return !d.rates.Limits(tenant) && d.HasTenant(tenant) && d.Admit(ctx, tenant, 1) == nil
}

// ReadSmall fills res with an entry that can be answered at once: it is in the memory of this node,
// and it is small. Otherwise it returns false, and [Dispatcher.Read] has the answer or the error.
// The bounds may be nil.
//
// The read activates the tenant. So the caller first checks [Dispatcher.HasTenant], once for any
// number of reads that arrive together.
func (d *Dispatcher) ReadSmall(k *request.Key, b *Bounds, res *Result) (ok bool) {
	if b == nil {
		res.Answer, ok, _ = d.node.ReadCached(k.Tenant, k.Kind, k.Key, cache.ReadOptions{})
		res.Remote = nil
	} else {
		*res, ok, _ = d.ReadCached(*k, *b)
	}
	if !ok || len(res.Value) > limit.SmallValue {
		return false
	}
	d.answers.count(&res.Answer)
	return true
}

// ReadCached returns an entry from the memory of this node. It returns ok false without one, and
// never waits.
func (d *Dispatcher) ReadCached(k request.Key, b Bounds) (res Result, ok bool, err error) {
	opts, err := d.readOptions(k, b)
	if err != nil {
		return Result{}, false, err
	}
	res.Answer, ok, err = d.node.ReadCached(k.Tenant, k.Kind, k.Key, opts)
	return res, ok, err
}

// read tries the sources from the cheapest to the most expensive:
//
//  1. the memory of this node
//  2. an owner, if this node is not one and may forward
//  3. a previous holder, while this node still loads the tenant
//  4. the owner that reads the tenant's lists, if a list is the way to the entry
//  5. the origin, and another owner if the origin is slow or unavailable
func (d *Dispatcher) read(ctx context.Context, k request.Key, b Bounds,
	mayForward bool) (Result, error) {
	opts, err := d.readOptions(k, b)
	if err != nil {
		return Result{}, err
	}
	if d.peers == nil { // alone: Read also answers from memory
		return d.readOrigin(ctx, k, opts)
	}

	// ReadCached activates the tenant, and a node that forwards must not do that. It answers
	// only from a tenant that it still holds because the new owners are not live yet. It
	// ignores its own errors: an older owner may know a kind that it does not.
	forward := mayForward && !d.node.Owns(k.Tenant)
	if !forward || d.node.Holds(k.Tenant) {
		a, ok, err := d.node.ReadCached(k.Tenant, k.Kind, k.Key, opts)
		if ok || err != nil && !forward {
			return Result{Answer: a}, err
		}
	}
	if forward {
		return d.forward(ctx, d.sendAlone(ctx, k, b), k, b)
	}
	if b.shared && !b.limitsAge() && !d.HasTenant(k.Tenant) {
		return d.readShared(ctx, k, opts)
	}
	return d.readMiss(ctx, k, b, opts, mayForward)
}

// readShared reads the origin together with other callers; see [sharedReads].
func (d *Dispatcher) readShared(ctx context.Context, k request.Key,
	opts cache.ReadOptions) (Result, error) {
	key := sharedKey{k, d.definitions.Current().Kind(k.Kind), opts}
	fromOrigin := func(ctx context.Context) (Result, error) { return d.readOrigin(ctx, k, opts) }
	if _, isCached := d.node.Definition(k.Kind); !isCached {
		return fromOrigin(ctx)
	}
	return d.shared.read(ctx, key, fromOrigin)
}

// readOrigin reads an entry from the origin, or from memory if another read has just filled it.
func (d *Dispatcher) readOrigin(ctx context.Context, k request.Key,
	opts cache.ReadOptions) (Result, error) {
	// An origin read outlives its caller. A canceled batch would start one for each remaining item.
	if err := ctx.Err(); err != nil {
		return Result{}, err
	}
	a, err := d.node.Read(ctx, k.Tenant, k.Kind, k.Key, opts)
	return Result{Answer: a}, err
}

// forward waits for the owners. If none of them can answer, this node reads the entry itself.
func (d *Dispatcher) forward(ctx context.Context, sent Sent, k request.Key,
	b Bounds) (Result, error) {
	res, err := d.awaitEntry(ctx, sent, k, b)
	noOwner := errors.Is(err, peers.ErrNoOwner)
	if err == nil || !request.IsUnavailable(err) || b.decision && !request.IsOriginUnavailable(err) {
		return res, err
	}
	b = b.AfterOwners(err)
	own, ownErr := d.read(ctx, k, b, false)
	if ownErr != nil && !noOwner {
		return Result{}, err // the owner knows more about the tenant than this node
	}
	if ownErr != nil && request.IsUnavailable(ownErr) {
		if res, err := d.insistOnOwners(ctx, k, b); err == nil {
			return res, nil
		}
	}
	return own, ownErr
}
