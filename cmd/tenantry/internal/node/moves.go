package node

import (
	"net/http"

	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server"
)

// moves tells the rpc port when a load balancer should pick another node for a caller.
func (n *Node) moves() server.Moves {
	return server.Moves{IsExempt: isFromPeer, IsDraining: n.shard.Leaving, IsPaused: n.lacksOrigin}
}

// isFromPeer reports whether a request claims to come from another node. The handler checks that.
func isFromPeer(r *http.Request) bool { return r.Header.Get(peers.SecretHeader) != "" }

// lacksOrigin reports whether this node has only its memory to answer from. Callers should then
// stay, because another replica may not have their tenants.
func (n *Node) lacksOrigin() bool { return n.origin.IsDown() || n.cache.LacksCommitProof() }
