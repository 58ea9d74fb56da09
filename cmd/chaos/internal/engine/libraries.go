package engine

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// reconnectTime is how long a library may need to find the first node that is back.
const reconnectTime = time.Second

// addLibraryCall counts a call through a library in these values of its row:
//
//	library calls, library failed, library slowest s
//	errors    also has the failed calls for which any node and the origin were there
func (r *summary) addLibraryCall(q *history.Read, res *Report) {
	name, row := q.Protocol.String(), r.place(q)
	if row == nil {
		row = r.row("")
	}
	v := row.Values
	v["library calls"]++
	v["library slowest s"] = max(v["library slowest s"], (q.Done - q.Sent).Seconds())
	if !q.Answered() || r.missedProof(q) {
		v["library failed"]++
		res.Totals["library failed"]++
		hadNoData := r.allWereDown(*q) || r.originFailed(q) || r.checker.Undecidable(q)
		switch {
		case hadNoData, r.stalls.excuse(q):
		case r.wasShed(q):
			v[shed]++
		default:
			if v["errors"]++; len(res.Unanswered) < maxUnanswered {
				res.Unanswered = append(res.Unanswered, r.describeFailure(q)+r.describeInputs(q))
			}
		}
		return
	}
	if res.Totals["library answers"]++; q.Decision != 0 {
		res.Totals["library decisions"]++
	}
	if q.Source == history.SourceNear {
		q.Copies = 1
		if r.addCopies(q, res); q.Decision != 0 {
			v["local decisions in "+name]++
		}
	}
}

// allWereDown reports whether none of the nodes in the configuration of a library was there.
func (r *summary) allWereDown(q history.Read) bool {
	q.Sent -= reconnectTime
	for n := range r.Nodes {
		if q.Node = uint8(n); !r.Log.WasDown(&q) && !r.drainedDuring(q) {
			return false
		}
	}
	return true
}

func (r *summary) drainedDuring(q history.Read) bool {
	q.Sent = q.Done
	return r.Log.WasDown(&q)
}

// UsedLibraries checks the whole run: each library has decided from its copies.
func UsedLibraries(r *Run, row *Row) string {
	if r.Libraries == 0 || row != r.rows[len(r.rows)-1] {
		return ""
	}
	return r.tooFewCopies("local decisions in ", history.Libraries())
}
