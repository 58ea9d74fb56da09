package request

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server"
	"github.com/tenantry/tenantry/shard"
)

// DefaultRetry is the retry delay if nothing better is known.
const DefaultRetry = time.Second

// Error is an error as callers see it.
type Error struct {
	Code    connect.Code
	Message string
	// Reason is a stable word for programs. docs/faults.md lists all of them. Default: the code.
	Reason string
	// Retry is the delay before the caller should try again. Default: not sent.
	Retry time.Duration
	// Delay is how long the protocols on HTTP hold the error back. The Redis protocol seldom waits,
	// because tenants share a connection.
	Delay time.Duration
	// Freshness of an absent item, or nil.
	Freshness *tenantryv1.Freshness
	// Knowledge says whether the node fails because it knows of a change. Nil: the error has nothing
	// to do with the origin.
	Knowledge *tenantryv1.Knowledge
	// Cause is for logs and for errors.Is. Callers never see it. It may be nil.
	Cause error
}

func (e *Error) Error() string {
	if e.Cause == nil {
		return e.Message
	}
	return e.Message + ": " + e.Cause.Error()
}

func (e *Error) Unwrap() error { return e.Cause }

// holdBack waits for Delay, or longer while the node lacks CPU time, or until ctx ends.
func (e *Error) holdBack(ctx context.Context) {
	if e.Delay == 0 {
		return
	}
	select {
	case <-time.After(max(e.Delay, server.CountFlood(ctx))):
	case <-ctx.Done():
	}
}

// InvalidField reports which field of a request is wrong, and how. Neither text may
// repeat what the caller sent.
func InvalidField(field, problem string) *Error {
	return &Error{Code: connect.CodeInvalidArgument, Message: field + ": " + problem}
}

// Absent reports that the origin has no such item.
func Absent(k Key, freshness *tenantryv1.Freshness) *Error {
	return &Error{
		Code:      connect.CodeNotFound,
		Reason:    "absent",
		Message:   fmt.Sprintf("the origin has no %s %q", k.Kind, k.Key),
		Freshness: freshness,
	}
}

// InvalidValue reports that a value lacks a field that the answer needs. That is a mistake
// at the origin, so the answer is not "no".
func InvalidValue(k Key, field string) *Error {
	return &Error{
		Code:    connect.CodeUnavailable,
		Reason:  reasonInvalidValue,
		Message: fmt.Sprintf("the origin's %s %q has no usable %s", k.Kind, k.Key, field),
		Retry:   DefaultRetry,
		// Another node's value is older if it is usable.
		Knowledge: &tenantryv1.Knowledge{OfChange: true},
	}
}

// Unauthenticated reports that the caller is unknown. The cause may be nil.
func Unauthenticated(cause error) *Error {
	return &Error{Code: connect.CodeUnauthenticated, Message: "not authenticated", Cause: cause}
}

// keysMissing reports that no token can be verified yet. The token may be valid.
func keysMissing() *Error {
	return &Error{
		Code: connect.CodeUnavailable, Reason: "no_keys", Retry: DefaultRetry, Cause: auth.ErrNoKeys,
		Message: "this node cannot verify tokens yet",
	}
}

// forbidden reports that a caller lacks a scope, or may not access a tenant. Without a tenant, the
// error concerns the whole call.
func forbidden(caller, tenant string) *Error {
	message := caller + " has no permission for this call"
	if tenant != "" {
		message = "tenant: " + caller + " has no permission for " + tenant
	}
	return &Error{Code: connect.CodePermissionDenied, Message: message}
}

// UnknownMember reports that no member of the cluster has the requested name.
func UnknownMember() *Error {
	return &Error{
		Code: connect.CodeNotFound, Reason: "unknown_member", Message: "node: no member has this name",
	}
}

// LimitExceeded names the limit that a request exceeds.
func LimitExceeded(limit string) *Error {
	return &Error{Code: connect.CodeResourceExhausted, Message: "limit exceeded: " + limit}
}

// Unreachable reports that another node did not take a call.
func Unreachable(node string, cause error) *Error {
	return &Error{
		Code:    connect.CodeUnavailable,
		Reason:  "node_unreachable",
		Message: "node " + node + " could not be reached; it is safe to try again",
		Retry:   DefaultRetry, Cause: cause,
	}
}

// fromPanic converts a recovered panic. The value and the stack go only to the log.
func fromPanic(value any) error { return fmt.Errorf("panic: %v\n%s", value, debug.Stack()) }

// Recover recovers from a panic and passes it to fail as an error. Defer it in each goroutine.
func Recover(fail func(error)) {
	if p := recover(); p != nil {
		fail(fromPanic(p))
	}
}

