package engine

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/flood"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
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
		flooded := run(f.Name, &node)
		if f.Name == flood.SmallOrigin {
			flooded = withMisses(flooded)
		}
		steps = append(steps, run("", &bare), flooded, Wait("", restTime))
	}
	return steps
}

// missInterval is the time between two reads of [withMisses]. They need a third of the workers.
const missInterval = 225 * time.Millisecond

// withMisses adds a second tenant to a step, whose reads need the same workers as the flood. The
// row gets the values "misses" and "failed misses".
func withMisses(step Step) Step {
	return Step{Name: step.Name, Do: func(ctx context.Context, r *Run, row *Row) error {
		client := r.Cluster.NewClient(new(http.Transport))
		defer client.CloseIdleConnections()
		node := tenantryv1connect.NewCacheServiceClient(client, r.Cluster.Nodes()[0].URL)
		var g errgroup.Group
		g.Go(func() error { return step.Do(ctx, r, row) })
		misses := int64(r.Hold / missInterval)
		var failed atomic.Int64
		for n := range misses {
			testbed.Sleep(ctx, missInterval)
			g.Go(func() error {
				_, err := node.Get(ctx, &tenantryv1.GetRequest{
					Tenant: origin.Greedy(1), Kind: "user", Key: flood.WorkKey(n),
				})
				if err != nil {
					failed.Add(1)
				}
				return nil
			})
		}
		err := g.Wait()
		row.Set("misses", float64(misses))
		row.Set("failed misses", float64(failed.Load()))
		return err
	}}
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
