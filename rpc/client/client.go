package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Settings of the default transport.
const (
	dialTimeout = 3 * time.Second // also of a TLS handshake
	// maxIdleConns is the size of the connection pool for one node. It is the number of calls
	// that are typically in flight. HTTP/1.1 with a pool is faster than one HTTP/2 connection.
	maxIdleConns = 256
	idleTimeout  = 90 * time.Second
)

// Config configures a [Client]. Only Nodes is required.
type Config struct {
	// Nodes are the URLs of one or more nodes, such as "https://10.0.0.1:7070". Any node answers for
	// all tenants. Calls spread over the nodes, and avoid a node for 5 s after it did not answer.
	Nodes []string
	// Token returns the bearer token. The client calls it for each call, with the context of the call,
	// so it should cache a token that takes time to get. If it fails, the call does not reach a node
	// and returns an [*UnavailableError]. See [StaticToken].
	Token func(context.Context) (string, error)
	// TLS has the settings for https, such as an own authority or a client certificate.
	TLS *tls.Config
	// Transport replaces the client's pool of HTTP/1.1 connections, together with TLS.
	Transport http.RoundTripper
	// TracerProvider records a span for each unary call. Its trace continues in the nodes and at the
	// origin. Default: the global provider of OpenTelemetry, which records nothing unless the
	// application sets it.
	TracerProvider trace.TracerProvider
}

// StaticToken returns a [Config.Token] that never changes.
func StaticToken(token string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return token, nil }
}

// Client calls the nodes of a cluster. Create it with [New].
type Client struct {
	nodes       *nodes
	cache       tenantryv1connect.CacheServiceClient
	entitlement tenantryv1connect.EntitlementServiceClient
	cluster     tenantryv1connect.ClusterServiceClient
	audit       tenantryv1connect.AuditServiceClient
	maxAge      *durationpb.Duration // nil: no limit
}

// New returns a client. It does not connect yet. The error names a wrong field of the
// configuration.
func New(config Config) (*Client, error) {
	all, err := parseNodes(config.Nodes)
	if err != nil {
		return nil, err
	}
	n := &nodes{
		all: all, token: config.Token, transport: config.Transport, started: time.Now(),
	}
	if n.transport == nil {
		n.transport = newTransport(config.TLS)
	}
	const anyNode = "http://node" // nodes replaces it
	// Responses are small, so compression costs more than it saves.
	options := connect.WithClientOptions(connect.WithAcceptCompression("gzip", nil, nil),
		connect.WithInterceptors(tracing(config.TracerProvider)))
	return &Client{
		nodes:       n,
		cache:       tenantryv1connect.NewCacheServiceClient(n, anyNode, options),
		entitlement: tenantryv1connect.NewEntitlementServiceClient(n, anyNode, options),
		cluster:     tenantryv1connect.NewClusterServiceClient(n, anyNode, options),
		audit:       tenantryv1connect.NewAuditServiceClient(n, anyNode, options),
	}, nil
}

// WithMaxAge returns a client whose reads and decisions all have a maximum age; see [MaxAge]. It is
// cheap, and shares the connections of c:
//
//	answer, err := c.WithMaxAge(0).Authorize(ctx, tenant, operation, user)
func (c *Client) WithMaxAge(d time.Duration) *Client {
	bounded := *c
	bounded.maxAge = durationpb.New(d)
	return &bounded
}

// Close closes the idle connections. Call it when no call is in progress.
func (c *Client) Close() {
	if t, ok := c.nodes.transport.(interface{ CloseIdleConnections() }); ok {
		t.CloseIdleConnections()
	}
}

func newTransport(settings *tls.Config) *http.Transport {
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig:     settings,
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: maxIdleConns,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
}

// Entry is an entry of the cache.
type Entry struct {
	// Value is the canonical JSON value.
	Value []byte
	// Freshness describes how current the value is.
	Freshness *tenantryv1.Freshness
}

// Get reads one entry.
//
// Errors: [ErrNotFound], [ErrInvalid], [ErrUnknownKind], [ErrDenied], [ErrLimit],
// [*UnavailableError], and the error of ctx.
func (c *Client) Get(ctx context.Context, tenant, kind, key string,
	options ...Option) (Entry, error) {
	req := &tenantryv1.GetRequest{Tenant: tenant, Kind: kind, Key: key, MaxAge: c.maxAge}
	for _, o := range options {
		o(req)
	}
	res, err := c.cache.Get(ctx, req)
	if err != nil {
		return Entry{}, wrapError(err)
	}
	return Entry{Value: res.GetValue(), Freshness: res.GetFreshness()}, nil
}

