package clusterservice

import (
	"context"
	"slices"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// Node is this node as operators see it. None of its methods waits.
type Node interface {
	tenantOperator
	membership
}

type tenantOperator interface {
	// Describe describes a tenant without activating it.
	Describe(tenant string) shard.Description
	// List returns up to limit active tenants in order, with names after the given one that
	// have the prefix and match. Next is the last name of the page, or empty at the end.
	List(after, prefix string, limit int, match func(tenant string) bool) (page []shard.Summary,
		next string)
	// Top returns up to limit active tenants that have the prefix and match, in another order than by
	// name.
	Top(ctx context.Context, order shard.Order, prefix string, limit int,
		match func(tenant string) bool) []shard.Summary
	// Invalidate marks an entry as old. It returns active false for an inactive tenant.
	//
	// Errors: *shard.UnknownKindError, shard.ErrNotCached.
	Invalidate(tenant, kind, key string) (active bool, err error)
	// Drop deactivates a tenant. It returns active false if the tenant was not active.
	Drop(tenant string) (active bool)
}

type membership interface {
	// Member describes this node.
	Member() shard.Member
	// Peers returns the other members in the order of their names.
	Peers() []shard.Peer
	// Owns reports whether this node is an owner of a tenant.
	Owns(tenant string) bool
	// OtherOwners returns the other owners of a tenant, the primary first.
	OtherOwners(tenant string) []shard.Peer
	// PossibleHolders returns the other nodes that may hold a tenant.
	PossibleHolders(tenant string) []shard.Peer
	// Ring returns the ring, or nil, and its members in their order. Changed is closed when
	// the ring changes.
	Ring() (r *ring.Ring, members []shard.Peer, changed <-chan struct{})
}

// readiness is the source of /readyz.
type readiness interface {
	Readiness() (ready bool, reasons, degraded []string)
	PublicReadiness() (ready bool, reasons, degraded []string)
}

// Config configures the service.
type Config struct {
	Node  Node
	Name  string
	Epoch func() uint64
	// Readiness tells the troubles of this node.
	Readiness readiness
	// Release is the release of the binary.
	Release string
	// Members returns the members of the cluster.
	Members func() []Member
	// Replica shows a ring without members.
	Replica bool
	// Drain makes this node leave, and returns at once.
	Drain func()
	// Peers calls the other nodes. It is nil if this node is alone.
	Peers *peers.Peers
	// Middleware checks the callers of streams.
	Middleware *request.Middleware
	// TenantRate returns the limit of a tenant's requests.
	TenantRate request.RateLimit
	// AdminAddress is host:port of the admin port.
	AdminAddress string
	// Describe returns the state of this node, and History its last hour, with at most the given
	// number of samples. 0 means all, and -1 none. The caller may change both.
	Describe func() *tenantryv1.GetNodeResponse
	History  func(samples int) *tenantryv1.GetHistoryResponse
	// Load returns the work of this node at the origin.
	Load func() *tenantryv1.NodeLoad
	// ForgetCopies ends some copies of the hot cache, or without keys all of the tenant. It follows
	// each repair, because the feed may bring that only after the operator's next read.
	ForgetCopies func(tenant string, keys ...request.Key)
}

// Service shows operators the cluster and its tenants, and lets them act on both.
// Callers need read access to a tenant to see it, and the operate scope to change it. A list
// has only the tenants that its caller may access. A call from another node concerns only
// this node.
type Service struct {
	node    Node
	name    string
	epoch   func() uint64
	members func() []Member
	drain   func()
	clients clusterClients                                  // nil: there are no other nodes
	asked   map[bool]*shared[map[string]*tenantryv1.Member] // by whether they have details
	tops    [shard.ByTrouble + 1]shared[[]shard.Summary]

	middleware   *request.Middleware
	tenantRate   request.RateLimit
	adminAddress string
	release      string
	readiness    readiness
	isReplica    bool
	describeNode func() *tenantryv1.GetNodeResponse
	history      func(samples int) *tenantryv1.GetHistoryResponse
	load         func() *tenantryv1.NodeLoad
	forgetCopies func(tenant string, keys ...request.Key)
}

// New returns the service of a node.
func New(cfg Config) *Service {
	s := &Service{
		node: cfg.Node, name: cfg.Name, epoch: cfg.Epoch, members: cfg.Members, drain: cfg.Drain,
		tenantRate: cfg.TenantRate, adminAddress: cfg.AdminAddress, describeNode: cfg.Describe,
		history: cfg.History, load: cfg.Load, middleware: cfg.Middleware,
		isReplica: cfg.Replica, release: cfg.Release, readiness: cfg.Readiness,
		forgetCopies: cfg.ForgetCopies,
		asked:        map[bool]*shared[map[string]*tenantryv1.Member]{false: {}, true: {}},
	}
	if cfg.Peers != nil {
		s.clients = cfg.Peers
	}
	return s
}

// InvalidateEntry marks an entry as old on every node that may hold the tenant, and returns
// the names of the nodes where the tenant is active.
func (s *Service) InvalidateEntry(ctx context.Context,
	req *tenantryv1.InvalidateEntryRequest) (*tenantryv1.InvalidateEntryResponse, error) {
	k := request.Key{Tenant: req.GetTenant(), Kind: req.GetKind(), Key: req.GetKey()}
	if err := k.Validate("key"); err != nil {
		return nil, err
	}
	if err := request.AuthorizeTenant(ctx, k.Tenant, auth.ScopeAdmin); err != nil {
		return nil, err
	}
	defer s.forgetCopies(k.Tenant, k)
	nodes, err := s.invalidate(ctx, k.Tenant,
		func() (bool, error) { return s.node.Invalidate(k.Tenant, k.Kind, k.Key) },
		func(ctx context.Context, to shard.Peer) ([]string, error) {
			res, err := s.clients.Cluster(to).InvalidateEntry(ctx, req)
			return res.GetNodes(), err
		})
	return &tenantryv1.InvalidateEntryResponse{Nodes: nodes}, err
}

// invalidate invalidates here, then on the other nodes that may hold the tenant. It does so twice:
// between two calls, a node may import the tenant from one that was not asked yet.
func (s *Service) invalidate(ctx context.Context, tenant string, here func() (bool, error),
	there func(context.Context, shard.Peer) ([]string, error)) (nodes []string, _ error) {
	passes := 1
	if len(s.others(ctx, s.node.Peers)) > 0 {
		passes = 2
	}
	for range passes {
		active, err := here()
		if err != nil {
			return nil, err
		}
		holders := s.others(ctx, func() []shard.Peer { return s.node.PossibleHolders(tenant) })
		names, err := s.apply(ctx, active, holders, there)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, names...)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), nil
}

// DropTenant deactivates a tenant on every node.
func (s *Service) DropTenant(ctx context.Context,
	req *tenantryv1.DropTenantRequest) (*tenantryv1.DropTenantResponse, error) {
	tenant := req.GetTenant()
	if err := request.ValidateTenant("tenant", tenant); err != nil {
		return nil, err
	}
	if err := request.AuthorizeTenant(ctx, tenant, auth.ScopeAdmin); err != nil {
		return nil, err
	}
	defer s.forgetCopies(tenant)
	active := s.node.Drop(tenant)
	nodes, err := s.apply(ctx, active, s.others(ctx, s.node.Peers),
		func(ctx context.Context, to shard.Peer) ([]string, error) {
			res, err := s.clients.Cluster(to).DropTenant(ctx, req)
			return res.GetNodes(), err
		})
	if err != nil {
		return nil, err
	}
	return &tenantryv1.DropTenantResponse{Nodes: nodes}, nil
}
