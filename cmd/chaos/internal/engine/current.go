package engine

import (
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

// afterGrant is the key of [Report.Confirmed] for the decisions of customers.
const afterGrant = "after a grant"

func (r *Run) hasCustomers() bool { return r.ConfirmNo && r.OriginType == testbed.Postgres }

// countCurrent counts an answer that the checker has judged with a bound of 0.
func (r *summary) countCurrent(q *history.Read, res *Report) {
	switch name := q.Protocol.String(); {
	case !q.Answered():
	case q.Current:
		res.Current[name]++
	case q.AfterGrant:
		res.Confirmed[afterGrant]++
	case q.SaysCurrent:
		res.Confirmed[name]++
	}
}

// missedCurrent names the protocols without a current answer, or without a confirmed no.
func (r *Run) missedCurrent(res *Report) (missed []string) {
	require := func(what string, counts map[string]int, protocols ...history.Protocol) {
		if r.Libraries > 0 {
			protocols = append(protocols, history.Libraries()...)
		}
		for _, p := range protocols {
			if counts[p.String()] == 0 {
				missed = append(missed, p.String()+": no "+what+" was checked")
			}
		}
	}
	if r.Current > 0 {
		require("current answer", res.Current, workload.CurrentProtocols()...)
	}
	if r.ConfirmNo {
		require("confirmed no", res.Confirmed, history.Connect, history.GRPC)
	}
	if r.hasCustomers() && res.Confirmed[afterGrant] == 0 {
		missed = append(missed, "no decision after a grant was checked")
	}
	return missed
}
