package engine

import "github.com/tenantry/tenantry/cmd/chaos/internal/history"

// These count the answers that only coherence.grace explains, and what the nodes have counted.
const graceReads, graceDecisions, graceMetric = "grace reads", "grace decisions", "grace metric"

func (r *summary) countGrace(q *history.Read, res *Report) {
	switch {
	case !r.checker.NeedsGrace(q):
	case q.Decision != 0:
		res.Totals[graceDecisions]++
	default:
		res.Totals[graceReads]++
	}
}

// missedGrace fails a run with a grace that no answer has used, because it would prove nothing.
func (r *Run) missedGrace(res *Report) []string {
	const advice = " has used the grace; add the fault blackout, and keep --grace above --bound"
	switch {
	case r.Grace == 0:
	case res.Totals[graceReads] == 0:
		return []string{"no read" + advice}
	case r.Decisions > 0 && res.Totals[graceDecisions] == 0:
		return []string{"no decision" + advice}
	}
	return nil
}
