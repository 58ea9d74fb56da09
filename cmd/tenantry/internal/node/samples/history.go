package samples

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/subscriber"
)

const (
	sampleInterval = 10 * time.Second
	maxSamples     = int(time.Hour / sampleInterval)
	maxDoubts      = 32
)

// History remembers what a node did in the last hour.
type History struct {
	metrics prometheus.Gatherer
	alarms  alarms

	mu      sync.Mutex
	last    totals   // only take writes it
	samples []sample // a ring: next is the oldest, once there are maxSamples
	next    int
	taken   uint32  // samples since the start
	doubts  []doubt // the latest last
}

// sample counts the events of one interval.
type sample struct {
	requests, failures, fresh, provisional, stale, fromMemory uint32
	events, originRequests, originFailures                    uint32
	yeses, noes, decisionErrors                               uint32
	latency                                                   [12]uint32
	eventLag                                                  float32 // seconds, the sum
}

// totals are the values of the metrics.
type totals struct {
	requests, failures, events, eventLag float64
	originRequests, originFailures       float64
	answers                              map[string]float64 // by freshness, and "memory"
	latency, bounds                      []float64          // by bucket
	doubts                               map[string]float64 // by cause
	decisions                            map[string]float64 // by outcome
	refused                              map[string]float64 // for their credentials, by reason
	accepted                             float64            // requests with valid credentials
	staleYeses                           float64
}

type doubt struct {
	cause string
	at    time.Time
	count uint32
}

// New returns an empty history of the metrics.
func New(metrics prometheus.Gatherer, log *slog.Logger) *History {
	return &History{metrics: metrics, alarms: alarms{log: log}}
}

