package bench

import (
	"context"
	"errors"
	"iter"
	"net"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/rpc/client"
)

// cluster is a cluster behind one of its protocols. It returns the errors of the Go client.
type cluster interface {
	target
	Keys(ctx context.Context, tenant, kind string) iter.Seq2[string, error]
	Close()
}

// connect returns the cluster at the first node of cfg. The scheme selects the protocol.
func (t *Test) connect(cfg client.Config) (cluster, error) {
	if IsRedis(cfg.Nodes[0]) {
		return t.connectRedis(cfg)
	}
	way := "the Go client"
	switch {
	case t.NearCache:
		cfg.NearCache.Tenants = []string{"*"}
		way += " with its near cache"
	case t.Route:
		way += " with routing"
	}
	cfg.Route, cfg.Timeout = t.Route || t.NearCache, max(t.Timeout, listTimeout)
	c, err := client.New(cfg)
	return &Client{Client: c, Workload: t.Workload, name: cfg.Nodes[0] + ", through " + way}, err
}

// Client asks through the Go client.
type Client struct {
	*client.Client
	Workload

	name string
}

func (c *Client) String() string { return c.name }

// Ask fits [load.Generator].
func (c *Client) Ask(ctx context.Context, q load.Question) (load.Answer, error) {
	if c.Kind != "" {
		entry, err := c.Get(ctx, q.Tenant, c.Kind, q.Key)
		return load.Answer{Freshness: entry.Freshness}, err
	}
	decide := c.Authorize
	if c.SkipCredits {
		decide = c.Permits
	}
	d, err := decide(ctx, q.Tenant, q.Operation, q.Key)
	return load.Answer{Allowed: d.Allowed, Freshness: d.Freshness}, err
}

// cause returns the error of a request without its names and ports, so that equal errors add up.
func cause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if deadline, _ := ctx.Deadline(); time.Until(deadline) <= 0 {
		return errors.New("no answer within --timeout")
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*cache.FaultError](err); ok {
		return errors.New("origin: " + e.Reason)
	}
	if connect.IsWireError(err) {
		return errors.New(strings.TrimSuffix(connect.CodeOf(err).String()+": "+client.Reason(err), ": "))
	}
	return err
}
