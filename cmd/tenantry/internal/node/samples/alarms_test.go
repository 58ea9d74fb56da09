package samples

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func TestAlarms(t *testing.T) {
	const staleYes = "most decisions are a stale yes"
	for name, test := range map[string]struct {
		// In each sample:
		accepted, expired, missing, endUsers float64
		yeses, noes, failed, stale           float64

		want string
	}{
		"an idle node":                  {},
		"a stray caller":                {missing: 2},
		"end users with invalid tokens": {endUsers: 100},
		"one old client among others":   {accepted: 100, expired: 99},
		"a rare call, an expired token": {expired: 1, want: "reason=expired refused=1"},
		"a client without its token":    {accepted: 9, missing: 10, want: "reason=missing refused=10"},
		"some stale yeses":              {yeses: 10, stale: 5},
		"stale yeses among many noes":   {yeses: 10, noes: 90, stale: 6, want: staleYes},
		"stale yeses at a gateway":      {failed: 10, stale: 10, want: staleYes},
	} {
		t.Run(name, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			counter := func(name string, labels ...string) *prometheus.CounterVec {
				return promauto.With(reg).NewCounterVec(prometheus.CounterOpts{Name: name}, labels)
			}
			requests := counter("tenantry_requests_total", "method", "code")
			refused := counter("tenantry_auth_refused_total", "reason")
			decisions := counter("tenantry_decisions_total", "outcome")
			stale := counter("tenantry_stale_yeses_total")
			var log strings.Builder
			h := New(reg, slog.New(slog.NewTextHandler(&log, nil)))

			start := time.Now()
			for passed := time.Duration(0); passed <= 2*alarmInterval; passed += sampleInterval {
				h.take(start.Add(passed))
				requests.WithLabelValues("tenantry.v1.DecisionService/AuthorizeMany", "ok").
					Add(test.accepted)
				requests.WithLabelValues("/v1/gateway", "unauthenticated").
					Add(test.expired + test.missing + test.endUsers)
				refused.WithLabelValues("expired").Add(test.expired)
				refused.WithLabelValues("missing").Add(test.missing)
				decisions.WithLabelValues("yes").Add(test.yeses)
				decisions.WithLabelValues("no").Add(test.noes)
				decisions.WithLabelValues("error").Add(test.failed)
				stale.WithLabelValues().Add(test.stale)
			}

			got := log.String()
			if test.want == "" && got != "" {
				t.Errorf("want no line, got:\n%s", got)
			}
			if test.want != "" && strings.Count(got, test.want) != 2 {
				t.Errorf("want %q twice, got:\n%s", test.want, got)
			}
		})
	}
}
