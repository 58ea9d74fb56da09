package clusterservice

import (
	"context"
	"slices"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// Drain makes a member leave the cluster.
func (s *Service) Drain(ctx context.Context,
	req *tenantryv1.DrainRequest) (*tenantryv1.DrainResponse, error) {
	if err := request.AuthorizeOperator(ctx); err != nil {
		return nil, err
	}
	if name := req.GetNode(); name != "" && name != s.name {
		return s.drainOther(ctx, req)
	}
	s.drain()
	return &tenantryv1.DrainResponse{
		Node: s.name, RemainingTenants: uint64(s.node.Member().ActiveTenants),
	}, nil
}

// hasLeft reports whether a member left or died. The ring may not show that yet.
func (s *Service) hasLeft(name string) bool {
	return slices.ContainsFunc(s.members(), func(m Member) bool {
		return m.Name == name && (m.State == tenantryv1.Member_STATE_LEFT ||
			m.State == tenantryv1.Member_STATE_DEAD)
	})
}

func (s *Service) drainOther(ctx context.Context,
	req *tenantryv1.DrainRequest) (*tenantryv1.DrainResponse, error) {
	others := s.others(ctx, s.node.Peers)
	i := slices.IndexFunc(others, func(p shard.Peer) bool { return p.Name == req.GetNode() })
	if i < 0 || s.hasLeft(req.GetNode()) {
		return nil, request.UnknownMember()
	}
	res, err := callPeer(ctx, s, others[i],
		func(ctx context.Context, c clusterClient) (*tenantryv1.DrainResponse, error) {
			return c.Drain(ctx, req)
		})
	if err != nil {
		return nil, unreachable(ctx, others[i].Name, err)
	}
	return res, nil
}
