package engine

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Healing is a wait for a healthy cluster. A node that stays broken may still give right answers,
// because it can read the origin. So the checker does not notice it.
type Healing struct {
	// After is the name of the step; empty after the faults of a trial.
	After   string  `json:"after,omitempty"`
	Seconds float64 `json:"seconds"`
	// Load and EarlierLoad are requests to the origin per second; 0 if the run does not judge them.
	Load        float64 `json:"load,omitempty"`
	EarlierLoad float64 `json:"earlier_load,omitempty"`
	// Broken are the troubles that have stayed.
	Broken []string `json:"broken,omitempty"`
}

// awaitHealing returns when the cluster is healthy, or after Limits.Heal.
func (r *Run) awaitHealing(ctx context.Context, step string) {
	const interval = 500 * time.Millisecond
	r.endScenes() // a busy node names a large commit as a trouble for a minute
	begin := r.Log.Now()
	for {
		h := r.judgeHealing(r.Cluster.Troubles(ctx), begin)
		if ctx.Err() != nil {
			return
		}
		waited := r.Log.Now() - begin
		if len(h.Broken) == 0 || waited > r.Heal {
			h.After = step
			h.Seconds = waited.Seconds()
			r.healings = append(r.healings, h)
			return
		}
		testbed.Sleep(ctx, interval)
	}
}

// judgeHealing judges the present state of a wait that began at a time.
func (r *Run) judgeHealing(troubles []testbed.Trouble, begin history.Time) (h Healing) {
	for _, t := range troubles {
		h.Broken = append(h.Broken, t.Node+" "+t.Text)
	}
	if !r.judgesLoad() {
		return h
	}

	loads := r.samples.loads()
	earlier, ok := lowestCalmLoad(loads, r.Log.Faults(), r.Bound)
	if !ok {
		return h
	}
	last := loads[len(loads)-1]
	h.Load = last.perSecond
	h.EarlierLoad = earlier
	switch {
	case last.begin < begin:
		h.Broken = append(h.Broken, "the load on the origin is unknown: no new sample covers all nodes")
	case h.Load > maxLoadFactor*earlier+loadSlack:
		h.Broken = append(h.Broken, fmt.Sprintf(
			"the origin gets %.0f requests a second, and got %.0f earlier", h.Load, earlier))
	}
	return h
}

// The load may stay this far above its lowest level, because TTLs end in waves. The slack is in
// requests per second.
const maxLoadFactor, loadSlack = 2, 10

// judgesLoad reports whether the load on the origin must return to its earlier level. That needs
// steady reads, and CPU time for them and for the samples.
func (r *Run) judgesLoad() bool {
	return r.Heal > 0 && r.Reads > 0 && !r.OnlyPromise && !r.Crowded
}

// lowestCalmLoad returns the lowest load before the last fault. It leaves out the faults and a
// pause after each, in which a breaker may hold requests back.
func lowestCalmLoad(loads []originLoad, faults []history.Fault,
	pause time.Duration) (perSecond float64, ok bool) {
	var calm []float64
	for _, l := range loads {
		precedes := func(f history.Fault) bool { return l.end <= f.Start }
		overlaps := func(f history.Fault) bool { return !precedes(f) && l.begin-pause < f.End }
		if slices.ContainsFunc(faults, precedes) && !slices.ContainsFunc(faults, overlaps) {
			calm = append(calm, l.perSecond)
		}
	}
	if len(calm) == 0 {
		return 0, false
	}
	return slices.Min(calm), true
}

func (h *Healing) print(out io.Writer) {
	after := cmp.Or(h.After, "the faults")
	if len(h.Broken) > 0 {
		fmt.Fprintf(out, "NOT HEALED %.0f s after %s:\n", h.Seconds, after)
		for _, text := range h.Broken {
			fmt.Fprintln(out, " ", text)
		}
		return
	}
	fmt.Fprintf(out, "healed %.1f s after %s", h.Seconds, after)
	if h.Load+h.EarlierLoad > 0 {
		fmt.Fprintf(out, "; origin: %.0f requests a second, earlier %.0f", h.Load, h.EarlierLoad)
	}
	fmt.Fprintln(out)
}
