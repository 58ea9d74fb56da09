package clusterservice

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Member is a node as this node sees it.
type Member struct {
	Name, Zone, Version, Algorithm string
	// Address and GossipAddress are host:port.
	Address, GossipAddress string
	State                  tenantryv1.Member_State
	// InState is the time since this node first saw the state.
	InState time.Duration
	BusLive bool
}

func (m *Member) message() *tenantryv1.Member {
	message := &tenantryv1.Member{
		Name: m.Name, Zone: m.Zone, RpcAddress: m.Address, GossipAddress: m.GossipAddress,
		State: m.State, Version: m.Version, Algorithm: m.Algorithm, BusLive: m.BusLive,
	}
	if m.InState > 0 {
		message.InState = durationpb.New(m.InState)
	}
	return message
}

// countTimeout bounds the call that counts the tenants of another member. The list shows which
// members do not answer.
const countTimeout = time.Second

// ListMembers returns the members as this node sees them. Another node gets only this one.
func (s *Service) ListMembers(ctx context.Context,
	req *tenantryv1.ListMembersRequest) (*tenantryv1.ListMembersResponse, error) {
	if _, err := request.AuthorizeScope(ctx, auth.ScopeRead); err != nil {
		return nil, err
	}
	res := &tenantryv1.ListMembersResponse{Node: s.name, Epoch: s.epoch()}
	withDetails := getsDetails(ctx, req.GetWithDetails())
	var known map[string]*tenantryv1.Member
	if !request.IsForwarded(ctx) {
		ask := func(ctx context.Context) map[string]*tenantryv1.Member {
			return s.askMembers(ctx, withDetails)
		}
		var ok bool
		if known, ok = s.asked[withDetails].get(ctx, membersSharedFor, ask); !ok {
			return nil, ctx.Err()
		}
	}
	for _, m := range s.members() {
		message, own := m.message(), known[m.Name]
		if m.Name == s.name {
			own = s.aboutSelf(withDetails)
		} else if request.IsForwarded(ctx) {
			continue
		}
		message.ActiveTenants, message.LoadingTenants = own.GetActiveTenants(), own.GetLoadingTenants()
		message.AdminAddress, message.Unreachable = own.GetAdminAddress(), own.GetUnreachable()
		message.Load = own.GetLoad()
		message.Release = own.GetRelease()
		message.Reasons = own.GetReasons()
		message.Degraded = own.GetDegraded()
		message.Epoch = own.GetEpoch()
		res.Members = append(res.Members, message)
	}
	return res, nil
}

// aboutSelf returns what only this node knows about itself.
func (s *Service) aboutSelf(withDetails bool) *tenantryv1.Member {
	self := s.node.Member()
	m := &tenantryv1.Member{
		ActiveTenants: uint64(self.ActiveTenants), LoadingTenants: uint64(self.LoadingTenants),
		AdminAddress: s.adminAddress, Epoch: s.epoch(), Release: s.release, Load: s.load(),
	}
	_, m.Reasons, m.Degraded = s.troubles(withDetails)
	return m
}

// askMembers returns what only the other members know about themselves.
func (s *Service) askMembers(ctx context.Context, withDetails bool) map[string]*tenantryv1.Member {
	known := make(map[string]*tenantryv1.Member)
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	others := s.others(ctx, s.node.Peers)
	answers, errs := forEachPeer(ctx, s, others,
		func(ctx context.Context, c clusterClient) (*tenantryv1.ListMembersResponse, error) {
			return c.ListMembers(ctx, &tenantryv1.ListMembersRequest{WithDetails: withDetails})
		})
	for i, res := range answers {
		known[others[i].Name] = &tenantryv1.Member{Unreachable: errs[i] != nil}
		for _, m := range res.GetMembers() {
			known[m.GetName()] = m
		}
	}
	return known
}
