package clusterservice

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

const (
	// maxHistories is the number of nodes whose samples are added up. The history of an hour has about
	// 40 KB.
	maxHistories = 64
	// maxIncidents bounds the faults and the doubts in a response.
	maxIncidents = 32
)

// GetNode describes a member.
func (s *Service) GetNode(ctx context.Context,
	req *tenantryv1.GetNodeRequest) (*tenantryv1.GetNodeResponse, error) {
	if _, err := request.AuthorizeScope(ctx, auth.ScopeRead); err != nil {
		return nil, err
	}
	withDetails := getsDetails(ctx, req.GetWithDetails())
	if name := req.GetNode(); name != "" && name != s.name {
		return askMember(ctx, s, name,
			func(ctx context.Context, c clusterClient) (*tenantryv1.GetNodeResponse, error) {
				return c.GetNode(ctx, &tenantryv1.GetNodeRequest{Node: name, WithDetails: withDetails})
			})
	}
	res := s.describeNode()
	res.Ready, res.Reasons, res.Degraded = s.troubles(withDetails)
	return res, nil
}

// askMember calls the member with this name.
func askMember[T any](ctx context.Context, s *Service, name string,
	call func(context.Context, clusterClient) (T, error)) (answer T, err error) {
	others := s.others(ctx, s.node.Peers)
	i := slices.IndexFunc(others, func(p shard.Peer) bool { return p.Name == name })
	if i < 0 {
		return answer, request.UnknownMember()
	}
	if answer, err = callPeer(ctx, s, others[i], call); err != nil {
		err = unreachable(ctx, name, err)
	}
	return answer, err
}

// GetHistory returns the history of a member, or the sum of all members.
func (s *Service) GetHistory(ctx context.Context,
	req *tenantryv1.GetHistoryRequest) (*tenantryv1.GetHistoryResponse, error) {
	caller, err := request.AuthorizeScope(ctx, auth.ScopeRead)
	if err != nil {
		return nil, err
	}
	var res *tenantryv1.GetHistoryResponse
	switch name := req.GetNode(); {
	case request.IsForwarded(ctx) || name == s.name:
		res = s.ownHistory(req)
	case name != "":
		if res, err = askMember(ctx, s, name,
			func(ctx context.Context, c clusterClient) (*tenantryv1.GetHistoryResponse, error) {
				return c.GetHistory(ctx, req)
			}); err != nil {
			return nil, err
		}
	default:
		res = s.allHistories(ctx, req)
	}
	res.Faults = slices.DeleteFunc(res.GetFaults(), func(f *tenantryv1.Fault) bool {
		return f.GetTenant() != "" && !caller.Tenants.Contains(f.GetTenant())
	})
	hideFaultTexts(ctx, res.GetFaults())
	return res, nil
}

func (s *Service) ownHistory(req *tenantryv1.GetHistoryRequest) *tenantryv1.GetHistoryResponse {
	samples := int(req.GetMaxSamples())
	if req.GetWithoutSamples() {
		samples = -1
	}
	res := s.history(samples)
	res.Node, res.Nodes = s.name, 1
	return res
}

// allHistories asks all members. Beyond maxHistories, they send only what went wrong.
func (s *Service) allHistories(ctx context.Context,
	req *tenantryv1.GetHistoryRequest) *tenantryv1.GetHistoryResponse {
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	total := s.ownHistory(req)
	others := s.others(ctx, s.node.Peers)
	ask := func(to []shard.Peer, req *tenantryv1.GetHistoryRequest) {
		answers, errs := forEachPeer(ctx, s, to,
			func(ctx context.Context, c clusterClient) (*tenantryv1.GetHistoryResponse, error) {
				return c.GetHistory(ctx, req)
			})
		for i, answer := range answers {
			if errs[i] != nil {
				total.MissingNodes = append(total.MissingNodes, to[i].Name)
				continue
			}
			total.Nodes += uint32(min(len(answer.GetSamples()), 1))
			total.Samples = addSamples(total.GetSamples(), answer.GetSamples())
			total.Faults = latest(append(total.GetFaults(), answer.GetFaults()...), maxIncidents)
			total.Doubts = latest(append(total.GetDoubts(), answer.GetDoubts()...), maxIncidents)
		}
	}
	some := min(len(others), maxHistories-1)
	ask(others[:some], req)
	ask(others[some:], &tenantryv1.GetHistoryRequest{WithoutSamples: true})
	return total
}

// addSamples adds the samples of another node. The last samples of both belong together.
func addSamples(total, more []*tenantryv1.Sample) []*tenantryv1.Sample {
	if len(more) > len(total) {
		total, more = more, total
	}
	for i, m := range more {
		t := total[len(total)-len(more)+i]
		t.Requests += m.GetRequests()
		t.Failures += m.GetFailures()
		for len(t.GetLatency()) < len(m.GetLatency()) {
			t.Latency = append(t.Latency, 0)
		}
		for bucket, n := range m.GetLatency() {
			t.Latency[bucket] += n
		}
		t.Fresh += m.GetFresh()
		t.Provisional += m.GetProvisional()
		t.Stale += m.GetStale()
		t.FromMemory += m.GetFromMemory()
		t.Events += m.GetEvents()
		t.EventLag = durationpb.New(t.GetEventLag().AsDuration() + m.GetEventLag().AsDuration())
		t.OriginRequests += m.GetOriginRequests()
		t.OriginFailures += m.GetOriginFailures()
		t.Yeses += m.GetYeses()
		t.Noes += m.GetNoes()
		t.DecisionErrors += m.GetDecisionErrors()
	}
	return total
}
