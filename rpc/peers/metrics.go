package peers

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	forwards *prometheus.CounterVec
	faults   *prometheus.CounterVec
	shared   prometheus.Histogram
	peeks    *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		forwards: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_forwards_total",
			Help: "Reads forwarded to other nodes, by outcome: answered, " +
				"hedged (answered after a second owner was asked too), " +
				"error (answered with an error), no_owner (no owner answered), " +
				"gone (the caller canceled).",
		}, []string{"outcome"}),
		faults: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_forward_faults_total",
			Help: "Forwarded reads that an owner did not answer, by reason. " +
				"Another owner was asked.",
		}, []string{"reason"}),
		peeks: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_peeks_total",
			Help: "Reads of tenants that were not live yet and for which other nodes were asked, " +
				"by outcome: answered, not_held.",
		}, []string{"outcome"}),
		shared: f.NewHistogram(prometheus.HistogramOpts{
			Name: "tenantry_forward_shared_reads", Help: "Reads in one call to another node.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 11),
		}),
	}
	// Prometheus sees the first increase of a counter only if it has seen the 0 before.
	for counters, values := range map[*prometheus.CounterVec][]string{
		m.forwards: {"answered", "hedged", "error", "no_owner", "gone"},
		m.faults:   {"failed", "timeout", "overload", "answer", "connect", "refused", "definition"},
		m.peeks:    {"answered", "not_held"},
	} {
		for _, value := range values {
			counters.WithLabelValues(value)
		}
	}
	return m
}

// countGet counts the outcome of [Peers.Get].
func (m *metrics) countGet(a Answer, err error, hedged bool) {
	outcome := "answered"
	switch {
	case errors.Is(err, ErrNoOwner):
		outcome = "no_owner"
	case err != nil:
		outcome = "gone"
	case a.Result.GetError() != nil:
		outcome = "error"
	case hedged:
		outcome = "hedged"
	}
	m.forwards.WithLabelValues(outcome).Inc()
}

// countFault counts a read that an owner did not answer.
func (m *metrics) countFault(err error) {
	reason := "failed"
	switch {
	case errors.Is(err, errDown), errors.Is(err, context.DeadlineExceeded),
		connect.CodeOf(err) == connect.CodeDeadlineExceeded:
		reason = "timeout"
	case isConflict(err):
		reason = "definition"
	case errors.Is(err, errQueueFull):
		reason = "overload"
	case errors.Is(err, errInvalidResponse):
		reason = "answer"
	case connect.CodeOf(err) == connect.CodeUnavailable:
		reason = "connect"
	case connect.CodeOf(err) == connect.CodeUnauthenticated:
		reason = "refused"
	}
	m.faults.WithLabelValues(reason).Inc()
}
