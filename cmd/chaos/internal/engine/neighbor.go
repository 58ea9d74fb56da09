package engine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/flood"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Floods returns steps that flood the only node in the ways that Settings.Faults names, each for
// the time Settings.Hold. Before each one, the same flood goes to a bare server for as long.
// [CompareWithBare] compares the two.
func Floods(r *Run) []Step {
	var bare, node flood.Target
	steps := []Step{{Do: func(ctx context.Context, r *Run, _ *Row) (err error) {
		addr := strings.TrimPrefix(r.Cluster.Nodes()[0].URL, "http://")
		node = flood.Target{Addr: addr, Redis: r.Cluster.Redis, Namespace: "crm"}
		bare = flood.Target{Redis: r.Cluster.Redis, Namespace: testbed.BareNamespace}
		if bare.Addr, err = r.Cluster.StartBare(ctx); err != nil {
			return err
		}
		return errors.Join(bare.Reach(ctx), node.Reach(ctx))
	}}, Wait("", balanceTime+2*r.MaxLag)} // after max_lag, the node verifies all entries at once
	for _, f := range flood.All() {
		if !slices.Contains(r.Faults, f.Name) {
			continue
		}
		run := func(name string, t *flood.Target) Step {
			return Step{Name: name, Do: func(ctx context.Context, r *Run, _ *Row) error {
				ctx, cancel := context.WithTimeout(ctx, r.Hold)
				defer cancel()
				f.Run(ctx, *t)
				return nil
			}}
		}
		steps = append(steps, run("", &bare), run(f.Name, &node), Wait("", restTime))
	}
	return steps
}

// balanceTime is the TTL of balances. After it, they expire all the time, and not all at once.
const balanceTime = 5 * time.Second

// restTime is the time between two floods. Its reads belong to neither.
const restTime = 500 * time.Millisecond

// CompareWithBare adds to a row of [Floods] how reads were during the flood of the bare server.
func CompareWithBare(r *Run, _, row *Row) {
	bare := r.rows[slices.Index(r.rows, row)-1]
	bare.finish()
	row.Set("quiet p99 ms", bare.Values["p99 ms"])
	row.Set("times p99", row.Values["p99 ms"]/max(bare.Values["p99 ms"], 1e-3))
	row.Set("quiet hits %", bare.Values["hits %"])
	row.Set("fewer hits", bare.Values["hits %"]-row.Values["hits %"])
	row.Set("node CPU", row.Values["CPU s"]/row.Values["measured s"])
}
