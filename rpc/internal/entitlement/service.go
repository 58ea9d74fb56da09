package entitlement

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/hot"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Service answers from the entries of the crm preset.
type Service struct {
	dispatcher  *dispatch.Dispatcher
	names       request.Names
	settings    func() decision.Settings
	strangers   *strangers
	secondTries secondTries
	mends       prometheus.Counter
	log         *Log
	idleInputs  sync.Pool

	copies *hot.Store
	// unaudited counts the answers from copies. Their owners audit them.
	unaudited *dispatch.Dispatcher
}

// Config configures a [Service].
type Config struct {
	Dispatcher *dispatch.Dispatcher
	Names      request.Names
	// Settings is called for each decision.
	Settings   func() decision.Settings
	Log        *Log
	Copies     *hot.Store
	Registerer prometheus.Registerer
}

// New returns the service of a node.
func New(cfg Config) *Service {
	return &Service{
		dispatcher: cfg.Dispatcher, names: cfg.Names, settings: cfg.Settings, log: cfg.Log,
		strangers: newStrangers(), secondTries: newSecondTries(cfg.Registerer),
		mends: newMends(cfg.Registerer), copies: cfg.Copies, unaudited: cfg.Dispatcher.WithAudit(nil),
	}
}

// boundedRequest is a request for one or many decisions.
type boundedRequest interface {
	GetMaxAge() *durationpb.Duration
	GetCurrent() bool
	GetAcceptStale() *durationpb.Duration
}

// newQuestion adds the options of a request to its question.
func newQuestion(question decision.Question, quantity *string, req boundedRequest,
	after []byte) (q Question, err error) {
	q = Question{Question: question, UserField: "user_id"}
	q.Source.Via = decisionlog.ViaRPC
	if q.Quantity, err = ParseQuantity(quantity); err != nil {
		return q, err
	}
	q.AcceptStale, err = request.ParseDuration("accept_stale", req.GetAcceptStale())
	if err != nil {
		return q, err
	}
	q.Bounds, err = dispatch.ParseBounds(req.GetMaxAge(), 0, after)
	q.Bounds.SetCurrent(req.GetCurrent())
	return q, err
}

// CheckCredits implements the service.
func (s *Service) CheckCredits(ctx context.Context,
	req *tenantryv1.CheckCreditsRequest) (*tenantryv1.CheckCreditsResponse, error) {
	asked := decision.ForCredits(req.GetTenant(), req.GetOperation(), req.GetUserId())
	asked.HidesBalance = req.GetSkipBalanceIfFree()
	q, err := newQuestion(asked, req.Quantity, req, req.GetAfter())
	if err != nil {
		return nil, err
	}
	d, err := s.Ask(ctx, &q)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.CheckCreditsResponse{
		Operation: req.GetOperation(), CreditCost: d.Cost, CanAfford: q.CanAfford(&d.Verdict),
		AvailableCredits: d.Available, Freshness: d.Freshness.ToProto(s.dispatcher),
		Rules: decision.Rules,
	}, nil
}

// Authorize implements the service.
func (s *Service) Authorize(ctx context.Context,
	req *tenantryv1.AuthorizeRequest) (*tenantryv1.AuthorizeResponse, error) {
	asked := decision.ForUser(req.GetTenant(), req.GetOperation(), req.GetUserId(),
		req.GetSkipCredits())
	q, err := newQuestion(asked, req.Quantity, req, req.GetAfter())
	if err != nil {
		return nil, err
	}
	d, err := s.Ask(ctx, &q)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.AuthorizeResponse{
		Allowed: d.Allowed(), Reasons: d.Reasons, CreditCost: d.Cost,
		AvailableCredits: d.Available, Freshness: d.Freshness.ToProto(s.dispatcher),
		Rules: decision.Rules, Role: d.Role, Roles: d.Roles,
	}, nil
}

// GetRolePermissions implements the service.
func (s *Service) GetRolePermissions(ctx context.Context,
	req *tenantryv1.GetRolePermissionsRequest) (*tenantryv1.GetRolePermissionsResponse, error) {
	k := s.names.Key(request.Key{Tenant: req.GetTenant(), Kind: KindRole, Key: req.GetRoleId()})
	res, err := s.dispatcher.Get(ctx, k, "role_id", req)
	if err != nil {
		return nil, err
	}
	permissions, _, err := ParsePermissions(k, res.Value)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.GetRolePermissionsResponse{
		RoleId: req.GetRoleId(), Permissions: permissions, Freshness: s.dispatcher.Freshness(k, &res),
	}, nil
}

// GetUserProfile implements the service.
func (s *Service) GetUserProfile(ctx context.Context,
	req *tenantryv1.GetUserProfileRequest) (*tenantryv1.GetUserProfileResponse, error) {
	k := s.names.Key(request.Key{Tenant: req.GetTenant(), Kind: KindUser, Key: req.GetUserId()})
	res, err := s.dispatcher.Get(ctx, k, "user_id", req)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.GetUserProfileResponse{
		Value: res.Value, Freshness: s.dispatcher.Freshness(k, &res),
	}, nil
}

// GetHierarchy implements the service.
func (s *Service) GetHierarchy(ctx context.Context,
	req *tenantryv1.GetHierarchyRequest) (*tenantryv1.GetHierarchyResponse, error) {
	k := s.names.Key(request.Key{Tenant: req.GetTenant(), Kind: KindHierarchy, Key: req.GetEntityId()})
	res, err := s.dispatcher.Get(ctx, k, "entity_id", req)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.GetHierarchyResponse{
		Value: res.Value, Freshness: s.dispatcher.Freshness(k, &res),
	}, nil
}

// GetUserStatus implements the service.
func (s *Service) GetUserStatus(ctx context.Context,
	req *tenantryv1.GetUserStatusRequest) (*tenantryv1.GetUserStatusResponse, error) {
	k := s.names.Key(request.Key{Tenant: req.GetTenant(), Kind: KindUserStatus, Key: req.GetUserId()})
	res, err := s.dispatcher.Get(ctx, k, "user_id", req)
	if err != nil {
		return nil, err
	}
	user, err := ParseUserStatus(k, res.Value)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.GetUserStatusResponse{
		UserId: req.GetUserId(), Status: user.Status, Roles: user.Roles,
		Freshness: s.dispatcher.Freshness(k, &res),
	}, nil
}

// GetConfig implements the service.
func (s *Service) GetConfig(ctx context.Context,
	req *tenantryv1.GetConfigRequest) (*tenantryv1.GetConfigResponse, error) {
	k := s.names.Key(request.Key{Tenant: req.GetTenant(), Kind: KindConfig, Key: req.GetName()})
	res, err := s.dispatcher.Get(ctx, k, "name", req)
	if err != nil {
		return nil, err
	}
	value, err := ParseConfig(k, res.Value)
	if err != nil {
		return nil, err
	}
	return &tenantryv1.GetConfigResponse{
		Name: req.GetName(), Value: value, Freshness: s.dispatcher.Freshness(k, &res),
	}, nil
}
