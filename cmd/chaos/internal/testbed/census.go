package testbed

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// AwaitWholeRing returns when each running node has had a ring with as many members as there are
// running nodes.
func (c *Cluster) AwaitWholeRing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var ports []nodetest.Endpoint
	for _, n := range c.Running() {
		ports = append(ports, nodetest.Endpoint{URL: n.URL, Client: &c.admin})
	}
	return nodetest.AwaitWholeRing(ctx, ports)
}

// Connections counts the open connections from all running nodes to the rpc ports of nodes, and to
// Redis. It needs Config.Direct.
func (c *Cluster) Connections() (toNodes, toRedis int, err error) {
	counters, ours := map[string]*int{procAddress(c.redis.at): &toRedis}, make(map[string]bool)
	for _, n := range c.Running() {
		counters[procAddress(n.rpc)] = &toNodes
		for _, file := range n.openFiles() {
			ours[file] = true
		}
	}
	table, err := os.ReadFile("/proc/net/tcp")
	const remoteField, stateField, inodeField, established = 2, 3, 9, "01"
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) > inodeField && f[stateField] == established && ours["socket:["+f[inodeField]+"]"] &&
			counters[f[remoteField]] != nil {
			*counters[f[remoteField]]++
		}
	}
	return toNodes, toRedis, err
}

// openFiles returns the targets of the links in /proc/PID/fd.
func (n *Node) openFiles() (all []string) {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.PID()))
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil {
			all = append(all, target)
		}
	}
	return all
}

// procAddress returns an IPv4 address in the notation of /proc/net/tcp; empty if it is invalid.
func procAddress(addr string) string {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return ""
	}
	ip := at.Addr().Unmap().As4()
	return fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], at.Port())
}
