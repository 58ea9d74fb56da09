package peers

import (
	"context"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/shard"
)

// Audit returns a client that forwards calls of AuditService to a node.
func (p *Peers) Audit(to shard.Peer) tenantryv1connect.AuditServiceClient {
	return tenantryv1connect.NewAuditServiceClient(p.client, to.URL, p.clientOptions(&to)...)
}

// LacksAudit reports whether an error comes from a node without AuditService. Its REST routes may
// answer for the unknown path.
func LacksAudit(err error) bool {
	code := connect.CodeOf(err)
	return code == connect.CodeUnimplemented || code == connect.CodeNotFound
}

// Invalidate invalidates entries on a node. It returns the node's name if the tenant is active.
//
// A node without AuditService invalidates only single entries, and keeps their ETags. Where that is
// not enough, it drops the tenant.
func (p *Peers) Invalidate(ctx context.Context, to shard.Peer,
	what shard.Invalidation) (nodes []string, err error) {
	res, err := p.Audit(to).InvalidateKind(ctx, &tenantryv1.InvalidateKindRequest{
		Tenant: what.Tenant, Kind: what.Kind, Keys: what.Keys, Verify: what.Verify,
	})
	if !LacksAudit(err) {
		return res.GetNodes(), err
	}
	if len(what.Keys) != 1 || what.Unconditional {
		res, err := p.Cluster(to).DropTenant(ctx, &tenantryv1.DropTenantRequest{Tenant: what.Tenant})
		return res.GetNodes(), err
	}
	one, err := p.Cluster(to).InvalidateEntry(ctx, &tenantryv1.InvalidateEntryRequest{
		Tenant: what.Tenant, Kind: what.Kind, Key: what.Keys[0],
	})
	return one.GetNodes(), err
}
