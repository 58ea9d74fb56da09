package node

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/dns"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server"
)

// lookupInterval is the time between two tests of DNS, and the limit of each.
const lookupInterval = time.Second

// moves tells the rpc port when a load balancer should pick another node for a caller.
func (n *Node) moves() server.Moves {
	return server.Moves{
		IsExempt: isFromPeer, IsDraining: n.shard.Leaving, IsCutOff: n.isCutOff, IsPaused: n.keepsCallers,
	}
}

// isFromPeer reports whether a request claims to come from another node. The handler checks that.
func isFromPeer(r *http.Request) bool { return r.Header.Get(peers.SecretHeader) != "" }

// keepsCallers reports whether a move could cost a caller its answers. Without the origin, another
// replica may not have its tenants. Without DNS, it may not find any node again.
func (n *Node) keepsCallers() bool {
	lacksOrigin := n.origin.IsDown() || n.changes != nil && n.changes.LacksDatabase()
	return lacksOrigin || n.lacksDNS.Load()
}

// watchDNS looks up the hosts of the origin until ctx ends. Callers usually have the same resolver.
// The node's own connections would show an outage too late, because they last for 30 s or more.
func (n *Node) watchDNS(ctx context.Context) error {
	hosts := n.originHosts()
	getsNoAnswer := func(host string) bool {
		ctx, cancel := context.WithTimeout(ctx, lookupInterval)
		defer cancel()
		_, err := n.env.LookupHost(ctx, host)
		return dns.IsOutage(err)
	}
	poll(ctx, lookupInterval, func() bool {
		n.lacksDNS.Store(slices.ContainsFunc(hosts, getsNoAnswer))
		return false
	})
	return nil
}

// originHosts returns the hosts of the service and of the database. Only names reach a resolver.
func (n *Node) originHosts() (hosts []string) {
	if service, err := url.Parse(string(n.settings.Load().cfg.Origin.URL)); err == nil {
		hosts = append(hosts, service.Hostname())
	}
	if n.database != nil {
		hosts = append(hosts, n.database.Pool.Config().ConnConfig.Host)
	}
	return hosts
}
