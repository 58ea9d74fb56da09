package cache

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// Results of a read. Hits and negatives come from memory.
const (
	resultHit         = iota
	resultNegative    // the item does not exist
	resultMiss        // the origin's value
	resultRevalidated // the origin confirmed the value in memory
	resultStale       // a STALE value, because the origin failed or was too slow
	resultFailed      // no answer
	resultPassthrough // the origin's value, which is not kept; not counted in a store
	numResults
)

// resultName returns the metric label of a result.
func resultName(result int) string {
	return [...]string{
		"hit", "negative", "miss", "revalidated", "stale", "failed", "passthrough",
	}[result]
}

// kindReads counts the reads of a kind on the whole node. It has several parts, so that cores
// seldom compete for a cache line.
type kindReads [16]readTotals

// readTotals counts reads by result. The spare counter fills the cache line.
type readTotals [numResults + 1]atomic.Uint64

// growReads returns the counters of n kinds, beginning with the old ones.
func growReads(old []*kindReads, n int) []*kindReads {
	all := slices.Clone(old)
	for len(all) < n {
		all = append(all, new(kindReads))
	}
	return all
}

func (r *kindReads) sum() (n readCounts) {
	for part := range r {
		for result := range n {
			n[result] += r[part][result].Load()
		}
	}
	return n
}

// readTotals returns a random part of the counters of a kind.
func (c *Cache) readTotals(k *Kind) *readTotals {
	parts := c.kinds.Load().reads[k.ID]
	return &parts[rand.IntN(len(parts))]
}

// readCounters counts the reads of a store.
type readCounters struct {
	totals *readTotals                      // of the node
	n      [resultPassthrough]atomic.Uint64 // by result
	// missTime and hitTime are in nanoseconds. hitTime covers hitSamples reads only.
	missTime, hitTime, hitSamples atomic.Int64
}

// sampleEvery is the number of reads from memory for each one whose duration is measured. Reading
// the clock takes as long as the read itself.
const sampleEvery = 64

// begin returns the start time of a read whose duration is measured, or 0 for other reads.
func (r *readCounters) begin(c *clock.Clock) instant {
	if r.hits()%sampleEvery != 0 {
		return 0
	}
	return c.Now()
}

// countHit counts a read from memory. Start is the result of begin.
func (r *readCounters) countHit(absent bool, start, now instant) {
	if start != 0 {
		r.hitTime.Add(int64(now.Sub(start)))
		r.hitSamples.Add(1)
	}
	result := resultHit
	if absent {
		result = resultNegative
	}
	r.count(result)
}

// countHits counts reads from memory whose duration is unknown.
func (r *readCounters) countHits(n uint64) {
	r.n[resultHit].Add(n)
	r.totals[resultHit].Add(n)
}

func (r *readCounters) count(result int) {
	r.n[result].Add(1)
	r.totals[result].Add(1)
}

// totalTime estimates the duration of all reads, given the number of reads from memory.
func (r *readCounters) totalTime(hits uint64) time.Duration {
	meanHit := r.hitTime.Load() / max(r.hitSamples.Load(), 1)
	return time.Duration(r.missTime.Load() + meanHit*int64(hits))
}

func (r *readCounters) sum() (n uint64) {
	for i := range r.n {
		n += r.n[i].Load()
	}
	return n
}

// readCounts are numbers of reads by result.
type readCounts [numResults]uint64

// hits returns the number of reads from memory.
func (r *readCounters) hits() uint64 { return r.n[resultHit].Load() + r.n[resultNegative].Load() }

// Reads returns the number of reads since the activation.
func (t *Tenant) Reads() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.retiredReads
	for s := range t.stores.all {
		n += s.reads.sum()
	}
	return n
}

// Stats are the statistics of a tenant since its activation.
type Stats struct {
	// Kinds is indexed by [Kind.ID]. For a kind without reads or events, only TTL is set. A changed
	// kind starts at zero.
	Kinds []KindStats
	// Evictions is the number of entries that were removed for a memory budget.
	Evictions uint64
	// OriginRequests is the number of requests to the origin. Each page of a list counts.
	OriginRequests uint64
	// MeanRead is the mean duration of a read, including reads that waited for the origin. Of the
	// reads from memory, only one in 64 is measured.
	MeanRead time.Duration
}

// KindStats are the statistics of one kind of a tenant.
type KindStats struct {
	// Entries is the number of entries without stubs. Negative is how many of them are absences.
	Entries, Negative int
	// Bytes is the size of the entries and their table.
	Bytes int64
	// Complete reports whether a missing key is known not to exist.
	Complete bool
	// Hits is the number of reads from memory, including absences. Misses is the number of reads that
	// needed the origin, including failed ones.
	Hits, Misses uint64
	// TTL is the TTL in effect: the configured one, or the adaptive one.
	TTL time.Duration
}

