package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

const defaultTimeout = 5 * time.Second

// Config configures a [Client]. Only Nodes is required.
type Config struct {
	// Nodes are the URLs of one or more nodes, such as "https://10.0.0.1:7070". Any node answers for
	// all tenants. Calls spread over the nodes, and avoid a node for 5 s after it did not answer. A
	// read or a decision also asks others if its node fails, is silent for 1 s, has no value, or has
	// only a stale one or a stale yes. Any other call goes on only if it cannot connect.
	Nodes []string
	// Token returns the bearer token. The client calls it for each call, with the context of the call,
	// so it should cache a token that takes time to get. If it fails, the call does not reach a node
	// and returns an [*UnavailableError]. See [StaticToken].
	//
	// A token may end with a newline, as one from a file or a Kubernetes Secret often does.
	// Tokens never share sessions or copies. Up to four tokens at a time have them.
	Token func(context.Context) (string, error)
	// TLS has the settings for https, such as an own authority or a client certificate.
	TLS *tls.Config
	// Transport replaces the client's pool of connections, together with TLS. That pool speaks HTTP/2
	// if TLS offers it, and HTTP/1.1 otherwise. Sessions use a clone of an [*http.Transport]. Any
	// other type must speak HTTP/2 to carry them.
	Transport http.RoundTripper
	// TracerProvider records a span for each call that asks a node. Its trace continues in the nodes
	// and at the origin. Default: the global provider of OpenTelemetry, which records nothing unless
	// the application sets it.
	TracerProvider trace.TracerProvider

	// Sessions sends reads over one stream to each of the Nodes, and prefers the owners of a tenant.
	// Route and NearCache turn it on too.
	Sessions bool
	// Route also calls the members that Nodes does not name, so that no read takes a hop. They get
	// the token. With https, their certificates must name a host of Nodes, or their own address.
	Route bool
	// NearCache keeps copies of entries in this process, and decides from them.
	NearCache NearCache
	// Timeout bounds the wait for the answer of a call at all nodes together, and the wait for Token
	// before it. The error is an [*UnavailableError]. The deadline of a context can shorten it, but
	// not extend it; [Client.BatchGet] has an exception. Watch, AuditTenant, and FollowStop are
	// streams, and run until their context ends.
	// Default: 5 s. To get a stale decision while the origin hangs, allow over twice origin.timeout.
	Timeout time.Duration
	// Logger gets a warning if reads take a slower way than configured, and if middleware has no
	// answer. Default: [slog.Default].
	Logger *slog.Logger
	// OnDecision gets the final outcome of each decision about a user, and of each operation of a
	// batch. It runs in the caller's goroutine before the call returns, so it must be quick and safe
	// for concurrent use. It may keep or change the record. A panic goes to Logger, at most once in
	// 10 s, and changes no answer.
	OnDecision func(DecisionRecord)
}

// NearCache configures the copies of a client. They are FRESH under the same promise as the answers
// of a node, and have the source NEAR. The zero value keeps none.
type NearCache struct {
	// Tenants have copies. A "*" at the end of a name stands for any text. Letter case does not
	// matter.
	Tenants []string
	// Bytes bounds the memory of all copies. A user, a role, a cost, or a balance takes about 300
	// bytes. If the copies in use do not fit, the tenants with the fewest calls lose theirs, and the
	// log names [Stats.NeededBytes] once. Default: 64 MiB.
	Bytes int64
}

// StaticToken returns a [Config.Token] that never changes.
func StaticToken(token string) func(context.Context) (string, error) {
	return staticToken(token).get
}

type staticToken string

func (t staticToken) get(context.Context) (string, error) { return string(t), nil }

// isStatic reports whether a function comes from [StaticToken]. Any other may wait, so each call
// allocates a context for it.
func isStatic(token func(context.Context) (string, error)) bool {
	return reflect.ValueOf(token).Pointer() == reflect.ValueOf(StaticToken("")).Pointer()
}

