package drain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

// ErrInterrupted means that the context ended before the node had left.
var ErrInterrupted = errors.New("interrupted; the node continues to drain")

// ErrOtherReplica means that a call has reached a replica with another name.
var ErrOtherReplica = errors.New("another replica has answered, which knows only itself; " +
	"pass the node's own address with --server")

// DiedError means that the node died before it had left.
type DiedError struct {
	Node        string
	Left, Total uint64
}

func (e *DiedError) Error() string {
	return fmt.Sprintf("%s died with %d of %d tenants not handed over; other nodes read them from "+
		"the origin", e.Node, e.Left, e.Total)
}

// UnknownError means that the queried member stopped answering. The node may not have left.
type UnknownError struct{ Err error }

func (e *UnknownError) Error() string { return "cannot follow the drain: " + e.Err.Error() }

func (e *UnknownError) Unwrap() error { return e.Err }

// Drain follows a draining node.
type Drain struct {
	Total uint64 // tenants at the start
	Left  uint64 // tenants to hand over
	// IsReplica says that the node has redis.mode none, so it hands nothing over.
	IsReplica bool

	client  *client.Client
	node    string
	timeout time.Duration // of each call
	begun   time.Time
	state   tenantryv1.Member_State
	seen    bool // the queried member has reported the node as draining
	// stopped is nil unless only the node itself has answered. It says whether the node has stopped
	// in order. A poll could miss the short time between its last handoff and its end.
	stopped <-chan bool
}

// Begin makes a node drain. The client may call any member. A goroutine may run until parent ends.
// It returns the client's errors, or [ErrOtherReplica].
func Begin(parent context.Context, c *client.Client, node string,
	timeout time.Duration) (*Drain, error) {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	d := &Drain{client: c, node: node, timeout: timeout, state: tenantryv1.Member_STATE_DRAINING}
	d.IsReplica = members.GetEpoch() == rpc.ReplicaEpoch
	if members.GetNode() == node {
		begun, stopped := make(chan struct{}), make(chan bool, 1)
		go func() {
			wait := c.FollowStop(parent)
			close(begun)
			stopped <- wait() == nil
		}()
		select {
		case <-begun:
		case <-ctx.Done():
		}
		d.stopped = stopped
	}
	res, err := c.Drain(ctx, node)
	if d.IsReplica && errors.Is(err, client.ErrNotFound) {
		return nil, ErrOtherReplica
	}
	if err != nil {
		return nil, err
	}
	d.begun = time.Now()
	d.Total, d.Left = res.GetRemainingTenants(), res.GetRemainingTenants()
	return d, nil
}

// IsDraining reports whether the node was still draining at the last poll.
func (d *Drain) IsDraining() bool { return d.state == tenantryv1.Member_STATE_DRAINING }

// hasStopped reports whether the node was the queried member, and has stopped in order.
func (d *Drain) hasStopped(ctx context.Context) bool {
	if d.stopped == nil {
		return false
	}
	select {
	case inOrder := <-d.stopped:
		return inOrder
	case <-ctx.Done():
		return false
	}
}

const (
	pollInterval = 200 * time.Millisecond
	// seenTimeout bounds the time until every member sees that a node drains. A node that is
	// ready afterward has left and restarted.
	seenTimeout = 10 * time.Second
)

// Wait returns when the node has left. It calls progress before each poll. Errors: [*DiedError],
// [*UnknownError], [ErrOtherReplica], and [ErrInterrupted].
func (d *Drain) Wait(ctx context.Context, progress func()) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for d.IsDraining() {
		progress()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ErrInterrupted
		}
		if err := d.poll(ctx); err != nil {
			return err
		}
	}
	if d.state == tenantryv1.Member_STATE_DEAD {
		return &DiedError{Node: d.node, Left: d.Left, Total: d.Total}
	}
	return nil
}

// poll updates the node's state.
func (d *Drain) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	res, err := d.client.Members(ctx)
	switch {
	case err != nil && !connect.IsWireError(err) && d.hasStopped(ctx):
		d.state, d.Left = tenantryv1.Member_STATE_LEFT, 0
		return nil
	case err != nil:
		return &UnknownError{Err: err}
	case d.IsReplica && res.GetNode() != d.node:
		return fmt.Errorf("%s drains, but %w", d.node, ErrOtherReplica)
	}
	if res.GetNode() != d.node {
		d.stopped = nil
	}
	d.state = tenantryv1.Member_STATE_LEFT
	for _, m := range res.GetMembers() {
		if m.GetName() == d.node {
			d.setState(m)
		}
	}
	if d.state == tenantryv1.Member_STATE_LEFT {
		d.Left = 0
	}
	return nil
}

// setState takes the node's state from another member. That member learns late that the node
// drains, and may suspect it after a missed probe. Both still count as draining. A node that is
// ready again has left and restarted.
func (d *Drain) setState(m *tenantryv1.Member) {
	switch state := m.GetState(); state {
	case tenantryv1.Member_STATE_DRAINING:
		d.seen = true
	case tenantryv1.Member_STATE_SUSPECT:
	case tenantryv1.Member_STATE_JOINING, tenantryv1.Member_STATE_READY:
		if d.seen || time.Since(d.begun) > seenTimeout {
			return
		}
	default:
		d.state = state
		return
	}
	if d.state = tenantryv1.Member_STATE_DRAINING; !m.GetUnreachable() {
		d.Left = m.GetActiveTenants()
	}
}
