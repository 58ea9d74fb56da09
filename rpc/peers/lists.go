package peers

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

// AwaitLists lets another owner read lists of a tenant; see [shard.Node.AwaitLists]. It returns
// [shard.ErrNotHeld] if that node refuses, or if its version lacks the call.
func (p *Peers) AwaitLists(ctx context.Context, at shard.Peer, tenant shard.Activity,
	needs []shard.ListNeed) (shard.ListReply, error) {
	to := p.peer(&at)
	if !to.health.up() {
		return shard.ListReply{}, errDown
	}
	req := &tenantryv1.AwaitListsRequest{Node: p.cfg.Self, Tenant: &tenantryv1.TenantActivity{
		Tenant: tenant.Tenant, Idle: durationpb.New(tenant.Idle), Watches: uint32(tenant.Watches),
	}}
	for _, n := range needs {
		req.Needs = append(req.Needs, &tenantryv1.ListNeed{
			Kind: &tenantryv1.KindDefinition{Name: n.Kind, DefinitionHash: n.Hash},
			Read: n.Read, Renewal: n.Renewal,
		})
	}
	ctx, _, stop := withStreamTimeout(ctx)
	defer stop()
	res, err := to.lists.AwaitLists(ctx, req)
	if err != nil {
		return shard.ListReply{}, exportError(to.streamError(ctx, err))
	}
	return shard.ListReply{Ready: res.GetReady(), Loading: res.GetLoading()}, nil
}