// Stats returns the tenant's statistics. It scans all entries without a lock, so concurrent changes
// may or may not be included.
func (t *Tenant) Stats() Stats {
	kinds := t.cache.kinds.Load().byID
	stats := Stats{Kinds: make([]KindStats, len(kinds))}
	t.mu.Lock()
	stats.Evictions, stats.OriginRequests = t.account.Evictions, t.requests.Load()
	for i, k := range kinds {
		stats.Kinds[i].TTL = k.TTL
		if s := t.stores.get(k); s != nil {
			stats.Kinds[i].TTL = s.ttl()
		}
	}
	t.mu.Unlock()
	var total time.Duration
	var reads uint64
	for i := range kinds {
		s, k := t.stores.get(kinds[i]), &stats.Kinds[i]
		if s == nil {
			continue
		}
		s.addStats(k)
		total += s.reads.totalTime(k.Hits)
		reads += k.Hits + k.Misses
	}
	stats.MeanRead = total / time.Duration(max(reads, 1))
	return stats
}

// addStats sets all statistics of the kind except TTL.
func (s *store) addStats(k *KindStats) {
	k.Hits = s.reads.hits()
	for result := resultMiss; result < resultPassthrough; result++ {
		k.Misses += s.reads.n[result].Load()
	}
	rest := s.table.Rest()
	k.Complete = rest != nil && rest.Generation == s.generation() && s.now() < rest.Expires
	k.Bytes = s.table.Bytes()
	k.Negative = s.table.Count(func(e *entry) bool { return e.Absent })
	k.Entries = k.Negative + s.table.Count((*entry).HasItem)
}

// metrics are the metrics that the cache updates itself. The others are computed when they are
// collected.
type metrics struct {
	evictions       prometheus.Counter
	regressions     prometheus.Counter
	missingVersions prometheus.Counter
	provisional     prometheus.Histogram
	grace           *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, c *Cache) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		evictions: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_evictions_total", Help: "Entries removed for a memory budget.",
		}),
		regressions: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_version_regressions_total",
			Help: "Times the origin returned a version below the highest known one twice.",
		}),
		missingVersions: f.NewCounter(prometheus.CounterOpts{
			Name: "tenantry_missing_versions_total",
			Help: "Origin reads that still lacked the version of an event after origin.max_lag.",
		}),
		provisional: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "tenantry_provisional_seconds",
			Help:    "Time from an unversioned event until the origin confirmed the entry.",
			Buckets: []float64{.1, .2, .25, .3, .4, .6, 1, 2, 4, 8, 16, 32},
		}),
		grace: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_grace_answers_total",
			Help: "Reads that got an unverified value under coherence.grace, because the origin failed.",
		}, []string{"kind"}),
	}
	if reg != nil {
		reg.MustRegister(newReadCollector(c))
	}
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_bytes", Help: "Bytes charged to the tenants of this node.",
	}, func() float64 { return float64(c.Bytes()) })
	for class := range OnDemand {
		f.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "tenantry_entries", Help: "Entries in memory, including absences and stubs.",
			ConstLabels: prometheus.Labels{"class": class.String()},
		}, func() float64 { return float64(c.Entries(class)) })
	}
	return m
}

// addKinds starts the series of kinds at 0, so that an alert sees their first increase.
func (m *metrics) addKinds(kinds []*Kind) {
	for _, k := range kinds {
		m.grace.WithLabelValues(k.Name)
	}
}

// observeProvisional records how long an entry was provisional before the origin confirmed or
// replaced it. The entry may be nil. A balance that has waited for a caller does not count.
func (s *store) observeProvisional(old *entry) {
	if old.IsUnconfirmed() && !s.hasWaited(old) {
		c := s.tenant.cache
		c.metrics.provisional.Observe(c.clock.Now().Sub(old.Verified).Seconds())
	}
}

// readCollector computes the total number of reads when Prometheus collects it.
type readCollector struct {
	cache *Cache
	desc  *prometheus.Desc
}

func newReadCollector(c *Cache) *readCollector {
	return &readCollector{
		cache: c,
		desc: prometheus.NewDesc("tenantry_reads_total",
			"Reads by kind, class, and result. Hit and negative are from memory, miss and "+
				"revalidated from the origin.",
			[]string{"kind", "class", "result"}, nil),
	}
}

// Describe implements [prometheus.Collector].
func (r *readCollector) Describe(ch chan<- *prometheus.Desc) { ch <- r.desc }

// Collect implements [prometheus.Collector].
func (r *readCollector) Collect(ch chan<- prometheus.Metric) {
	kinds := r.cache.kinds.Load()
	for id, k := range kinds.byID {
		for result, value := range kinds.reads[id].sum() {
			ch <- prometheus.MustNewConstMetric(r.desc, prometheus.CounterValue, float64(value),
				k.Name, k.Class.String(), resultName(result))
		}
	}
}