// Client calls the nodes of a cluster. Create it with [New].
type Client struct {
	*shared

	maxAge   *durationpb.Duration // nil: no limit
	quantity *string              // nil: none
	current  bool
	// acceptStale is the greatest age of a stale yes that is still an answer. 0 accepts none.
	acceptStale time.Duration
}

// isBounded reports whether calls ask for more than a copy can give.
func (c *Client) isBounded() bool { return c.maxAge != nil || c.current }

// shared is the part of a client that [Client.WithMaxAge] does not copy.
type shared struct {
	nodes        *nodes
	sessions     *sessions // nil: all calls are unary
	cache        tenantryv1connect.CacheServiceClient
	entitlement  tenantryv1connect.EntitlementServiceClient
	decisions    tenantryv1connect.DecisionServiceClient
	cluster      tenantryv1connect.ClusterServiceClient
	audit        tenantryv1connect.AuditServiceClient
	keys         tenantryv1connect.KeyServiceClient
	timeout      time.Duration
	isTimeoutSet bool // by Config.Timeout
	retries      *retry.Budget
	tracer       trace.Tracer
	log          *slog.Logger
	closed       func()         // for the count of open clients; may be nil
	noAnswer     rate.Sometimes // limits the log lines of middleware
	recorder     *recorder      // nil: no records
	policies     sync.Pool      // of *policy
	counts       struct{ hits, misses, local, remote, unary, failovers atomic.Uint64 }
}

// New returns a client. It does not connect yet. The error names a wrong field of the
// configuration.
//
// A client keeps its connections until [Client.Close], so share one. The log warns once if more
// than ten are open for the same nodes.
func New(config Config) (*Client, error) {
	n, err := newNodes(&config)
	if err != nil {
		return nil, err
	}
	if config.Timeout < 0 {
		return nil, errors.New("negative Timeout; use 0 for the default")
	}
	c := &Client{shared: &shared{
		nodes: n, timeout: cmp.Or(config.Timeout, defaultTimeout), isTimeoutSet: config.Timeout > 0,
		log: cmp.Or(config.Logger, slog.Default()), noAnswer: rate.Sometimes{Interval: 10 * time.Second},
		retries: retry.NewBudget(), tracer: newTracer(config.TracerProvider),
	}}
	if config.OnDecision != nil {
		c.recorder = &recorder{
			onDecision: config.OnDecision, log: c.log, panics: rate.Sometimes{Interval: 10 * time.Second},
		}
	}
	if near := config.NearCache; config.Sessions || config.Route || len(near.Tenants) > 0 ||
		near.Bytes != 0 {
		if c.sessions, err = newSessions(&config, n, c.log); err != nil {
			return nil, err
		}
		n.hasSessions = true
	}
	if c.sessions != nil || config.Transport == nil { // it has connections of its own
		c.closed = countOpen(strings.Join(config.Nodes, " "), c.log)
	}
	const anyNode = "http://node" // nodes replaces it
	// Responses are small, so compression costs more than it saves.
	options := connect.WithClientOptions(connect.WithAcceptCompression("gzip", nil, nil),
		connect.WithInterceptors(tracing(c.tracer), connect.UnaryInterceptorFunc(c.supervise)))
	c.cache = tenantryv1connect.NewCacheServiceClient(n, anyNode, options)
	c.entitlement = tenantryv1connect.NewEntitlementServiceClient(n, anyNode, options)
	c.decisions = tenantryv1connect.NewDecisionServiceClient(n, anyNode, options)
	c.cluster = tenantryv1connect.NewClusterServiceClient(n, anyNode, options)
	c.audit = tenantryv1connect.NewAuditServiceClient(n, anyNode, options)
	c.keys = tenantryv1connect.NewKeyServiceClient(n, anyNode, options)
	return c, nil
}

