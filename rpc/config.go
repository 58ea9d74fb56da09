package rpc

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/clusterservice"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// Config configures the handler of the rpc port. Only the fields that say so may be empty. A
// function returns the setting in force, which a reload may change.
type Config struct {
	Node    Node
	Auditor *shard.Auditor
	// Proxy serves the on-demand kinds.
	Proxy   Proxy
	Process Process
	// Cluster is nil in a replica, which may share its address with others that it does not know. It
	// shows a ring without members, and has no services for other nodes.
	Cluster *Cluster
	// Members returns the members of the cluster, or only the replica.
	Members func() []Member

	// Authenticate finds the caller of a request. It must spell tenants as Names does.
	Authenticate auth.Authenticate
	Names        Names
	Decisions    func() DecisionSettings
	DecisionLog  DecisionLog
	Gateway      func() *Gateway
	Limits       Limits
	// ProofTTL and Bound are the settings of the cache.
	ProofTTL, Bound time.Duration
	// CORSOrigins are the web origins whose pages may call from a browser, such as
	// "https://app.example.com". One "*" in each stands for any text. Without any, browsers permit
	// only simple calls.
	CORSOrigins []string

	// Telemetry makes this port serve /metrics and the details of /readyz, as the admin port with
	// these settings does. A caller that it does not recognize gets no details. It may be nil.
	Telemetry *AdminConfig
	// Logger gets the errors that callers must not see.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// TracerProvider records the requests. If it is nil, the trace of a caller still reaches the
	// origin.
	TracerProvider trace.TracerProvider
}

// Node is the [shard.Node] that serves the requests. Each service declares what it calls.
type Node interface {
	dispatch.Node
	clusterservice.Node
	peerNode
	listLeader
}

// Process is the running node, as clients and operators see it.
type Process struct {
	// Name is the name of the node in its answers.
	Name string
	// ID is the header Tenantry-Process of responses. It is the same as in this node's [shard.Peer].
	ID string
	// Version is the build of the binary, and Release its release, such as "0.8.0".
	Version, Release string
	// AdminAddress is host:port of the admin port.
	AdminAddress string
	Readiness    Readiness
	// Describe returns the state of the node, and Load its work at the origin.
	Describe func() *tenantryv1.GetNodeResponse
	Load     func() *tenantryv1.NodeLoad
	// History returns the last hour of the node, with at most the given number of samples. 0 means
	// all, and -1 none.
	History func(samples int) *tenantryv1.GetHistoryResponse
	// Drain makes the node leave, and returns at once.
	Drain func()
}

// Readiness reports whether the node should get requests, and if not, why. A node may be
// ready but degraded.
type Readiness interface {
	// Readiness may quote the data of any tenant, so its texts are only for their operators.
	Readiness() (ready bool, reasons, degraded []string)
	// PublicReadiness has the same causes without those details.
	PublicReadiness() (ready bool, reasons, degraded []string)
}

// Cluster connects a member to the others.
type Cluster struct {
	// Epoch returns the epoch of the node's ring.
	Epoch func() uint64
	// Peers calls the other nodes. It is nil for a node that runs alone, as in "tenantry dev".
	Peers *peers.Peers
	// Secret authenticates other nodes.
	Secret string
	// Accept reports whether another node may call over the connection of a request.
	Accept func(context.Context) bool
}

// Limits bounds the work for callers.
type Limits struct {
	// TenantRate returns the limit of a tenant's requests.
	TenantRate RateLimit
	// ResponseBytes returns the largest size of the values in all responses that clients have not read
	// yet. A tenant may use half of it.
	ResponseBytes func() int64
	// TenantRefused is called for each request over the rate, and ResponseRefused for each call that
	// gets no room in time. They must return soon.
	TenantRefused, ResponseRefused func(tenant string)
	// Origin bounds the reads that the batches of a tenant keep waiting.
	Origin OriginLimits
	// HotBytes returns the largest size of the hot cache, which needs [Handler.Run]. 0 turns it off.
	HotBytes func() int64
	// Share returns which share of the limits of sessions and feeds applies, from 0 to 1.
	Share func() float64
}

// scale returns the part of a limit that applies now.
func (l *Limits) scale(limit int64) int64 { return int64(float64(limit) * l.Share()) }

// The types of the internal packages that a [Config] takes.
type (
	// Member is a member of the cluster.
	Member = clusterservice.Member
	// Names gives the tenants and keys of requests their one spelling.
	Names = request.Names
	// RateLimit returns how many requests a tenant may send.
	RateLimit = request.RateLimit
	// OriginLimits says how many reads may be at the origin at once.
	OriginLimits = limit.Origin
	// Proxy sends requests for on-demand kinds to the origin.
	Proxy = rest.Proxy
	// ProxyResponse is a response of the origin.
	ProxyResponse = rest.ProxyResponse
	// DecisionSettings are the active statuses, confirm_no, and the [DecisionOptions].
	DecisionSettings = decision.Settings
	// DecisionOptions adapt the rules of decisions to a business.
	DecisionOptions = decision.Options
	// DecisionLog configures the log of the decisions that this node is asked for.
	DecisionLog = entitlement.LogConfig
	// DecisionRecord describes a decision in that log.
	DecisionRecord = decisionlog.Record
)

// The values of the Payer in [DecisionOptions].
const (
	PayerUser    = decision.PayerUser
	PayerAccount = decision.PayerAccount
	PayerTenant  = decision.PayerTenant
)
