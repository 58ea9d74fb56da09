package shard

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

type metrics struct {
	events      *prometheus.CounterVec
	doubts      *prometheus.CounterVec
	eventLag    prometheus.Histogram
	refused     prometheus.Counter
	ended       *prometheus.CounterVec
	failedLoads prometheus.Counter
	handoffs    *prometheus.CounterVec
	entries     *prometheus.CounterVec
	bytes       *prometheus.CounterVec
	current     *prometheus.CounterVec
}

func (m *metrics) countCurrent(isProven bool) {
	m.current.WithLabelValues(strconv.FormatBool(isProven)).Inc()
}

// The outcomes of handoffs.
const (
	outcomeImported   = "imported"    // received from another node
	outcomeDoubted    = "doubted"     // the other node had a doubt during the export
	outcomeBroken     = "broken"      // the export broke off
	outcomeRefused    = "refused"     // the other node is not live for the tenant
	outcomeHandedOver = "handed_over" // released: every owner is live for the tenant
	outcomeGivenUp    = "given_up"    // released: an owner did not take it in time
)

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m := &metrics{
		events: counters("tenantry_events_total",
			"Changes that events announced, by kind, effect, and reason of refusal.",
			"kind", "effect", "reason"),
		doubts: counters("tenantry_doubts_total",
			"Signs that an event may have been lost, by cause.", "cause"),
		eventLag: f.NewHistogram(prometheus.HistogramOpts{
			Name: "tenantry_event_lag_seconds",
			Help: "Time from the occurredAt of an event until it is applied. " +
				"It compares the clocks of two machines.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 16),
		}),
		refused: counter("tenantry_activations_refused_total",
			"Activations refused by limits.active_tenants, limits.activations_per_second, or for lack "+
				"of memory."),
		ended: counters("tenantry_deactivations_total",
			"Tenants that this node deactivated, by reason: idle, cold (the memory has no room for "+
				"entries), or empty (the origin has no item of the tenant).", "reason"),
		failedLoads: counter("tenantry_failed_loads_total",
			"Failed loads of a tenant's lists. They are retried."),
		handoffs: counters("tenantry_handoffs_total",
			"Tenants handed from node to node, by outcome.", "outcome"),
		entries: counters("tenantry_handoff_entries_total",
			"Entries handed from node to node, by direction: in or out.", "direction"),
		bytes: counters("tenantry_handoff_bytes_total",
			"Bytes of keys and values handed from node to node, by direction: in or out.", "direction"),
		current: counters("tenantry_current_reads_total",
			"Entries read as current, by whether a proof came in time. The others need the origin.",
			"proven"),
	}
	// Prometheus sees the first increase of a counter only if it has seen the 0 before.
	m.current.WithLabelValues("true")
	m.current.WithLabelValues("false")
	for _, c := range subscriber.Causes() {
		m.doubts.WithLabelValues(string(c))
	}
	for _, outcome := range []string{
		outcomeImported, outcomeDoubted, outcomeBroken, outcomeRefused, outcomeHandedOver, outcomeGivenUp,
	} {
		m.handoffs.WithLabelValues(outcome)
	}
	return m
}

// registerGauges registers the metrics that show the state of a node.
func registerGauges(reg prometheus.Registerer, n *Node) {
	gauge := func(name, help string, value func() float64) {
		promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	gauge("tenantry_active_tenants", "Tenants active on this node.",
		func() float64 { return float64(n.Active()) })
	gauge("tenantry_loading_tenants",
		"Active tenants that are not live yet: subscribing, loading, or moving from another node.",
		func() float64 { loading, _ := n.counts(); return float64(loading) })
	gauge("tenantry_doubtful_tenants",
		"Active tenants whose lists are of an older generation and must be loaded again.",
		func() float64 { _, doubtful := n.counts(); return float64(doubtful) })
	gauge("tenantry_ring_epoch",
		"Epoch of the ring, rounded to a float; 0: no ring. Equal epochs mean equal rings.",
		func() float64 { return float64(n.Epoch()) })
}

func (m *metrics) deactivated(reason string) { m.ended.WithLabelValues(reason).Inc() }

func (m *metrics) handoff(outcome string) { m.handoffs.WithLabelValues(outcome).Inc() }

// countTransferred counts imported or exported entries.
func (m *metrics) countTransferred(direction string, entries []cache.ExportedEntry) {
	n := 0
	for i := range entries {
		n += len(entries[i].Key) + len(entries[i].Value)
	}
	m.entries.WithLabelValues(direction).Add(float64(len(entries)))
	m.bytes.WithLabelValues(direction).Add(float64(n))
}

func (m *metrics) applied(kind string, o cache.Outcome) {
	m.events.WithLabelValues(kind, string(o), "").Inc()
}

// effectRefused is the effect of a refused event.
const effectRefused = "refused"

func (m *metrics) refusedEvent(reason string) {
	m.events.WithLabelValues("", effectRefused, reason).Inc()
}

func (m *metrics) doubt(c subscriber.Cause) { m.doubts.WithLabelValues(string(c)).Inc() }

// lag records the age of an event that carries a time.
func (m *metrics) lag(occurred time.Time) {
	if !occurred.IsZero() {
		m.eventLag.Observe(max(0, time.Since(occurred).Seconds()))
	}
}

// Sampled returns the metrics of event lag and doubts.
func (n *Node) Sampled() []prometheus.Collector {
	return []prometheus.Collector{n.metrics.eventLag, n.metrics.doubts}
}