// WithMaxAge returns a client whose reads and decisions all have a maximum age; see [MaxAge]. It is
// cheap, shares the connections of c, and never answers from copies:
//
//	answer, err := c.WithMaxAge(0).Authorize(ctx, tenant, operation, user)
func (c *Client) WithMaxAge(d time.Duration) *Client {
	bounded := *c
	bounded.maxAge = durationpb.New(d)
	return &bounded
}

// WithCurrent returns a client whose reads, decisions, and middleware show every change before the
// call: each event that the bus has acknowledged, and each COMMIT to a kind with tables. A node
// answers, usually without reading the origin. The answer is never stale: in its place, a call
// returns an [*UnavailableError]. The client is cheap, and shares the connections of c:
//
//	mayDelete := c.WithCurrent().Require("account.delete", identify)
func (c *Client) WithCurrent() *Client {
	bounded := *c
	bounded.current = true
	return &bounded
}

// WithAcceptStale returns a client whose decisions accept a stale yes up to an age, as with
// [AcceptStale]. It is cheap, and shares the connections and the copies of c:
//
//	buttons, err := c.WithAcceptStale(time.Hour).AuthorizeMany(ctx, tenant, operations, user)
func (c *Client) WithAcceptStale(age time.Duration) *Client {
	tolerant := *c
	tolerant.acceptStale = age
	return &tolerant
}

// WithQuantity returns a client whose decisions multiply each cost exactly by a decimal number
// above 0, such as "3" or "0.5". With any other text, they return [ErrInvalid]. It is cheap, and
// shares the connections and the copies of c:
//
//	answer, err := c.WithQuantity("3").Authorize(ctx, tenant, operation, user)
func (c *Client) WithQuantity(quantity string) *Client {
	multiplied := *c
	multiplied.quantity = &quantity
	return &multiplied
}

// Close ends the sessions, deletes the copies, and closes the connections. Open and later calls
// return [ErrClosed].
//
// Without sessions, it only closes the idle connections. Then call it when no call is in progress.
func (c *Client) Close() {
	if c.sessions != nil {
		c.sessions.close()
	}
	c.nodes.closeIdle()
	if c.closed != nil {
		c.closed()
	}
}

// Stats describes the work of a client since [New].
type Stats struct {
	// Hits are reads that a copy answered, and Misses all others. The inputs of decisions count as
	// neither.
	Hits, Misses uint64
	// LocalDecisions waited for no request, and RemoteDecisions are all others.
	LocalDecisions, RemoteDecisions uint64
	// SessionReads and UnaryCalls went to nodes. A decision that travels in a session counts as both.
	SessionReads, UnaryCalls uint64
	// Failovers counts how often a call went on because its node failed, was silent, or had no good
	// answer.
	Failovers uint64
	// Drops are copies that a node deleted or replaced. Evictions made room for other copies.
	Drops, Evictions uint64
	// Copies and their Bytes are in memory now.
	Copies, Bytes int64
	// NeededBytes estimates a [NearCache.Bytes] that would hold all copies in use. It is 0 unless the
	// same copies were evicted again and again in the last 10 to 20 minutes.
	NeededBytes int64
	// Sessions are open now.
	Sessions int
}

// Stats returns the current statistics.
func (c *Client) Stats() Stats {
	s := Stats{
		Hits: c.counts.hits.Load(), Misses: c.counts.misses.Load(), UnaryCalls: c.counts.unary.Load(),
		LocalDecisions: c.counts.local.Load(), RemoteDecisions: c.counts.remote.Load(),
	}
	if c.sessions != nil {
		s.Sessions, s.SessionReads, s.Failovers = c.sessions.pools.Stats()
		near := c.sessions.store.Stats()
		s.Drops, s.Evictions, s.Copies, s.Bytes = near.Drops, near.Evictions, near.Copies, near.Bytes
		s.NeededBytes = c.sessions.store.Needed()
	}
	s.Failovers += c.counts.failovers.Load()
	return s
}
