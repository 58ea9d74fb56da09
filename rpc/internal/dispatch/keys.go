package dispatch

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// MaxKeys is the largest number of keys that a caller can ask for at once.
const MaxKeys = 1000

// Keys returns a page of the items of a kind, and the cursor of the next page or 0. It asks the
// owners of the tenant if this node does not have all of them in memory. The caller has checked and
// authorized the request. Keys waits briefly for a list that is being loaded.
func (d *Dispatcher) Keys(ctx context.Context, tenant, kind string, cursor uint64,
	count int) (keys []string, next uint64, err error) {
	return d.finder.keys(ctx, tenant, kind, cursor, count)
}

func (f *finder) keys(ctx context.Context, tenant, kind string, cursor uint64,
	count int) (keys []string, next uint64, err error) {
	forwarded := request.IsForwarded(ctx)
	later := false // somebody may have the list soon
	if forwarded || f.isLocal(tenant) {
		var ok bool
		try := func() bool {
			keys, next, ok, err = f.node.Keys(tenant, kind, cursor, count)
			return ok || err != nil
		}
		if try() {
			return keys, next, err
		}
		// The load may have ended just before expectsList.
		if later = f.expectsList(tenant, kind); try() || later && poll(ctx, try) {
			return keys, next, err
		}
	}
	if !forwarded && f.peers != nil {
		res, err := f.peers.Keys(ctx, f.node.OtherOwners(tenant), &tenantryv1.KeysRequest{
			Tenant: tenant, Kind: kind, Cursor: cursor, Count: uint32(count),
			DefinitionHash: uint64(f.definitions.Current().Kind(kind)),
		})
		final := []connect.Code{connect.CodeFailedPrecondition, connect.CodeInvalidArgument}
		isFinal := slices.Contains(final, connect.CodeOf(err)) && !request.IsNotHeld(err)
		if err == nil || (isFinal && !later) {
			return res.GetKeys(), res.GetCursor(), err // the owner says more about the kind
		}
		later = later || !f.isLocal(tenant)
	}
	return nil, 0, noList(kind, later)
}

// poll reports whether try succeeds within about 1.3 s. Another node waits longer for Keys.
func poll(ctx context.Context, try func() bool) bool {
	for pause := 5 * time.Millisecond; pause < time.Second; pause *= 2 {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false
		}
		if try() {
			return true
		}
	}
	return false
}

// expectsList reports whether this node is about to load or verify the list of a kind.
func (f *finder) expectsList(tenant, kind string) bool {
	t := f.node.Describe(tenant)
	if len(t.Kinds) == 0 { // it waits for its activation, unless the origin does not know it
		return !t.Load.RetryScheduled && !f.node.KeepsNothing()
	}
	isListed := func(k shard.KindDescription) bool {
		return k.Name == kind && k.Class == cache.Critical
	}
	return slices.ContainsFunc(t.Kinds, isListed) &&
		(t.State != shard.Live || t.Doubtful || !t.Proven || slices.Contains(t.Load.Missing, kind))
}

func noList(kind string, later bool) error {
	if later {
		return &request.Error{
			Code: connect.CodeUnavailable, Retry: request.DefaultRetry,
			Message: "no owner of the tenant has the current list of " + kind + " yet",
		}
	}
	return &request.Error{
		Code: connect.CodeFailedPrecondition,
		Message: "kind: no owner of the tenant has all items of " + kind + " in memory, so nobody can " +
			"list them",
	}
}
