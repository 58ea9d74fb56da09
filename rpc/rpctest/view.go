package rpctest

import (
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// View is a cluster as one node sees it, right or wrong.
type View struct {
	// Owns reports whether the node owns a tenant. Default: it owns none.
	Owns func(tenant string) bool
	// Others are the other owners of every tenant.
	Others []shard.Peer
	// Peers are the other members.
	Peers []shard.Peer
	// Ring and Members are the ring and its members.
	Ring    *ring.Ring
	Members []shard.Peer
}

// SetView fixes what the node sees of its cluster.
func (n *Node) SetView(v View) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.view = v
	close(n.ringChanged)
	n.ringChanged = make(chan struct{})
}

func (n *Node) currentView() View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

// Owns answers from the view.
func (n *Node) Owns(tenant string) bool {
	v := n.currentView()
	return v.Owns != nil && v.Owns(tenant)
}

// OtherOwners returns View.Others.
func (n *Node) OtherOwners(string) []shard.Peer { return n.currentView().Others }

// PossibleHolders returns View.Others.
func (n *Node) PossibleHolders(string) []shard.Peer { return n.currentView().Others }

// Peers returns View.Peers.
func (n *Node) Peers() []shard.Peer { return n.currentView().Peers }

// Ring returns the ring of the view. Changed is closed at the next [Node.SetView].
func (n *Node) Ring() (r *ring.Ring, members []shard.Peer, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.Ring, n.view.Members, n.ringChanged
}
