package node

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/rpc/server"
)

// Two clients are refused all the time. The log names both, in few lines.
func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := newRefusals(slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry())
		tenant := r.tenant(limitTenantRate)
		for range 600 {
			r.report(server.LimitCalls, func() string { return "10.0.0.1" })
			tenant("greedy")
			time.Sleep(50 * time.Millisecond)
		}
		want := []string{
			"refusing work: limit of calls reached", "refusing work: limit of tenant_rate reached",
		}
		if got := r.degraded(); !slices.Equal(got, want) {
			t.Errorf("degraded: %q", got)
		}
		time.Sleep(refusalMemory)
		if got := r.degraded(); got != nil {
			t.Errorf("degraded after the end: %q", got)
		}
		for _, text := range []string{
			"client=10.0.0.1 limit=calls ", "tenant=greedy limit=tenant_rate ",
		} {
			if n := strings.Count(log.String(), text); n != 3 {
				t.Errorf("%d lines with %s in:\n%s", n, text, log.String())
			}
		}
	})
}

func TestRefusalOfUnlistedLimit(t *testing.T) {
	var log strings.Builder
	r := newRefusals(slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry())
	r.report("unlisted", func() string { return "billing" })
	if !strings.Contains(log.String(), "client=billing limit=unlisted") {
		t.Error(&log)
	}
}
