package node

import (
	"context"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cluster"
)

// A node that has lost Redis is unready while another node has it. That rule needs the gossip. This
// file covers a node that has lost the others too, and the origin: it would fail each request that
// its load balancer sends.

const (
	isolationInterval = 500 * time.Millisecond
	// lossSpread is the longest time between the signs of one cut: a dead member, and a lost bus.
	lossSpread = 15 * time.Second
	// loneSpread is that time for a node that has no member left.
	loneSpread = 5 * time.Minute
)

// isolation describes a node that is cut off.
type isolation struct {
	since        time.Time // when it last had the bus or the origin
	lost, others int       // members
}

// watchIsolation keeps n.isolation current until ctx ends. It tests the origin by itself, because
// an unready node has no callers whose reads would show a recovery.
func (n *Node) watchIsolation(ctx context.Context) error {
	if n.member == nil {
		return nil
	}
	var hadBusAt, hadSourceAt time.Time
	poll(ctx, isolationInterval, func() bool {
		if n.shard.BusLive() {
			hadBusAt = time.Now()
			hadSourceAt = hadBusAt
			n.isolation.Store(nil)
			return false
		}
		var cut *isolation
		lost, reached := n.member.countLost(hadBusAt)
		switch {
		case lost <= reached:
			hasProof := n.database != nil && !n.cache.LacksCommitProof()
			if hasProof || n.origin.HasJustResponded() {
				hadSourceAt = time.Now()
			}
		case n.reachesOrigin(ctx):
			hadSourceAt = time.Now()
		default:
			cut = &isolation{since: hadSourceAt, lost: lost, others: lost + reached}
		}
		n.isolation.Store(cut)
		return false
	})
	return nil
}

// countLost counts the other members that this node has lost, and those that it reaches. It leaves
// out members that died well before it lost the bus.
func (m *member) countLost(hadBusAt time.Time) (lost, reached int) {
	earlier := 0
	for _, other := range m.cluster.Members() {
		// The gossip of a large cluster is slow to give up each member. But one that has announced the
		// loss of its own bus is only behind a closed rpc port.
		isSilent := other.BusLive && m.prober.IsUnreachable(other.Name)
		ahead := hadBusAt.Sub(other.Since)
		switch {
		case other.Self, other.Status == cluster.Left:
		case other.Status == cluster.Dead && ahead > loneSpread:
		case other.Status == cluster.Dead && ahead > lossSpread:
			earlier++
		case other.Status != cluster.Alive, isSilent:
			lost++
		default:
			reached++
		}
	}
	if reached == 0 {
		lost += earlier
	}
	return lost, reached
}

// reachesOrigin reports whether the service and the database respond, as far as the node has them.
func (n *Node) reachesOrigin(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.settings.Load().cfg.Origin.Timeout)
	defer cancel()
	if n.database != nil && n.database.Pool.Ping(ctx) != nil {
		return false
	}
	return n.origin.Responds(ctx)
}

// isCutOff reports whether this node is unready because of its isolation.
func (n *Node) isCutOff() bool {
	cut := n.isolation.Load()
	return cut != nil && time.Since(cut.since) >= n.graceOfUsers()
}

// describeIsolation returns the trouble of a node that is cut off, or "". Within the grace period
// it must stay ready, because the last node of a large outage looks the same from inside.
func (n *Node) describeIsolation() (text string, isInGrace bool) {
	cut := n.isolation.Load()
	if cut == nil {
		return "", false
	}
	isInGrace = !n.isCutOff()
	grace := ""
	if isInGrace {
		grace = ", and answers within its grace period"
	}
	return fmt.Sprintf("this node is cut off%s: it has lost Redis, the origin, and %d of %d other "+
		"nodes", grace, cut.lost, cut.others), isInGrace
}

// graceOfUsers returns how long the grace period keeps decisions working.
func (n *Node) graceOfUsers() time.Duration {
	s := n.settings.Load()
	if users := s.kinds.Kind("user-status"); users != nil {
		return min(s.cfg.Coherence.Grace, users.Cache().MaxStale)
	}
	return s.cfg.Coherence.Grace
}
