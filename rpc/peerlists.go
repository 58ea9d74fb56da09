package rpc

import (
	"context"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// listLeader reads lists for other owners.
type listLeader interface {
	AwaitLists(ctx context.Context, tenant shard.Activity,
		needs []shard.ListNeed) (shard.ListReply, error)
}

// listPeerService implements ListPeerService.
type listPeerService struct{ leader listLeader }

// AwaitLists reads lists for another owner.
func (s listPeerService) AwaitLists(ctx context.Context,
	req *tenantryv1.AwaitListsRequest) (*tenantryv1.AwaitListsResponse, error) {
	t := req.GetTenant()
	if err := request.ValidateTenant("tenant.tenant", t.GetTenant()); err != nil {
		return nil, err
	}
	needs := make([]shard.ListNeed, len(req.GetNeeds()))
	for i, n := range req.GetNeeds() {
		needs[i] = shard.ListNeed{
			KindVersion: shard.KindVersion{
				Kind: n.GetKind().GetName(), Hash: n.GetKind().GetDefinitionHash(),
			},
			Read: n.GetRead(), Renewal: n.GetRenewal(),
		}
	}
	reply, err := s.leader.AwaitLists(ctx, shard.Activity{
		Tenant: t.GetTenant(), Idle: max(0, t.GetIdle().AsDuration()), Watches: int(t.GetWatches()),
	}, needs)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.AwaitListsResponse{Ready: reply.Ready, Loading: reply.Loading}, nil
}
