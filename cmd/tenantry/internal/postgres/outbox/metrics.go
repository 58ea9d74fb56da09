package outbox

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// The causes of doubts.
const (
	causeRound    = "round"    // a round did not come over the bus, and its keys are gone
	causeTable    = "table"    // a kind's footprint has changed
	causeDatabase = "database" // a restart, a promotion, a restore, or a migration
	causeTime     = "time"     // a look could not name the rows whose time has passed
)

type metrics struct {
	rows, unnamed prometheus.Counter
	unpublished   prometheus.Counter
	replayed      prometheus.Counter
	backlog       prometheus.Gauge
	doubts        *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, f *Follower) *metrics {
	with := promauto.With(reg)
	m := &metrics{
		rows: with.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_outbox_rows_total", Help: "Rows that this node has taken out of the outbox.",
		}),
		unnamed: with.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_outbox_unnamed_rounds_total",
			Help: "Rounds with a failed trigger or expression, after which all tenants read a kind again.",
		}),
		unpublished: with.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_outbox_unpublished_rounds_total",
			Help: "Rounds that this node failed to publish on the bus. All nodes then replay them.",
		}),
		replayed: with.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_outbox_replayed_rounds_total",
			Help: "Rounds that this node has read from the database, because no bus delivered them.",
		}),
		backlog: with.NewGauge(prometheus.GaugeOpts{
			Name: "tenantry_outbox_backlog_rows", Help: "Estimate of the rows that wait in the outbox.",
		}),
		doubts: with.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_outbox_doubts_total", Help: "Doubts of kinds with tables, by cause.",
		}, []string{"cause"}),
	}
	for _, cause := range []string{causeRound, causeTable, causeDatabase, causeTime} {
		m.doubts.WithLabelValues(cause)
	}
	with.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_outbox_proven",
		Help: "0 while the node cannot prove that it has all changes of the kinds with tables, else 1.",
	}, func() float64 {
		if len(f.kinds.Load().rules) > 0 && f.proofs.failure(f.cfg.ProofTTL) != nil {
			return 0
		}
		return 1
	})
	return m
}