// Option restricts the answer of [Client.Get].
type Option func(*tenantryv1.GetRequest)

// MaxAge limits the time since the entry was last verified. 0 always reads the origin.
func MaxAge(d time.Duration) Option {
	return func(r *tenantryv1.GetRequest) { r.MaxAge = durationpb.New(d) }
}

// MinVersion excludes lower versions.
func MinVersion(v uint64) Option {
	return func(r *tenantryv1.GetRequest) { r.MinVersion = v }
}

// After excludes values that are older than an earlier answer for the same entry.
func After(f *tenantryv1.Freshness) Option {
	return func(r *tenantryv1.GetRequest) { r.After = f.GetToken() }
}

// Item identifies an entry of a tenant.
type Item struct{ Kind, Key string }

// Result is the result for one item.
type Result struct {
	Entry
	// Err is nil or one of the errors of [Client.Get].
	Err error
}

// BatchGet reads up to 1,000 entries of one tenant, and returns one result for each, in the
// same order. It returns an error only if the whole call failed.
func (c *Client) BatchGet(ctx context.Context, tenant string, items ...Item) ([]Result, error) {
	res, err := c.cache.BatchGet(ctx, c.batchRequest(tenant, items))
	if err != nil {
		return nil, wrapError(err)
	}
	results := make([]Result, len(res.GetResults()))
	for i, r := range res.GetResults() {
		results[i].Entry = Entry{Value: r.GetValue(), Freshness: r.GetFreshness()}
		if f := r.GetFreshness(); f != nil {
			f.Node, f.Epoch = res.GetNode(), res.GetEpoch()
		}
		if e := r.GetError(); e != nil {
			results[i].Err = itemError(e)
		}
	}
	return results, nil
}

func (c *Client) batchRequest(tenant string, items []Item) *tenantryv1.BatchGetRequest {
	all := make([]tenantryv1.BatchGetItem, len(items)) // one allocation
	req := &tenantryv1.BatchGetRequest{
		Tenant: tenant, Items: make([]*tenantryv1.BatchGetItem, len(items)), MaxAge: c.maxAge,
	}
	for i, item := range items {
		all[i].Kind, all[i].Key = item.Kind, item.Key
		req.Items[i] = &all[i]
	}
	return req
}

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
)

// UnavailableError means that there is no answer now: the node is unreachable, or it has no
// value that it may serve. It is never a denial.
type UnavailableError struct {
	// RetryAfter is the time until a retry makes sense.
	RetryAfter time.Duration
	Err        error
}

func (e *UnavailableError) Error() string { return "unavailable: " + e.Err.Error() }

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
	if e.Code() == connect.CodeUnavailable {
		return &UnavailableError{RetryAfter: retryDelay(e), Err: err}
	}
	if s := sentinel(e.Code()); s != nil {
		return fmt.Errorf("%w: %w", s, err)
	}
	return err
}

// Reason returns the stable reason of an error of this package, such as "timeout", or "" if no node
// has answered. The documentation of faults lists all reasons.
func Reason(err error) string {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return ""
	}
	for _, d := range e.Details() {
		if m, err := d.Value(); err == nil {
			if info, ok := m.(*errdetails.ErrorInfo); ok {
				return info.GetReason()
			}
		}
	}
	return ""
}

// retryDelay returns the delay from the details or the headers of an error.
func retryDelay(e *connect.Error) time.Duration {
	for _, d := range e.Details() {
		if m, err := d.Value(); err == nil {
			if info, ok := m.(*errdetails.RetryInfo); ok {
				return info.GetRetryDelay().AsDuration()
			}
		}
	}
	if s, err := strconv.Atoi(e.Meta().Get("Retry-After")); err == nil && s > 0 && s < 1<<20 {
		return time.Duration(s) * time.Second
	}
	return defaultRetry
}

// itemError converts the error of a batch item to an error of this package.
func itemError(e *tenantryv1.BatchGetError) error {
	var code connect.Code
	if code.UnmarshalText([]byte(e.GetCode())) != nil {
		code = connect.CodeUnknown
	}
	err := connect.NewWireError(code, errors.New(e.GetMessage()))
	if d, detailErr := connect.NewErrorDetail(&errdetails.ErrorInfo{
		Reason: e.GetReason(), Domain: "tenantry",
	}); detailErr == nil {
		err.AddDetail(d)
	}
	if d := e.GetRetryDelay().AsDuration(); code == connect.CodeUnavailable && d > 0 {
		return &UnavailableError{RetryAfter: d, Err: err}
	}
	return wrapError(err)
}
