package guard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

type metrics struct {
	requests *prometheus.CounterVec
	retries  *prometheus.CounterVec
	seconds  prometheus.Histogram
	exemplar func(context.Context) prometheus.Labels // may be nil
	queues   []*queue                                // the gauges show their sum
}

// newMetrics registers the metrics with reg, which may be nil.
func newMetrics(exemplar func(context.Context) prometheus.Labels, reads *queue,
	reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		exemplar: exemplar, queues: []*queue{reads},
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_origin_requests_total",
			Help: "Requests to the origin, by kind and outcome: ok, absent, not_modified, " +
				"or the reason of the fault. Each page of a list and each retry counts. " +
				"Two outcomes count reads that were not sent: not_sent (no free slot in this node) " +
				"and open (the circuit breaker is open). A timeout counts as cpu while this node lacks " +
				"CPU time.",
		}, []string{"kind", "outcome"}),
		retries: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_origin_retries_total",
			Help: "Requests to the origin that repeated a failed one, by kind.",
		}, []string{"kind"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "tenantry_origin_seconds",
			Help: "Duration of a request to the origin, including redirects and the body, " +
				"without the wait for a slot.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2, 5, 10},
		}),
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range append(m.gauges(), m.requests, m.retries, m.seconds) {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register origin metrics: %w", err)
		}
	}
	return m, nil
}

func (m *metrics) notSent(kind string) { m.requests.WithLabelValues(kind, "not_sent").Inc() }

func (m *metrics) open(kind string) { m.requests.WithLabelValues(kind, ReasonOpen).Inc() }

func (m *metrics) retried(kind string) { m.retries.WithLabelValues(kind).Inc() }

func (m *metrics) read(ctx context.Context, kind string, started time.Time, err error) {
	outcome := Outcome(err)
	if errors.Is(err, cache.ErrStarved) {
		outcome = outcomeStarved
	}
	m.requests.WithLabelValues(kind, outcome).Inc()
	var labels prometheus.Labels
	if m.exemplar != nil {
		labels = m.exemplar(ctx)
	}
	if o, ok := m.seconds.(prometheus.ExemplarObserver); ok {
		o.ObserveWithExemplar(time.Since(started).Seconds(), labels)
	}
}

func (m *metrics) gauges() []prometheus.Collector {
	sum := func(of func(*queue) int) func() float64 {
		return func() (total float64) {
			for _, q := range m.queues {
				total += float64(of(q))
			}
			return total
		}
	}
	gauges := []prometheus.Collector{prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_origin_limit",
		Help: "Current limit of reads in flight at the origin. It is at most origin.concurrency, " +
			"plus origin.postgres.connections.",
	}, sum(func(q *queue) int { return q.load().Limit }))}
	for p, name := range map[demand.Priority]string{
		demand.List: "list", demand.Item: "item", demand.Background: "background", demand.Audit: "audit",
	} {
		gauges = append(gauges, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "tenantry_origin_waiting",
			Help: "Reads of the origin that wait for a slot, by priority: list and item (callers " +
				"wait for them), background, or audit.",
			ConstLabels: prometheus.Labels{"priority": name},
		}, sum(func(q *queue) int { return q.waiting(p) })))
	}
	return gauges
}
