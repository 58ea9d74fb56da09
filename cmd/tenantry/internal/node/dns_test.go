package node_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cache/dns/dnstest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestCallersStayWhileAShortNameFails(t *testing.T) {
	t.Parallel()
	dnstest.InPod(t, func(pod *dnstest.Pod) {
		s := newStack(t, redistest.Start(t), patient, func(cfg *config.Config) {
			cfg.Origin.URL = config.URL(strings.Replace(string(cfg.Origin.URL), "127.0.0.1", "service", 1))
		})
		s.activate("123")
		pod.IsDown.Store(true)
		s.until("callers stay", s.node.KeepsCallers)
		pod.IsDown.Store(false)
		s.until("callers move", func() bool { return !s.node.KeepsCallers() })
	})
}
