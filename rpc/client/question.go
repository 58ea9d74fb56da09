package client

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

var errNoResult = errors.New("the session has ended without an answer")

// askInSession takes the place of the HTTP request for a decision. Behind a load balancer, only the
// session is sure to reach the replica that has the tenant.
func (t *trip) askInSession(ctx context.Context,
	req connect.AnyRequest) (connect.AnyResponse, error) {
	read := &tenantryv1.SessionRead{Traceparent: traceparent(ctx)}
	switch m := req.Any().(type) {
	case *tenantryv1.AuthorizeRequest:
		read.Tenant = m.Tenant
		read.Question = &tenantryv1.SessionRead_Authorize{Authorize: m}
		return answerOf(ctx, t.via.Ask(ctx, read), (*tenantryv1.SessionResult).GetAuthorize)
	case *tenantryv1.CheckCreditsRequest:
		read.Tenant = m.Tenant
		read.Question = &tenantryv1.SessionRead_CheckCredits{CheckCredits: m}
		return answerOf(ctx, t.via.Ask(ctx, read), (*tenantryv1.SessionResult).GetCheckCredits)
	case *tenantryv1.AuthorizeManyRequest:
		read.Tenant = m.Tenant
		read.Question = &tenantryv1.SessionRead_AuthorizeMany{AuthorizeMany: m}
		return answerOf(ctx, t.via.Ask(ctx, read), (*tenantryv1.SessionResult).GetAuthorizeMany)
	}
	return nil, connect.NewError(connect.CodeInternal, errors.New("the request is no question"))
}

// answerOf converts the result of a question, which may be nil.
func answerOf[Res any](ctx context.Context, result *tenantryv1.SessionResult,
	response func(*tenantryv1.SessionResult) *Res) (connect.AnyResponse, error) {
	switch res := response(result); {
	case res != nil:
		return connect.NewResponse(res), nil
	case result.GetResult().GetError() != nil:
		return nil, connectError(result.GetResult())
	case ctx.Err() != nil:
		return nil, contextError(ctx, nil)
	}
	return nil, connect.NewError(connect.CodeUnavailable, errNoResult)
}
