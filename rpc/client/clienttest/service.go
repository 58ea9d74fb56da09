package clienttest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// service has the methods that the client calls.
type service struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	tenantryv1connect.UnimplementedEntitlementServiceHandler

	fake *Fake
}

type request interface {
	GetTenant() string
	GetMaxAge() *durationpb.Duration
	GetCurrent() bool
}

func failure(code connect.Code, reason, message string) error {
	err := connect.NewError(code, errors.New(message))
	detail, _ := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: reason, Domain: "tenantry"})
	err.AddDetail(detail)
	return err
}

func absent(kind, key string) error {
	return failure(connect.CodeNotFound, "absent", fmt.Sprintf("the origin has no %s %q", kind, key))
}

func (s service) freshness(req request) *tenantryv1.Freshness {
	age := time.Duration(s.fake.stale.Load())
	f := &tenantryv1.Freshness{
		State: tenantryv1.Freshness_FRESH, Source: tenantryv1.Freshness_MEMORY,
		Age: durationpb.New(age), Node: "fake", Current: req.GetCurrent(),
	}
	if age > 0 {
		f.State = tenantryv1.Freshness_STALE
	}
	return f
}

func (s service) read(req request, kind, key string) ([]byte, error) {
	value, exists := s.fake.entries.Load(entry{req.GetTenant(), kind, key})
	age, limit := time.Duration(s.fake.stale.Load()), req.GetMaxAge()
	isTooOld := (limit != nil && limit.AsDuration() < age) || (req.GetCurrent() && age > 0)
	switch problem := decision.KeyProblem(key); {
	case problem != "":
		return nil, failure(connect.CodeInvalidArgument, "invalid_argument", "key: "+problem)
	case s.fake.unavailable.Load(), isTooOld:
		return nil, failure(connect.CodeUnavailable, "timeout", "the origin is unavailable")
	case !exists:
		return nil, absent(kind, key)
	}
	return value.([]byte), nil
}

func (s service) Get(_ context.Context,
	req *tenantryv1.GetRequest) (*tenantryv1.GetResponse, error) {
	value, err := s.read(req, req.GetKind(), req.GetKey())
	return &tenantryv1.GetResponse{Value: value, Freshness: s.freshness(req)}, err
}

func (s service) BatchGet(_ context.Context,
	req *tenantryv1.BatchGetRequest) (*tenantryv1.BatchGetResponse, error) {
	res := new(tenantryv1.BatchGetResponse)
	for _, item := range req.GetItems() {
		value, err := s.read(req, item.GetKind(), item.GetKey())
		r := &tenantryv1.BatchGetResult{Value: value, Freshness: s.freshness(req)}
		if e, ok := errors.AsType[*connect.Error](err); ok {
			r.Error = &tenantryv1.BatchGetError{
				Code: e.Code().String(), Message: e.Message(), Reason: client.Reason(e),
			}
		}
		res.Results = append(res.Results, r)
	}
	return res, nil
}

func (s service) GetUserStatus(_ context.Context,
	req *tenantryv1.GetUserStatusRequest) (*tenantryv1.GetUserStatusResponse, error) {
	value, err := s.read(req, decision.KindUserStatus, req.GetUserId())
	status, _ := decision.Text(decision.Field(value, "status"))
	roles, _ := decision.Roles(decision.Field(value, "roles"))
	return &tenantryv1.GetUserStatusResponse{
		Status: string(status), Roles: roles, Freshness: s.freshness(req),
	}, err
}

func (s service) GetRolePermissions(_ context.Context,
	req *tenantryv1.GetRolePermissionsRequest) (*tenantryv1.GetRolePermissionsResponse, error) {
	value, err := s.read(req, decision.KindRole, req.GetRoleId())
	all, _ := decision.Names(decision.Field(value, "permissions"))
	return &tenantryv1.GetRolePermissionsResponse{Permissions: all, Freshness: s.freshness(req)}, err
}

func (s service) GetConfig(_ context.Context,
	req *tenantryv1.GetConfigRequest) (*tenantryv1.GetConfigResponse, error) {
	value, err := s.read(req, "config", req.GetName())
	return &tenantryv1.GetConfigResponse{
		Value: decision.Field(value, "value"), Freshness: s.freshness(req),
	}, err
}

// decide decides a question. The client has checked the quantity, which may be empty.
func (s service) decide(req request, q decision.Question,
	quantity string) (decision.Verdict, error) {
	q.Quantity, _ = decision.ParseQuantity(quantity)
	v, err := decision.Decide(q, s.fake.settings,
		func(in decision.Input, _ bool) (decision.Fields, bool, error) {
			value, err := s.read(req, in.Kind, in.Key)
			if connect.CodeOf(err) == connect.CodeNotFound {
				err = nil
			}
			return decision.Parse(in.Kind, value), value != nil, err
		})
	if e, ok := errors.AsType[*decision.UnusableError](err); ok {
		err = failure(connect.CodeUnavailable, "invalid_value", "the origin's "+e.Error())
	}
	return v, err
}

func (s service) Authorize(_ context.Context,
	req *tenantryv1.AuthorizeRequest) (*tenantryv1.AuthorizeResponse, error) {
	q := decision.ForUser(req.GetTenant(), req.GetOperation(), req.GetUserId(), req.GetSkipCredits())
	v, err := s.decide(req, q, req.GetQuantity())
	return &tenantryv1.AuthorizeResponse{
		Allowed: v.Allowed(), Reasons: v.Reasons, CreditCost: v.Cost, AvailableCredits: v.Available,
		Freshness: s.freshness(req), Rules: decision.Rules, Role: v.Role, Roles: v.Roles,
	}, err
}

func (s service) AuthorizeMany(_ context.Context,
	req *tenantryv1.AuthorizeManyRequest) (*tenantryv1.AuthorizeManyResponse, error) {
	if problem := decision.OperationsProblem(req.GetOperations()); problem != "" {
		return nil, failure(connect.CodeInvalidArgument, "invalid_argument", "operations: "+problem)
	}
	res := &tenantryv1.AuthorizeManyResponse{Freshness: s.freshness(req), Rules: decision.Rules}
	for _, operation := range req.GetOperations() {
		q := decision.ForUser(req.GetTenant(), operation, req.GetUserId(), req.GetSkipCredits())
		v, err := s.decide(req, q, req.GetQuantity())
		if err != nil {
			return nil, err
		}
		res.Results = append(res.Results, &tenantryv1.AuthorizeManyResult{
			Operation: operation, Allowed: v.Allowed(), Reasons: v.Reasons, CreditCost: v.Cost,
			AvailableCredits: v.Available, Role: v.Role, Roles: v.Roles,
		})
	}
	return res, nil
}

func (s service) CheckCredits(_ context.Context,
	req *tenantryv1.CheckCreditsRequest) (*tenantryv1.CheckCreditsResponse, error) {
	q := decision.ForCredits(req.GetTenant(), req.GetOperation(), req.GetUserId())
	v, err := s.decide(req, q, req.GetQuantity())
	switch {
	case err != nil:
		return nil, err
	case v.Cost == "":
		return nil, failure(connect.CodeNotFound, decision.NotConfigured, "Operation not configured")
	case v.Text(decision.NoBalance) != "":
		return nil, failure(connect.CodeNotFound, "absent", v.Text(decision.NoBalance))
	}
	return &tenantryv1.CheckCreditsResponse{
		CanAfford: q.CanAfford(&v), CreditCost: v.Cost, AvailableCredits: v.Available,
		Freshness: s.freshness(req), Rules: decision.Rules,
	}, nil
}
