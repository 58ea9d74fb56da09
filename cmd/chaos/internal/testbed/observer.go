package testbed

import "github.com/tenantry/tenantry/cmd/chaos/internal/proxy"

// expectSubscribers lets the history record reconnects, if the proxies can see them.
func (c *Cluster) expectSubscribers() {
	if c.cfg.Direct || c.cfg.MutualTLS {
		return
	}
	c.log.ExpectSubscribers(func() int { return max(1, min(DefaultReplicas, len(c.Running()))) })
}

// observer records a proxy's subscriptions under a node's number.
func (c *Cluster) observer(node uint8) proxy.Observer {
	return func(tenant string) func(bool) { return c.log.Subscribed(node, tenant) }
}
