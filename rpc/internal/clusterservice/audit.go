package clusterservice

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// Audit implements AuditService.
type Audit struct {
	cluster  *Service
	auditor  *shard.Auditor
	requests *request.Middleware
}

// NewAudit returns the service for the auditor of a node.
func NewAudit(cluster *Service, auditor *shard.Auditor, requests *request.Middleware) *Audit {
	return &Audit{cluster: cluster, auditor: auditor, requests: requests}
}

// admit checks a call about one tenant.
func (s *Audit) admit(ctx context.Context, tenant string) error {
	return cmp.Or(request.ValidateTenant("tenant", tenant),
		request.AuthorizeTenant(ctx, tenant, auth.ScopeAdmin))
}

// owners returns the other nodes that answer for a tenant, and whether this one does.
func (s *Audit) owners(ctx context.Context, tenant string) (others []shard.Peer, self bool) {
	node := s.cluster.node
	others = s.cluster.others(ctx, func() []shard.Peer { return node.OtherOwners(tenant) })
	return others, len(others) == 0 || node.Owns(tenant)
}

// GetAudit adds up the results of all nodes. It names those that do not answer.
func (s *Audit) GetAudit(ctx context.Context,
	req *tenantryv1.GetAuditRequest) (*tenantryv1.GetAuditResponse, error) {
	wanted, err := s.wantedTenants(ctx, req)
	if err != nil {
		return nil, err
	}
	own, sampling := s.auditor.Report(wanted.Contains)
	first := reportMessage(s.cluster.name, &own)
	first.Nodes[0].Off = !sampling

	// Other nodes trust this one with all tenants, so the patterns carry the limits of the token.
	req = &tenantryv1.GetAuditRequest{Patterns: wanted.Patterns()}
	others := s.cluster.others(ctx, s.cluster.node.Peers)
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	reports, _ := fanOut(ctx, others,
		func(ctx context.Context, to shard.Peer) (*tenantryv1.AuditReport, error) {
			res, err := s.cluster.clients.Audit(to).GetAudit(ctx, req)
			if err != nil {
				return missingReport(to.Name), nil //nolint:nilerr // the report names the node
			}
			return res.GetReport(), nil
		})
	return &tenantryv1.GetAuditResponse{Report: sumReports(append(reports, first))}, nil
}

// wantedTenants authorizes GetAudit, and returns the tenants to show.
func (s *Audit) wantedTenants(ctx context.Context,
	req *tenantryv1.GetAuditRequest) (auth.Tenants, error) {
	caller, err := request.AuthorizeScope(ctx, auth.ScopeAdmin)
	switch {
	case err != nil:
		return auth.Tenants{}, err
	case req.GetTenant() != "":
		if err := s.admit(ctx, req.GetTenant()); err != nil {
			return auth.Tenants{}, err
		}
		return auth.ParseTenants([]string{req.GetTenant()})
	case caller.IsNode:
		wanted, err := auth.ParseTenants(req.GetPatterns())
		return wanted, err
	}
	return caller.Tenants, nil
}

// CompareEntry compares an entry on every owner.
func (s *Audit) CompareEntry(ctx context.Context,
	req *tenantryv1.CompareEntryRequest) (*tenantryv1.CompareEntryResponse, error) {
	k := request.Key{Tenant: req.GetTenant(), Kind: req.GetKind(), Key: req.GetKey()}
	if err := cmp.Or(k.Validate("key"), s.admit(ctx, k.Tenant)); err != nil {
		return nil, err
	}
	own, err := s.compareHere(ctx, k)
	if err != nil {
		return nil, err
	}
	others, self := s.owners(ctx, k.Tenant)
	answers, _ := fanOut(ctx, others,
		func(ctx context.Context, to shard.Peer) ([]*tenantryv1.Comparison, error) {
			res, err := s.cluster.clients.Audit(to).CompareEntry(ctx, req)
			if err != nil {
				missing := &tenantryv1.Comparison{Node: to.Name, Error: noAnswer}
				return []*tenantryv1.Comparison{missing}, nil //nolint:nilerr // it names the node
			}
			return res.GetComparisons(), nil
		})
	all := slices.Concat(answers...)
	if self {
		all = append(all, own)
	}
	slices.SortFunc(all, func(a, b *tenantryv1.Comparison) int { return cmp.Compare(a.Node, b.Node) })
	return &tenantryv1.CompareEntryResponse{Comparisons: all}, nil
}

func (s *Audit) compareHere(ctx context.Context, k request.Key) (*tenantryv1.Comparison, error) {
	c, err := s.auditor.Compare(ctx, k.Tenant, k.Kind, k.Key)
	if _, ok := errors.AsType[*cache.FaultError](err); ok {
		return &tenantryv1.Comparison{Node: s.cluster.name, Error: problem(err)}, nil
	}
	return &tenantryv1.Comparison{
		Node: s.cluster.name, Result: tenantryv1.Comparison_Result(c.Verdict) + 1,
		Served: c.Served.String(), Origin: c.Origin.String(), Fields: c.Fields,
	}, err
}

// problem describes an error of the auditor without the address of the origin.
func problem(err error) string {
	if cause, ok := errors.AsType[*cache.AmbiguousError](err); ok {
		return cause.Error()
	}
	if fault, ok := errors.AsType[*cache.FaultError](err); ok {
		return "origin reads failed: " + fault.Reason
	}
	return err.Error()
}

// InvalidateKind discards entries of a kind on every node that may hold the tenant.
func (s *Audit) InvalidateKind(ctx context.Context,
	req *tenantryv1.InvalidateKindRequest) (*tenantryv1.InvalidateKindResponse, error) {
	what := shard.Invalidation{
		Tenant: req.GetTenant(), Kind: req.GetKind(), Keys: req.GetKeys(), Unconditional: true,
		Verify: req.GetVerify(),
	}
	if err := cmp.Or(validateInvalidation(&what), s.admit(ctx, what.Tenant)); err != nil {
		return nil, err
	}
	defer s.cluster.forgetCopies(what.Tenant)
	nodes, err := s.cluster.invalidate(ctx, what.Tenant,
		func() (bool, error) { return s.auditor.Invalidate(what) },
		func(ctx context.Context, to shard.Peer) ([]string, error) {
			return s.cluster.clients.Invalidate(ctx, to, what)
		})
	return &tenantryv1.InvalidateKindResponse{Nodes: nodes}, err
}

func validateInvalidation(what *shard.Invalidation) error {
	if problem := request.NameProblem(what.Kind); problem != "" {
		return request.InvalidField("kind", problem)
	}
	if len(what.Keys) > shard.MaxInvalidatedKeys {
		return request.InvalidField("keys", "more than "+strconv.Itoa(shard.MaxInvalidatedKeys))
	}
	for _, key := range what.Keys {
		if err := request.ValidateKey("keys", key); err != nil {
			return err
		}
	}
	return nil
}
