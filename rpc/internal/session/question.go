package session

import (
	"context"
	"strings"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file answers the questions of a session. Each counts and is logged like a call of its own.

// Decider has the methods of the services that decide.
type Decider interface {
	Authorize(ctx context.Context,
		req *tenantryv1.AuthorizeRequest) (*tenantryv1.AuthorizeResponse, error)
	CheckCredits(ctx context.Context,
		req *tenantryv1.CheckCreditsRequest) (*tenantryv1.CheckCreditsResponse, error)
	AuthorizeMany(ctx context.Context,
		req *tenantryv1.AuthorizeManyRequest) (*tenantryv1.AuthorizeManyResponse, error)
}

// questionMethods observe the three types of questions.
type questionMethods struct{ authorize, checkCredits, authorizeMany *request.Method }

func newQuestionMethods(m *request.Middleware) questionMethods {
	method := func(procedure string) *request.Method {
		return m.Method(strings.TrimPrefix(procedure, "/"))
	}
	return questionMethods{
		authorize:     method(tenantryv1connect.EntitlementServiceAuthorizeProcedure),
		checkCredits:  method(tenantryv1connect.EntitlementServiceCheckCreditsProcedure),
		authorizeMany: method(tenantryv1connect.DecisionServiceAuthorizeManyProcedure),
	}
}

func (q *questionMethods) of(m *tenantryv1.SessionRead) *request.Method {
	switch {
	case m.GetAuthorize() != nil:
		return q.authorize
	case m.GetCheckCredits() != nil:
		return q.checkCredits
	}
	return q.authorizeMany
}

// ask starts a goroutine for a question. Libraries send one only if memory has no FRESH inputs.
func (s *session) ask(ctx context.Context, m *tenantryv1.SessionRead) {
	tenant := s.cfg.Requests.Names.Tenant(m.GetTenant())
	ctx, call := s.questions.of(m).Start(ctx, traceHeader(m))
	result := &tenantryv1.SessionResult{Id: m.GetId()}
	event := &tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Result{Result: result}}
	if !s.waiters.enter(tenant) {
		s.endCall(&call, result, errWaiting)
		s.out.add(event, nil)
		return
	}
	s.running.Go(func() {
		answer, err := s.decide(ctx, tenant, m, result)
		if call.IsRecorded() {
			call.Describe(append(request.ReadAttributes(nil, answer), request.TenantAttribute(tenant))...)
		}
		s.endCall(&call, result, err)
		s.out.add(event, func() { s.waiters.leave(tenant) })
		s.out.flush()
	})
}

// decide puts the response to a question into its result, and also returns it.
func (s *session) decide(ctx context.Context, tenant string, m *tenantryv1.SessionRead,
	result *tenantryv1.SessionResult) (answer any, err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	switch q := m.GetQuestion().(type) {
	case *tenantryv1.SessionRead_Authorize:
		q.Authorize.Tenant = tenant
		res, err := s.cfg.Decider.Authorize(ctx, q.Authorize)
		result.Answer = &tenantryv1.SessionResult_Authorize{Authorize: res}
		return res, err
	case *tenantryv1.SessionRead_CheckCredits:
		q.CheckCredits.Tenant = tenant
		res, err := s.cfg.Decider.CheckCredits(ctx, q.CheckCredits)
		result.Answer = &tenantryv1.SessionResult_CheckCredits{CheckCredits: res}
		return res, err
	default:
		req := m.GetAuthorizeMany()
		req.Tenant = tenant
		res, err := s.cfg.Decider.AuthorizeMany(ctx, req)
		result.Answer = &tenantryv1.SessionResult_AuthorizeMany{AuthorizeMany: res}
		return res, err
	}
}

// endCall counts a call, and gives its result the error, if there is one.
func (s *session) endCall(call *request.Call, result *tenantryv1.SessionResult, err error) {
	if err == nil {
		call.End(0)
		return
	}
	e := s.cfg.Requests.ToError(err)
	call.End(e.Code)
	result.Answer = nil
	result.Result = &tenantryv1.BatchGetResult{Error: e.ToBatch(), Freshness: e.Freshness}
}
