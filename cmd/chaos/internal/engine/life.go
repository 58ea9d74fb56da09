package engine

import (
	"context"
	"fmt"
	"io"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const sentGossip = "tenantry_cluster_sent_bytes_total"

// LifeOfCluster returns the steps from the start of a cluster to the loss of a zone. Their rows get
// the time until all nodes had one ring, and the connections of all nodes at that time.
func LifeOfCluster(r *Run, progress io.Writer) []Step {
	first := r.Cluster.Nodes()[0]
	steps := []Step{
		{Name: "start", Do: started},
		Wait("last joins", 10*r.Quiet), // by default longer than cluster.rejoin_interval
		Wait("at rest", 15*r.Quiet),    // several full exchanges of the gossip
		ringChange("restart all", func(ctx context.Context, row *Row) error {
			for i, n := range r.Cluster.Nodes() {
				fmt.Fprintf(progress, "%4.0f s    node %d of %d\n", r.Log.Now().Seconds(), i+1, r.Nodes)
				if err := r.restart(ctx, n, r.Binary, row); err != nil {
					return err
				}
			}
			return nil
		}),
		ringChange("kill one", func(context.Context, *Row) error { first.Kill(); return nil }),
		ringChange("it returns", func(ctx context.Context, _ *Row) error { return first.Start(ctx) }),
		ringChange("kill a zone", func(context.Context, *Row) error {
			for _, n := range r.Cluster.Nodes() {
				if n.Zone() == first.Zone() {
					n.Kill()
				}
			}
			return nil
		}),
	}
	for i, step := range steps {
		steps[i].Do = func(ctx context.Context, r *Run, row *Row) error {
			fmt.Fprintf(progress, "%4.0f s  %s\n", r.Log.Now().Seconds(), step.Name)
			if err := step.Do(ctx, r, row); err != nil {
				return err
			}
			return countConnections(r.Cluster, row)
		}
	}
	return steps
}

// started describes the start of the nodes, and activates the tenants while clients read.
func started(ctx context.Context, r *Run, row *Row) error {
	row.Set("one ring s", r.Cluster.StartTime.Seconds())
	for _, m := range r.metrics.last {
		row.Values["first gossip KB"] += m[sentGossip] / 1e3 / float64(r.Nodes)
	}
	err := r.warmUp(ctx)
	row.Set("settled s", (r.Log.Now() - row.Begin).Seconds())
	testbed.Sleep(ctx, r.Quiet)
	return err
}

// ringChange returns a step that lasts until the ring has exactly the running nodes.
func ringChange(name string, change func(context.Context, *Row) error) Step {
	return Step{Name: name, Moves: true, Do: func(ctx context.Context, r *Run, row *Row) error {
		if err := change(ctx, row); err != nil {
			return err
		}
		err := r.Cluster.AwaitWholeRing(ctx)
		row.Set("one ring s", (r.Log.Now() - row.Begin).Seconds())
		return err
	}}
}

func countConnections(c *testbed.Cluster, row *Row) error {
	toNodes, toRedis, err := c.Connections()
	row.Set("running", float64(len(c.Running())))
	row.Set("to nodes", float64(toNodes))
	row.Set("to Redis", float64(toRedis))
	return err
}
