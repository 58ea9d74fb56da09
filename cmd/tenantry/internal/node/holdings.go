package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// A starting node tests its origin with items that the ready members hold, so that it invents no
// tenant and no key. This file asks the members.

const (
	// surveyedTenants is the number of tenants that all members together describe, unless that leaves
	// each of them fewer than maxItems.
	surveyedTenants = 96
	// surveyCalls limits the concurrent calls to one member.
	surveyCalls = 8
	// maxItems is the number of items that a kind is tested with, if the first one fails.
	maxItems = 3
)

// holding says that a member has existing items of a kind for a tenant.
type holding struct {
	member       shard.Peer
	tenant, kind string
}

// heldItem is an item of a holding.
type heldItem struct {
	holding

	key string
}

// survey asks the members about their busiest tenants. It fails if it finds no holding, and a
// member has not answered.
func (m *member) survey(ctx context.Context, others []shard.Peer) ([]holding, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	limit := max(surveyedTenants/len(others), maxItems)
	found := make([][]holding, len(others))
	silences := make([]error, len(others))
	var calls sync.WaitGroup
	for i, other := range others {
		calls.Go(func() {
			var err error
			found[i], err = m.holdingsOf(ctx, other, limit)
			silences[i] = silenceOf(other, err)
		})
	}
	calls.Wait()
	all := slices.Concat(found...)
	if len(all) > 0 {
		return all, nil
	}
	return nil, cmp.Or(silences...)
}

// holdingsOf describes at most limit tenants of a member. With an error, it returns those it has.
func (m *member) holdingsOf(ctx context.Context, other shard.Peer, limit int) ([]holding, error) {
	var tenants []shard.Activity
	err := m.peers.Tenants(ctx, other, func(page []shard.Activity) {
		room := limit - len(tenants)
		tenants = append(tenants, page[:min(len(page), room)]...)
	})
	if err != nil {
		return nil, err
	}
	found := make([][]holding, len(tenants))
	client := m.peers.Cluster(other)
	var calls errgroup.Group
	calls.SetLimit(surveyCalls)
	for i, t := range tenants {
		calls.Go(func() error {
			res, err := client.GetTenant(ctx,
				&tenantryv1.GetTenantRequest{Tenant: t.Tenant, Node: other.Name})
			for _, k := range res.GetKinds() {
				if k.GetEntries() > k.GetNegativeEntries() {
					found[i] = append(found[i], holding{other, t.Tenant, k.GetKind()})
				}
			}
			return err
		})
	}
	err = calls.Wait()
	return slices.Concat(found...), err
}

// silenceOf returns why to wait for a member after a call, or nil. Waiting does not help if it has
// refused the call, as it does while operators change cluster.peer_secret or tenants.case.
func silenceOf(other shard.Peer, err error) error {
	if err == nil || errors.Is(err, peers.ErrOtherDefinition) {
		return nil
	}
	if errors.Is(err, shard.ErrNotHeld) {
		return fmt.Errorf("node %s is in doubt about its items", other.Name)
	}
	switch connect.CodeOf(err) {
	case connect.CodeUnauthenticated, connect.CodePermissionDenied, connect.CodeFailedPrecondition,
		connect.CodeNotFound:
		return nil
	}
	return fmt.Errorf("node %s does not answer", other.Name)
}

// pickItems returns at most [maxItems] items of a kind, each of another tenant. The error says why
// a member has not named one.
func (m *member) pickItems(ctx context.Context, k *kinds.Kind, all []holding) ([]heldItem, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var picked []heldItem
	var failure error
	for _, h := range all {
		hasTenant := slices.ContainsFunc(picked, func(i heldItem) bool { return i.tenant == h.tenant })
		if h.kind != k.Name() || hasTenant {
			continue
		}
		key, err := m.keyOf(ctx, h, k)
		failure = cmp.Or(failure, silenceOf(h.member, err))
		if key != "" {
			picked = append(picked, heldItem{h, key})
		}
		if len(picked) == maxItems || ctx.Err() != nil {
			break
		}
	}
	return picked, failure
}

// definitionAt returns a member's hash of a kind, or [undefinedKind].
func (m *member) definitionAt(ctx context.Context, other shard.Peer, kind string) (uint64, error) {
	// A read without a tenant reads nothing, but its answer has the definition of the kind.
	answer, err := m.peers.Get(ctx, []shard.Peer{other}, &tenantryv1.PeerRead{Kind: kind})
	return answer.Definition, err
}

// errEnough ends an export early.
var errEnough = errors.New("no more items are needed")

// keyOf returns the key of an existing item of a holding, or "". The error is [shard.ErrNotHeld]
// while the member is in doubt about them.
func (m *member) keyOf(ctx context.Context, h holding, k *kinds.Kind) (key string, err error) {
	if k.PerTenant() {
		return h.tenant, nil
	}
	definition, err := m.definitionAt(ctx, h.member, h.kind)
	if err != nil {
		return "", err
	}
	theirs := []*cache.Kind{{Name: h.kind, Definition: definition}}
	end, err := m.peers.Export(ctx, h.member, shard.ExportRequest{Tenant: h.tenant}, theirs,
		func(_ *cache.Kind, page []cache.ExportedEntry) error {
			for i := range page {
				if page[i].Form != cache.FormAbsent {
					key = page[i].Key
					return errEnough
				}
			}
			return nil
		})
	switch {
	case key != "":
		return key, nil
	case err != nil && !errors.Is(err, shard.ErrFenceTooWeak):
		return "", err
	case len(end.Kinds) > 0:
		return "", nil
	}
	// An export leaves out a kind whose list has lapsed. This call makes the member read it again.
	res, err := m.peers.Keys(ctx, []shard.Peer{h.member},
		&tenantryv1.KeysRequest{Tenant: h.tenant, Kind: h.kind, Count: 1})
	if err != nil {
		return "", shard.ErrNotHeld
	}
	return cmp.Or(res.GetKeys()...), nil
}

// finding is the result of a member's read at its origin.
type finding int

const (
	unknown finding = iota
	exists
	deleted
)

// findAny returns the first item that its member finds at the origin now, or nil. An error means
// that a member does not answer.
func (m *member) findAny(ctx context.Context, items []heldItem,
	originTimeout time.Duration) (*heldItem, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	findings := make([]finding, len(items))
	silences := make([]error, len(items))
	var reads sync.WaitGroup
	for i, item := range items {
		reads.Go(func() {
			findings[i], silences[i] = m.readThere(ctx, item, originTimeout)
			if findings[i] == exists {
				cancel()
			}
		})
	}
	reads.Wait()
	if i := slices.Index(findings, exists); i >= 0 {
		return &items[i], nil
	}
	return nil, cmp.Or(silences...)
}

// readThere makes a member read an item from its origin. An error means that it does not answer.
func (m *member) readThere(ctx context.Context, item heldItem,
	originTimeout time.Duration) (finding, error) {
	ctx, cancel := context.WithTimeout(ctx, originTimeout+askTimeout)
	defer cancel()
	answer, err := m.peers.Get(ctx, []shard.Peer{item.member}, &tenantryv1.PeerRead{
		Tenant: item.tenant, Kind: item.kind, Key: item.key, MaxAge: durationpb.New(0),
	})
	switch {
	case err != nil:
		return unknown, silenceOf(item.member, err)
	case answer.StandsIn || answer.Result.GetFreshness().GetSource() != tenantryv1.Freshness_ORIGIN:
		return unknown, nil
	case answer.Result.GetError() != nil: // only an absence has both
		return deleted, nil
	}
	return exists, nil
}
