package hot

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	decisions, reads, evictions prometheus.Counter
	kept, refused               prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Store) metrics {
	f := promauto.With(reg)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_hot_bytes", Help: "Memory of the hot cache, within limits.hot_bytes.",
	}, func() float64 { return float64(s.bytes.Load()) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_hot_tenants", Help: "Tenants of other nodes that the hot cache follows.",
	}, func() float64 { return float64(s.byName.Size()) })
	fills := f.NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_hot_fills_total",
		Help: "Answers of owners for the hot cache, by outcome: kept, or refused (a decision's input " +
			"was not in the owner's memory, not fresh, or changed meanwhile).",
	}, []string{"outcome"})
	return metrics{
		decisions: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_hot_decisions_total",
			Help: "Decisions that this node made from its hot cache, in place of forwarding them.",
		}),
		reads: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_hot_reads_total",
			Help: "Entries that this node returned from its hot cache, in place of forwarding their reads.",
		}),
		evictions: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_hot_evictions_total", Help: "Copies that limits.hot_bytes had no room for.",
		}),
		kept:    fills.WithLabelValues("kept"),
		refused: fills.WithLabelValues("refused"),
	}
}
