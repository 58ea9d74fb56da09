package testbed

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// RollKinds switches the definition of costs and balances, one node after the other. Change is
// [Node.RestartWithKinds] or [Node.ReloadKinds]. No node may start or end meanwhile.
func (c *Cluster) RollKinds(ctx context.Context, change func(*Node, context.Context) error,
	pause time.Duration) error {
	c.definition ^= history.Mixed
	rolled := c.log.Redefine(history.WholeCluster, c.definition)
	for _, n := range c.Nodes() {
		if n.Number > 0 && !Sleep(ctx, pause) {
			return nil
		}
		changed := c.log.Redefine(n.Number, c.definition)
		var err error
		if n.PID() == 0 { // a temporary node may return
			err = n.writeConfig()
		} else {
			err = change(n, context.WithoutCancel(ctx))
		}
		if err != nil {
			return err
		}
		changed()
	}
	rolled()
	return nil
}

// BreakKinds hands all running nodes at once a kinds file in which one text replaces another. Its
// result returns when they have the usual file again.
func (c *Cluster) BreakKinds(ctx context.Context, right, wrong string) (func() error, error) {
	kinds := c.kindsFile()
	if !strings.Contains(kinds, right) {
		return nil, fmt.Errorf("kinds.yaml has no %q", right)
	}
	if err := c.write("broken.yaml", strings.Replace(kinds, right, wrong, 1)); err != nil {
		return nil, err
	}
	nodes := c.Running()
	for _, n := range nodes {
		text := strings.Replace(n.config(), "kinds.yaml", "broken.yaml", 1)
		if err := c.write(n.Name+".yaml", text); err != nil {
			return nil, err
		}
		n.Reload()
	}
	return func() error {
		for _, n := range nodes {
			if err := n.ReloadKinds(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// RestartWithKinds drains the node, and starts it with the kinds of the cluster.
func (n *Node) RestartWithKinds(ctx context.Context) error {
	if err := n.Drain(ctx); err != nil {
		return err
	}
	if err := n.writeConfig(); err != nil { // a running node would reload it
		return err
	}
	return n.Start(ctx)
}

// ReloadKinds returns when the running node has taken up the kinds of the cluster.
func (n *Node) ReloadKinds(ctx context.Context) error {
	const reloaded = "tenantry_config_last_reload_success_timestamp_seconds"
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	before, err := n.Metrics(ctx)
	if err != nil {
		return err
	}
	if err := n.Reconfigure(""); err != nil {
		return err
	}
	for Sleep(ctx, balancerInterval) {
		if m, err := n.Metrics(ctx); err != nil || m[reloaded] > before[reloaded] {
			return err
		}
	}
	return n.program.WithLog(fmt.Errorf("%s did not reload", n.Name))
}
