package engine

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// This file says which reads a fault of the origin may cost.

// originFailed reports whether a read may have failed because of the origin. A late origin excuses
// only decisions and reads with constraints, until its responses are older than max_stale.
func (r *summary) originFailed(q *history.Read) bool {
	demanding := q.Decision != 0 || !q.Unconstrained()
	return slices.ContainsFunc(r.faults, func(f history.Fault) bool {
		tooOld := f.Type == nemesis.HTTPCache && q.Sent <= f.End+time.Second && // a node pauses its reads
			q.Done-f.Start+time.Second > r.Log.KindOf(q).MaxStale
		if tooOld || f.Start > q.Done {
			return tooOld
		}
		if f.Origin && q.Sent <= f.End+history.OriginRecovery {
			return f.Node == "" || r.peersFailed(q) || r.mayHaveAskedReplica(q, f.Node)
		}
		return f.Late && demanding && q.Sent <= f.End+r.MaxLag
	})
}

// mayHaveAskedReplica reports whether a read may depend on a node that has no other one to ask. The
// balancer of a library chooses any.
func (r *summary) mayHaveAskedReplica(q *history.Read, name string) bool {
	switch {
	case r.Redis != testbed.NoRedis:
		return false
	case q.Protocol.IsLibrary():
		return !q.KnowsReplicas
	}
	return q.Node+1 == testbed.Number(name)
}

// missedProof reports whether a critical answer is not FRESH, although only one node was cut off
// from the database. A library lets a replica's grace and its denials stand.
func (r *summary) missedProof(q *history.Read) bool {
	isCritical := q.Decision != 0 || r.Log.KindOf(q).Critical
	if q.State == history.Fresh || !isCritical || r.OriginType != testbed.Postgres || r.Overlap {
		return false
	}
	if q.State == history.NoState { // a reply of GET may be FRESH
		return false
	}
	isDenial := q.Result == history.Absent || (q.Decision != 0 && !r.Log.DecisionOf(q).Allowed)
	if isDenial && q.Protocol == history.Gateway { // it names no freshness
		return false
	}
	if r.Redis == testbed.NoRedis && (isDenial || q.State == history.Provisional) {
		return false
	}
	return slices.ContainsFunc(r.recentFaults(q), func(f history.Fault) bool {
		return f.Origin && f.Node != "" && q.Sent <= f.End
	})
}

// peersFailed reports whether overlapping faults may have left a node without the origin no other
// node to ask. A node needs a moment to notice that a peer is back.
func (r *summary) peersFailed(q *history.Read) bool {
	return r.Overlap && slices.ContainsFunc(r.faults, func(f history.Fault) bool {
		return f.Peers && f.Start <= q.Done && q.Sent <= f.End+reconnectTime
	})
}
