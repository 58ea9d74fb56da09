package node

import (
	"context"
	"crypto/rand"
	"sync/atomic"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/shard"
)

// replica is the role of a node with redis.mode none. It has neither gossip nor a ring, so its
// shard holds every tenant.
type replica struct {
	shard  *shard.Node
	self   rpc.Member
	linger time.Duration
	// awaitReadable is [Node.awaitReadable].
	awaitReadable func(context.Context) bool

	hasStarted atomic.Bool // its queries have run once
}

func (r *replica) tasks() []func(context.Context) error {
	return []func(context.Context) error{r.shard.Run, r.start}
}

func (r *replica) start(ctx context.Context) error {
	r.hasStarted.Store(r.awaitReadable(ctx))
	return nil
}

func (r *replica) readiness() (ready bool, reasons, degraded []string) {
	_, reasons, degraded = r.shard.Readiness()
	if !r.hasStarted.Load() {
		reasons = append(reasons, "the queries have not run yet")
	}
	return len(reasons) == 0, reasons, degraded
}

// leave serves on until load balancers have had time to notice that the replica is not ready. It
// cannot know whether other replicas exist.
func (r *replica) leave(ctx context.Context) {
	r.shard.Drain()
	if !r.hasStarted.Load() {
		return
	}
	select {
	case <-time.After(r.linger):
	case <-ctx.Done():
	}
}

func (r *replica) introduce(c *rpc.Config) (address string) {
	c.Members = r.list
	c.Process.ID = rand.Text()
	return r.self.Address
}

// list returns the replica as the only member.
func (r *replica) list() []rpc.Member {
	self := r.self
	switch {
	case r.shard.Leaving():
		self.State = tenantryv1.Member_STATE_DRAINING
	case r.hasStarted.Load():
		self.State = tenantryv1.Member_STATE_READY
	default:
		self.State = tenantryv1.Member_STATE_JOINING
	}
	return []rpc.Member{self}
}
