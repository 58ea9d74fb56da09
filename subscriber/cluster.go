package subscriber

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// cluster is the [locator] of a Redis Cluster. It decides where an attachment subscribes, and which
// servers its proofs must cover.
type cluster struct{ surveyor }

func newCluster(cfg Config) *cluster {
	if cfg.Mode == ModeStandalone {
		cfg.Addresses = cfg.Addresses[:1]
	}
	return &cluster{surveyor{
		cfg: cfg, pool: newPool(cfg), turn: make(chan struct{}, 1), last: new(topology),
	}}
}

func (c *cluster) close() { c.pool.close() }

func (c *cluster) locate(ctx context.Context) (route, error) {
	t, err := c.survey(ctx, time.Now())
	if addr, _ := c.onlyServer(t, err); addr != "" {
		return routeTo(addr), nil
	}
	if err != nil {
		return nil, err
	}
	if c.cfg.Sharded {
		return t.masterOf, nil
	}
	return routeTo(t.preferred().view.addr), nil
}

// preferred returns the server to use if any would do.
func (t *topology) preferred() *member {
	i := slices.IndexFunc(t.members, func(m *member) bool { return m.view != nil && !m.failed })
	if t.entry.failed && i >= 0 {
		return t.members[i]
	}
	return t.entry
}

func (c *cluster) dial(ctx context.Context, conn int) (link, error) {
	t, err := c.survey(ctx, time.Now())
	if addr, _ := c.onlyServer(t, err); addr != "" {
		l, err := dialServer(ctx, c.cfg, addr)
		if err != nil {
			return nil, err
		}
		return &partialLink{l, c}, nil
	}
	if err != nil {
		return nil, err
	}
	p, err := c.plan(t, conn, t.preferred().id)
	if err != nil {
		return nil, err
	}
	// Other nodes may take that long to notice; see [pool.await]. Until then, their fences miss the
	// events of that server, and this node must not import from them.
	if time.Since(t.returned) < c.cfg.Heartbeat+c.cfg.patience() {
		return nil, topologyError("a failed server has just returned")
	}
	return c.connect(ctx, conn, p)
}

// plan has the servers of an attachment. If the plan changes, the attachment ends.
type plan struct {
	groups []group
	// outside is set if the proofs leave out servers. It has the reason.
	outside error
	// warning is a fault of the cluster that does not concern the proofs.
	warning error
}

// group is a server at which an attachment subscribes, with all servers that accept events for it.
type group struct {
	receiver *member
	senders  []*member   // with the receiver
	slots    []slotRange // on a sharded bus
}

func (g group) equal(other group) bool {
	return g.receiver.id == other.receiver.id && slices.Equal(g.slots, other.slots) &&
		slices.EqualFunc(g.senders, other.senders, func(a, b *member) bool { return a.id == b.id })
}

// plan returns the plan of a connection. Unless the bus is sharded, the caller chooses the
// receiver. Each server accepts PUBLISH: a replica too, and a master that is cut off.
func (c *cluster) plan(t *topology, conn int, receiverID string) (plan, error) {
	if c.cfg.Sharded {
		return t.planShards(rangeOf(conn, c.cfg.Connections))
	}
	g := group{receiver: t.member(receiverID)}
	if g.receiver == nil {
		return plan{}, topologyError("the server of the subscriptions has left the cluster")
	}
	for _, m := range t.members {
		if !m.isGone() && !c.isOutside(m) {
			g.senders = append(g.senders, m)
		}
	}
	p := plan{groups: []group{g}, outside: c.outside(t)}
	if c.cfg.Mode == ModeCluster { // clients of a cluster may refuse to publish then
		_, p.warning = t.claims(rangeOf(0, 1))
	}
	return p, nil
}

// isOutside reports whether the proofs do without a server that may accept events. A node that
// was given only one address may have no way to the other servers.
func (c *cluster) isOutside(m *member) bool {
	return c.cfg.Mode == ModeStandalone && !m.reached && m.view == nil && !m.isGone()
}

// outside returns an error that names the servers that the proofs do without, or nil.
func (c *cluster) outside(t *topology) error {
	var errs []error
	for _, m := range t.members {
		if c.isOutside(m) {
			errs = append(errs, m.err)
		}
	}
	if errs == nil {
		return nil
	}
	return fmt.Errorf("cannot reach %d of %d servers of the cluster; give the node access to all: %w",
		len(errs), len(t.members), summarize(errs))
}

// onlyServer takes the results of a survey. If the node has access to one address only, it returns
// that address and the reason.
func (c *cluster) onlyServer(t *topology, err error) (addr string, reason error) {
	if refused, ok := errors.AsType[*viewRefusedError](err); ok && !c.cfg.Sharded {
		return refused.addr, refused
	}
	if err != nil || slices.ContainsFunc(t.members, func(m *member) bool { return m.reached }) {
		return "", nil //nolint:nilerr // the caller has the error
	}
	if reason = c.outside(t); reason == nil {
		return "", nil
	}
	return c.cfg.Addresses[0], reason
}

// partialLink is the link to a cluster of which the node sees only one server. It misses losses
// between the servers. It ends when a better link is possible.
type partialLink struct {
	*redisLink

	cluster *cluster
}

// Beat implements [link].
func (l *partialLink) Beat(ctx context.Context, b beat) (serverState, error) {
	began := time.Now()
	state, err := l.redisLink.Beat(ctx, b)
	if err != nil {
		return state, err
	}
	_, reason := l.cluster.onlyServer(l.cluster.survey(ctx, began))
	if reason == nil {
		return state, topologyError("the node's access to the cluster has changed")
	}
	state.weaken(reason)
	state.replicated, state.unordered = true, true
	return state, nil
}
