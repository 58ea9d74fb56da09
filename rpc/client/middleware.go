package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// DecisionOption changes [Client.Allowed], [Client.Require], and [Client.RequireWith].
type DecisionOption func(*policy)

type policy struct {
	skipCredits bool
	onlyBoolean bool // the caller reads nothing but Allowed
	maxStale    time.Duration
}

// SkipCredits checks only the status, the roles, and the plan, as [Client.Permits] does.
func SkipCredits() DecisionOption { return func(p *policy) { p.skipCredits = true } }

// AcceptStale accepts a stale yes up to an age. The age counts from the last verification of the
// oldest input, which can be a whole TTL before a fault began.
func AcceptStale(age time.Duration) DecisionOption { return func(p *policy) { p.maxStale = age } }

// Allowed is [Client.Authorize] as a boolean, which is false with each error.
func (c *Client) Allowed(ctx context.Context, tenant, operation, user string,
	options ...DecisionOption) (bool, error) {
	p := c.policyOf(options)
	p.onlyBoolean = true
	a, err := c.enforce(ctx, tenant, operation, user, p)
	return a.Allowed, err
}

// policyOf applies options. They take a pointer, which would cost each call an allocation.
func (c *Client) policyOf(options []DecisionOption) policy {
	if len(options) == 0 {
		return policy{maxStale: c.acceptStale}
	}
	p, ok := c.policies.Get().(*policy)
	if !ok {
		p = new(policy)
	}
	defer c.policies.Put(p)
	*p = policy{maxStale: c.acceptStale}
	for _, o := range options {
		o(p)
	}
	return *p
}

func (c *Client) enforce(ctx context.Context, tenant, operation, user string,
	p policy) (Authorization, error) {
	call := call{client: c, tenant: tenant}
	q := decision.ForUser(tenant, operation, user, p.skipCredits)
	q.HidesBalance = p.onlyBoolean
	if err := call.ask(ctx, &q); err != nil {
		call.record(ctx, &q, &Authorization{}, err)
		return Authorization{}, err
	}
	if p.onlyBoolean && c.recorder == nil { // a record needs the role or the reasons
		if allowed, isDecided := call.allows(&q); isDecided {
			return Authorization{Allowed: allowed}, nil
		}
	}
	if p.maxStale != c.acceptStale {
		call.client = c.WithAcceptStale(p.maxStale)
	}
	a, err := call.authorize(ctx, &q)
	call.record(ctx, &q, &a, err)
	return a, err
}

// Require returns middleware that calls the next handler only if [Client.Allowed] says yes.
// Identify returns the tenant and the user of a request, which the application has authenticated.
// All other requests get JSON:
//
//	403 {"error":"forbidden","reasons":["user_inactive: …"]}
//	503 {"error":"unavailable","reason":"stale"}  no answer; with Retry-After
//	401 {"error":"unauthenticated"}               the tenant or the user is empty
//	400 {"error":"invalid_argument"}              the tenant or the user is invalid
//
// The cause of a 503 goes to [Config.Logger], at most once in 10 s. A yes reserves nothing, so the
// handler still debits the cost.
//
// Like [http.ServeMux.Handle], Require panics if the operation is invalid or identify is nil.
func (c *Client) Require(operation string, identify func(*http.Request) (tenant, user string),
	options ...DecisionOption) func(http.Handler) http.Handler {
	checkGuard("Require", operation, identify != nil)
	return c.guard(operation, options, func(r *http.Request) (string, string, error) {
		tenant, user := identify(r)
		return tenant, user, nil
	})
}

// RequireWith is [Client.Require] with an identify that may fail, such as a read of an API key.
// A request gets 401 if the error is or wraps [ErrNotFound], and 503 for any other error. The
// response never has the error's text. Return [ErrStale] to refuse a stale value.
func (c *Client) RequireWith(operation string,
	identify func(*http.Request) (tenant, user string, err error),
	options ...DecisionOption) func(http.Handler) http.Handler {
	checkGuard("RequireWith", operation, identify != nil)
	return c.guard(operation, options, identify)
}

func (c *Client) guard(operation string, options []DecisionOption,
	identify func(*http.Request) (tenant, user string, err error)) func(http.Handler) http.Handler {
	p := c.policyOf(options)
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			tenant, user, err := identify(r)
			if err != nil && !errors.Is(err, ErrNotFound) {
				c.writeNoAnswer(w, fmt.Errorf("identify: %w", err))
				return
			}
			if err != nil || tenant == "" || user == "" {
				refusal{Error: "unauthenticated"}.write(w, http.StatusUnauthorized)
				return
			}
			switch a, err := c.enforce(r.Context(), tenant, operation, user, p); {
			case a.Allowed:
				next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), authorizationKey{}, a)))
			case err == nil:
				refusal{Error: "forbidden", Reasons: a.Reasons}.write(w, http.StatusForbidden)
			case errors.Is(err, ErrInvalid) && connect.IsWireError(err),
				!utf8.ValidString(tenant), !utf8.ValidString(user):
				refusal{Error: "invalid_argument"}.write(w, http.StatusBadRequest)
			default:
				c.writeNoAnswer(w, err)
			}
		})
	}
}

// checkGuard panics for arguments with which each request would fail.
func checkGuard(method, operation string, hasIdentify bool) {
	if problem := decision.KeyProblem(operation); problem != "" {
		panic(fmt.Sprintf("tenantry: %s: operation %.100q: %s", method, operation, problem))
	}
	if !hasIdentify {
		panic(fmt.Sprintf("tenantry: %s: identify is nil", method))
	}
}

type authorizationKey struct{}

// AuthorizationFrom returns the yes with which [Client.Require] or [Client.RequireWith] has passed
// a request.
func AuthorizationFrom(ctx context.Context) (a Authorization, ok bool) {
	a, ok = ctx.Value(authorizationKey{}).(Authorization)
	return a, ok
}

// writeNoAnswer sends only the reason of an error, because its text may name internal addresses.
func (c *Client) writeNoAnswer(w http.ResponseWriter, err error) {
	if !errors.Is(err, context.Canceled) {
		c.noAnswer.Do(func() { c.log.Warn("tenantry: no decision, answering 503", "error", err) })
	}
	reason, retry := cmp.Or(Reason(err), "unreachable"), defaultRetry
	if e, ok := errors.AsType[*connect.Error](err); ok {
		retry = retryDelay(e)
	} else if errors.Is(err, ErrStale) {
		reason = "stale"
	}
	if e, ok := errors.AsType[*UnavailableError](err); ok {
		retry = e.RetryAfter
	}
	w.Header().Set("Retry-After", strconv.Itoa(max(1, int((retry+time.Second-1)/time.Second))))
	refusal{Error: "unavailable", Reason: reason}.write(w, http.StatusServiceUnavailable)
}

type refusal struct {
	Error   string   `json:"error"`
	Reason  string   `json:"reason,omitempty"`
	Reasons []string `json:"reasons,omitempty"`
}

func (r refusal) write(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(r)
}
