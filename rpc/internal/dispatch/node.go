package dispatch

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard"
)

// Node is this node: its cache, and its view of the nodes that have a tenant. It is a part of
// the released rpc.Node, so new methods go to [FullNode].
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

// FullNode is a [Node] with the methods of later releases. [shard.Node] describes them.
//
//nolint:interfacebloat // a node may have any of the parts, so they cannot merge
type FullNode interface {
	Node
	definer
	eventKnower
	changeKnower
	lastResorter
	missAdvisor
	manyWatcher
	rowKnower
	commitProver
	changeHearer
	keeper
	floorKnower
	classKnower
	ListLeader
}

var _ FullNode = (*shard.Node)(nil)

type definer interface{ Definitions() shard.Definitions }

type eventKnower interface {
	HasRecentEvent(tenant, kind, key string) bool
}

type changeKnower interface {
	IsKnownOld(tenant, kind, key string, a cache.Answer) bool
}

type lastResorter interface {
	LastResort(tenant, kind, key string, o cache.ReadOptions) (cache.Answer, error)
}

type missAdvisor interface {
	DefersToLeader(tenant, kind, key string, o cache.ReadOptions) bool
	Congested() bool
}

type manyWatcher interface {
	WatchMany(ctx context.Context, commands <-chan []shard.WatchCommand,
		send func([]shard.WatchUpdate) error) error
}

type rowKnower interface {
	RowsUnchanged(ctx context.Context, tenant string, kinds []string) bool
}

type commitProver interface {
	LacksCommitProof() bool
	MayHaveEvents(kind string) bool
}

type changeHearer interface{ HearsOfChanges(kind string) bool }

type keeper interface{ KeepsNothing() bool }

type floorKnower interface {
	Floor(tenant, kind, key string) uint64
}

type classKnower interface{ IsCritical(kind string) bool }

// ListLeader reads lists for other owners.
type ListLeader interface {
	AwaitLists(ctx context.Context, tenant shard.Activity,
		needs []shard.ListNeed) (shard.ListReply, error)
}

// Adapt completes a node that was written for an earlier release. No other code asks which methods
// a node has.
func Adapt(n Node) FullNode {
	if full, ok := n.(FullNode); ok {
		return full
	}
	d := defaults{n}
	return adapted{
		Node:         n,
		definer:      ownOr[definer](n, d),
		eventKnower:  ownOr[eventKnower](n, d),
		changeKnower: ownOr[changeKnower](n, d),
		lastResorter: ownOr[lastResorter](n, d),
		missAdvisor:  ownOr[missAdvisor](n, d),
		manyWatcher:  ownOr[manyWatcher](n, d),
		rowKnower:    ownOr[rowKnower](n, d),
		commitProver: ownOr[commitProver](n, d),
		changeHearer: ownOr[changeHearer](n, d),
		keeper:       ownOr[keeper](n, d),
		floorKnower:  ownOr[floorKnower](n, d),
		classKnower:  ownOr[classKnower](n, d),
		ListLeader:   ownOr[ListLeader](n, d),
	}
}

type adapted struct {
	Node
	definer
	eventKnower
	changeKnower
	lastResorter
	missAdvisor
	manyWatcher
	rowKnower
	commitProver
	changeHearer
	keeper
	floorKnower
	classKnower
	ListLeader
}

func ownOr[T any](n Node, fallback T) T {
	if own, ok := n.(T); ok {
		return own
	}
	return fallback
}

// defaults has the methods that an earlier node may lack.
type defaults struct{ node Node }

func (defaults) Definitions() shard.Definitions { return shard.Definitions{} }

func (defaults) KeepsNothing() bool         { return false }
func (defaults) HearsOfChanges(string) bool { return false }

func (defaults) Floor(_, _, _ string) uint64 { return 0 }
func (defaults) IsCritical(string) bool      { return false }

func (defaults) LacksCommitProof() bool    { return false }
func (defaults) MayHaveEvents(string) bool { return true }

func (defaults) RowsUnchanged(context.Context, string, []string) bool { return false }

func (defaults) HasRecentEvent(_, _, _ string) bool                      { return false }
func (defaults) IsKnownOld(_, _, _ string, _ cache.Answer) bool          { return false }
func (defaults) DefersToLeader(_, _, _ string, _ cache.ReadOptions) bool { return false }
func (defaults) Congested() bool                                         { return false }

// LastResort has only what memory knows to be current.
func (d defaults) LastResort(tenant, kind, key string, o cache.ReadOptions) (cache.Answer, error) {
	a, ok, err := d.node.ReadCached(tenant, kind, key, o)
	if err == nil && !ok {
		err = &cache.UnavailableError{Err: shard.ErrNotHeld}
	}
	return a, err
}

// AwaitLists has no list, so the caller reads the origin.
func (defaults) AwaitLists(context.Context, shard.Activity,
	[]shard.ListNeed) (shard.ListReply, error) {
	return shard.ListReply{}, nil
}

// WatchMany runs a Watch for each command. They call send concurrently.
func (d defaults) WatchMany(ctx context.Context, commands <-chan []shard.WatchCommand,
	send func([]shard.WatchUpdate) error) error {
	return watchEach(ctx, commands, send, func(ctx context.Context, c shard.WatchCommand) error {
		options := shard.WatchOptions{From: c.From, Evictions: true}
		return d.node.Watch(ctx, c.Tenant, options, func(u *shard.Update) error {
			// First asks for the long form of a proof, which is always right.
			return send([]shard.WatchUpdate{{Update: *u, ID: c.ID, Tenant: c.Tenant, First: true}})
		})
	})
}
