package engine

import (
	"fmt"
	"io"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
)

// These are totals of the decisions in scenes. The kept ones ask for a right that the states before
// and after a commit both have. Calm means that no fault was active, or had just ended.
const (
	sceneAnswers, sceneAllowed, sceneNear = "scene answers", "scene allowed", "scene near"
	kept, keptErrors, keptDenied          = "kept", "kept errors", "kept denied"
	keptCalm, keptCalmErrors              = "kept calm", "kept calm errors"
)

// sceneTenants returns the tenants of the scenes. They follow the others.
func (r *Run) sceneTenants() (all []string) {
	for n := range r.Scenes {
		all = append(all, origin.Tenant(r.Tenants+n))
	}
	return all
}

// countScene counts a decision in a scene. A call to a node that was down does not count.
func (r *summary) countScene(q *history.Read, res *Report) {
	if q.Decision == 0 || !r.Log.DecisionOf(q).InScene {
		return
	}
	if !q.Answered() && !q.Protocol.IsLibrary() && r.Log.WasDown(q) {
		return
	}
	count := func(name string, ok bool) {
		if ok {
			res.Totals[name]++
		}
	}
	isAllowed := r.Log.DecisionOf(q).Allowed
	count(sceneAnswers, q.Answered())
	count(sceneAllowed, isAllowed)
	count(sceneNear, q.Source == history.SourceNear)
	if !r.checker.IsKept(q) {
		return
	}
	isCalm := r.Log.NoFaults(q.Sent-r.Bound, q.Done) && r.Log.OriginWorked(q.Sent, q.Done)
	count(kept, true)
	count(keptErrors, !q.Answered())
	count(keptDenied, q.Answered() && !isAllowed)
	count(keptCalm, isCalm)
	count(keptCalmErrors, isCalm && !q.Answered())
}

// missedScenes fails a run whose scenes prove nothing, because no node ever said yes.
func (r *Run) missedScenes(res *Report) []string {
	if r.Scenes == 0 || res.Totals[sceneAllowed] > 0 {
		return nil
	}
	return []string{"no decision in a scene was allowed"}
}

func (r *Report) printScenes(out io.Writer) {
	t := r.Totals
	if t[sceneAnswers] == 0 {
		return
	}
	fmt.Fprintf(out, "scenes: %d decisions checked, %d allowed, %d from near caches\n",
		t[sceneAnswers], t[sceneAllowed], t[sceneNear])
	fmt.Fprintf(out, "rights that both states have: %d errors and %d denials in %d requests; "+
		"without a fault, %d errors in %d\n", t[keptErrors], t[keptDenied], t[kept], t[keptCalmErrors],
		t[keptCalm])
}
