package peers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/shard"
)

const (
	probeInterval = time.Second
	probeTimeout  = 2 * time.Second
	// maxFailures is the number of failed probes in a row after which a member is unreachable.
	maxFailures = 2
)

// Prober finds members that take part in the gossip, but do not answer at their rpc address. Reads
// hide this fault, because they fall back to the origin.
//
// Each round calls the members that are new or failing, and one other member in turn. So the cost
// in a healthy cluster does not grow with its size. If no call succeeds, this node may be the one
// that is cut off, and the next round calls all.
type Prober struct {
	peers   *Peers
	members func() []shard.Peer

	mu          sync.Mutex
	unreachable map[string]string // texts by the name of the member
}

// NewProber returns a prober of the ready members, except this node.
func NewProber(p *Peers, members func() []shard.Peer) *Prober {
	prober := &Prober{peers: p, members: members}
	promauto.With(p.cfg.Registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_unreachable_members",
		Help: "Ready members that do not answer this node at their rpc address.",
	}, func() float64 { return float64(len(prober.Unreachable())) })
	return prober
}

// Unreachable returns a text for each unreachable member, with its address and the cause.
func (p *Prober) Unreachable() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Values(p.unreachable))
}

// IsUnreachable reports whether [Prober.Unreachable] has the member with this name.
func (p *Prober) IsUnreachable(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unreachable[name] != ""
}

// Run probes until ctx ends.
func (p *Prober) Run(ctx context.Context) error {
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	var failures map[string]int
	for turn := 0; ; turn++ {
		select {
		case <-ticker.C:
			failures = p.round(ctx, turn, failures)
		case <-ctx.Done():
			return nil
		}
	}
}

// round takes and returns the failures in a row, by the ID of the member.
func (p *Prober) round(ctx context.Context, turn int, before map[string]int) map[string]int {
	var members []shard.Peer
	for _, m := range p.members() {
		switch {
		case m.Name == p.peers.cfg.Self:
		case m.Ready:
			members = append(members, m)
		default: // once it is ready, callers may leave it no room for a connection
			p.peers.connect(&m, callLane)
		}
	}
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	var hasAnswer atomic.Bool
	for i, m := range members {
		if n, known := before[m.ID]; !known || n > 0 || i == turn%len(members) || p.peers.isDown(m.ID) {
			calls.Go(func() {
				errs[i] = p.probe(ctx, &m)
				if errs[i] == nil {
					hasAnswer.Store(true)
				}
			})
		}
	}
	calls.Wait()

	failures := make(map[string]int, len(members))
	unreachable := make(map[string]string)
	for i, m := range members {
		switch {
		case errs[i] != nil:
			failures[m.ID] = before[m.ID] + 1
		case hasAnswer.Load(): // otherwise it counts as new
			failures[m.ID] = 0
		}
		if failures[m.ID] >= maxFailures {
			unreachable[m.Name] = fmt.Sprintf("peer %s is unreachable at %s: %.200s", m.Name, m.URL,
				errs[i])
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unreachable = unreachable
	return failures
}

// probe makes a call without reads. Its answer names the node, which matters if the address is a
// load balancer or loopback.
func (p *Prober) probe(ctx context.Context, to *shard.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	from := p.peers
	client := tenantryv1connect.NewPeerServiceClient(from.client, to.URL, from.clientOptions(to)...)
	res, err := client.Get(ctx, &tenantryv1.PeerServiceGetRequest{
		Node: from.cfg.Self, Epoch: from.cfg.Epoch(), NoWait: true,
	})
	if err == nil && res.GetNode() != to.Name {
		return fmt.Errorf("node %s answers there; correct advertise.rpc", res.GetNode())
	}
	return err
}

// isDown reports whether the last call of a node has failed.
func (p *Peers) isDown(id string) bool {
	p.mu.Lock()
	to := p.byID[id]
	p.mu.Unlock()
	return to != nil && !to.health.up()
}
