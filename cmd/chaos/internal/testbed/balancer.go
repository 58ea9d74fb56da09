package testbed

import (
	"math/rand/v2"

	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
)

// startBalancer starts the one address of replicas. Each new connection goes to any running node,
// so the session of a library and its calls may reach different ones.
func (c *Cluster) startBalancer() (err error) {
	c.balancer, err = proxy.StartBalancer(func() string {
		nodes := c.Running()
		if len(nodes) == 0 {
			nodes = c.Nodes()
		}
		return nodes[rand.IntN(len(nodes))].rpc
	})
	return err
}

// LibraryURLs returns the addresses in the configuration of a library.
func (c *Cluster) LibraryURLs() []string {
	if c.balancer != nil {
		return []string{c.url(c.balancer.Addr())}
	}
	return c.NodeURLs()
}

// NodeURLs returns the address of each node.
func (c *Cluster) NodeURLs() (all []string) {
	for _, n := range c.Nodes() {
		all = append(all, n.URL)
	}
	return all
}
