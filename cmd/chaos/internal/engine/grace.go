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

// missedGrace fails a run with a grace that no read has used, because it would prove nothing. A
// decision hides the level of each input, so it counts only if one was outdated, which takes luck.
func (r *Run) missedGrace(res *Report) []string {
	if r.Grace == 0 || res.Totals[graceReads] > 0 {
		return nil
	}
	return []string{"no read has used the grace; add the fault blackout, or raise --grace"}
}
