package node

import (
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
)

// endUserKeys is the key of the configuration that names the keys of end users' tokens.
const endUserKeys = "gateway.jwt.jwks"

// loadGateway compiles the routes, and reads the keys of end users' tokens. The keys may be nil.
func (n *Node) loadGateway(c *config.Gateway) (g *rpc.Gateway, keys *auth.Keys, err error) {
	if g, err = c.Settings(); err != nil || !c.UsesJWT() {
		return g, nil, err
	}
	if keys, err = loadKeys(endUserKeys, c.JWT.JWKS, n.endUsers.Keys()); err != nil {
		return nil, nil, err
	}
	g.EndUser = c.JWT.Verifier(keys).Authenticate
	return g, keys, nil
}

func (n *Node) gateway() *rpc.Gateway { return n.settings.Load().gateway }

// gatewayTrouble says why the gateway has no answers, or guards nothing. Libraries still need the
// node, so it stays ready.
func (n *Node) gatewayTrouble() (all []string) {
	if !n.endUsers.Ready() {
		all = append(all, "the keys of "+endUserKeys+" are not available yet")
	}
	if n.gateway().ReportOnly {
		all = append(all, "refused requests pass, because gateway.report_only is on")
	}
	return all
}
