package measure

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

// costRow has the CPU time of each side of a case, in ms a second beyond the writes.
type costRow struct {
	*costCase

	used map[string]usage
}

// cell returns the database's CPU time and the system's: as multiples of the plain query's, or at
// rest in ms a second for each node.
func (r costRow) cell(side string) (database, system float64) {
	u := r.used[side]
	if r.rests {
		return u.database / float64(r.nodes), u.system() / float64(r.nodes)
	}
	query := r.used[querySide]
	return u.database / query.database, u.system() / query.system()
}

// point compares the cluster with the plain query, which costs nothing at rest.
func (r costRow) point() costPoint {
	if r.rests {
		return costPoint{more: r.used[clusterSide]}
	}
	return costPoint{rate: float64(r.rate), more: r.used[clusterSide].plus(-1, r.used[querySide])}
}

func printCostTable(rows []costRow) {
	fmt.Println("progress: CPU time of the database; of the system, divided by the plain query's.")
	fmt.Println("progress: That one is in ms a second. So are the rows at rest, for each node.")
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	columns := append([]string{querySide}, comparedSides...)
	fmt.Fprintln(w, "progress:\t"+strings.Join(columns, "\t"))
	for _, r := range rows {
		fmt.Fprint(w, "progress: ", r.name)
		for _, side := range columns {
			u, isMeasured := r.used[side]
			switch {
			case !isMeasured:
				fmt.Fprint(w, "\t-")
			case side == querySide:
				fmt.Fprintf(w, "\t%.0f; %.0f", u.database, u.system())
			default:
				database, system := r.cell(side)
				fmt.Fprintf(w, "\t%.2f; %.2f", database, system)
			}
		}
		fmt.Fprintln(w)
	}
	w.Flush()
}

func TestCostCell(t *testing.T) {
	used := map[string]usage{
		querySide:    {database: 40, applications: 60},
		replicasSide: {database: 10, applications: 20, nodes: 45, others: 5},
	}
	for rests, want := range map[bool][2]float64{false: {0.25, 0.8}, true: {5, 40}} {
		row := costRow{&costCase{nodes: 2, rests: rests}, used}
		database, system := row.cell(replicasSide)
		if got := [2]float64{database, system}; got != want {
			t.Errorf("at rest %t: got %v, want %v", rests, got, want)
		}
	}
}

// costPoint says how much more than the plain query Tenantry costs at a rate of decisions.
type costPoint struct {
	rate float64
	more usage
}

// breakEven returns the rate from which Tenantry is cheaper, by straight lines between the points.
// It is infinite if the plain query is cheaper at the highest rate.
func breakEven(curve []costPoint, part func(usage) float64) float64 {
	slices.SortFunc(curve, func(a, b costPoint) int { return cmp.Compare(a.rate, b.rate) })
	high := curve[len(curve)-1]
	if part(high.more) > 0 {
		return math.Inf(1)
	}
	for _, low := range slices.Backward(curve) {
		if loss := part(low.more); loss > 0 {
			return low.rate + (high.rate-low.rate)*loss/(loss-part(high.more))
		}
		high = low
	}
	return 0
}

func TestBreakEven(t *testing.T) {
	for more, want := range map[[3]float64]float64{
		{10, -30, -300}: 50, {10, 20, -40}: 800, {10, -5, 1}: math.Inf(1),
	} {
		curve := []costPoint{
			{200, usage{nodes: more[1]}}, {2000, usage{nodes: more[2]}}, {0, usage{nodes: more[0]}},
		}
		if got := breakEven(curve, usage.system); got != want {
			t.Errorf("%v: got %v, want %v", more, got, want)
		}
	}
}