// asError is the table of errors. An error that it does not know becomes "internal error",
// and its text goes only to the log. Order matters: an unavailable origin may wrap a
// timeout that is not the caller's.
func asError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*shard.UnknownKindError](err); ok {
		message := "kind: " + e.Error()
		if e.Kind == decision.KindCreditConfig || e.Kind == decision.KindCreditBalance {
			message += "; to decide without credits, skip them or use permits"
		}
		return &Error{Code: connect.CodeFailedPrecondition, Reason: reasonUnknownKind, Message: message}
	}
	if e := asUnavailable(err); e != nil {
		return e
	}
	if e, ok := errors.AsType[*connect.Error](err); ok {
		return fromLibrary(e)
	}
	for _, known := range []struct {
		err     error
		code    connect.Code
		reason  string
		message string
		retry   time.Duration
	}{
		{
			shard.ErrNotCached, connect.CodeInvalidArgument, "not_cached",
			"kind: " + shard.ErrNotCached.Error(), 0,
		},
		{shard.ErrNotHeld, connect.CodeFailedPrecondition, reasonNotHeld, shard.ErrNotHeld.Error(), 0},
		{
			shard.ErrNoBus, connect.CodeInvalidArgument, "no_bus",
			shard.ErrNoBus.Error() + `; a watch needs "tenantry serve"`, 0,
		},
		{
			shard.ErrTenantLimit, connect.CodeResourceExhausted, "tenant_limit",
			shard.ErrTenantLimit.Error(), DefaultRetry,
		},
		{
			peers.ErrNoOwner, connect.CodeUnavailable, "no_owner", peers.ErrNoOwner.Error(), DefaultRetry,
		},
		{
			shard.ErrWatchLimit, connect.CodeResourceExhausted, ReasonWatchLimit,
			"limit exceeded: limits.tenant_watches", DefaultRetry,
		},
		{
			shard.ErrUnknownTenant, connect.CodeNotFound, "unknown_tenant",
			"tenant: " + shard.ErrUnknownTenant.Error(), 0,
		},
		{context.DeadlineExceeded, connect.CodeDeadlineExceeded, "", "deadline exceeded", 0},
		{context.Canceled, connect.CodeCanceled, "", "the caller canceled the request", 0},
	} {
		if errors.Is(err, known.err) {
			return &Error{
				Code: known.code, Reason: known.reason, Message: known.message, Retry: known.retry,
			}
		}
	}
	return &Error{Code: connect.CodeInternal, Message: internalError, Cause: err}
}

// ReasonTenantRate is the reason of the error for a tenant over its [RateLimit].
const ReasonTenantRate = "tenant_rate"

// ReasonStale is the reason of the error in place of a STALE answer.
const ReasonStale = "stale"

// ReasonWatchLimit is the reason of [shard.ErrWatchLimit].
const ReasonWatchLimit = "watch_limit"

// reasonUnknownKind is the reason of a [shard.UnknownKindError].
const reasonUnknownKind = "unknown_kind"

// reasonNotHeld is the reason of [shard.ErrNotHeld].
const reasonNotHeld = "not_held"

// reasonTenantReads is the reason of a fault that is the tenant's own.
const reasonTenantReads = "tenant_reads"

// publicError is a cause of a fault that only the caller can remove.
type publicError interface {
	error
	ForCaller() string
}

// asUnavailable returns the error if there is no answer now, or nil. The cause of an origin's
// failure may name internal addresses, so callers get only its reason.
func asUnavailable(err error) *Error {
	if errors.Is(err, cache.ErrTooOld) {
		cause := cache.ErrTooOld
		if errors.Is(err, cache.ErrBehind) {
			cause = cache.ErrBehind
		}
		return &Error{
			Code: connect.CodeUnavailable, Reason: reasonTooOld, Message: cause.Error(),
			Retry: DefaultRetry, Knowledge: &tenantryv1.Knowledge{OfChange: true},
		}
	}
	fault, isFault := errors.AsType[*cache.FaultError](err)
	unavailable, isUnavailable := errors.AsType[*cache.UnavailableError](err)
	if !isFault && !isUnavailable {
		return nil
	}
	e := &Error{
		Code: connect.CodeUnavailable, Retry: DefaultRetry,
		Message: "the origin is unavailable, and no cached value may be served",
	}
	if isFault {
		e.Reason = fault.Reason
		if fault.Reason == "malformed" || fault.Reason == "mismatch" {
			e.Message = "the origin's response does not fit the kind, and no cached value may be served"
		}
		e.Message += ": " + fault.Reason
		e.Retry = cmp.Or(fault.RetryAfter, e.Retry)
		if fault.Reason == reasonTenantReads {
			e.Code = connect.CodeResourceExhausted
			e.Message = "limit exceeded: concurrent origin reads of the tenant"
		}
	}
	if cause, ok := errors.AsType[*cache.AmbiguousError](err); ok {
		e.Message = cause.Error()
	}
	if cause, ok := errors.AsType[publicError](err); ok {
		e.Message = cause.ForCaller()
	}
	if isUnavailable {
		e.Retry = cmp.Or(unavailable.RetryAfter, e.Retry)
		e.Knowledge = &tenantryv1.Knowledge{OfChange: unavailable.KnowsChange}
		if unavailable.ChangeAge > 0 {
			e.Knowledge.Age = durationpb.New(unavailable.ChangeAge)
		}
	}
	return e
}

// IsUnavailable reports whether callers see an error as "unavailable".
func IsUnavailable(err error) bool { return asError(err).Code == connect.CodeUnavailable }

