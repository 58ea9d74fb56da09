package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

const (
	// spreadTime is how long callers may take to find an added node.
	spreadTime = 55 * time.Second
	// Shared is the name of the step in which each node must get its share of the calls.
	Shared = "a minute later"
	// leastShare is the smallest part of an even share that a node may get then, in percent.
	leastShare = 100 * 2.0 / 3
)

// BehindBalancer returns steps that add a node and restart all, while [workload.Keepers] call
// through a TCP balancer. The rows get these values:
//
//	kept calls, kept failed
//	connections     that the callers have opened
//	least share %   calls of the node with the fewest, beside an even share
func BehindBalancer(r *Run) []Step {
	var keepers *workload.Keepers
	start := Step{Name: "start", Do: func(ctx context.Context, r *Run, _ *Row) (err error) {
		keepers, err = r.readers(0).StartKeepers(ctx, r.Seed)
		testbed.Sleep(ctx, r.Quiet)
		return err
	}}
	end := Step{Name: "end", Do: func(ctx context.Context, r *Run, _ *Row) error {
		testbed.Sleep(ctx, r.Quiet)
		keepers.Stop()
		return nil
	}}
	steps := []Step{
		start, Add(), Wait("spread", spreadTime), Wait(Shared, r.Quiet), Restart("restart all", r.Binary),
		end,
	}
	for i, step := range steps {
		steps[i].Do = func(ctx context.Context, r *Run, row *Row) error {
			if err := step.Do(ctx, r, row); err != nil {
				return err
			}
			r.addKeptCalls(row, keepers.Take())
			return nil
		}
	}
	return steps
}

func (r *Run) addKeptCalls(row *Row, calls workload.KeptCalls) {
	nodes := r.Cluster.Nodes()
	answered := 0
	for _, n := range calls.ByProcess {
		answered += n
	}
	row.Set("kept calls", float64(answered+len(calls.Failures)))
	row.Set("kept failed", float64(len(calls.Failures)))
	row.Set("connections", float64(calls.Connections))
	if len(calls.Failures) > 0 {
		row.firstFailure = calls.Failures[0]
	}
	if row.Name != Shared {
		return
	}
	least := 0
	if len(calls.ByProcess) == len(nodes) {
		least = slices.Min(slices.Collect(maps.Values(calls.ByProcess)))
	}
	row.Set("least share %", 100*float64(least*len(nodes))/float64(max(answered, 1)))
}

// SharedCalls checks that each node has got its share of the calls through the balancer.
func SharedCalls(r *Run, row *Row) string {
	if row.Name != Shared {
		return ""
	}
	return AtLeast("least share %", leastShare)(r, row)
}

// KeptCallsAnswered checks that no call through the balancer has failed.
func KeptCallsAnswered(r *Run, row *Row) string {
	missed := AtMost("kept failed", 0)(r, row)
	if missed == "" {
		return ""
	}
	return fmt.Sprintf("%s; the first: %v", missed, row.firstFailure)
}
