package samples

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestHistory(t *testing.T) {
	reg := prometheus.NewRegistry()
	h := New(reg, slog.New(slog.DiscardHandler))
	counter := func(name string, labels ...string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: name}, labels)
		reg.MustRegister(c)
		return c
	}
	requests := counter("tenantry_requests_total", "method", "code")
	answers := counter("tenantry_answers_total", "freshness", "source")
	doubts := counter("tenantry_doubts_total", "cause")
	decisions := counter("tenantry_decisions_total", "outcome")
	latency := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "tenantry_request_seconds", Help: "x", Buckets: []float64{.001, .1},
	}, []string{"method"})
	reg.MustRegister(latency)

	requests.WithLabelValues("/api", "ok").Add(1000) // before the first sample
	h.take(time.Now())
	if m := h.Message("n1", 0); len(m.GetSamples()) != 0 {
		t.Errorf("a sample without a beginning: %v", m)
	}
	requests.WithLabelValues("/api", "ok").Add(7)
	requests.WithLabelValues("/api", "unavailable").Add(2)
	requests.WithLabelValues("/api", "not_found").Inc()
	requests.WithLabelValues("tenantry.v1.PeerService/Get", "ok").Add(99)
	answers.WithLabelValues("fresh", "memory").Add(5)
	answers.WithLabelValues("stale", "origin").Add(1)
	decisions.WithLabelValues("yes").Add(4)
	decisions.WithLabelValues("no").Add(3)
	decisions.WithLabelValues("error").Add(2)
	doubts.WithLabelValues("pong").Add(3)
	latency.WithLabelValues("/api").Observe(.01)
	latency.WithLabelValues("/api").Observe(9)
	for _, stream := range []string{"tenantry.v1.CacheService/Watch", "/v1/tenants/{tenant}/watch"} {
		latency.WithLabelValues(stream).Observe(3600)
	}
	h.take(time.Now())
	m := h.Message("n1", 0)
	s := m.GetSamples()[0]
	if s.GetRequests() != 10 || s.GetFailures() != 2 || s.GetFresh() != 5 || s.GetStale() != 1 ||
		s.GetFromMemory() != 5 || s.GetLatency()[1] != 1 || s.GetLatency()[len(s.GetLatency())-1] != 1 {
		t.Errorf("got %v", s)
	}
	if s.GetYeses() != 4 || s.GetNoes() != 3 || s.GetDecisionErrors() != 2 {
		t.Errorf("got %v", s)
	}
	if d := m.GetDoubts(); len(d) != 1 || d[0].GetCause() != "pong" || d[0].GetCount() != 3 {
		t.Errorf("got %v", d)
	}

	for i := range maxSamples + 5 {
		requests.WithLabelValues("/api", "ok").Add(float64(i))
		h.take(time.Now())
	}
	all := h.Message("n1", 0).GetSamples()
	if len(all) != maxSamples || all[0].GetRequests() != 5 ||
		all[maxSamples-1].GetRequests() != uint32(maxSamples+4) {
		t.Errorf("%d samples from %v to %v", len(all), all[0], all[len(all)-1])
	}
	if some := h.Message("n1", 2).GetSamples(); len(some) != 2 ||
		some[1].GetRequests() != uint32(maxSamples+4) {
		t.Errorf("the last two are %v", some)
	}
	if none := h.Message("n1", -1).GetSamples(); len(none) != 0 {
		t.Errorf("got %v", none)
	}
}
