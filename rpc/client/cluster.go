package client

import (
	"context"
	"iter"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Tenant describes a tenant on all of its owners together. It does not activate the tenant: an
// inactive tenant is cold. Errors: [ErrInvalid], [ErrDenied], [*UnavailableError], and the error of
// ctx.
func (c *Client) Tenant(ctx context.Context, tenant string) (*tenantryv1.GetTenantResponse, error) {
	return c.TenantOn(ctx, tenant, "")
}

// TenantOn is [Client.Tenant] for one node. The error is [ErrNotFound] if no member has the name.
func (c *Client) TenantOn(ctx context.Context, tenant,
	node string) (*tenantryv1.GetTenantResponse, error) {
	res, err := c.cluster.GetTenant(ctx, &tenantryv1.GetTenantRequest{Tenant: tenant, Node: node})
	return res, wrapError(err)
}

const pageSize = 500 // tenants

// Tenants yields the active tenants whose names begin with prefix, sorted by name. It yields the
// tenants of one node, or of all nodes if node is empty. Tenants that become active or inactive
// during the iteration may be missing. After an error, the iteration ends. Errors:
// [ErrInvalid], [ErrDenied], [*UnavailableError], and the error of ctx.
func (c *Client) Tenants(ctx context.Context, prefix,
	node string) iter.Seq2[*tenantryv1.TenantSummary, error] {
	return func(yield func(*tenantryv1.TenantSummary, error) bool) {
		req := &tenantryv1.ListTenantsRequest{Node: node, Prefix: prefix, PageSize: pageSize}
		for {
			res, err := c.cluster.ListTenants(ctx, req)
			if err != nil {
				yield(nil, wrapError(err))
				return
			}
			for _, t := range res.GetTenants() {
				if !yield(t, nil) {
					return
				}
			}
			if req.PageToken = res.GetNextPageToken(); req.PageToken == "" {
				return
			}
		}
	}
}

// TopTenants is [Client.Tenants] for the first 100 tenants in another order, such as the most read.
// It leaves out the nodes that do not answer, and names them.
func (c *Client) TopTenants(ctx context.Context, order tenantryv1.ListTenantsRequest_Order, prefix,
	node string) (*tenantryv1.ListTenantsResponse, error) {
	req := &tenantryv1.ListTenantsRequest{Order: order, Prefix: prefix, Node: node}
	res, err := c.cluster.ListTenants(ctx, req)
	return res, wrapError(err)
}

// Invalidate marks an entry as old, so that its next read asks the origin. It returns the names
// of the nodes that had the tenant. Errors: [ErrInvalid], also for on-demand kinds,
// [ErrUnknownKind], [ErrDenied], [*UnavailableError], and the error of ctx.
//
// With redis.mode none, it reaches only one replica, and so does [Client.Drop].
func (c *Client) Invalidate(ctx context.Context, tenant, kind,
	key string) (nodes []string, err error) {
	defer c.forget(tenant)
	res, err := c.cluster.InvalidateEntry(ctx, &tenantryv1.InvalidateEntryRequest{
		Tenant: tenant, Kind: kind, Key: key,
	})
	return res.GetNodes(), wrapError(err)
}

// Drop deletes everything that the nodes hold of a tenant. The next request activates the
// tenant again. It returns the names of the nodes that had the tenant. Errors: [ErrInvalid],
// [ErrDenied], [*UnavailableError], and the error of ctx.
func (c *Client) Drop(ctx context.Context, tenant string) (nodes []string, err error) {
	defer c.forget(tenant)
	res, err := c.cluster.DropTenant(ctx, &tenantryv1.DropTenantRequest{Tenant: tenant})
	return res.GetNodes(), wrapError(err)
}

// Ring returns the ring of the node and, unless tenant is empty, the owners of the tenant.
// Errors: [ErrInvalid], [ErrDenied], [*UnavailableError], and the error of ctx.
func (c *Client) Ring(ctx context.Context, tenant string) (*tenantryv1.GetRingResponse, error) {
	res, err := c.cluster.GetRing(ctx, &tenantryv1.GetRingRequest{Tenant: tenant})
	return res, wrapError(err)
}

// Members returns the members of the cluster as the node sees them. Errors: [ErrDenied],
// [*UnavailableError], and the error of ctx.
func (c *Client) Members(ctx context.Context) (*tenantryv1.ListMembersResponse, error) {
	res, err := c.cluster.ListMembers(ctx, &tenantryv1.ListMembersRequest{})
	return res, wrapError(err)
}

// Node returns the readiness and the mode of the called node. Errors: [ErrDenied],
// [*UnavailableError], and the error of ctx.
func (c *Client) Node(ctx context.Context) (*tenantryv1.GetNodeResponse, error) {
	res, err := c.cluster.GetNode(ctx, &tenantryv1.GetNodeRequest{})
	return res, wrapError(err)
}

// Drain makes a member hand over its tenants and exit. If node is empty, this is the called
// node. Drain returns when the handover has begun. [Client.Members] shows how many tenants
// remain. Errors: [ErrNotFound] if no member has the name, [ErrDenied], [*UnavailableError],
// and the error of ctx.
func (c *Client) Drain(ctx context.Context, node string) (*tenantryv1.DrainResponse, error) {
	res, err := c.cluster.Drain(ctx, &tenantryv1.DrainRequest{Node: node})
	return res, wrapError(err)
}

// FollowStop holds a stream to the called node, and returns when the node has it. Wait returns nil
// once that node has stopped in order, as after [Client.Drain]. It returns an error if the node
// dies, refuses the stream, or ctx ends. Call wait exactly once.
func (c *Client) FollowStop(ctx context.Context) (wait func() error) {
	ctx, cancel := c.untilClosed(ctx)
	stream, err := c.cluster.WatchRing(ctx, &tenantryv1.WatchRingRequest{})
	if err != nil {
		cancel()
		return func() error { return wrapError(err) }
	}
	_ = stream.ResponseHeader() // waits until the node has the stream
	return func() error {
		defer cancel()
		defer stream.Close()
		for stream.Receive() { // only the end counts
		}
		return wrapError(stream.Err())
	}
}