// The reasons of errors for an answer of the origin that is of no use.
const (
	reasonInvalidValue = "invalid_value"
	reasonTooOld       = "too_old"
)

// IsOriginUnavailable reports whether a node got no answer from the origin, so that another node
// may try. That must not happen after an answer that was too old: the other node may not know the
// event that says so.
func IsOriginUnavailable(err error) bool {
	e := asError(err)
	return e.Code == connect.CodeUnavailable && e.Reason != reasonTooOld &&
		e.Reason != reasonInvalidValue
}

// KnowledgeOf returns what the node that fails knows of a change or a dispute, or nil.
func KnowledgeOf(err error) *tenantryv1.Knowledge { return asError(err).Knowledge }

// WithChange returns an error whose node has known of a change for some time.
func WithChange(err error, age time.Duration) error {
	e := *asError(err)
	e.Knowledge = &tenantryv1.Knowledge{OfChange: true, Age: durationpb.New(age)}
	e.Cause = err
	return &e
}

// IsRefusal reports whether an error concerns the identity, the permission, or the names in a
// request.
func IsRefusal(err error) bool {
	code := asError(err).Code
	return code == connect.CodeUnauthenticated || code == connect.CodePermissionDenied ||
		code == connect.CodeInvalidArgument
}

// Reason returns an error as callers see it, in the form of a decision's reason: "code: text".
func Reason(err error) string {
	e := asError(err)
	return e.StableReason() + ": " + e.Message
}

// statusClientClosed is a convention of HTTP proxies for a caller that closed the connection.
const statusClientClosed = 499

// IsNotHeld reports whether another node has answered that it does not have a tenant.
func IsNotHeld(err error) bool {
	e, ok := errors.AsType[*connect.Error](err)
	return ok && reasonOf(e) == reasonNotHeld
}

// HTTPStatus returns the status that REST callers get for the error's code.
func (e *Error) HTTPStatus() int {
	switch e.Code {
	case connect.CodeInvalidArgument, connect.CodeFailedPrecondition:
		return http.StatusBadRequest
	case connect.CodeUnauthenticated:
		return http.StatusUnauthorized
	case connect.CodePermissionDenied:
		return http.StatusForbidden
	case connect.CodeNotFound:
		return http.StatusNotFound
	case connect.CodeResourceExhausted:
		return http.StatusTooManyRequests
	case connect.CodeCanceled:
		return statusClientClosed
	case connect.CodeUnimplemented:
		return http.StatusNotImplemented
	case connect.CodeUnavailable:
		return http.StatusServiceUnavailable
	case connect.CodeDeadlineExceeded:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// StableReason returns the reason, or the code of an error without one.
func (e *Error) StableReason() string { return cmp.Or(e.Reason, e.Code.String()) }

// domain is the domain of all reasons.
const domain = "tenantry"

// reasonOf returns the reason that another node has sent with an error, or "".
func reasonOf(e *connect.Error) string {
	for _, d := range e.Details() {
		if m, err := d.Value(); err == nil {
			if info, ok := m.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
				return info.GetReason()
			}
		}
	}
	return ""
}

// ToConnect returns the error as Connect sends it.
func (e *Error) ToConnect() *connect.Error {
	c := connect.NewError(e.Code, errors.New(e.Message))
	if e.Retry > 0 {
		c.Meta().Set("Retry-After", e.RetryAfter())
		addDetail(c, &errdetails.RetryInfo{RetryDelay: durationpb.New(e.Retry)})
	}
	if e.Freshness != nil {
		addDetail(c, e.Freshness)
	}
	if e.Knowledge != nil {
		addDetail(c, e.Knowledge)
	}
	addDetail(c, &errdetails.ErrorInfo{Reason: e.StableReason(), Domain: domain})
	return c
}

func addDetail(e *connect.Error, m proto.Message) {
	if d, err := connect.NewErrorDetail(m); err == nil {
		e.AddDetail(d)
	}
}

// RetryAfter is the retry delay in whole seconds, rounded up, at least one.
func (e *Error) RetryAfter() string {
	return strconv.FormatInt(int64(max(1, (e.Retry+time.Second-1)/time.Second)), 10)
}

// ToBatch returns the error as an item of a batch has it.
func (e *Error) ToBatch() *tenantryv1.BatchGetError {
	b := &tenantryv1.BatchGetError{
		Code: e.Code.String(), Message: e.Message, Reason: e.StableReason(), Knowledge: e.Knowledge,
	}
	if e.Retry > 0 {
		b.RetryDelay = durationpb.New(e.Retry)
	}
	return b
}

// FromBatch is the opposite of [Error.ToBatch].
func FromBatch(b *tenantryv1.BatchGetError) *Error {
	e := &Error{
		Code: connect.CodeInternal, Message: b.GetMessage(), Reason: b.GetReason(),
		Retry: b.GetRetryDelay().AsDuration(), Knowledge: b.GetKnowledge(),
	}
	_ = e.Code.UnmarshalText([]byte(b.GetCode())) // an unknown code stays internal
	return e
}