// Run takes a sample at each interval until ctx ends.
func (h *History) Run(ctx context.Context) error {
	h.take(time.Now())
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		h.take(time.Now()) // the first sample is there at once
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// read adds up the metrics.
func (h *History) read() totals {
	t := totals{
		answers: make(map[string]float64), doubts: make(map[string]float64),
		latency: make([]float64, len(sample{}.latency)), decisions: make(map[string]float64),
		refused: make(map[string]float64),
	}
	families, _ := h.metrics.Gather() // an error concerns single metrics
	for _, f := range families {
		for _, m := range f.GetMetric() {
			t.add(f.GetName(), m)
		}
	}
	return t
}

func (t *totals) add(name string, m *dto.Metric) {
	label := func(name string) string {
		i := slices.IndexFunc(m.GetLabel(), func(l *dto.LabelPair) bool { return l.GetName() == name })
		if i < 0 {
			return ""
		}
		return m.GetLabel()[i].GetValue()
	}
	n := m.GetCounter().GetValue()
	switch name {
	case "tenantry_requests_total":
		if rpc.IsClientCall(label("method")) {
			t.requests += n
			if isFailure(label("code")) {
				t.failures += n
			}
			if label("code") != "unauthenticated" {
				t.accepted += n
			}
		}
	case "tenantry_auth_refused_total":
		t.refused[label("reason")] += n
	case "tenantry_stale_yeses_total":
		t.staleYeses += n
	case "tenantry_request_seconds":
		if rpc.IsClientCall(label("method")) {
			t.addLatency(m.GetHistogram())
		}
	case "tenantry_answers_total":
		t.answers[label("freshness")] += n
		if source := label("source"); source == "memory" || source == "event" {
			t.answers["memory"] += n
		}
	case "tenantry_event_lag_seconds":
		t.events += float64(m.GetHistogram().GetSampleCount())
		t.eventLag += m.GetHistogram().GetSampleSum()
	case "tenantry_decisions_total":
		t.decisions[label("outcome")] += n
	case "tenantry_doubts_total":
		t.doubts[label("cause")] += n
	case "tenantry_origin_requests_total":
		t.originRequests += n
		switch label("outcome") {
		case "ok", "absent", "not_modified":
		default:
			t.originFailures += n
		}
	}
}

func (t *totals) addLatency(m *dto.Histogram) {
	before := uint64(0)
	t.bounds = t.bounds[:0]
	for i, b := range m.GetBucket() {
		t.bounds = append(t.bounds, b.GetUpperBound())
		t.latency[min(i, len(t.latency)-1)] += float64(b.GetCumulativeCount() - before)
		before = b.GetCumulativeCount()
	}
	t.latency[len(t.latency)-1] += float64(m.GetSampleCount() - before)
}

// isFailure reports whether a code is a fault of the node or of the origin.
func isFailure(code string) bool {
	switch code {
	case "unavailable", "deadline_exceeded", "internal", "unknown", "data_loss":
		return true
	}
	return false
}

// take adds a sample of the time since the last call.
func (h *History) take(now time.Time) {
	t := h.read()
	h.alarms.checkRefusals(&h.last, &t, now)
	h.alarms.checkStale(&h.last, &t, now)
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.last
	h.last = t
	if last.latency == nil {
		return // this is only the beginning of the first sample
	}
	since := func(now, before float64) uint32 {
		return uint32(min(max(now-before, 0), math.MaxUint32))
	}
	s := sample{
		requests: since(t.requests, last.requests), failures: since(t.failures, last.failures),
		fresh:          since(t.answers["fresh"], last.answers["fresh"]),
		provisional:    since(t.answers["provisional"], last.answers["provisional"]),
		stale:          since(t.answers["stale"], last.answers["stale"]),
		fromMemory:     since(t.answers["memory"], last.answers["memory"]),
		events:         since(t.events, last.events),
		eventLag:       float32(t.eventLag - last.eventLag),
		originRequests: since(t.originRequests, last.originRequests),
		originFailures: since(t.originFailures, last.originFailures),
		yeses:          since(t.decisions["yes"], last.decisions["yes"]),
		noes:           since(t.decisions["no"], last.decisions["no"]),
		decisionErrors: since(t.decisions["error"], last.decisions["error"]),
	}
	h.taken++
	for i := range s.latency {
		s.latency[i] = since(t.latency[i], last.latency[i])
	}
	if len(h.samples) < maxSamples {
		h.samples = append(h.samples, s)
	} else {
		h.samples[h.next] = s
		h.next = (h.next + 1) % maxSamples
	}
	for _, cause := range subscriber.Causes() {
		if n := since(t.doubts[string(cause)], last.doubts[string(cause)]); n > 0 {
			h.doubts = append(h.doubts, doubt{string(cause), now, n})
		}
	}
	h.doubts = h.doubts[max(0, len(h.doubts)-maxDoubts):]
}

// Message returns the last doubts of the node, and the latest samples, at most limit. 0 means all
// samples, and -1 none.
func (h *History) Message(name string, limit int) *tenantryv1.GetHistoryResponse {
	m := &tenantryv1.GetHistoryResponse{Interval: durationpb.New(sampleInterval)}
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := len(h.doubts) - 1; i >= 0; i-- {
		d := &h.doubts[i]
		m.Doubts = append(m.Doubts, &tenantryv1.Doubt{
			Node: name, Cause: d.cause, Count: d.count,
			Age: durationpb.New(time.Since(d.at).Round(time.Second)),
		})
	}
	m.LatencyBounds, m.LastSample = slices.Clone(h.last.bounds), h.taken
	count := min(max(cmp.Or(limit, maxSamples), 0), len(h.samples))
	for i := len(h.samples) - count; i < len(h.samples); i++ {
		m.Samples = append(m.Samples, h.samples[(h.next+i)%len(h.samples)].message())
	}
	return m
}

func (s *sample) message() *tenantryv1.Sample {
	return &tenantryv1.Sample{
		Requests: s.requests, Failures: s.failures, Latency: slices.Clone(s.latency[:]), Fresh: s.fresh,
		Provisional: s.provisional, Stale: s.stale, FromMemory: s.fromMemory, Events: s.events,
		EventLag:       durationpb.New(time.Duration(float64(s.eventLag) * float64(time.Second))),
		OriginRequests: s.originRequests, OriginFailures: s.originFailures,
		Yeses: s.yeses, Noes: s.noes, DecisionErrors: s.decisionErrors,
	}
}
