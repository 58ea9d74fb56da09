package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// awaitProofs returns when each of the nodes relies on its proof again, or after Settings.Settle.
// The row of the last fault gets the longest of these waits as "unproven s".
//
// A node without a proof is FRESH from memory too, for one bound after each query. So a quarter of
// a node's critical answers must be older than that. Only the answers of owners count. A copy in a
// hot cache names the node that has it, but rests on the proof of another.
func (r *Run) awaitProofs(ctx context.Context, nodes int,
	getRing func(context.Context) (*tenantryv1.Ring, error)) {
	const sample = 100 // answers of a node
	begin, next := r.Log.Now(), r.Log.Len()
	answers, proven := make(map[uint8]share), make(map[uint8]bool)
	for len(proven) < nodes && r.Log.Now()-begin <= r.Settle {
		if !testbed.Sleep(ctx, checkInterval/2) {
			return
		}
		ring, err := getRing(ctx) // it may still change after a fault
		if err != nil {
			continue
		}
		for q := range r.Log.Reads(next) {
			next++
			if q.Sent < begin || q.By == 0 || !r.showsMemory(&q) || r.justChanged(&q) {
				continue
			}
			if !testbed.Owns(ring, q.By, r.Log.ItemOf(&q).Tenant) {
				continue
			}
			s := answers[q.By]
			if s.all++; isFromMemory(&q) && q.Age > r.Bound {
				s.part++
			}
			if s.all == sample {
				if 4*s.part >= sample {
					proven[q.By] = true
				}
				s = share{}
			}
			answers[q.By] = s
		}
	}
	name := noFault
	if faults := r.Log.Faults(); len(faults) > 0 {
		name = faults[len(faults)-1].Type
	}
	row := r.row(name)
	row.Set(unproven, max(row.Values[unproven], (r.Log.Now()-begin).Round(time.Millisecond).Seconds()))
}

// Migrate returns a step that gives the outbox the format of a binary.
func Migrate(suffix, binary string) Step {
	return Step{Name: Migration + suffix, Do: func(ctx context.Context, r *Run, _ *Row) error {
		defer r.Log.Begin(history.Fault{Type: Migration, Loses: true})()
		return r.Cluster.Database.Apply(ctx, binary)
	}}
}

// Migration begins the name of the step [Migrate].
const Migration = "migrate"

// ThenProven extends a step until all nodes rely on a proof from after it. See [ProvenAgain].
func ThenProven(s Step) Step {
	do := s.Do
	s.Do = func(ctx context.Context, r *Run, row *Row) error {
		if err := do(ctx, r, row); err != nil {
			return err
		}
		testbed.Sleep(ctx, r.Bound)
		r.awaitProofs(ctx, len(r.Cluster.Running()), r.Cluster.Ring)
		return nil
	}
	return s
}

const unproven = "unproven s"

// ProvenAgain checks that the nodes relied on their proofs at the start, and after each fault.
func ProvenAgain(r *Run, row *Row) string {
	if row.Values[unproven] > r.Settle.Seconds() {
		return fmt.Sprintf("a node had too few FRESH answers from memory for %v", r.Settle)
	}
	return ""
}

func (r *Run) replacesView() bool {
	return !r.Calm && slices.Contains(r.chosenFaults(), nemesis.ReplacedView)
}

// OutlastedBrokenReload checks that a broken reload fails no read and no decision, even on a single
// node.
func OutlastedBrokenReload(r *Run, row *Row) string {
	if row.Name != nemesis.BrokenReload {
		return ""
	}
	if r.Decisions > 0 && !r.Overlap && row.Values["decisions"] == 0 {
		return "no decision was answered"
	}
	return AtMost("errors", 0)(r, row)
}

// Wrote checks the whole run: no transaction of the application has failed or was blocked.
func Wrote(r *Run, row *Row) string {
	if r.OriginType != testbed.Postgres || row != r.rows[len(r.rows)-1] {
		return ""
	}
	if failures := r.Cluster.Database.Failures(); len(failures) > 0 {
		return fmt.Sprintf("%d writes failed, the first %s", len(failures), failures[0])
	}
	return ""
}
