package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Errors for [errors.Is]. The returned errors wrap them and add details.
var (
	// ErrNotFound means that the origin has no such item.
	ErrNotFound = errors.New("not found")
	// ErrInvalid means that a name or an option is invalid. The text names it.
	ErrInvalid = errors.New("invalid argument")
	// ErrUnknownKind means that the kind is not configured. The text lists the configured kinds.
	ErrUnknownKind = errors.New("unknown kind")
	// ErrDenied means that the token is missing or invalid, or does not allow the call.
	ErrDenied = errors.New("denied")
	// ErrUnauthenticated is the [ErrDenied] of a token that is missing or invalid.
	ErrUnauthenticated = fmt.Errorf("%w: no valid token", ErrDenied)
	// ErrLimit means that the request exceeds a limit. The text names it.
	ErrLimit = errors.New("limit exceeded")
	// ErrClosed means that the client had sessions, and [Client.Close] has ended them.
	ErrClosed = errors.New("the client is closed")
	// ErrStale is the cause of the [*UnavailableError] of a decision for a stale yes. See
	// [AcceptStale] and [Client.WithAcceptStale].
	ErrStale = errors.New("the request is allowed, but the answer may be out of date")
)

// UnavailableError means that there is no answer now: the node is unreachable, or it has no
// value that it may serve. It is never a denial.
type UnavailableError struct {
	// RetryAfter is the time until a retry makes sense.
	RetryAfter time.Duration
	Err        error
}

func (e *UnavailableError) Error() string { return labeled("unavailable", e.Err) }

// Unwrap returns the cause.
func (e *UnavailableError) Unwrap() error { return e.Err }

// defaultRetry is the delay if the node did not send one, for example because it is
// unreachable.
const defaultRetry = time.Second

// sentinel returns the error of this package for a code, or nil.
func sentinel(code connect.Code) error {
	switch code {
	case connect.CodeNotFound:
		return ErrNotFound
	case connect.CodeInvalidArgument:
		return ErrInvalid
	case connect.CodeFailedPrecondition:
		return ErrUnknownKind
	case connect.CodeUnauthenticated:
		return ErrUnauthenticated
	case connect.CodePermissionDenied:
		return ErrDenied
	case connect.CodeResourceExhausted:
		return ErrLimit
	}
	return nil
}

// wrapError wraps the error of a call in an error of this package. [errors.Is] also recognizes the
// errors of the context package.
func wrapError(err error) error {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	switch code := e.Code(); {
	case code == connect.CodeUnavailable && Reason(err) == reasonStale:
		cause := &callError{e.Message(), []error{ErrStale, err}}
		return &UnavailableError{RetryAfter: retryDelay(e), Err: cause}
	case code == connect.CodeUnavailable:
		return &UnavailableError{RetryAfter: retryDelay(e), Err: err}
	case sentinel(code) != nil:
		return &callError{labeled(sentinel(code).Error(), err), []error{sentinel(code), err}}
	case code == connect.CodeCanceled, code == connect.CodeDeadlineExceeded:
		return &callError{labeled(strings.ReplaceAll(code.String(), "_", " "), err), []error{err}}
	}
	return err
}

// callError has its own text, because its causes repeat each other.
type callError struct {
	text   string
	causes []error
}

func (e *callError) Error() string   { return e.text }
func (e *callError) Unwrap() []error { return e.causes }

// labeled returns the text of an error with a label in place of Connect's code. A message that has
// the label already gets none.
func labeled(label string, err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*connect.Error](err); ok {
		text = strings.TrimPrefix(strings.TrimPrefix(text, e.Code().String()), ": ")
	}
	switch {
	case text == "":
		return label
	case strings.HasPrefix(text, label), strings.Contains(text, ": "+label),
		strings.HasSuffix(text, "context "+label):
		return text
	}
	return label + ": " + text
}

// Reason returns the stable reason of an error of this package, such as "timeout", or "" if no node
// has answered. The documentation of faults lists all reasons.
func Reason(err error) string { return detailOf[*errdetails.ErrorInfo](err).GetReason() }

// detailOf returns the first detail of a type in an error, or nil.
func detailOf[T proto.Message](err error) (none T) {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return none
	}
	for _, d := range e.Details() {
		if m, err := d.Value(); err == nil {
			if detail, ok := m.(T); ok {
				return detail
			}
		}
	}
	return none
}

// retryDelay returns the delay from the details or the headers of an error.
func retryDelay(e *connect.Error) time.Duration {
	if info := detailOf[*errdetails.RetryInfo](e); info != nil {
		return info.GetRetryDelay().AsDuration()
	}
	if s, err := strconv.Atoi(e.Meta().Get("Retry-After")); err == nil && s > 0 && s < 1<<20 {
		return time.Duration(s) * time.Second
	}
	return defaultRetry
}

// resultError returns the error of an item as [Client.Get] would, or nil.
func resultError(r *tenantryv1.BatchGetResult) error { return wrapError(connectError(r)) }

// connectError returns the error of an item as a node sends it for a single read, or nil.
func connectError(r *tenantryv1.BatchGetResult) error {
	e := r.GetError()
	if e == nil {
		return nil
	}
	var code connect.Code
	if code.UnmarshalText([]byte(e.GetCode())) != nil {
		code = connect.CodeUnknown
	}
	err := connect.NewWireError(code, errors.New(e.GetMessage()))
	details := []proto.Message{&errdetails.ErrorInfo{Reason: e.GetReason(), Domain: "tenantry"}}
	if e.GetRetryDelay().AsDuration() > 0 {
		details = append(details, &errdetails.RetryInfo{RetryDelay: e.GetRetryDelay()})
	}
	if r.GetFreshness() != nil {
		details = append(details, r.GetFreshness())
	}
	if e.GetKnowledge() != nil {
		details = append(details, e.GetKnowledge())
	}
	for _, m := range details {
		if d, detailErr := connect.NewErrorDetail(m); detailErr == nil {
			err.AddDetail(d)
		}
	}
	return err
}

// nodeError returns an error that a node would return in place of this client.
func nodeError(code connect.Code, reason, message string, f *tenantryv1.Freshness) error {
	return resultError(&tenantryv1.BatchGetResult{
		Freshness: f,
		Error:     &tenantryv1.BatchGetError{Code: code.String(), Reason: reason, Message: message},
	})
}
